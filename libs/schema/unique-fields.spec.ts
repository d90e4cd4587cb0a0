import { expect, it } from 'vitest';
import { z } from 'zod';
import { counter, defineAtoll, entity, lastWriterWins, multiValue } from '@atoll/schema';

const strong = { consistency: 'strong', partitionBy: { idBefore: ':' } } as const;
const string = (options: object = {}) => lastWriterWins(z.string(), options);

function declare(ofUser: object, ofClaim: object = {}) {
  const unique = { fields: ['email'], claims: 'claim' } as const;
  const user = entity({ ...strong, fields: { email: string(), name: string() }, unique, ...ofUser });
  const claim = entity({ ...strong, fields: { owner: string() }, ...ofClaim });
  return defineAtoll({ entities: { user, claim } }).entityTypes.get('user')!.fields;
}

it('gives each unique field the type of its claims', () => {
  expect([...declare({}).values()].map(({ claims }) => claims)).toEqual(['claim', undefined]);
});

it.each([lastWriterWins(), lastWriterWins(z.email().nullable()), multiValue(z.string())])(
  'accepts a register that can hold a string (%#)',
  (email) => expect(declare({ fields: { email } }).get('email')?.claims).toBe('claim'),
);

it.each<[string, object, object?]>([
  ['unique needs an object', { unique: ['email'] }],
  ["unique has no option 'secret'", { unique: { fields: ['email'], claims: 'claim', secret: 'a' } }],
  ['at least one field', { unique: { fields: [], claims: 'claim' } }],
  ['at least one field', { unique: { fields: 'email', claims: 'claim' } }],
  ['the type of the claims', { unique: { fields: ['email'] } }],
  ["no field 'mail'; the fields are email, name", { unique: { fields: ['mail'], claims: 'claim' } }],
  ["'email' is listed twice", { unique: { fields: ['email', 'email'], claims: 'claim' } }],
  ["needs consistency: 'strong' and partitionBy", { consistency: 'eventual' }],
  ["needs consistency: 'strong' and partitionBy", { partitionBy: undefined }],
  ['fields.email: a unique field must hold one string', { fields: { email: counter() } }],
  ['must hold one string', { fields: { email: lastWriterWins(z.int()) } }],
  ['must hold one string', { fields: { email: lastWriterWins(z.object({})) } }],
  ['cannot have a default', { fields: { email: string({ default: '' }) } }],
  ["user.unique.claims: the type 'lock' does not exist", { unique: { fields: ['email'], claims: 'lock' } }],
  ['has unique fields itself', { unique: { fields: ['email'], claims: 'user' } }],
  ['is not strong', {}, { consistency: 'eventual' }],
  ['needs the same partitionBy', {}, { partitionBy: { idBefore: '/' } }],
  ['expires', {}, { historyDays: 7, expires: true }],
  ['expires', {}, { historyDays: 7, expires: '90d' }],
  ["needs the string field 'owner'", {}, { fields: { user: string() } }],
  ["needs the string field 'owner'", {}, { fields: { owner: string({ default: 'a' }) } }],
  ["requires the field 'at'", {}, { fields: { owner: string(), at: string({ required: true }) } }],
])('rejects a declaration: %s', (message, ofUser, ofClaim) => {
  expect(() => declare(ofUser, ofClaim)).toThrow(message);
});

it('accepts a default of a required unique field', () => {
  expect(() => declare({ fields: { email: string({ required: true, default: '' }) } })).not.toThrow();
});
