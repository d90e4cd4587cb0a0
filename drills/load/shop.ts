import type { Expectations, MovingUsersPlan, Operation } from '@atoll/testing';
import type shop from '../../apps/demo/tour/atoll.config.js';

/** What clients do during each drill: writes and reads of an eventual and of a strong type. */
const load = {
  'eventual writes': (atoll, turn) =>
    atoll
      .session()
      .cart.update(`c${turn % 20}`, { lines: { at: { tea: { increment: 1 } } }, coupon: `${turn}` }),
  'eventual reads': (atoll, turn) => atoll.session().cart.read(`c${turn % 20}`),
  'strong writes': (atoll, turn) => atoll.session().payment.update(`p${turn % 20}`, { cents: turn + 1 }),
  // Every second read is of the payment that another region wrote in the turn before.
  'strong reads': (atoll, turn) =>
    atoll.session().payment.read(`p${(turn - (turn % 2)) % 20}`, { consistency: 'strong' }),
} satisfies Readonly<Record<string, Operation<typeof shop>>>;

/** The regions, as they are in production, and the load of each drill. */
export const shopUnderLoad = {
  config: new URL('../../apps/demo/tour/atoll.config.ts', import.meta.url),
  processes: 2,
  loadBalancer: true,
  // Six processes, their servers and the clients fit on two cores at this rate.
  perSecond: 12,
  load,
};

/** Users of eu, whom DNS sends to a service in us. They read their cart there, and add to it. */
export const usersOfEu: MovingUsersPlan<typeof shop> = {
  from: 'eu',
  to: 'us',
  before: (session) => session.cart.update('moved', { lines: { at: { tea: { increment: 1 } } } }),
  after: async (session) => [
    await session.cart.read('moved'),
    await session.cart.update('moved', { lines: { at: { cup: { increment: 1 } } } }),
  ],
};

/**
 * A user who moves waits for her write until us has received nothing from eu for 3 s. The default wait is 5
 * s.
 */
export const movedMillisMax = 4_500;

/** What holds whatever the fault is. */
export const guarantees = {
  lostWrites: 0,
  differences: 0,
  forks: 0,
  staleReads: { 'strong reads': 0 },
  nonLinearizable: { 'strong writes': 0, 'strong reads': 0 },
} satisfies Expectations;
