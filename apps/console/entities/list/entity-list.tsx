import { useSignal } from '@preact/signals';
import { useEffect } from 'preact/hooks';
import type { EntityPage, EntityTypeDescription } from '@atoll/api/types.js';
import { listEntities, RequestFailed } from '../../console-client.js';
import { Scrolling } from '../../scrolling.js';
import { EntityTable } from './entity-table.js';

const entitiesPerPage = 50;

/** A text that is just less than `id`: a list after it begins with `id`. */
function justBefore(id: string): string {
  const characters = Array.from(id);
  const last = characters.pop()?.codePointAt(0) ?? 0;
  return characters.join('') + (last <= 1 ? '' : `${String.fromCodePoint(last - 1)}\u{10FFFD}`);
}

interface EntityListProps {
  readonly description: EntityTypeDescription;
  readonly regions: readonly string[];
  /** The list begins with this id. */
  readonly from?: string;
}

/** Entities in the order of their ids, from the first region that answers. */
export function EntityList({ description, regions, from = '' }: EntityListProps) {
  const type = description.name;
  const list = useSignal<(EntityPage & { readonly source: string }) | undefined>(undefined);
  const problem = useSignal<string | undefined>(undefined);
  const readMore = async (): Promise<void> => {
    const known = list.value;
    try {
      const asked = known === undefined ? regions : [known.source];
      const page = await listEntities(asked, type, known?.next ?? justBefore(from), entitiesPerPage);
      // After a double click, the other request may have added this page.
      if (list.value !== known) return;
      list.value = { ...page, entities: [...(known?.entities ?? []), ...page.entities] };
      problem.value = undefined;
    } catch (error) {
      if (!(error instanceof RequestFailed)) throw error;
      problem.value = error.message;
    }
  };
  useEffect(() => void readMore(), []);
  const alert = problem.value !== undefined && <p role="alert">{problem.value}</p>;
  if (list.value === undefined) return alert;
  const { entities, next, source } = list.value;
  if (entities.length === 0) {
    return (
      <p class="lead">
        Region {source} has no {type}
        {from !== '' && ` from ${from} on`}.
      </p>
    );
  }
  return (
    <div class="entity-list">
      <p class="note">As region {source} has them. Changes that have not arrived there are missing.</p>
<Scrolling name={`Entities of ${type}`}>
<EntityTable description={description} entities={entities} />
      {alert}
      {next !== null && (
        <button type="button" onClick={() => void readMore()}>
          More
        </button>
      )}
</Scrolling></div>
  );
}
