import { useSignal } from '@preact/signals';
import { useEffect } from 'preact/hooks';
import { countedEntitiesMax } from '@atoll/api/limits.js';
import type { EntityQuery, EntityTypeDescription, QueryPage } from '@atoll/api/types.js';
import { AtollError, RequestRejected } from '@atoll/client/admin';
import { formatCount, formatEntities, formatError, formatList, noticeableMillis } from '../../format.js';
import { hint } from '../../hints.js';
import { useListPlace } from '../../list-place.js';
import { Link, pathTo } from '../../navigation.js';
import { readAnywhere, retryMillis } from '../../region-reads.js';
import { Scrolling } from '../../scrolling.js';
import { EntityTable } from './entity-table.js';

const entitiesPerPage = 50;

/** A string that is just less than `id`: a list after it begins with `id`. */
function justBefore(id: string): string {
  const characters = Array.from(id);
  const last = characters.pop()?.codePointAt(0) ?? 0;
  return characters.join('') + (last <= 1 ? '' : `${String.fromCodePoint(last - 1)}\u{10FFFD}`);
}

interface EntityListProps {
  readonly description: EntityTypeDescription;
  readonly regions: readonly string[];
  /** The query of an index. Without it, the list has all entities in the order of their ids. */
  readonly query?: EntityQuery | undefined;
  /** The id with which the list begins if there is no query. */
  readonly from?: string;
}

/** A page of a list or of a query, and the region that sent it. */
interface ListedPage extends Omit<QueryPage, 'region' | 'session'> {
  readonly source: string;
}

/** Pages of entities, from the first region that answers. */
export function EntityList({ description, regions, query, from = '' }: EntityListProps) {
  const type = description.name;
  const list = useSignal<ListedPage | undefined>(undefined);
  const failure = useSignal<AtollError | undefined>(undefined);
  /** The regions that have sent a page. */
  const sources = useSignal<ReadonlySet<string>>(new Set());
  const readPage = (known: ListedPage | undefined, limit: number): Promise<ListedPage> => {
    const after = known?.next ?? undefined;
    if (query === undefined) {
      const page = { after: after ?? (justBefore(from) || undefined), limit };
      return readAnywhere(regions, (client, signal) => client.list(type, page, { signal }), known?.source);
    }
    const page = { ...query, after, limit, count: known === undefined };
    // It does not wait for the build of an index, whose progress the screen shows.
    return readAnywhere(
      regions,
      (client, signal) => client.query(type, page, { signal, maxWaitMillis: noticeableMillis }),
      known?.source,
    );
  };
  const readMore = async (limit = entitiesPerPage): Promise<void> => {
    const known = list.value;
    try {
      const page = await readPage(known, limit);
      // After a double click, the other request may have added this page.
      if (list.value !== known) return;
      // An entity whose key has changed since the last page can be on both.
      const ids = new Set(page.entities.map(({ id }) => id));
      const earlier = known?.entities.filter(({ id }) => !ids.has(id)) ?? [];
      list.value = { ...known, ...page, entities: [...earlier, ...page.entities] };
      sources.value = new Set(sources.value).add(page.source);
      failure.value = undefined;
    } catch (error) {
      if (!(error instanceof AtollError)) throw error;
      failure.value = error;
    }
  };
  useEffect(() => void readMore(), []);
  useEffect(() => {
    if (failure.value?.code !== 'index_not_ready' && failure.value?.code !== 'unavailable') return undefined;
    const timer = setTimeout(() => void readMore(), retryMillis);
    return () => clearTimeout(timer);
  }, [failure.value]);
  useListPlace(
    list.value?.entities.length,
    list.value?.next === null ? undefined : (count) => void readMore(count),
  );
  const alert = failure.value !== undefined && <Failure failure={failure.value} />;
  if (list.value === undefined) return alert;
  const { entities, next, source, count } = list.value;
  if (entities.length === 0 && next === null) {
    return (
      <p class="lead" role="status">
        {query !== undefined ? (
          `Region ${source} has no ${type} that matches. Try other values, or choose no index.`
        ) : from !== '' ? (
          <>
            Region {source} has no later id. See <Link href={pathTo(type)}>the whole list</Link>.
          </>
        ) : (
          <>
            Region {source} has no {type} yet. Create one from your service, or with{' '}
            <code>{hint(`atoll change ${type} <id>`)}</code>.
          </>
        )}
      </p>
    );
  }
  return (
    <div class="entity-list">
      <p class="note" role="status">
        {count !== undefined ? `${describeCount(count)}, as` : from === '' ? 'As' : 'These ids follow, as'}{' '}
        {sources.value.size > 1 ? `regions ${formatList(sources.value)} have` : `region ${source} has`} them.
        Changes that have not arrived there are missing.
      </p>
      <Scrolling name={`Entities of ${type}`}>
        <EntityTable description={description} entities={entities} />
        {next !== null && (
          <button type="button" onClick={() => void readMore()}>
            More
          </button>
        )}
        {alert}
      </Scrolling>
    </div>
  );
}

const describeCount = (count: number): string =>
  `${count < countedEntitiesMax ? '' : 'At least '}${formatEntities(count)}`;

function Failure({ failure }: { readonly failure: AtollError }) {
  if (!(failure instanceof RequestRejected) || failure.code !== 'index_not_ready')
    return <p role="alert">{formatError(failure)}</p>;
  const { region, progress: { done = 0, total = 0 } = {} } = failure.problem;
  return (
    <div class="building">
      <p class="lead" role="status">
        Region {region} is building this index. The list appears when it is ready.
      </p>
      {total > 0 && (
        <label class="note">
          <progress value={done} max={total} /> {formatCount(done)} of {formatEntities(Math.max(done, total))}
        </label>
      )}
    </div>
  );
}
