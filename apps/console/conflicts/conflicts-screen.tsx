import { useSignal } from '@preact/signals';
import type { Conflict, EntityTypeDescription } from '@atoll/api/types.js';
import { formatAge, formatCount, formatEntities, formatList, shorten } from '../format.js';
import { formatEntity } from '../format-value.js';
import { useKeys } from '../keys.js';
import { go, Link, search } from '../navigation.js';
import { useIsLate } from '../use-is-late.js';
import type { ConflictCounts } from './conflict-counts.js';
import type { ConflictList } from './conflict-list.js';
import { Text } from '../text.js';
import { ConflictTable } from './conflict-table.js';
import { Decision } from './decision.js';
import { addressOf, describePlace, describeSide, keyOf, placeIn, sidesOf } from './describe-conflict.js';
import { useConflictList } from './use-conflict-list.js';

export interface ConflictsScreenProps {
  readonly types: readonly EntityTypeDescription[];
  readonly regions: readonly string[];
  readonly counts: ConflictCounts;
  /** Whether the access token may write. */
  readonly canWrite: boolean;
  /** Whether Play has the situation in which visitors make a conflict. */
  readonly hasPlay: boolean;
  /** `/conflicts/past`, or `/conflicts/<type>/<field>` for the open conflicts of a field. */
  readonly part: string;
  readonly field: string;
}

/** Shows the conflicts that wait for a user, and those that a rule has decided. */
export function ConflictsScreen(props: ConflictsScreenProps) {
  const { counts, part, field } = props;
  const source = counts.source.value;
  const isComplete = counts.awaited.value.length === 0;
  const isLate = useIsLate();
  if (!isComplete && !isLate) return <main class="wide" aria-busy="true" />;
  if (source === undefined) {
    return (
      <main class="wide" aria-busy={!isComplete}>
        {isComplete && (
          <>
            <h1>No region answers</h1>
            {[...counts.failures.value].map(([region, { reason }]) => (
              <p key={region} role="alert">
                {reason}
              </p>
            ))}
          </>
        )}
      </main>
    );
  }
  return (
    <main class="conflicts">
      {part === '' ? (
        <ForUsers {...props} source={source} />
      ) : (
        <Listed key={`${part} ${field}`} {...props} source={source} />
      )}
      <Missing counts={counts} source={source} />
    </main>
  );
}

/**
 * Warns that the list may be incomplete, because other regions are silent or differ. It appears after each
 * write, so it lies over the lower edge of the window, and moves no row.
 */
function Missing({ counts, source }: { readonly counts: ConflictCounts; readonly source: string }) {
  const silent = [...counts.failures.value];
  const differing = counts.differing.value;
  if (silent.length === 0 && differing.length === 0) return null;
  return (
    <div class="incomplete" role="status">
      {silent.map(([region, { sinceMillis }]) => (
        <p key={region}>
          {region} has not answered for {formatAge(counts.atMillis.value - sinceMillis)}. Conflicts with
          changes that only {region} has are missing.
        </p>
      ))}
      {differing.length > 0 && (
        <p>
          These are the conflicts in {source}. Changes are in transit, so {formatList(differing)}{' '}
          {differing.length === 1 ? 'lists' : 'list'} others.{' '}
          {differing.map((region) => (
            <button key={region} type="button" class="as-link" onClick={() => (counts.chosen.value = region)}>
              Show those in {region}
            </button>
          ))}
        </p>
      )}
    </div>
  );
}

interface SourceProps extends ConflictsScreenProps {
  /** The region that is read and written. */
  readonly source: string;
}

function ForUsers({ types, regions, counts, canWrite, hasPlay, source }: SourceProps) {
  const list = useConflictList(counts, { decision: 'user' });
  /** The decisions that were made on this screen, by conflict. */
  const decided = useSignal<ReadonlyMap<string, string>>(new Map());
  const conflicts = list.conflicts.value;
  const named = placeIn(search.value);
  const chosen = named ?? conflicts?.[0];
  const addresses = conflicts?.map(addressOf) ?? [];
  const index = chosen === undefined ? -1 : addresses.indexOf(addressOf(chosen));
  const [back, next] = [addresses[index - 1], addresses[index + 1]];
  useKeys({ j: () => next !== undefined && go(next), k: () => back !== undefined && go(back) });
  if (conflicts === undefined) return <Waiting problem={list.problem.value} />;
  const listed = conflicts[index];
  const description = types.find(({ name }) => name === chosen?.type);
  return (
    <>
      <h1 class="hidden">Conflicts</h1>
      <div class={`with-list${named === undefined ? '' : ' one'}`}>
        <nav aria-label="For a user" class="subjects">
          <h2>
            For a user <span class="note">{formatCount(counts.forUsers.value)}</span>
          </h2>
          <ul>
            {conflicts.map((conflict) => (
              <li key={addressOf(conflict)}>
                <Link href={addressOf(conflict)} isCurrent={conflict === listed}>
                  <span>
                    <Text text={formatEntity(conflict.type, conflict.entityId)} />
                  </span>
                  <small>
                    <Text
                      text={shorten(decided.value.get(keyOf(conflict)) ?? summarize(conflict, regions))}
                    />
                  </small>
                </Link>
              </li>
            ))}
          </ul>
          <ListEnd list={list} />
        </nav>
        <article>
          {named !== undefined && (
            <p class="to-list note">
              <Link href="/conflicts">All conflicts</Link>
            </p>
          )}
          {chosen === undefined && (
            <>
              <h2>Nothing to decide</h2>
              <p class="lead">
                Conflicts appear here if two regions change a field that keeps all values, or if one deletes
                what another edits.
                {hasPlay ? (
                  <>
                    {' '}
                    <Link href="/play/meeting">Play</Link> shows how.
                  </>
                ) : (
                  <>
                    {' '}
                    A field keeps all values if its policy is <code>multiValue</code>.
                  </>
                )}
              </p>
            </>
          )}
          {chosen !== undefined && description !== undefined && (
            <Decision
              key={`${source} ${listed ? keyOf(listed) : addressOf(chosen)}`}
              place={chosen}
              source={source}
              regions={regions}
              description={description}
              canWrite={canWrite}
              back={back}
              next={next}
              onDecided={(text) => {
                if (listed) decided.value = new Map(decided.value).set(keyOf(listed), `decided: ${text}`);
                counts.refresh();
              }}
            />
          )}
        </article>
      </div>
      <Others counts={counts} />
    </>
  );
}

