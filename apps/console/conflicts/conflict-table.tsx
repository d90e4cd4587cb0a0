import { useSignal } from '@preact/signals';
import { useMemo } from 'preact/hooks';
import type { Conflict, ConflictSide, EntityTypeDescription } from '@atoll/api/types.js';
import { AtollError, restoreSide } from '@atoll/client/admin';
import { callerName, formatCount, formatMoment, shorten } from '../format.js';
import { formatEntity } from '../format-value.js';
import { LongText, Text } from '../text.js';
import { Link, pathTo } from '../navigation.js';
import { readEntity, type EntityHere } from '../region-reads.js';
import { Scrolling } from '../scrolling.js';
import { formatWriteError, UnconfirmedWrites, type PreparedWrite } from '../unconfirmed-writes.js';
import {
  addressOf,
  describePlace,
  describeReason,
  describeSide,
  keyOf,
  sidesOf,
} from './describe-conflict.js';
import { isInEffect, prepareRestoration, readOpen, type Restored } from './restore.js';

interface ConflictTableProps {
  readonly conflicts: readonly Conflict[];
  readonly regions: readonly string[];
  /** The region that is read and written. */
  readonly source: string;
  /** The type of all conflicts. Without it, the table offers no write. */
  readonly writable: EntityTypeDescription | undefined;
  /** The value that the user sees. Only the screen of one entity has it. */
  readonly present?: EntityHere;
  readonly onRestored?: () => void;
}

/** Shows what each merge kept and lost, with a button that restores a lost side. */
export function ConflictTable({
  conflicts,
  regions,
  source,
  writable,
  present,
  onRestored,
}: ConflictTableProps) {
  const results = useSignal<ReadonlyMap<string, Result>>(new Map());
  const selected = useSignal<ReadonlySet<string>>(new Set());
  const isWorking = useSignal(false);
  const writes = useMemo(() => new UnconfirmedWrites<Restored>(), []);

  /** The sides that have a button. After a restore, the buttons are invisible and keep their space. */
  const offered = (conflict: Conflict): readonly ConflictSide[] => {
    if (writable === undefined) return [];
    const hadSiblings = conflict.metBy !== null && conflict.decision === 'user' && conflict.field !== '*';
    return conflict.sides.filter(({ kind, kept }) => kind === 'update' && (!kept || hadSiblings));
  };
  const restorable = (conflict: Conflict): readonly ConflictSide[] =>
    results.value.get(keyOf(conflict))?.isRestored ? [] : offered(conflict);
  const hasSelection = writable !== undefined && present === undefined && conflicts.length > 1;
  const selectable = conflicts.filter((conflict) => restorable(conflict).length === 1);
  const chosen = selectable.filter((conflict) => selected.value.has(keyOf(conflict)));
  const select = (wanted: readonly Conflict[]): void => void (selected.value = new Set(wanted.map(keyOf)));

  /** One after another, so that a click cannot flood a region. */
  const restoreAll = async (wanted: readonly (readonly [Conflict, ConflictSide])[]): Promise<void> => {
    if (writable === undefined || isWorking.value) return;
    isWorking.value = true;
    for (const [conflict, side] of wanted) {
      const sent = writes.send(`${keyOf(conflict)} ${side.dot}`, source, () =>
        prepareRestore(source, writable, conflict, side, present),
      );
      const result = await resultOf(sent, describeSide(side, conflict));
      results.value = new Map(results.value).set(keyOf(conflict), result);
    }
    isWorking.value = false;
    onRestored?.();
  };

  return (
    <>
      {hasSelection && (
        <button
          type="button"
          aria-disabled={chosen.length === 0 || isWorking.value}
          onClick={() =>
            void restoreAll(chosen.flatMap((one) => restorable(one).map((side) => [one, side] as const)))
          }
        >
          Restore {chosen.length > 0 && `${formatCount(chosen.length)} `}selected
        </button>
      )}
      <Scrolling name="Conflicts">
        <table class="stacked sides">
          <thead>
            <tr>
              {hasSelection && (
                <th class="check">
                  <input
                    type="checkbox"
                    aria-label="Select all that are shown"
                    checked={chosen.length > 0 && chosen.length === selectable.length}
                    onChange={({ currentTarget }) => select(currentTarget.checked ? selectable : [])}
                  />
                </th>
              )}
              {[present ? 'Field' : 'Entity', 'Kept', 'Lost', 'Why'].map((name) => (
                <th key={name}>{name}</th>
              ))}
            </tr>
          </thead>
          <tbody>
            {conflicts.map((conflict) => {
              const { type, entityId, decision, metBy } = conflict;
              const name = formatEntity(type, entityId);
              const place = shorten(describePlace(conflict));
              const result = results.value.get(keyOf(conflict));
              return (
                <tr key={keyOf(conflict)}>
                  {hasSelection && (
                    <td class="check">
                      <input
                        type="checkbox"
                        aria-label={`${name} ${place}`}
                        disabled={!selectable.includes(conflict)}
                        checked={chosen.includes(conflict)}
                        onChange={({ currentTarget }) =>
                          select(
                            currentTarget.checked
                              ? [...chosen, conflict]
                              : chosen.filter((one) => one !== conflict),
                          )
                        }
                      />
                    </td>
                  )}
                  <th scope="row">
                    {present ? (
                      <Text text={place} />
                    ) : (
                      <Link href={pathTo(type, entityId)}>
                        <Text text={name} />
                      </Link>
                    )}
                    <small>{!present ? <Text text={place} /> : metBy === null ? 'open' : 'past'}</small>
                  </th>
                  {[true, false].map((isKept) => (
                    <td key={isKept} data-label={isKept ? 'Kept' : 'Lost'}>
                      <div>
                        {sidesOf(conflict, regions)
                          .filter(({ kept }) => kept === isKept)
                          .map((side) => (
                            <Side
                              key={side.dot}
                              side={side}
                              text={describeSide(side, conflict)}
                              regions={regions}
                              isRestored={
                                result?.isRestored === true || isInEffect(writable, conflict, side, present)
                              }
                              onRestore={
                                offered(conflict).includes(side)
                                  ? () => void restoreAll([[conflict, side]])
                                  : undefined
                              }
                            />
                          ))}
                      </div>
                    </td>
                  ))}
                  <td data-label="Why" class="why">
                    <div class={result && 'invisible'}>
                      {describeReason(conflict)}.{' '}
                      {decision === 'user' && metBy === null && (
                        <Link href={addressOf(conflict)}>Decide</Link>
                      )}
                    </div>
                    {result && (
                      <p class="result" role={result.isRestored ? 'status' : 'alert'} tabIndex={0}>
                        <Text text={result.text} />
                      </p>
                    )}
                  </td>
                </tr>
              );
            })}
          </tbody>
        </table>
      </Scrolling>
    </>
  );
}

