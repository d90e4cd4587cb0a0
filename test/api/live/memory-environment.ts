import { createMemoryStore, type Environment, type StoredList } from '@atoll/client/internal';

/** The storage of a browser besides its records. All tabs that get the result share it. */
export function createSideStorage(
  texts = new Map<string, string>(),
  lists = new Map<string, StoredList>(),
): Pick<Environment, 'listStore' | 'notes' | 'keepData' | 'askBeforeLeaving'> {
  return {
    listStore: createMemoryStore(lists),
    notes: {
      keys: () => [...texts.keys()],
      get: (key) => (JSON.parse(texts.get(key) ?? 'null') as unknown) ?? undefined,
      set(key, value) {
        if (value === undefined) texts.delete(key);
        else texts.set(key, JSON.stringify(value));
        return true;
      },
    },
    keepData: () => undefined,
    askBeforeLeaving: () => undefined,
  };
}
