import { expect, it } from 'vitest';
import { counter, defineAtoll, entity, lastWriterWins } from './index.js';

const fields = { name: lastWriterWins(), passwordHash: lastWriterWins(), logins: counter() };

it('publishes the listed fields, with values of up to 16 KiB', () => {
  const user = entity({ fields, publish: { fields: ['name', 'logins'] } });
  expect(defineAtoll({ entities: { user } }).entityTypes.get('user')?.publish).toEqual({
    fields: ['name', 'logins'],
    valueBytesMax: 16 * 1024,
  });
});

it.each([true, {}, { valueBytesMax: 100 }, { fields: 'name' }])(
  'rejects publish: %j, which lists no fields',
  (publish) => {
    expect(() => entity({ fields, publish: publish as never })).toThrow('must list the fields');
  },
);

it('rejects a name that is no field of the type', () => {
  // @ts-expect-error -- the compiler rejects it too
  expect(() => entity({ fields, publish: { fields: ['nmae'] } })).toThrow("no field 'nmae'");
  expect(() => entity({ fields, publish: { fields: ['toString' as never] } })).toThrow("no field 'toString'");
});
