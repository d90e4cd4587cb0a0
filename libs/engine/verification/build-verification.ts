import { OperatingError } from '@atoll/core/errors.js';
import type { EntityLog } from '../entity-log/entity-log.js';
import { vectorOf } from '../anti-entropy/region-cursors.js';
import type { RegionLifecycle } from '../lifecycle/region-lifecycle.js';
import type { ShardWorkParts } from '../executor/build-executor.js';
import type { EntityCheckpoints } from '../executor/entity-checkpoints.js';
import type { Response, ResponseTo } from '../protocol/messages.js';
import type { PeerRequests } from '../protocol/peer-requests.js';
import type { RequestHandlers } from '../protocol/request-router.js';
import type { IndexBuilder } from '../queries/index-builder.js';
import type { Replication } from '../replication/build-replication.js';
import { mapStorageErrors } from '../runtime/errors.js';
import type { RegionContext } from '../runtime/region-context.js';
import type { ShardMemory } from '../shard/build-shard-memory.js';
import type { VerificationMessage } from './asked-regions.js';
import { BackgroundVerification } from './background-verification.js';
import { checkChain, singleEvent, wholeLog } from './check-chain.js';
import { EntityChecks, type DigestsRequest } from './entity-checks.js';
import { EntityRebuilds } from './entity-rebuilds.js';
import { VerificationRuns } from './verification-runs.js';

/** Requests that a process serves at once. Each holds a page of rows or events. */
const requestsMax = 8;

/** Compares the regions, responds to those that compare, and rebuilds entities for a repair. */
export function buildVerification(
  context: RegionContext,
  {
    shardWork: { ownedShards, workQueue },
    memory: { cache },
    checkpoints,
    replication: { stableVector, peerTracker, receiver },
    lifecycle,
    peerRequests,
    entityLog,
    indexBuilder,
  }: {
    readonly shardWork: ShardWorkParts;
    readonly memory: ShardMemory;
    readonly checkpoints: EntityCheckpoints;
    readonly replication: Replication;
    readonly lifecycle: RegionLifecycle;
    readonly peerRequests: PeerRequests;
    readonly entityLog: EntityLog;
    readonly indexBuilder: Pick<IndexBuilder, 'recount'>;
  },
) {
  let inProgress = 0;
  const serve = async <R extends VerificationMessage>(request: R): Promise<ResponseTo<R['kind']>> => {
    lifecycle.requireServing();
    if (inProgress === requestsMax)
      throw new OperatingError('overloaded', 'too many verifications are running at once');
    inProgress += 1;
    try {
      if (beginsDeepCheckOfType(request)) await mapStorageErrors(() => indexBuilder.recount(request.type));
      return (await mapStorageErrors(() => respond(context, entityLog, request))) as ResponseTo<R['kind']>;
    } finally {
      inProgress -= 1;
    }
  };
  const rebuilds = new EntityRebuilds(context, {
    entityLog,
    ownedShards,
    workQueue,
    receiver,
    cache,
    checkpoints,
    stableVector,
  });
  const handlers = {
    applied: { serve },
    chain: { serve },
    digests: { serve },
    examine: { serve },
    logged: { serve },
    'base-snapshot': { serve },
    rebuild: {
      async execute(request, shard) {
        await mapStorageErrors(() => rebuilds.rebuild(request, shard));
        await mapStorageErrors(() => indexBuilder.recount(request.type));
        return { kind: 'rebuilt' };
      },
    },
  } satisfies RequestHandlers;
  const verificationParts = { peerRequests, serve, peerTracker, lifecycle };
  const verificationRuns = new VerificationRuns(context, verificationParts);
  return {
    handlers,
    verificationParts,
    verificationRuns,
    runnable: new BackgroundVerification(context, { verificationRuns, ownedShards, lifecycle }),
  };
}

function beginsDeepCheckOfType(request: VerificationMessage): request is DigestsRequest {
  return request.kind === 'digests' && request.isDeep && request.from === '';
}

async function respond(
  context: RegionContext,
  entityLog: EntityLog,
  request: VerificationMessage,
): Promise<Response> {
  const { log, hashing, identity } = context;
  const stored = (text: string | undefined): Response => ({ kind: 'stored', ...(text && { text }) });
  switch (request.kind) {
    case 'applied':
      return {
        kind: 'applied',
        cut: [...(await log.shards.cursors()).values()].map((rows) => vectorOf(rows, 'applied')),
      };
    case 'chain':
      return checkChain(context, request.from, request.isSingle ? singleEvent(request.from) : wholeLog);
    case 'digests':
      return (await EntityChecks.at(context, entityLog, request)).digests(request);
    case 'examine': {
      const response = await (await EntityChecks.at(context, entityLog, request)).examine(request.ids);
      // Check the cut again: `at` throws if a restore of the database has lost a part of it meanwhile.
      await EntityChecks.at(context, entityLog, request);
      return response;
    }
    case 'logged': {
      const { shard, actor, seq } = request.place;
      if (shard >= identity.shards) throw new OperatingError('invalid_request', `there is no shard ${shard}`);
      const [row] = await log.events.eventRows({ shard, actor, from: seq, limit: 1, bytesMax: 1 });
      return stored(row?.dot.seq === seq ? hashing.fromUtf8(row.bytes) : undefined);
    }
    case 'base-snapshot':
      return stored(
        (await log.compaction.baseSnapshots([{ type: request.type, id: request.id }], Infinity))[0],
      );
  }
}
