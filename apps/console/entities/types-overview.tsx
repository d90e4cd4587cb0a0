import { useSignal } from '@preact/signals';
import { useEffect } from 'preact/hooks';
import { pageSizeMax } from '@atoll/api/limits.js';
import type { EntityTypeDescription, Json } from '@atoll/api/types.js';
import { definitionOf } from '@atoll/core/policies/definition-of.js';
import { formatCount, formatEntities, formatError, formatList } from '../format.js';
import { hint } from '../hints.js';
import { Link, pathTo } from '../navigation.js';
import { readAnywhere } from '../region-reads.js';
import { isObject } from '@atoll/core/encoding/json.js';

interface TypesOverviewProps {
  readonly types: readonly EntityTypeDescription[];
  readonly regions: readonly string[];
}

/** The schema as the regions have it, with the number of entities of each type. */
export function TypesOverview({ types, regions }: TypesOverviewProps) {
  const counts = useSignal<ReadonlyMap<string, string>>(new Map());
  const source = useSignal<string | undefined>(undefined);
  const round = useSignal(0);
  useEffect(() => {
    const left = new AbortController();
    // One type after another, and after the first in one region: deployed regions serve clients meanwhile.
    const countAll = async (): Promise<void> => {
      let preferred: string | undefined;
      for (const { name } of types) {
        const counted = await countEntities(regions, name, preferred);
        if (left.signal.aborted) return;
        counts.value = new Map(counts.value).set(name, counted.text);
        preferred = counted.source;
        source.value = counted.source ?? source.value;
      }
    };
    counts.value = new Map();
    void countAll();
    return () => left.abort();
  }, [types, round.value]);
  return (
    <main class="wide types">
      <h1>Entities</h1>
      <p class="lead">
        Choose a type to see its entities. Create an entity from your service, or with{' '}
        <code>{hint('atoll change <type> <id>')}</code>.
      </p>
      <p class="note">
        Counted{source.value !== undefined && ` in region ${source.value}`}, up to {formatCount(pageSizeMax)}{' '}
        per type.{' '}
        <button type="button" class="as-link" onClick={() => (round.value += 1)}>
          Count again
        </button>
      </p>
      {types.map((type) => (
        <Type key={type.name} type={type} count={counts.value.get(type.name)} />
      ))}
    </main>
  );
}

/**
 * Counts the entities of a type, up to one page. Only an index can count, and a type need not have one. One
 * page without fields bounds the work.
 */
async function countEntities(
  regions: readonly string[],
  type: string,
  preferred: string | undefined,
): Promise<{ readonly text: string; readonly source?: string }> {
  try {
    const { entities, next, source } = await readAnywhere(
      regions,
      (client, signal) => client.list(type, { limit: pageSizeMax, select: '' }, { signal }),
      preferred,
    );
    if (next !== null) return { text: `At least ${formatEntities(entities.length)}`, source };
    return { text: entities.length === 0 ? 'No entities' : formatEntities(entities.length), source };
  } catch (error) {
    return { text: `Not counted: ${formatError(error)}` };
  }
}

interface TypeProps {
  readonly type: EntityTypeDescription;
  /** `undefined` until it is known. */
  readonly count: string | undefined;
}

function Type({ type: { name, consistency, published, fields, indexes }, count }: TypeProps) {
  return (
    <section aria-label={name}>
      <h2>
        <Link href={pathTo(name)}>{name}</Link>
      </h2>
      <span class="count">{count ?? 'Counting…'}</span>
      <span class="traits">
        {consistency}
        {published && ', published'}
      </span>
      <table>
        <thead>
          <tr>
            <th>Field</th>
            <th>Policy</th>
            <th>How concurrent changes merge</th>
          </tr>
        </thead>
        <tbody>
          {Object.entries(fields).map(([field, { policy, required }]) => (
            <tr key={field}>
              <th scope="row">
                {field} {required && <small>required</small>}
              </th>
              <td>
                <code>{policyName(policy)}</code>
              </td>
              <td class="note">{definitionOf(policy).summary}</td>
            </tr>
          ))}
        </tbody>
      </table>
      <ul class="note">
        {Object.keys(indexes).length === 0 && <li>No indexes</li>}
        {Object.entries(indexes).map(([index, { by, orderBy, totals }]) => (
          <li key={index}>
            Index <code>{index}</code>{' '}
            {[
              by.length > 0 && `by ${formatList(by)}`,
              orderBy !== null && `ordered by ${orderBy}`,
              totals && `with the totals ${formatList(['count', ...totals])}`,
            ]
              .filter(Boolean)
              .join(', ')}
          </li>
        ))}
      </ul>
    </section>
  );
}

/** Formats a policy as a schema declares it: `addWinsMap(counter)`. */
function policyName(policy: Json): string {
  if (!isObject(policy)) return '';
  const { name, of: entry } = policy;
  const declared = String(name).replaceAll(/-(.)/g, (_, letter: string) => letter.toUpperCase());
  return entry === undefined ? declared : `${declared}(${policyName(entry)})`;
}
