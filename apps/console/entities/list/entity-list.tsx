import { useSignal } from '@preact/signals';
import { useEffect } from 'preact/hooks';
import { countedEntitiesMax } from '@atoll/api/limits.js';
import type { EntityQuery, EntityTypeDescription } from '@atoll/api/types.js';
import { listEntities, queryEntities, RequestFailed, type ListedPage } from '../../console-client.js';
import { formatCount, formatEntities } from '../../format.js';
import { Scrolling } from '../../scrolling.js';
import { EntityTable } from './entity-table.js';

const entitiesPerPage = 50;
/** Between two queries of an index that is being built. */
const buildPauseMillis = 1_000;

/** A string that is just less than `id`: a list after it begins with `id`. */
function justBefore(id: string): string {
  const characters = Array.from(id);
  const last = characters.pop()?.codePointAt(0) ?? 0;
  return characters.join('') + (last <= 1 ? '' : `${String.fromCodePoint(last - 1)}\u{10FFFD}`);
}

interface EntityListProps {
  readonly description: EntityTypeDescription;
  readonly regions: readonly string[];
  /** Without it, the list has all entities in the order of their ids. */
  readonly query?: EntityQuery | undefined;
  /** Without a query, the list begins with this id. */
  readonly from?: string;
}

/** Pages of entities, from the first region that answers. */
export function EntityList({ description, regions, query, from = '' }: EntityListProps) {
  const type = description.name;
  const list = useSignal<ListedPage | undefined>(undefined);
  const failure = useSignal<RequestFailed | undefined>(undefined);
  const readPage = (known: ListedPage | undefined): Promise<ListedPage> => {
    const asked = known === undefined ? regions : [known.source];
    const after = known?.next ?? undefined;
    return query === undefined
      ? listEntities(asked, type, after ?? justBefore(from), entitiesPerPage)
      : queryEntities(asked, type, { ...query, after, limit: entitiesPerPage, count: known === undefined });
  };
  const readMore = async (): Promise<void> => {
    const known = list.value;
    try {
      const page = await readPage(known);
      // After a double click, the other request may have added this page.
      if (list.value !== known) return;
      // An entity whose key has changed since the last page can be on both.
      const ids = new Set(page.entities.map(({ id }) => id));
      const earlier = known?.entities.filter(({ id }) => !ids.has(id)) ?? [];
      list.value = { ...known, ...page, entities: [...earlier, ...page.entities] };
      failure.value = undefined;
    } catch (error) {
      if (!(error instanceof RequestFailed)) throw error;
      failure.value = error;
    }
  };
  useEffect(() => void readMore(), []);
  useEffect(() => {
    if (failure.value?.code !== 'index_not_ready') return undefined;
    const timer = setTimeout(() => void readMore(), buildPauseMillis);
    return () => clearTimeout(timer);
  }, [failure.value]);
  const alert = failure.value !== undefined && <Failure failure={failure.value} />;
  if (list.value === undefined) return alert;
  const { entities, next, source, count } = list.value;
  if (entities.length === 0 && next === null) {
    return (
      <p class="lead" role="status">
        Region {source} has no {type}
        {query !== undefined && ' that matches'}
        {from !== '' && ` from ${from} on`}.
      </p>
    );
  }
  return (
    <div class="entity-list">
      <p class="note" role="status">
        {count === undefined ? 'As' : `${describeCount(count)}, as`} region {source} has them. Changes that
        have not arrived there are missing.
      </p>
      <Scrolling name={`Entities of ${type}`}>
        <EntityTable description={description} entities={entities} />
        {alert}
        {next !== null && (
          <button type="button" onClick={() => void readMore()}>
            More
          </button>
        )}
      </Scrolling>
    </div>
  );
}

const describeCount = (count: number): string =>
  `${count < countedEntitiesMax ? '' : 'At least '}${formatEntities(count)}`;

function Failure({ failure: { code, message, problem } }: { readonly failure: RequestFailed }) {
  if (code !== 'index_not_ready') return <p role="alert">{message}</p>;
  const { region, progress: { done = 0, total = 0 } = {} } = problem;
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
