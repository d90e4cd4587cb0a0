import { Global, Module, type FactoryProvider, type Type } from '@nestjs/common';
import { LeaderAdmin } from '@atoll/engine/consensus/leader-admin.js';
import { MembershipAdmin } from '@atoll/engine/consensus/membership-admin.js';
import { TypeAdmin } from '@atoll/engine/consensus/type-admin.js';
import { EscrowAdmin } from '@atoll/engine/escrow/escrow-admin.js';
import { ShardOwners } from '@atoll/engine/executor/shard-owners.js';
import { Barriers } from '@atoll/engine/feed/barriers.js';
import { ChangeFeeds } from '@atoll/engine/feed/change-feeds.js';
import { Forks } from '@atoll/engine/lifecycle/forks.js';
import { ProtocolSwitch } from '@atoll/engine/lifecycle/protocol-switch.js';
import { RegionLifecycle } from '@atoll/engine/lifecycle/region-lifecycle.js';
import { RemovalAdmin } from '@atoll/engine/lifecycle/removal-admin.js';
import { EntityQueries } from '@atoll/engine/queries/entity-queries.js';
import { ConflictLists } from '@atoll/engine/reads/conflict-lists.js';
import { EventHistory } from '@atoll/engine/reads/event-history.js';
import { PointInTimeReads } from '@atoll/engine/reads/point-in-time-reads.js';
import { Reader } from '@atoll/engine/reads/reader.js';
import { Sessions } from '@atoll/engine/reads/sessions.js';
import { Readiness } from '@atoll/engine/region/readiness.js';
import type { RegionProcess } from '@atoll/engine/region/region-process.js';
import { StatusReader } from '@atoll/engine/region/status-reader.js';
import { PrefixErasures } from '@atoll/engine/writes/prefix-erasures.js';
import { VerificationRuns } from '@atoll/engine/verification/verification-runs.js';
import { Admission } from '@atoll/engine/writes/admission.js';
import { CommandHandler } from '@atoll/engine/writes/command-handler.js';
import { Engine, EngineConfig, StartSettings } from '../injection-tokens.js';
import { KnownTypes } from './known-types.js';
import { ProcessIdentity } from './process-identity.js';

const providers: FactoryProvider[] = [
  component(Admission, (process) => process.admission),
  component(CommandHandler, (process) => process.commands),
  component(Reader, (process) => process.reader),
  component(Sessions, (process) => process.sessions),
  component(EntityQueries, (process) => process.queries),
  component(PointInTimeReads, (process) => process.pointInTime),
  component(EventHistory, (process) => process.history),
  component(ConflictLists, (process) => process.conflicts),
  component(ChangeFeeds, (process) => process.feeds),
  component(Barriers, (process) => process.barriers),
  component(ShardOwners, (process) => process.owners),
  component(StatusReader, (process) => process.status),
  component(Readiness, (process) => process.readiness),
  component(RegionLifecycle, (process) => process.lifecycle),
  component(Forks, (process) => process.forks),
  component(LeaderAdmin, (process) => process.leaderAdmin),
  component(MembershipAdmin, (process) => process.membershipAdmin),
  component(TypeAdmin, (process) => process.typeAdmin),
  component(EscrowAdmin, (process) => process.escrowAdmin),
  component(RemovalAdmin, (process) => process.removalAdmin),
  component(ProtocolSwitch, (process) => process.protocolSwitch),
  component(VerificationRuns, (process) => process.verifications),
  component(PrefixErasures, (process) => process.prefixErasures),
  component(KnownTypes, (process) => new KnownTypes(process.types)),
  {
    provide: ProcessIdentity,
    inject: [StartSettings, EngineConfig, Engine],
    useFactory: (
      { deployment, region }: StartSettings,
      { allRegions }: EngineConfig,
      { process }: Engine,
    ): ProcessIdentity => ({ ...process.identity, deployment, region, allRegions }),
  },
];

/**
 * Lets controllers inject the components of the engine by their classes. The engine has built and wired them
 * itself (ADR 0025).
 */
@Global()
@Module({ providers, exports: providers })
export class EngineComponentsModule {}

function component<T>(provide: Type<T>, pick: (process: RegionProcess) => NoInfer<T>): FactoryProvider<T> {
  return { provide, inject: [Engine], useFactory: ({ process }: Engine) => pick(process) };
}
