import { expect, it } from 'vitest';
import { simulate } from './world/simulation.js';

/** Seeds that have failed. The same seed gives the same run only until the engine changes, but the situation is likely to return. */
it.each([
  [9, 'an atomic group waits for events of two entities, which become ready one after the other'],
  [36, 'an atomic change names a type that was moved to eventual'],
  [
    110,
    'a batch needs the conflicts of postponed events, although their preparation found that they have none',
  ],
  [149, 'a process runs on while its database is restored, and answers a query before its next renewal'],
  [189, 'a field gets a revision after a delete has removed it from the state of an entity'],
  [202, 'a user replaces a value that a list has shown, and the object not yet'],
  [277, 'after a fork, the context of an event names a retry of its own command'],
  [319, 'an atomic group waits for an event of an ended stream, which waits for another shard'],
  [455, 'the only other party of a dispute is removed before it declares its policy'],
  [570, 'a process runs on while its database is restored, and sends a heartbeat with the earlier cursors'],
  [1219, 'after a fork, a lost event returns that is an attempt of a command in a checkpoint'],
  [6687, 'after a fork, a lost event returns that is concurrent with the stable resolver of a conflict'],
])('seed %i: %s', async (seed) => {
  expect((await simulate(seed)).failure).toBeUndefined();
});
