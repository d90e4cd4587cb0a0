import { useSignal } from '@preact/signals';
import { useMemo, useRef } from 'preact/hooks';
import { handOverAll, type HandoverResult } from '@atoll/client/admin';
import { clientOf } from '../cli-requests.js';
import { formatError } from '../format.js';
import { hint } from '../hints.js';
import { NewestResponses } from '../newest-responses.js';

/** Makes one region the leader of all strong shards. What would change is shown before anything does. */
export function MoveLeaders({ regions }: { readonly regions: readonly string[] }) {
  const dialog = useRef<HTMLDialogElement>(null);
  const to = useSignal(regions[0] ?? '');
  /** The shards that would move; `undefined` until that is known. */
  const planned = useSignal<readonly HandoverResult[] | undefined>(undefined);
  const message = useSignal('');
  const isWorking = useSignal(false);
  const responses = useMemo(() => new NewestResponses(), []);

  const run = async (dryRun: boolean): Promise<void> => {
    const isNewest = responses.request();
    const region = to.value;
    isWorking.value = true;
    planned.value = undefined;
    let text: string;
    let shards: readonly HandoverResult[] | undefined;
    try {
      shards = await handOverAll(clientOf(region), regions.map(clientOf), { dryRun });
      text = dryRun ? describePlan(region, shards) : `${region} leads all strong shards.`;
    } catch (error) {
      text = formatError(error);
    }
    // The visitor may have chosen another region meanwhile.
    if (!isNewest() || region !== to.value) return;
    planned.value = dryRun ? shards : undefined;
    message.value = text;
    isWorking.value = false;
  };
  const choose = (region: string): void => {
    to.value = region;
    void run(true);
  };

  const count = planned.value?.length ?? 0;
  return (
    <>
      <button
        type="button"
        class="move"
        onClick={() => {
          dialog.current?.showModal();
          choose(to.value);
        }}
      >
        Move leaders…
      </button>
      <dialog ref={dialog} aria-labelledby="move-leaders">
        <h2 id="move-leaders">Move the leaders of strong shards</h2>
        <p class="note">
          For planned work on a region. Each leader first decides what it has accepted, so no write is lost.
        </p>
        <label>
          To{' '}
          <select value={to.value} onChange={({ currentTarget }) => choose(currentTarget.value)}>
            {regions.map((region) => (
              <option key={region}>{region}</option>
            ))}
          </select>
        </label>
        <p class="note">
          As a command: <code>{hint(`atoll handover --all --to ${to.value} --apply`)}</code>
        </p>
        <form method="dialog" class="buttons">
          <button type="submit">Close</button>
          {count > 0 && (
            <button type="button" disabled={isWorking.value} onClick={() => void run(false)}>
              Move {count === 1 ? '1 leader' : `${count} leaders`} to {to.value}
            </button>
          )}
        </form>
        <p role="status">{isWorking.value ? 'Asking the regions…' : message.value}</p>
      </dialog>
    </>
  );
}

/** Describes a planned handover, for example `us would lead 5 more shards, now led by eu and ap.` */
function describePlan(to: string, shards: readonly HandoverResult[]): string {
  if (shards.length === 0) return `${to} leads all strong shards already.`;
  const leaders = [...new Set(shards.map(({ leader }) => leader))].filter(Boolean);
  const now = leaders.length === 0 ? 'without a leader now' : `now led by ${leaders.join(' and ')}`;
  return `${to} would lead ${shards.length} more ${shards.length === 1 ? 'shard' : 'shards'}, ${now}.`;
}
