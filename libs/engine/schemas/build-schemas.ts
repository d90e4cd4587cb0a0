import type { OwnedShards } from '../executor/build-executor.js';
import type { PeerRequests } from '../protocol/peer-requests.js';
import type { ProtocolRange } from '../ports/peers.js';
import { ownProtocol } from '../ports/protocol-version.js';
import type { RegionContext } from '../runtime/region-context.js';
import type { Runnable } from '../runtime/runnable.js';
import type { AppliedTypes } from './applied-types.js';
import type { ComparisonResults } from './comparison-results.js';
import { schemaHandlers } from './schema-handlers.js';
import { KnownTypes } from './known-types.js';
import { PolicyAgreement } from './policy-agreement.js';
import { ProtocolVersions } from './protocol-versions.js';

export type Schemas = ReturnType<typeof buildSchemas>;

/** Compares the types and the protocol version of this process with those of other regions, and learns their types. */
export function buildSchemas(
  context: RegionContext,
  {
    owned: { owners },
    types,
    comparisonResults,
    protocol = ownProtocol,
    requests,
    onLearned,
    onCompared,
  }: {
    readonly owned: OwnedShards;
    readonly types: AppliedTypes;
    readonly comparisonResults: ComparisonResults;
    readonly protocol: ProtocolRange | undefined;
    readonly requests: PeerRequests;
    readonly onLearned: () => void;
    readonly onCompared: (region: string) => void;
  },
) {
  const { log, hashing, allRegions, clock, telemetry, identity } = context;
  const protocolVersions = new ProtocolVersions(protocol, { clock, telemetry, region: identity.region });
  const knownTypes = new KnownTypes({
    types,
    log,
    hashing,
    region: identity.region,
    allRegions,
    owners,
    onLearned,
  });
  const agreement = new PolicyAgreement(context, {
    requests,
    knownTypes,
    protocolVersions,
    results: comparisonResults,
    onCompared,
  });
  const runnable: Runnable = { start: () => knownTypes.start(), stop: () => undefined };
  const handlers = schemaHandlers(context, knownTypes);
  return { protocolVersions, knownTypes, agreement, comparisonResults, handlers, runnable };
}