interface SideProps {
  readonly side: ConflictSide;
  readonly text: string;
  readonly regions: readonly string[];
  readonly isRestored: boolean;
  readonly onRestore: (() => void) | undefined;
}

function Side({ side: { region, caller, note, time }, text, regions, isRestored, onRestore }: SideProps) {
  return (
    <div class={`side region-${regions.indexOf(region)}`}>
      <div>
        <LongText text={text} isValue />
        <small>
          by {callerName(caller) || 'a client'} in <b>{region}</b>,{' '}
          <time>{formatMoment(time.wallMillis)}</time>
        </small>
        {note !== null && <small>Note: {shorten(note)}</small>}
      </div>
      {onRestore && (
        <button
          type="button"
          class={isRestored ? 'invisible' : ''}
          aria-label={`Restore ${shorten(text)}`}
          onClick={onRestore}
        >
          Restore
        </button>
      )}
    </div>
  );
}

interface Result {
  readonly isRestored: boolean;
  readonly text: string;
}

async function resultOf(sent: Promise<Restored>, sideText: string): Promise<Result> {
  try {
    const { warning } = await sent;
    return { isRestored: true, text: `Restored: ${shorten(sideText)}. ${warning}`.trimEnd() };
  } catch (error) {
    if (!(error instanceof AtollError)) throw error;
    return { isRestored: false, text: formatWriteError(error) };
  }
}

/**
 * @param shown the entity that the user sees. Without it, the conflict must still be open with the same sides
 */
async function prepareRestore(
  region: string,
  type: EntityTypeDescription,
  listed: Conflict,
  { dot }: ConflictSide,
  shown: EntityHere | undefined,
): Promise<PreparedWrite<Restored>> {
  const conflict = shown ? listed : await readOpen(region, listed);
  const side = conflict?.sides.find((one) => one.dot === dot);
  if (conflict === undefined || side === undefined || keyOf(conflict) !== keyOf(listed))
    throw new AtollError('precondition_failed', 'It has since changed. Open the entity to see its value.', {
      retryable: false,
    });
  const present = shown ?? (await readEntity(region, { type: type.name, id: listed.entityId }));
  // The sides of an open conflict in a field are what the user saw, whatever other fields do.
  const version = (conflict.field !== '*' && conflict.version) || present.version;
  const restoration = restoreSide(type, conflict, side, { ...present, version });
  return prepareRestoration(region, conflict, restoration, version, conflict, { value: present.value, type });
}
