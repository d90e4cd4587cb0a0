import type { EntityRef, FieldOperation } from '@atoll/api/types.js';
import { parseJson } from '@atoll/core/encoding/parse-json.js';
import { AtollError } from '../errors.js';
import type { Entity } from './entity.js';
import type { Environment } from './environment.js';
import type { List } from './list.js';
import { Page } from './page.js';
import type { Live, LiveMembers } from './types.js';
import type { ListQuery } from './wire.js';

/** Where a live object belongs. Live texts need it. */
export const origins = new WeakMap<object, { readonly page: Page; readonly entity: EntityRef }>();

/** `connectLive` in any environment. @throws AtollError `invalid_request` without a person */
export function createLive<D = unknown>(environment: Environment, person: string | number): Live<D> {
  const page = new Page(environment, checkedId('person', person));
  // They look their entity or list up for each call, because the page forgets idle ones.
  const handles = new WeakMap<Entity | List, object>();
  const handleOf = (target: Entity | List, create: () => object): object => {
    if (!handles.has(target)) handles.set(target, create());
    return handles.get(target) as object;
  };
  const entities = (type: string): unknown => {
    const object = (id: string): object => {
      const entity = { type, id: checkedId(`the id of a ${type}`, id) };
      return handleOf(page.entity(entity), () => createObject(page, entity));
    };
    const list = (index: string, { where, range, order, limit }: Partial<ListQuery> = {}): object => {
      const query = copyOfJson({ type, index, where, range, order, limit });
      return handleOf(page.list(query), () => createList(page, query));
    };
    return Object.assign(object, { list });
  };
  const members: LiveMembers<unknown> = {
    subscribe: (listener) => page.subscribe(page.snapshots, listener),
    current: () => page.snapshots.current(),
    entities: entities as never,
    saved: () => page.saved(),
    clear: () => page.clear(),
    close: () => page.close(),
  };
  return new Proxy(members, {
    // `await` looks for `then`, and `JSON.stringify` for `toJSON`.
    get: (target, name) =>
      typeof name === 'symbol' || name in target || name === 'then' || name === 'toJSON'
        ? Reflect.get(target, name)
        : entities(name),
  }) as unknown as Live<D>;
}

function createObject(page: Page, entity: EntityRef): object {
  const change = (kind: 'update' | 'delete', operations: readonly FieldOperation[]): void => {
    page.resume();
    page.entity(entity).change({ kind, operations });
  };
  const object = {
    subscribe(listener: () => void) {
      const target = page.entity(entity);
      const stop = page.subscribe(target.snapshots, listener);
      if (!target.isRead) target.read();
      return stop;
    },
    current: () => page.entity(entity).snapshots.current(),
    change: (operations: unknown) => change('update', checkedOperations(operations)),
    delete: () => change('delete', []),
    async saved() {
      page.resume();
      return page.entity(entity).saved();
    },
  };
  origins.set(object, { page, entity });
  return object;
}

function createList(page: Page, query: ListQuery): object {
  return {
    subscribe: (listener: () => void) => page.subscribe(page.list(query).snapshots, listener),
    current: () => page.list(query).snapshots.current(),
    loadMore: () => page.list(query).loadMore(),
  };
}

function checkedId(name: string, id: unknown): string {
  if ((typeof id === 'string' && id !== '') || Number.isFinite(id)) return String(id);
  throw invalid(`${name} must be a string that is not empty, got ${JSON.stringify(id)}`);
}

function checkedOperations(given: unknown): readonly FieldOperation[] {
  const operations = copyOfJson([given].flat()) as readonly (FieldOperation | null)[];
  if (operations.every((one) => typeof one?.field === 'string' && typeof one.op === 'string'))
    return operations as readonly FieldOperation[];
  throw invalid(`a change needs operations of the form { field, op, … }, got ${JSON.stringify(given)}`);
}

/** What the service will receive. JSON would write NaN as `null`, which removes a value. */
function copyOfJson<T>(value: T): T {
  try {
    const text = JSON.stringify(value, (key, one: unknown) => {
      if (typeof one === 'number' && !Number.isFinite(one)) throw new TypeError(`"${key}" is ${one}`);
      return one;
    });
    return parseJson(text) as T;
  } catch (error) {
    throw invalid(`expected JSON: ${(error as Error).message}`);
  }
}

function invalid(message: string): AtollError {
  return new AtollError('invalid_request', message, { retryable: false });
}
