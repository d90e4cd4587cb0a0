import { describe, expect, it } from 'vitest';
import { scenario } from '@atoll/test/properties/scenario.js';
import type { Operation } from '../policy.js';
import { flag } from './flag.js';

const enable: Operation = { op: 'enable' };
const disable: Operation = { op: 'disable' };

describe('flag', () => {
  it('follows the last of successive changes', () => {
    scenario(flag({ concurrent: 'enable-wins' }))
      .write('eu', enable)
      .heal()
      .thenEverywhere(true)
      .write('us', disable)
      .heal()
      .thenEverywhere(false)
      .thenConflicts();
  });

  it.each([
    ['enable-wins', true],
    ['disable-wins', false],
  ] as const)(
    'resolves a concurrent enable and disable by %s, with a conflict if the enable loses',
    (concurrent, on) => {
      scenario(flag({ concurrent }))
        .write('eu', enable)
        .heal()
        .write('eu', disable)
        .write('us', enable)
        .heal()
        .thenEverywhere(on)
        .thenConflicts(...(on ? [] : ['it: kept eu:2, lost us:1']));
    },
  );

  it('keeps the effect of a disable on concurrent enables after a delete, for disable-wins', () => {
    scenario(flag({ concurrent: 'disable-wins' }))
      .write('eu', disable)
      .delete('eu')
      .write('us', enable)
      .heal()
      .thenEverywhere(false);
  });

  it('rejects arguments and unknown operations', () => {
    scenario(flag({ concurrent: 'enable-wins' }))
      .write('eu', { op: 'enable', value: true })
      .thenRejected('invalid_value', '/value')
      .write('eu', { op: 'set' })
      .thenRejected('unknown_operation', '/op');
    expect(flag({ concurrent: 'enable-wins' }).readChange('toggle')).toBeUndefined();
  });
});
