import { useRef } from 'preact/hooks';
import type { EntityTypeDescription } from '@atoll/api/types.js';
import { useKeys } from '../keys.js';
import { go, Link, pathTo } from '../navigation.js';
import { EntityDetails } from './entity-details.js';
import { TypeList } from './list/type-list.js';
import { TypesOverview } from './types-overview.js';

interface EntitiesScreenProps {
  readonly types: readonly EntityTypeDescription[];
  readonly regions: readonly string[];
  /** The type in the address. If it is empty, the screen shows the overview of all types. */
  readonly type: string;
  /** The id in the address. If it is empty, the screen shows the list. */
  readonly id: string;
  /** Whether the access token may write. */
  readonly canWrite: boolean;
}

/** Finds an entity, and shows why it has its value and whether it is equal everywhere. */
export function EntitiesScreen({ types, regions, type, id, canWrite }: EntitiesScreenProps) {
  const description = types.find(({ name }) => name === type) ?? types[0];
  const search = useRef<HTMLInputElement>(null);
  useKeys({ '/': () => search.current?.focus() });
  if (description === undefined)
    return (
      <main class="wide">
        <h1>No entity types</h1>
        <p class="lead">
          Declare a type in the schema, or start the console with an ATOLL_TOKEN that may read one.
        </p>
      </main>
    );
  if (type === '') return <TypesOverview types={types} regions={regions} />;
  const { name } = description;
  return (
    <main class="wide">
      <form
        class="search"
        role="search"
        onSubmit={(event) => {
          event.preventDefault();
          const entered = search.current?.value;
          // An input drops the line breaks of the id that it was given.
          go(pathTo(name, entered === id.replace(/[\r\n]/g, '') ? id : entered));
        }}
      >
        <select
          aria-label="Type"
          value={name}
          onChange={({ currentTarget }) => go(pathTo(currentTarget.value))}
        >
          {types.map((one) => (
            <option key={one.name}>{one.name}</option>
          ))}
        </select>
        <input
          key={`${name}/${id}`}
          ref={search}
          type="search"
          aria-label="Id"
          aria-keyshortcuts="/"
          placeholder="id or id prefix"
          defaultValue={id}
        />
        <button type="submit">Show</button>
      </form>
      {type !== name ? (
        <>
          <h1>There is no type {type}</h1>
          <p class="lead">
            See <Link href="/entities">all types</Link>.
          </p>
        </>
      ) : id === '' ? (
        <TypeList key={name} description={description} regions={regions} />
      ) : (
        <EntityDetails
          key={`${name}/${id}`}
          description={description}
          id={id}
          regions={regions}
          canWrite={canWrite}
        />
      )}
    </main>
  );
}
