import { assert } from '@atoll/core/encoding/assert.js';
import { dotKey } from '@atoll/core/clocks/dot.js';
import type { ShardCommit } from './shard-store.js';

/**
 * Checks the preconditions of `ShardStore.commit` and throws if one is violated.
 *
 * The Postgres adapter writes a batch with one statement, which cannot change the same row twice.
 */
export function assertCommitRules(shards: readonly ShardCommit[]): void {
  const numbers = new Set<number>();
  for (const commit of shards) {
    assert(!numbers.has(commit.shard), 'INV-1: a batch has at most one commit per shard');
    numbers.add(commit.shard);
    assertShardRules(commit);
  }
}

function assertShardRules(commit: ShardCommit): void {
  const { shard } = commit;
  assert(commit.lastSeq >= commit.fence.lastSeq, 'INV-3: lastSeq of a shard never decreases');
  assert(
    commit.events.every((stored) => stored.event.shard === shard) &&
      commit.entities.every((row) => row.shard === shard) &&
      commit.mutations.every((row) => row.shard === shard) &&
      commit.receivedKeys.every((row) => row.shard === shard),
    'INV-1: all rows of a shard commit belong to its shard',
  );
  assertOnce(
    commit.entities.map((row) => `${row.entity.type}\n${row.entity.id}`),
    'PROTOCOL §2: a batch writes an entity at most once',
  );
  assertOnce(
    commit.receivedKeys.map(
      ({ id, caller, groupIndex, dot, createdMillis }) =>
        `${dot.actor} ${groupIndex} ${createdMillis} ${id} ${caller}`,
    ),
    'a batch records a use of a received key at most once',
  );
  assertOnce(
    commit.cursors.map((row) => row.actor),
    'a batch writes a cursor at most once',
  );
  assertOnce(
    [...commit.unapplied.map((row) => dotKey(row.dot)), ...commit.newlyApplied.map(dotKey)],
    'a batch lists an event either as unapplied or as newly applied, once',
  );
}

function assertOnce(keys: readonly string[], sentence: string): void {
  assert(keys.length < 2 || new Set(keys).size === keys.length, sentence);
}
