import { createRequire } from 'node:module';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import * as esModule from '@atoll/client';
import { repositoryRoot } from '../paths.js';

const commonJs = createRequire(import.meta.url)(
  join(repositoryRoot, 'libs/client/dist/index.cjs'),
) as typeof esModule;
const names = [
  'AtollError',
  'BatchFailed',
  'NoResponse',
  'OutcomeUnknown',
  'RequestRejected',
  'ValueTaken',
] as const;

const errorsOf = (copy: typeof esModule) => [
  new copy.AtollError('unavailable', 'down', { retryable: true }),
  new copy.BatchFailed([{ ok: false, error: new copy.NoResponse('down', true) }]),
  new copy.NoResponse('down', true),
  new copy.OutcomeUnknown('pay'),
  new copy.RequestRejected({ code: 'too_large' } as esModule.Problem),
  new copy.ValueTaken(['email']),
];

it('recognises each error of the other build of the client, and no other value', () => {
  expect(commonJs.AtollError).not.toBe(esModule.AtollError);
  const exported = Object.entries(esModule).filter(([, one]) => Error.isPrototypeOf(one));
  expect(exported.map(([name]) => name).toSorted()).toEqual(names);
  for (const [thrower, catcher] of [
    [esModule, commonJs],
    [commonJs, esModule],
  ] as const) {
    const classesOf = (value: unknown) => names.filter((name) => value instanceof catcher[name]);
    expect(errorsOf(thrower).map(classesOf)).toEqual(names.map((name) => [...new Set(['AtollError', name])]));
    expect([null, undefined, 'text', new Error('other'), { name: 'AtollError' }].flatMap(classesOf)).toEqual(
      [],
    );
  }
});

it("does not take every error for an application's subclass", () => {
  class PaymentUnknown extends esModule.OutcomeUnknown {}
  expect(new PaymentUnknown('pay') instanceof PaymentUnknown).toBe(true);
  expect(new PaymentUnknown('pay') instanceof commonJs.OutcomeUnknown).toBe(true);
  expect(new esModule.OutcomeUnknown('pay') instanceof PaymentUnknown).toBe(false);
});
