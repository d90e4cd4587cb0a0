import { describe, expect, expectTypeOf, it } from 'vitest';
import { applicationOperations, operations, operatorOperations, type RequestOf } from './operations.js';
import type { OperationDefinition } from './operations/definition.js';
import type { EntitiesById, EntityPage } from './types.js';

describe('the table of operations', () => {
  it.each(Object.entries<OperationDefinition>(operations))(
    'has a schema for each parameter in the route of %s',
    (_name, { route, path }) => {
      expect(Object.keys(path?.shape ?? {})).toEqual(route.match(/(?<=:)\w+/g) ?? []);
    },
  );

  it('has only the operations of operators under /v1/admin, where the client retries a request', () => {
    for (const { route } of Object.values(operatorOperations)) expect(route).toContain(' /v1/admin/');
    for (const { route } of Object.values(applicationOperations)) expect(route).not.toContain(' /v1/admin/');
  });

  it('types the session of a list as nullable, and that of a read as a string', () => {
    expectTypeOf<EntityPage['session']>().toEqualTypeOf<string | null>();
    expectTypeOf<EntitiesById['session']>().toEqualTypeOf<string>();
  });

  it('types a number in a URL as a number, which is optional if it has a default', () => {
    expectTypeOf<RequestOf<'GetQuarantine'>['query']>().toEqualTypeOf<{ readonly limit?: number }>();
    expectTypeOf<RequestOf<'HandOver'>['path']>().toEqualTypeOf<{ readonly shard: number }>();
  });
});
