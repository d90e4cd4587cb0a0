import { useSignal } from '@preact/signals';
import { useEffect, useMemo } from 'preact/hooks';
import type { Conflict, EntityTypeDescription } from '@atoll/api/types.js';
import { RequestFailed, resolveConflict } from '../console-client.js';
import { policyWords, isObject } from '../entities/describe-change.js';
import { formatCount, formatEntities, shorten } from '../format.js';
import { Link, pathTo } from '../navigation.js';
import { Scrolling } from '../scrolling.js';
import { ConflictList } from './conflict-list.js';
import type { ConflictCounts } from './conflict-counts.js';
import { Sides, Waiting } from './parts.js';
import { describeReason, describeSide, keyOf, operationsOf, type Subject } from './subjects.js';

interface LookThroughProps {
  readonly types: readonly EntityTypeDescription[];
  readonly regions: readonly string[];
  readonly counts: ConflictCounts;
  readonly canWrite: boolean;
  readonly source: string;
  readonly type: string;
  readonly field: string;
}

/** What a rule has decided for a field, with the other value of each. */
export function LookThrough({ types, regions, counts, canWrite, source, type, field }: LookThroughProps) {
  const list = useMemo(() => new ConflictList(source, { type, field }), [source]);
  /** By conflict: what was written instead, or why not. */
  const results = useSignal<ReadonlyMap<string, string>>(new Map());
  const selected = useSignal<ReadonlySet<string>>(new Set());
  const isWorking = useSignal(false);
  const count = counts.shown.value.find((one) => one.type === type && one.field === field);
  useEffect(() => void list.readNewest(), [list, count?.newestMillis]);
  const subjects = list.subjects.value;
  if (subjects === undefined) return <Waiting problem={list.problem.value} />;

  const policy = types.find(({ name }) => name === type)?.fields[field]?.policy;
  const rule = isObject(policy) ? policyWords[String(policy['name'])] : 'A delete wins';
  const replaceable = subjects.filter(
    (subject) => !results.value.has(keyOf(subject)) && otherOf(subject.conflicts[0]) !== undefined,
  );
  const chosen = replaceable.filter((subject) => selected.value.has(keyOf(subject)));

  /** One after another, so that a click cannot flood a region. */
  const replace = async (wanted: readonly Subject[]): Promise<void> => {
    isWorking.value = true;
    for (const subject of wanted) {
      const [conflict] = subject.conflicts;
      const other = otherOf(conflict);
      if (other === undefined) continue;
      let result = `Now ${shorten(other.text)}`;
      try {
        await resolveConflict(source, conflict.id, { operations: other.operations });
      } catch (error) {
        if (!(error instanceof RequestFailed)) throw error;
        result = error.message;
      }
      results.value = new Map(results.value).set(keyOf(subject), result);
    }
    isWorking.value = false;
    counts.refresh();
  };
  const toggle = (keys: readonly string[], isOn: boolean): void => {
    const next = new Set(selected.value);
    for (const key of keys)
      if (isOn) next.add(key);
      else next.delete(key);
    selected.value = next;
  };

  return (
    <div class="wide">
      <Link href="/conflicts">All conflicts</Link>
      <header class="title">
        <div>
          <h1>
            {type}: {field === '*' ? 'deletes' : field}
          </h1>
          <p class="lead">
            {subjects.length === 0
              ? 'No open conflicts.'
              : `${rule ?? 'An own policy decided'}. Another value was lost in ${formatEntities(count?.entities ?? subjects.length)}.`}
          </p>
        </div>
        {canWrite && replaceable.length > 0 && (
          <div class="buttons">
            <button
              type="button"
              aria-disabled={chosen.length === 0 || isWorking.value}
              onClick={() => chosen.length > 0 && !isWorking.value && void replace(chosen)}
            >
              Use the other value for {chosen.length === 0 ? 'those selected' : formatCount(chosen.length)}
            </button>
          </div>
        )}
      </header>
      {list.problem.value !== undefined && <p role="alert">{list.problem.value}</p>}
      {subjects.length > 0 && (
        <Scrolling name="Conflicts">
          <table class="stacked">
            <thead>
              <tr>
                {canWrite && (
                  <th class="check">
                    <input
                      type="checkbox"
                      aria-label="Select all that are shown"
                      checked={chosen.length > 0 && chosen.length === replaceable.length}
                      onChange={({ currentTarget }) => toggle(replaceable.map(keyOf), currentTarget.checked)}
                    />
                  </th>
                )}
                {['Entity', 'Kept', 'Lost', 'Why'].map((name) => (
                  <th key={name}>{name}</th>
                ))}
                {canWrite && (
                  <th>
                    <span class="hidden">Change</span>
                  </th>
                )}
              </tr>
            </thead>
            <tbody>
              {subjects.map((subject) => {
                const [conflict] = subject.conflicts;
                const [key, name] = [keyOf(subject), `${type}/${subject.id}`];
                const result = results.value.get(key);
                const canReplace = replaceable.includes(subject);
                return (
                  <tr key={key}>
                    {canWrite && (
                      <td class="check">
                        <input
                          type="checkbox"
                          aria-label={name}
                          disabled={!canReplace}
                          checked={canReplace && selected.value.has(key)}
                          onChange={({ currentTarget }) => toggle([key], currentTarget.checked)}
                        />
                      </td>
                    )}
                    <th scope="row">
                      <Link href={pathTo(type, subject.id)}>{name}</Link>
                    </th>
                    <td data-label="Kept">
                      <Sides conflict={conflict} isKept regions={regions} />
                    </td>
                    <td data-label="Lost">
                      <Sides conflict={conflict} isKept={false} regions={regions} />
                    </td>
                    <td data-label="Why">{describeReason(conflict)}</td>
                    {canWrite && (
                      <td>
                        {result ??
                          (canReplace && (
                            <button
                              type="button"
                              class="as-link"
                              disabled={isWorking.value}
                              onClick={() => void replace([subject])}
                            >
                              Use the other value<span class="hidden"> for {name}</span>
                            </button>
                          ))}
                      </td>
                    )}
                  </tr>
                );
              })}
            </tbody>
          </table>
        </Scrolling>
      )}
      {list.next.value !== null && (
        <button type="button" onClick={() => void list.readMore()}>
          More
        </button>
      )}
    </div>
  );
}

/** What would replace the result: the change that the rule lost. `undefined` if it cannot be written again. */
function otherOf(conflict: Conflict) {
  const lost = [conflict.low, conflict.high].find(({ kept }) => kept === false);
  const operations = lost && operationsOf(lost, conflict);
  return operations && lost && { operations, text: describeSide(lost, conflict.field) };
}
