import { describe, expect, it } from 'vitest';
import { RequestRefused } from './errors.js';
import type { RegionClient } from './region-client.js';
import type { WriteResult } from '@atoll/api/types.js';
import { withReservation } from './with-reservation.js';

const expired = new RequestRefused({
  status: 404,
  code: 'reservation_not_found',
  title: '',
  detail: '',
  retryable: false,
  requestId: '1',
  region: 'eu',
  errors: [],
});
const request = { entity: { type: 'stock', id: 'a' }, field: 'units', by: 2, forMillis: 1_000 };

/** A fake region that accepts every change. If `isExpired`, it rejects the confirmation. */
function fakeRegion(isExpired: boolean) {
  const sent: unknown[] = [];
  const change: RegionClient['change'] = (_entity, { operations: [operation] }) => {
    sent.push(operation?.op);
    if (operation?.op === 'confirm' && isExpired) return Promise.reject(expired);
    return Promise.resolve({ dot: 'eu~1:0:7' } as WriteResult);
  };
  return { region: { region: 'eu', change } as RegionClient, sent };
}

describe('withReservation', () => {
  it('confirms the reservation after the work, by the dot of the reserving event', async () => {
    const { region, sent } = fakeRegion(false);
    const steps = { work: (id: string) => Promise.resolve(id), compensate: () => Promise.resolve() };
    expect(await withReservation(region, request, steps)).toEqual({ kind: 'confirmed', result: 'eu~1:0:7' });
    expect(sent).toEqual(['reserve', 'confirm']);
  });

  it('cancels the reservation if the work fails', async () => {
    const { region, sent } = fakeRegion(false);
    const steps = { work: () => Promise.reject(new Error('no money')), compensate: () => Promise.resolve() };
    await expect(withReservation(region, request, steps)).rejects.toThrow('no money');
    expect(sent).toEqual(['reserve', 'cancel']);
  });

  it('compensates the work if the reservation has expired', async () => {
    const { region } = fakeRegion(true);
    const undone: string[] = [];
    const outcome = await withReservation(region, request, {
      work: () => Promise.resolve('payment 1'),
      compensate: (payment) => Promise.resolve(void undone.push(payment)),
    });
    expect(outcome).toEqual({ kind: 'compensated', reason: expired });
    expect(undone).toEqual(['payment 1']);
  });
});
