import type { EntityRef, FieldOperation } from '@atoll/api/types.js';
import { exactJson } from '@atoll/core/encoding/exact-json.js';
import { parseTrustedJson } from '@atoll/core/encoding/parse-json.js';
import { invalidRequest } from '../base/errors.js';
import { operationsOf } from '../base/operations-of.js';
import { rejectUndefined } from '../base/reject-undefined.js';
import type { Entity } from './entity/entity.js';
import type { Environment } from './environment.js';
import type { List } from './list/list.js';
import { createLiveTab, type LiveTab } from './live-tab.js';
import type { Live, LiveApi } from './types.js';
import type { ListQuery, TypeDescription } from './wire.js';

/** The tab and the entity of each live object. Live texts need them. */
export const origins = new WeakMap<object, { readonly tab: LiveTab; readonly entity: EntityRef }>();

/**
 * `connectLive` in any environment.
 *
 * @throws AtollError `invalid_request` without a user
 */
export function createLive<S = unknown>(
  environment: Environment,
  user: string | number,
  schema?: unknown,
): Live<S> {
  const tab = createLiveTab(environment, checkedId('user', user), checkedTypes(schema));
  // They look their entity or list up for each call, because the tab forgets idle ones.
  const handles = new WeakMap<Entity | List, object>();
  const handleOf = (target: Entity | List, create: () => object): object => {
    if (!handles.has(target)) handles.set(target, create());
    return handles.get(target) as object;
  };
  const entities = (type: string): unknown => {
    const object = (id: string): object => {
      const entity = { type, id: checkedId(`the id of a ${type}`, id) };
      return handleOf(tab.entity(entity), () => createObject(tab, entity));
    };
    const list = (
      index: string,
      { where, in: lists, range, order, limit, select, ...others }: Partial<ListQuery> = {},
    ): object => {
      const [unknown] = Object.keys(others);
      if (unknown) throw invalidRequest(`a list has no option "${unknown}"`);
      rejectUndefined({ where, in: lists, range });
      const query = copyOfJson({ type, index, where, in: lists, range, order, limit, select });
      return handleOf(tab.list(query), () => createList(tab, query));
    };
    return Object.assign(object, { list });
  };
  const api: LiveApi<unknown> = {
    subscribe: (listener) => tab.subscribe(tab.snapshots, listener),
    current: () => tab.snapshots.current(),
    entities: entities as never,
    saved: () => tab.saved(),
    clear: (options) => tab.clear(options?.discard === true),
    close: () => tab.close(),
  };
  return new Proxy(api, {
    // `await` looks for `then`, and `JSON.stringify` for `toJSON`.
    get: (target, name) =>
      typeof name === 'symbol' || name in target || name === 'then' || name === 'toJSON'
        ? Reflect.get(target, name)
        : entities(name),
  }) as unknown as Live<S>;
}

function createObject(tab: LiveTab, entity: EntityRef): object {
  const change = (kind: 'update' | 'delete', operations: readonly FieldOperation[]): void => {
    tab.resume();
    // The change would be saved in the deployment of the stored data, which may be another tenant's home.
    if (tab.stream.isMisdirected)
      throw invalidRequest('the stored data belongs to another deployment; call clear()');
    tab.entity(entity).change({ kind, operations });
  };
  const object = {
    subscribe(listener: () => void) {
      const target = tab.entity(entity);
      const stop = tab.subscribe(target.snapshots, listener);
      if (!target.local.isLoaded) target.local.reload();
      return stop;
    },
    current: () => tab.entity(entity).snapshots.current(),
    update(fields: unknown) {
      const operations = operationsOf(fields, { estimate: new Date(tab.environment.wallMillis()).toJSON() });
      if (operations.length > 0) object.change(operations);
    },
    change: (operations: unknown) => change('update', checkedOperations(operations)),
    delete: () => change('delete', []),
    async saved() {
      tab.resume();
      return tab.entity(entity).saved();
    },
  };
  origins.set(object, { tab, entity });
  return object;
}

function createList(tab: LiveTab, query: ListQuery): object {
  return {
    subscribe: (listener: () => void) => tab.subscribe(tab.list(query).snapshots, listener),
    current: () => tab.list(query).snapshots.current(),
    loadMore: () => tab.list(query).loadMore(),
  };
}

function checkedId(name: string, id: unknown): string {
  if ((typeof id === 'string' && id !== '') || Number.isFinite(id)) return String(id);
  throw invalidRequest(`${name} must be a non-empty string, got ${JSON.stringify(id)}`);
}

function checkedTypes(schema: unknown): Readonly<Record<string, TypeDescription>> {
  if (schema === undefined) return {};
  const { browserFormat, types } = Object(schema) as { browserFormat?: number; types: never };
  if (browserFormat === 1) return types;
  throw invalidRequest('schema must be the content of the file that `atoll schema browser` writes');
}

function checkedOperations(given: unknown): readonly FieldOperation[] {
  const operations = copyOfJson([given].flat()) as readonly (FieldOperation | null)[];
  if (operations.every((one) => typeof one?.field === 'string' && typeof one.op === 'string'))
    return operations as readonly FieldOperation[];
  throw invalidRequest(`expected operations { field, op, … }, got ${JSON.stringify(given)}`);
}

/** Copies a value through JSON, so the copy equals the value that the service will receive. */
function copyOfJson<T>(value: T): T {
  try {
    return parseTrustedJson(exactJson(value)) as T;
  } catch (error) {
    throw invalidRequest(`expected JSON: ${(error as Error).message}`);
  }
}
