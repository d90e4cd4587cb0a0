import { useSignal, type Signal } from '@preact/signals';
import type { ComponentChildren } from 'preact';
import { useLayoutEffect, useMemo, useRef } from 'preact/hooks';
import { AtollError, newMutationId, type RegionCalls } from '@atoll/client/admin';
import { clientOf } from '../cli-requests.js';
import { formatEntity } from '../format-value.js';
import { readEntity, type EntityHere } from '../region-reads.js';
import { Text } from '../text.js';
import { formatWriteError, UnconfirmedWrites } from '../unconfirmed-writes.js';
import type { EntityView } from './entity-view.js';

/** What a dialog shows. It does not follow later writes, so a write from it replaces nothing unseen. */
export interface Basis {
  readonly region: Signal<string>;
  /** By region. */
  readonly entities: Signal<ReadonlyMap<string, EntityHere>>;
}

export function useBasis({ regions, answers, failures }: EntityView): Basis {
  const entities = useSignal<ReadonlyMap<string, EntityHere>>(
    new Map(
      regions.flatMap((region) => {
        const entity = failures.peek().has(region) ? undefined : answers.peek().get(region)?.entity;
        return entity ? [[region, entity] as const] : [];
      }),
    ),
  );
  return { entities, region: useSignal([...entities.peek().keys()][0] ?? '') };
}

export interface PlannedWrite {
  /** See `UnconfirmedWrites`. */
  readonly intention: string;
  /** The message if another write has come first. Absent if the write has no basis. */
  readonly outdated?: string | undefined;
  readonly send: (client: RegionCalls, mutationId: string, note: string | undefined) => Promise<unknown>;
}

interface WriteDialogProps {
  readonly view: EntityView;
  readonly basis: Basis;
  /** The verb of the heading and of the button. */
  readonly action: string;
  /** @throws SyntaxError, RangeError for a wrong input */
  readonly plan: (data: FormData) => PlannedWrite | Promise<PlannedWrite>;
  readonly children: ComponentChildren;
}

/** One opening of a form for one write, in one region. No input and no mutation id is kept for the next. */
export function WriteDialog({ view, basis, action, plan, children }: WriteDialogProps) {
  const dialog = useRef<HTMLDialogElement>(null);
  useLayoutEffect(() => dialog.current?.showModal(), []);
  const writes = useMemo(() => new UnconfirmedWrites<unknown>(), []);
  /** The note of the latest attempt. The user can correct it before a retry. */
  const note = useRef('');
  const message = useSignal('');
  const isSending = useSignal(false);

  /** Shows the present entity, if another write is the cause of a failed precondition. */
  const explain = async (error: AtollError, region: string, planned?: PlannedWrite): Promise<string> => {
    if (error.code !== 'precondition_failed' || planned?.outdated === undefined)
      return formatWriteError(error);
    const present = await readEntity(region, view.entity).catch(() => undefined);
    if (!present || present.version === basis.entities.value.get(region)?.version)
      return formatWriteError(error);
    basis.entities.value = new Map(basis.entities.value).set(region, present);
    writes.forget(planned.intention);
    return planned.outdated;
  };

  const write = async (data: FormData): Promise<void> => {
    if (isSending.value) return;
    const region = basis.region.value;
    note.current = String(data.get('note')).trim();
    isSending.value = true;
    let planned: PlannedWrite | undefined;
    try {
      planned = await plan(data);
      const { intention, send } = planned;
      await writes.send(intention, region, () => {
        const mutationId = newMutationId(region);
        return (to) => send(clientOf(to), mutationId, note.current || undefined).catch(ignoreReuse);
      });
      message.value = '';
      dialog.current?.close();
    } catch (error) {
      if (error instanceof SyntaxError)
        message.value = 'The value must be JSON, such as "text", 1 or {"a":1}.';
      else if (error instanceof RangeError) message.value = error.message;
      else if (error instanceof AtollError) message.value = await explain(error, region, planned);
      else throw error;
    } finally {
      isSending.value = false;
    }
  };

  return (
    <dialog ref={dialog} aria-labelledby={`dialog-${action}`}>
      <h2 id={`dialog-${action}`}>
        {action} <Text text={formatEntity(view.entity.type, view.entity.id)} />
      </h2>
      <form
        class="fields"
        onSubmit={(event) => {
          event.preventDefault();
          void write(new FormData(event.currentTarget));
        }}
      >
        <label>
          In region
          <select
            value={basis.region.value}
            onChange={({ currentTarget }) => (basis.region.value = currentTarget.value)}
          >
            {Array.from(basis.entities.value.keys(), (region) => (
              <option key={region}>{region}</option>
            ))}
          </select>
        </label>
        {children}
        <label>
          Note
          <input name="note" type="text" maxLength={500} placeholder="why, for the history" />
        </label>
        <div class="buttons">
          <button type="submit" disabled={isSending.value || basis.region.value === ''}>
            {action}
          </button>
          <button type="button" onClick={() => dialog.current?.close()}>
            Cancel
          </button>
        </div>
        {message.value !== '' && <p role="alert">{message.value}</p>}
      </form>
    </dialog>
  );
}

/** An earlier attempt has made the write, with the note that it had. */
function ignoreReuse(error: unknown): void {
  if (!(error instanceof AtollError && error.code === 'mutation_reused')) throw error;
}