function summarize(conflict: Conflict, regions: readonly string[]): string {
  const sides = sidesOf(conflict, regions);
  if (conflict.field === '*')
    return sides
      .map(({ kind, region }) => `${kind === 'delete' ? 'deleted' : 'edited'} in ${region}`)
      .join(', ');
  const values = new Set(sides.map((side) => describeSide(side, conflict)));
  return `${describePlace(conflict)}: ${[...values].join(' or ')}`;
}

const nameOf = (type: string, field: string): string =>
  `${type}: ${field === '*' ? 'edits lost to a delete' : field}`;

/** Links to the conflicts that need no decision. */
function Others({ counts }: { readonly counts: ConflictCounts }) {
  const fields = counts.shown.value.filter(({ decision }) => decision === 'rule');
  return (
    <section class="rules" aria-label="Decided by a rule">
      <h2>Decided by a rule</h2>
      <p class="note">
        {fields.length === 0 ? 'No open conflicts.' : 'Nothing to do, unless you want a lost write back.'}
      </p>
      <ul>
        {fields.map(({ type, field, entities }) => (
          <li key={nameOf(type, field)}>
            <Link href={`/conflicts/${encodeURIComponent(type)}/${encodeURIComponent(field)}`}>
              {nameOf(type, field)}
            </Link>{' '}
            <span>{formatEntities(entities)}</span>
          </li>
        ))}
      </ul>
      <p class="note">
        After a later write or a decision, a conflict is among the{' '}
        <Link href="/conflicts/past">past conflicts</Link>.
      </p>
    </section>
  );
}

/** The open conflicts of a field, or all past conflicts. */
function Listed({ types, regions, counts, canWrite, source, part: type, field }: SourceProps) {
  const isPast = field === '';
  const list = useConflictList(counts, isPast ? { state: 'past' } : { type, field });
  const conflicts = list.conflicts.value;
  if (conflicts === undefined) return <Waiting problem={list.problem.value} />;
  const lead = isPast
    ? 'A later write or a decision has ended them. Open an entity to see its current value, and to restore a lost write.'
    : 'One write had not seen the other. Restoring a lost write is an ordinary change, and ends its conflict in every region.';
  const without = isPast
    ? 'No past conflicts. A conflict appears here after a later write or a decision has ended it.'
    : 'No open conflicts.';
  return (
    <div class="wide">
      <Link href="/conflicts">All conflicts</Link>
      <header class="title">
        <div>
          <h1>{isPast ? 'Past conflicts' : nameOf(type, field)}</h1>
          <p class="lead">{conflicts.length > 0 ? lead : without}</p>
        </div>
      </header>
      {conflicts.length > 0 && (
        <ConflictTable
          conflicts={conflicts}
          regions={regions}
          source={source}
          writable={canWrite && !isPast ? types.find(({ name }) => name === type) : undefined}
          onRestored={() => counts.refresh()}
        />
      )}
      <ListEnd list={list} />
    </div>
  );
}

function ListEnd({ list }: { readonly list: ConflictList }) {
  return (
    <>
      {list.next.value !== null && (
        <button type="button" onClick={() => void list.readMore()}>
          More
        </button>
      )}
      {list.skipped.value.size > 0 && (
        <p role="alert">
          The conflicts of damaged entities are missing: {shorten(formatList(list.skipped.value))}.
        </p>
      )}
      {list.problem.value !== undefined && <p role="alert">{list.problem.value}</p>}
    </>
  );
}

/** The placeholder until the first response, or the reason why there is none. */
function Waiting({ problem }: { readonly problem: string | undefined }) {
  return (
    <div class="wide" aria-busy={problem === undefined}>
      {problem !== undefined && <p role="alert">{problem}</p>}
    </div>
  );
}
