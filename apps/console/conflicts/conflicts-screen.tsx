import { useSignal } from '@preact/signals';
import { useEffect, useMemo } from 'preact/hooks';
import type { Conflict, ConflictCount, EntityTypeDescription } from '@atoll/api/types.js';
import { readConflicts, readOf, RequestFailed } from '../console-client.js';
import { formatAge, formatCount, formatEntities, formatList, shorten } from '../format.js';
import { useKeys } from '../keys.js';
import { go, Link, pathTo } from '../navigation.js';
import { Scrolling } from '../scrolling.js';
import type { ConflictCounts } from './conflict-counts.js';
import { ConflictList } from './conflict-list.js';
import { Decision } from './decision.js';
import { LookThrough } from './look-through.js';
import { Sides, Waiting } from './parts.js';
import {
  describeReason,
  describeSide,
  groupConflicts,
  isDelete,
  keyOf,
  sidesOf,
  type Subject,
} from './subjects.js';

export interface ConflictsScreenProps {
  readonly types: readonly EntityTypeDescription[];
  readonly regions: readonly string[];
  readonly counts: ConflictCounts;
  /** Whether the access token may write. */
  readonly canWrite: boolean;
  /** Whether there is a screen on which visitors can make conflicts. */
  readonly hasPlay: boolean;
  /** `/conflicts/<id of a conflict>`, or `/conflicts/<type>/<field>` to look through what a rule decided. */
  readonly part: string;
  readonly field: string;
}

/** What waits for a user, and what a rule has decided. */
export function ConflictsScreen(props: ConflictsScreenProps) {
  const { counts, part, field } = props;
  const source = counts.source.value;
  const isComplete = counts.awaited.value.length === 0;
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
      <Missing counts={counts} source={source} />
      {field === '' ? (
        <ForUsers {...props} source={source} conflictId={part} />
      ) : (
        <LookThrough key={`${part} ${field}`} {...props} source={source} type={part} />
      )}
    </main>
  );
}

/** What the shown region cannot know. */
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
          These are the conflicts that {source} knows. Changes are on their way, so {formatList(differing)}{' '}
          {differing.length === 1 ? 'knows' : 'know'} others.{' '}
          {differing.map((region) => (
            <button key={region} type="button" class="as-link" onClick={() => (counts.chosen.value = region)}>
              Show those of {region}
            </button>
          ))}
        </p>
      )}
    </div>
  );
}

interface ForUsersProps extends ConflictsScreenProps {
  readonly source: string;
  /** Empty: the newest one. */
  readonly conflictId: string;
}

function ForUsers({ types, regions, counts, canWrite, hasPlay, source, conflictId }: ForUsersProps) {
  const list = useMemo(() => new ConflictList(source, { decision: 'user' }), [source]);
  /** What was decided on this screen, by subject. */
  const decided = useSignal<ReadonlyMap<string, string>>(new Map());
  /** A conflict that the address names, and the list does not have. */
  const named = useSignal<Subject | undefined>(undefined);
  const newest = Math.max(
    0,
    ...counts.shown.value.map((one) => (one.decision === 'user' ? one.newestMillis : 0)),
  );
  useEffect(() => void list.readNewest(), [list, newest]);
  const subjects = list.subjects.value;
  const isNamed = ({ conflicts }: Subject): boolean => conflicts.some(({ id }) => id === conflictId);
  const listed = subjects?.find(isNamed);
  useEffect(() => {
    if (subjects === undefined || conflictId === '' || listed !== undefined) return;
    readOf<Conflict>(source, `conflicts/${encodeURIComponent(conflictId)}`).then(
      (conflict) => ([named.value] = groupConflicts([conflict])),
      (error: unknown) => {
        if (!(error instanceof RequestFailed)) throw error;
        list.problem.value = error.message;
      },
    );
  }, [conflictId, subjects === undefined, listed === undefined]);
  const other = named.value !== undefined && isNamed(named.value) ? named.value : undefined;
  const chosen = listed ?? (conflictId === '' ? subjects?.[0] : other);
  const place = chosen === undefined ? -1 : (subjects?.indexOf(chosen) ?? -1);
  const pathOf = (subject: Subject | undefined): string | undefined =>
    subject && `/conflicts/${subject.conflicts[0].id}`;
  const [back, next] = [pathOf(subjects?.[place - 1]), pathOf(subjects?.[place + 1])];
  useKeys({ j: () => next !== undefined && go(next), k: () => back !== undefined && go(back) });
  if (subjects === undefined) return <Waiting problem={list.problem.value} />;
  const description = types.find(({ name }) => name === chosen?.type);
  const open = subjects.filter((subject) => !decided.value.has(keyOf(subject))).length;
  const count = list.next.value === null ? open : counts.forUsers.value;
  return (
    <>
      <h1 class="hidden">Conflicts</h1>
      <div class={`with-list${conflictId === '' ? '' : ' one'}`}>
        <nav aria-label="For a user" class="subjects">
          <h2>
            For a user <span class="note">{formatCount(count)}</span>
          </h2>
          <ul>
            {subjects.map((subject) => (
              <li key={keyOf(subject)}>
                <Link href={pathOf(subject) ?? ''} isCurrent={subject === chosen}>
                  <span>
                    {subject.type}/{subject.id}
                  </span>
                  <time class="note" dateTime={new Date(subject.conflicts[0].detectedMillis).toISOString()}>
                    {formatWhen(subject.conflicts[0].detectedMillis)}
                  </time>
                  <small>
                    {shorten(decided.value.get(keyOf(subject)) ?? describeSubject(subject, regions))}
                  </small>
                </Link>
              </li>
            ))}
          </ul>
          {list.next.value !== null && (
            <button type="button" onClick={() => void list.readMore()}>
              More
            </button>
          )}
        </nav>
        <article>
          {list.problem.value !== undefined && <p role="alert">{list.problem.value}</p>}
          {subjects.length === 0 && conflictId === '' && (
            <>
              <h2>Nothing waits for a user</h2>
              <p class="lead">
                Conflicts appear here if two regions change a field that keeps all values, or if one deletes
                what another edits.
                {hasPlay && (
                  <>
                    {' '}
                    <Link href="/play/meeting">Play</Link> shows how.
                  </>
                )}
              </p>
            </>
          )}
          {chosen !== undefined && description !== undefined && (
            <Decision
              key={`${source} ${keyOf(chosen)}`}
              subject={chosen}
              source={source}
              regions={regions}
              description={description}
              canWrite={canWrite}
              back={back}
              next={next}
              onDecided={(text) => {
                decided.value = new Map(decided.value).set(keyOf(chosen), `decided: ${text}`);
                counts.refresh();
              }}
            />
          )}
        </article>
      </div>
      <Rules counts={counts} source={source} />
    </>
  );
}

