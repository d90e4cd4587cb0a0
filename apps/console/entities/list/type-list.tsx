import { useSignal } from '@preact/signals';
import { useMemo } from 'preact/hooks';
import type { EntityTypeDescription } from '@atoll/api/types.js';
import { formatList } from '../../format.js';
import { go, pathTo, search } from '../../navigation.js';
import { EntityList } from './entity-list.js';
import { indexOf, queryOf, readChoice, searchOf, type IndexChoice } from './index-choice.js';
import { IndexForm } from './index-form.js';

interface TypeListProps {
  readonly description: EntityTypeDescription;
  readonly regions: readonly string[];
}

/** The entities of a type: all of them, or those that the address asks of an index. */
export function TypeList({ description, regions }: TypeListProps) {
  const choice = useMemo(() => readChoice(search.value), [search.value]);
  /** Counts the user's choices, so that repeating one reads the list again. */
  const choices = useSignal(0);
  const choose = (chosen: IndexChoice): void => {
    go(pathTo(description.name) + searchOf(chosen));
    choices.value += 1;
  };
  const index = indexOf(description, choice.index);
  const query = queryOf(description, choice);
  return (
    <>
      <h1>{description.name}</h1>
      {Object.keys(description.indexes).length > 0 && (
        <IndexForm description={description} choice={choice} onChoose={choose} />
      )}
      {choice.index === '' || query !== undefined ? (
        <EntityList
          key={`${choices.value}${search.value}`}
          description={description}
          regions={regions}
          query={query}
        />
      ) : index === undefined ? (
        <p role="alert">
          {description.name} has no index {choice.index}.
        </p>
      ) : (
        <p class="lead">Enter {formatList(index.by)}, and press Find.</p>
      )}
    </>
  );
}
