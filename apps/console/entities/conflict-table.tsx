import type { Conflict, ConflictSide } from '@atoll/api/types.js';
import { describeSide, isDelete } from '../conflicts/subjects.js';
import { shorten } from '../format.js';
import { Link } from '../navigation.js';
import { Scrolling } from '../scrolling.js';
import { policyWords } from './describe-change.js';

interface ConflictTableProps {
  readonly conflicts: readonly Conflict[];
  readonly regions: readonly string[];
}

/** Concurrent changes, and what the merge made of them. */
export function ConflictTable({ conflicts, regions }: ConflictTableProps) {
  return (
    <Scrolling name="Merged changes">
      <table>
        <thead>
          <tr>
            <th>Field</th>
            <th>Changes</th>
            <th>Result</th>
          </tr>
        </thead>
        <tbody>
          {conflicts.map((conflict) => {
            const { id, field, low, high } = conflict;
            return (
              <tr key={id}>
                <th scope="row">{field === '*' ? 'whole entity' : field}</th>
                <td>
                  <Side side={low} field={field} regions={regions} />
                  <Side side={high} field={field} regions={regions} />
                </td>
                <td>
                  {describeResult(conflict)}
                  {isForUser(conflict) && (
                    <>
                      {': '}
                      <Link href={`/conflicts/${id}`}>decide</Link>
                    </>
                  )}
                </td>
              </tr>
            );
          })}
        </tbody>
      </table>
    </Scrolling>
  );
}

interface SideProps {
  readonly side: ConflictSide;
  readonly field: string;
  readonly regions: readonly string[];
}

function Side({ side, field, regions }: SideProps) {
  const { region, caller, note, kept } = side;
  const by = [callerName(caller), note].filter(Boolean).join(', ');
  return (
    <div class={`side region-${regions.indexOf(region)}`}>
      <b>{region}</b> {shorten(describeSide(side, field))}
      <small>
        {kept === false && ' lost'}
        {by !== '' && ` (${shorten(by)})`}
      </small>
    </div>
  );
}

/** Empty if the regions have no access tokens, and thus no names. */
export function callerName(caller: string | null): string {
  return caller === 'local' ? '' : (caller ?? 'the region itself');
}

/** Whether no rule could decide: all values are kept, or an edit brought a deleted entity back. */
function isForUser({ field, low, high, resolvedBy }: Conflict): boolean {
  if (resolvedBy !== null) return false;
  const kept = [low, high].filter((side) => side.kept === true);
  return kept.length === 2 || (field === '*' && !kept.some(isDelete));
}

function describeResult({ field, low, high, resolvedBy, policy }: Conflict): string {
  const later = resolvedBy === null ? '' : ', until a later change replaced them';
  if (low.kept === true && high.kept === true) return `Both were kept${later}`;
  const kept = low.kept === true ? low : high;
  if (field === '*') return isDelete(kept) ? 'The delete was kept' : 'The edit brought it back';
  if (policy === 'last-writer-wins') return 'The later write was kept';
  if (low.kept === null || high.kept === null) return 'An own policy decided';
  return `The change of ${kept.region} was kept: ${(policyWords[policy] ?? policy).toLowerCase()}`;
}