function describeSubject(subject: Subject, regions: readonly string[]): string {
  const { field } = subject;
  const sides = sidesOf(subject, regions);
  if (field === '*') {
    return [
      ...new Set(sides.map((side) => `${isDelete(side) ? 'deleted' : 'edited'} in ${side.region}`)),
    ].join(', ');
  }
  return `${field}: ${sides.map((side) => describeSide(side, field)).join(' or ')}`;
}

/** The time of today, or the date. */
function formatWhen(millis: number): string {
  const [date = '', time = ''] = new Date(millis).toISOString().split('T');
  return new Date().toISOString().startsWith(date) ? time.slice(0, 5) : date;
}

/** Fields whose conflicts a rule decides. */
function Rules({ counts, source }: { readonly counts: ConflictCounts; readonly source: string }) {
  const fields = counts.shown.value.filter(({ decision }) => decision === 'rule');
  if (fields.length === 0) return null;
  const entities = fields.reduce((sum, one) => sum + one.entities, 0);
  return (
    <section class="rules" aria-label="Decided by a rule">
      <h2>Decided by a rule</h2>
      <p class="note">{formatEntities(entities)}. Nothing to do, unless a rule is wrong</p>
      <Scrolling name="Decided by a rule">
        <table class="stacked">
          <thead>
            <tr>
              {['Field', 'Entities', 'Newest', 'Kept', 'Lost', 'Why', ''].map((name) => (
                <th key={name}>{name || <span class="hidden">All</span>}</th>
              ))}
            </tr>
          </thead>
          <tbody>
            {fields.map((count) => (
              <Rule
                key={`${source} ${count.type} ${count.field}`}
                count={count}
                source={source}
                regions={counts.regions}
              />
            ))}
          </tbody>
        </table>
      </Scrolling>
    </section>
  );
}

interface RuleProps {
  readonly count: ConflictCount;
  readonly source: string;
  readonly regions: readonly string[];
}

/** A field, with its newest conflict as an example. */
function Rule({ count, source, regions }: RuleProps) {
  const { type, field, entities, newestMillis } = count;
  const example = useSignal<Conflict | undefined>(undefined);
  useEffect(() => {
    let isShown = true;
    readConflicts(source, { type, field, unresolved: true, limit: 1 }).then(
      ({ conflicts: [newest] }) => {
        if (isShown) example.value = newest;
      },
      (error: unknown) => {
        // The numbers are still correct. The screen says which region does not answer.
        if (!(error instanceof RequestFailed)) throw error;
      },
    );
    return () => {
      isShown = false;
    };
  }, [newestMillis]);
  const newest = example.value;
  return (
    <tr>
      <th scope="row">
        {type}: {field === '*' ? 'deletes' : field}
      </th>
      <td data-label="Entities">{formatCount(entities)}</td>
      <td data-label="Newest">
        {newest && <Link href={pathTo(type, newest.entityId)}>{`${type}/${newest.entityId}`}</Link>}
      </td>
      <td data-label="Kept">{newest && <Sides conflict={newest} isKept regions={regions} />}</td>
      <td data-label="Lost">{newest && <Sides conflict={newest} isKept={false} regions={regions} />}</td>
      <td data-label="Why">{newest && describeReason(newest)}</td>
      <td>
        <Link href={`/conflicts/${encodeURIComponent(type)}/${encodeURIComponent(field)}`}>
          Look through<span class="hidden"> {`${type}: ${field}`}</span>
        </Link>
      </td>
    </tr>
  );
}
