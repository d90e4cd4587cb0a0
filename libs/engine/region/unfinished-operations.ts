/**
 * Finds the operations of operators that have stopped halfway, for `atoll status`.
 *
 * Removing a region, joining, changing the voters and moving a type each change many shards in several
 * regions, without a transaction. No record lists the operations in progress, so this file derives them from
 * the state. For example, if eu has removed ap and us has not, the removal is done in eu and pending in us.
 *
 * Each result has the steps that finish the operation (`forward`), and those that undo it (`back`), if that
 * is still possible. Its `subject` is the region or type concerned. An actor is the name of one database of a
 * region.
 */
import type { Actor } from '@atoll/core/clocks/dot.js';
import { firstRemainingRegion } from '@atoll/core/lifecycle/removals.js';
import { noEpoch, sameEpoch } from '@atoll/core/consensus/epoch.js';
import type { VoterChange, Membership } from '@atoll/core/consensus/membership.js';
import type { VoterStatus } from '../consensus/membership-admin.js';
import type { TypeModes } from '../consensus/type-admin.js';
import { hasRemoved, hasIntactDatabase, type DatabaseResponses } from '../lifecycle/ask-about-databases.js';
import type { UpgradeProgress } from '../lifecycle/protocol-switch.js';
import { joinSubject, removalSubject } from '../lifecycle/waits.js';
import type { DeploymentProblem } from '../ports/deployment-problems.js';
import type { ShardOwner } from '../ports/stores/ownership-store.js';
import type { OperatorStep, UnfinishedOperation } from '../ports/unfinished-operation.js';
import type { LinkStatus } from '../protocol/process-report.js';
import { silenceMillisMax } from '../replication/peer-tracker.js';

/** The state of the deployment, as one process sees it. */
export interface OperationFacts {
  readonly region: string;
  readonly actor: Actor;
  readonly isStopped: boolean;
  /** The other regions of the settings. */
  readonly links: readonly LinkStatus[];
  /** All regions of the settings, also closed ones. */
  readonly origins: readonly string[];
  /** All shards of this region. */
  readonly shards: readonly ShardOwner[];
  /** The removals and databases that the other regions have just reported. Silent regions are absent. */
  readonly responses: DatabaseResponses;
  /** The database of each other region that was still joining at its last heartbeat. */
  readonly joining: ReadonlyMap<string, Actor>;
  /** The current and the previous voters; `undefined` if no shard has ever had a leader. */
  readonly strong: (VoterStatus & { readonly previous: Membership | undefined }) | undefined;
  readonly types: readonly TypeModes[];
  /** Removed regions that still have units of bounded counters. */
  readonly escrowHolders: readonly string[];
  /** For each region with an incompatible version: that region or this one, whichever has the lower. */
  readonly olderRegions: ReadonlyMap<string, string>;
  /** `undefined` if the database did not respond. */
  readonly upgrade: UpgradeProgress | undefined;
}

/** Finds the operations that have begun and not ended (ADR 0022). */
export function unfinishedOperations(known: OperationFacts): readonly UnfinishedOperation[] {
  const facts = withoutOutdatedRemovals(known);
  // A removed region may have been taken out of the settings.
  const removed = facts.shards.flatMap(({ actors }) => [...actors.removed.keys()]);
  return [
    ...[...new Set([...allRegions(facts), ...removed])].flatMap(
      (subject) => unfinishedRemoval(subject, facts) ?? [],
    ),
    ...allRegions(facts).flatMap((subject) => unfinishedJoin(subject, facts) ?? []),
    ...facts.escrowHolders.map((subject) => unfinishedRevocation(subject, facts)),
    ...unfinishedVoterChanges(facts),
    ...facts.types.flatMap((modes) => unfinishedTypeMove(modes, facts) ?? []),
    ...unfinishedDeploys(facts),
    ...unfinishedUpgrades(facts),
  ];
}

/**
 * Adds the step `resolve` to a join or a removal that is stuck, which means that `problems` has a warning
 * about its wait. It replaces the step `remove`, because a retry does not help once all regions have begun
 * the removal.
 */
export function withReportedWait(
  unfinished: UnfinishedOperation,
  { region, problems }: { readonly region: string; readonly problems: readonly DeploymentProblem[] },
): UnfinishedOperation {
  const { operation, subject, pendingIn, forward } = unfinished;
  if (operation !== 'join-region' && operation !== 'remove-region') return unfinished;
  const problemSubject = operation === 'join-region' ? joinSubject(subject) : removalSubject(subject);
  const hasEarlierStep =
    forward.some(({ action }) => action === 'start') ||
    (operation === 'remove-region' && pendingIn.length > 0);
  if (hasEarlierStep || !problems.some((problem) => problem.subject === problemSubject)) return unfinished;
  const steps = forward.filter(({ action }) => action !== 'remove');
  return { ...unfinished, forward: [...steps, { action: 'resolve', region }] };
}

/** Whether this region continues without another region, in all shards. */
export function isRemovalComplete(shards: readonly ShardOwner[], region: string): boolean {
  return shards.length > 0 && shards.every(({ actors }) => actors.removed.get(region)?.isComplete === true);
}

/**
 * Leaves out the removals that only stopped or joining databases have. Such a database may have missed the
 * return of the removed region, and drops the removal when it joins (`adoptRemovals`). If neither this
 * database nor a responding one is intact, all removals count.
 *
 * While regions are joining, the status can still be wrong about removals.
 */
function withoutOutdatedRemovals(facts: OperationFacts): OperationFacts {
  const { shards, responses } = facts;
  const isOwnCurrent = !facts.isStopped && shards.every(({ actors }) => actors.isJoined);
  const current = [...responses.values()].filter(hasIntactDatabase);
  if (!isOwnCurrent && current.length === 0) return facts;
  const isRemoved = (region: string): boolean =>
    (isOwnCurrent && shards.some(({ actors }) => actors.removed.has(region))) ||
    current.some((response) => hasRemoved(response, region));
  return {
    ...facts,
    shards: shards.map((shard) => {
      const removed = new Map([...shard.actors.removed].filter(([region]) => isRemoved(region)));
      return { ...shard, actors: { ...shard.actors, removed } };
    }),
    responses: new Map(
      [...responses].map(([other, response]) => {
        const removed = response.removed.filter(([region]) => isRemoved(region));
        return [other, { ...response, removed }];
      }),
    ),
    escrowHolders: facts.escrowHolders.filter(isRemoved),
  };
}

/**
 * Describes the unfinished removal of a region. A removal has two stages. A region "has removed" the subject
 * as soon as it has recorded the operator's command. The removal is complete in a shard when the region also
 * has all surviving events of the subject.
 */
function unfinishedRemoval(subject: string, facts: OperationFacts): UnfinishedOperation | undefined {
  const { region, shards, responses } = facts;
  const removers = removersOf(subject, facts);
  const joiningActor = joiningActorOf(subject, facts);
  const { isJoining = false, isStopped = false } = responses.get(subject) ?? {};
  // A removed region can return with a new database, which ends the removal. A process without shards gets no
  // heartbeats, so it learns of the join only from the subject's response.
  const isReturning =
    joiningActor === undefined
      ? isJoining && !isStopped
      : ![...removers.values()].flat().includes(joiningActor);
  if (removers.size === 0 || isReturning) return undefined;

  const remaining = allRegions(facts).filter((one) => one !== subject && !isRemovedByAll(one, facts));
  const isComplete = isRemovalComplete(shards, subject);
  const isDoneIn = (one: string): boolean => {
    if (one === region) return shards.every(({ actors }) => actors.removed.has(subject));
    // A removal completes only after all remaining regions have begun it. So it is then done in a silent
    // region too.
    return responses.has(one) ? removers.has(one) : isComplete;
  };
  const pendingIn = remaining.filter((one) => !isDoneIn(one));
  const isConfigured = allRegions(facts).includes(subject);
  if (isComplete && !isConfigured) return undefined;
  // The removed region itself cannot see the further progress. The others report it.
  if (pendingIn.length === 0 && subject === region) return undefined;
  if (pendingIn.length === 0 && isComplete) return unfinishedClosing(subject, remaining, facts);

  const openShards = shards.filter(({ actors }) => actors.removed.get(subject)?.isComplete !== true);
  // A removal can be undone only while no region has completed the removal. Once all have begun it, another
  // region may have completed it already.
  const mayBeCompleteElsewhere = remaining.length > 1 && remaining.every((one) => removers.has(one));
  const canUndo = isConfigured && openShards.length === shards.length && !mayBeCompleteElsewhere;
  return {
    operation: 'remove-region',
    subject,
    doneIn: remaining.filter(isDoneIn),
    pendingIn,
    pendingShards: subject === region ? [] : openShards.map(({ shard }) => shard),
    isHarmful: isConfigured,
    forward: [
      ...(isConfigured ? [{ action: 'stop', region: subject } as const] : []),
      ...stepsToReach(remaining, facts),
      { action: 'remove', region: subject },
    ],
    back: canUndo
      ? [...stepsToReach([subject, ...remaining], facts), { action: 'join', region: subject }]
      : [],
  };
}

/** Describes the last part of a removal: it is complete, but the settings still name the region. */
function unfinishedClosing(
  subject: string,
  remaining: readonly string[],
  facts: OperationFacts,
): UnfinishedOperation {
  const voters = facts.strong?.membership.voters ?? [];
  // One of two voters is no majority, so the other one has to be removed by force.
  const change = { kind: 'remove', region: subject, isStopped: voters.length === 2 } as const;
  return {
    operation: 'close-region',
    subject,
    doneIn: [],
    pendingIn: remaining,
    pendingShards: [],
    isHarmful: false,
    forward: [
      ...(voters.includes(subject) ? [{ action: 'change-voters', change } as const] : []),
      { action: 'take-out', region: subject },
    ],
    back: [
      { action: 'start', region: subject },
      { action: 'join', region: subject },
    ],
  };
}

/**
 * Describes the unfinished join of a new region or a new database. The earlier database cannot take part
 * again, so there is no way back.
 */
function unfinishedJoin(subject: string, facts: OperationFacts): UnfinishedOperation | undefined {
  const { region, shards, responses } = facts;
  const actor = joiningActorOf(subject, facts);
  // A database that was removed during its join belongs to that removal.
  if (actor === undefined || [...removersOf(subject, facts).values()].flat().includes(actor))
    return undefined;
  const others = allRegions(facts).filter((one) => one !== subject && !isRemovedByAll(one, facts));
  const isOwn = subject === region;
  const openShards = shards.filter(({ actors }) =>
    isOwn ? !actors.isJoined : actors.replacementRecords.get(subject)?.actor !== actor,
  );
  // The joining region learns which regions have accepted it. Any other region knows that only of itself.
  const knownRegions = isOwn ? others : others.filter((one) => one === region);
  const hasAccepted = (one: string): boolean =>
    isOwn ? responses.get(one)?.replacementRecord?.actor === actor : openShards.length === 0;
  return {
    operation: 'join-region',
    subject,
    doneIn: knownRegions.filter(hasAccepted),
    pendingIn: [subject, ...knownRegions.filter((one) => !hasAccepted(one))].sort(),
    pendingShards: openShards.map(({ shard }) => shard),
    isHarmful: isOwn,
    forward: stepsToReach([subject, ...others], facts),
    back: [],
  };
}

/** Describes the need to take over the units of bounded counters that a removed region still holds. */
function unfinishedRevocation(subject: string, facts: OperationFacts): UnfinishedOperation {
  const { region } = facts;
  const [shard] = facts.shards;
  const successor = (shard && firstRemainingRegion(shard.actors, facts.origins)) ?? region;
  return {
    operation: 'revoke-escrow',
    subject,
    doneIn: [],
    pendingIn: [region],
    pendingShards: [],
    isHarmful: false,
    forward: [{ action: 'revoke', region: subject, successor }],
    back: [],
  };
}

/**
 * Describes a change of the voters that some shards do not use yet. The change is decided at once. Each shard
 * then needs an election with the old and the new voters.
 */
function unfinishedVoterChanges(facts: OperationFacts): readonly UnfinishedOperation[] {
  const { strong } = facts;
  if (!strong?.previous) return [];
  const { membership: latest, previous, shards } = strong;
  const openShards = shards.filter(
    ({ promised, decided }) => !sameEpoch(promised, noEpoch) && decided.membership < latest.number,
  );
  const voters = [...new Set([...previous.voters, ...latest.voters])].sort();
  // The voters change by one region at a time, so at most one role differs.
  const subject = voters.find((one) => roleOf(one, previous) !== roleOf(one, latest));
  if (openShards.length === 0 || subject === undefined) return [];
  const running = voters.filter((one) => !latest.stopped.includes(one) && !isRemovedByAll(one, facts));
  const previousRole = roleOf(subject, previous);
  const undo: VoterChange =
    previousRole === 'none'
      ? { kind: 'remove', region: subject, isStopped: false }
      : { kind: 'add', region: subject, isWitness: previousRole === 'witness' };
  const reach = stepsToReach(running, facts);
  return [
    {
      operation: 'change-voters',
      subject,
      doneIn: [],
      pendingIn: [facts.region],
      pendingShards: openShards.map(({ shard }) => shard),
      isHarmful: false,
      forward: reach,
      back: running.includes(subject) ? [...reach, { action: 'change-voters', change: undo }] : [],
    },
  ];
}

/** A witness is a voter that never leads. */
function roleOf(region: string, { voters, witnesses }: Membership): 'none' | 'witness' | 'replica' {
  if (!voters.includes(region)) return 'none';
  return witnesses.includes(region) ? 'witness' : 'replica';
}

/**
 * Describes a move between eventual and strong that has not ended in all shards. A shard is `closing` while
 * it moves to strong, and `closed` lists the regions that have stopped their eventual writes. Its mode is
 * `unknown` if its owner did not respond.
 */
function unfinishedTypeMove(
  { type, shards }: TypeModes,
  facts: OperationFacts,
): UnfinishedOperation | undefined {
  const known = shards.filter(({ mode }) => mode !== 'unknown');
  const closing = known.filter(({ mode }) => mode === 'closing');
  if (closing.length === 0 && new Set(known.map(({ mode }) => mode)).size <= 1) return undefined;
  // Each move raises the shard's `phase`. So the shard with the highest phase shows the direction of the
  // latest move.
  const latest = known.reduce((a, b) => (b.phase > a.phase ? b : a));
  const to = closing.length > 0 || latest.mode === 'strong' ? 'strong' : 'eventual';
  const regions = allRegions(facts);
  const stillWriting = regions.filter((one) => closing.some(({ closed }) => !closed.includes(one)));
  return {
    operation: 'move-type',
    subject: type,
    doneIn: stillWriting.length > 0 ? regions.filter((one) => !stillWriting.includes(one)) : [],
    pendingIn: stillWriting.length > 0 ? stillWriting : regions,
    pendingShards: known.filter(({ mode }) => mode !== to).map(({ shard }) => shard),
    isHarmful: true,
    // A move to strong waits for every region of the settings.
    forward: [
      ...stepsToReach(to === 'strong' ? regions : [], facts),
      { action: 'move', type, to, isAbort: false },
    ],
    back: [{ action: 'move', type, to, isAbort: true }],
  };
}

/**
 * Describes a deploy that has left releases that do not work together. There is no way back, because the
 * database of the later release no longer accepts the earlier one (PROTOCOL §12).
 */
function unfinishedDeploys({ olderRegions, shards }: OperationFacts): readonly UnfinishedOperation[] {
  const older = [...olderRegions].flatMap(([other, region]) =>
    isRemovalComplete(shards, other) ? [] : region,
  );
  if (older.length === 0) return [];
  const pendingIn = [...new Set(older)].sort();
  return [
    {
      operation: 'deploy',
      subject: 'the protocol version',
      doneIn: [],
      pendingIn,
      pendingShards: [],
      isHarmful: true,
      forward: pendingIn.map((region) => ({ action: 'upgrade', region })),
      back: [],
    },
  ];
}

/** Describes an upgrade of Atoll whose switch is missing. A rollback is possible until one region has it. */
function unfinishedUpgrades(facts: OperationFacts): readonly UnfinishedOperation[] {
  if (!facts.upgrade || facts.upgrade.pendingIn.length === 0) return [];
  const { version, doneIn, pendingIn, olderIn } = facts.upgrade;
  const regions = allRegions(facts);
  return [
    {
      operation: 'upgrade',
      subject: `protocol version ${version}`,
      doneIn,
      pendingIn,
      pendingShards: [],
      isHarmful: false,
      forward: [
        ...stepsToReach(regions, facts),
        ...olderIn.map((region) => ({ action: 'upgrade', region }) as const),
        { action: 'finish-upgrade' },
      ],
      // A silent region may have switched.
      back:
        doneIn.length === 0 && facts.responses.size === facts.links.length ? [{ action: 'roll-back' }] : [],
    },
  ];
}

function allRegions({ region, links }: OperationFacts): readonly string[] {
  return [region, ...links.map((link) => link.region)].sort();
}

/**
 * Maps each region that has removed the subject, in at least one shard, to the databases that it has removed.
 */
function removersOf(subject: string, facts: OperationFacts): ReadonlyMap<string, readonly Actor[]> {
  const removers = new Map<string, readonly Actor[]>();
  const own = facts.shards.flatMap(({ actors }) => actors.removed.get(subject) ?? []);
  const ownActors = own.flatMap(({ actors }) => actors);
  if (own.length > 0) removers.set(facts.region, ownActors);
  for (const [other, { removed }] of facts.responses)
    for (const [one, actors] of removed)
      if (one === subject && other !== subject) removers.set(other, actors);
  return removers;
}

/** Whether a region is silent, and all responding regions with an intact database have removed it. */
function isRemovedByAll(subject: string, facts: OperationFacts): boolean {
  if (subject === facts.region || facts.responses.has(subject)) return false;
  const removers = removersOf(subject, facts);
  const intactRegions = [...facts.responses].flatMap(([one, response]) =>
    hasIntactDatabase(response) ? one : [],
  );
  // While this region joins, it does not know the removals of the others. It then counts only if no intact
  // region responds.
  const countsOwnRegion = intactRegions.length === 0 || facts.shards.every(({ actors }) => actors.isJoined);
  return [...intactRegions, ...(countsOwnRegion ? [facts.region] : [])].every((one) => removers.has(one));
}

function joiningActorOf(
  subject: string,
  { region, actor, shards, joining }: OperationFacts,
): Actor | undefined {
  if (subject !== region) return joining.get(subject);
  // A shard without an owner has not begun: the region may wait for `atoll region join`.
  const isJoining = shards.some((one) => !one.actors.isJoined && one.leaseRemainingMillis > 0);
  return isJoining ? actor : undefined;
}

/**
 * One step for each silent region among `regions`: start it, or take it out of the settings if its removal is
 * complete.
 */
function stepsToReach(regions: readonly string[], facts: OperationFacts): readonly OperatorStep[] {
  // Over a slow link, heartbeats arrive although the response is late.
  const isSilent = ({ region, lastHeartbeatMillisAgo }: LinkStatus): boolean =>
    !facts.responses.has(region) && (lastHeartbeatMillisAgo ?? Infinity) >= silenceMillisMax;
  return facts.links
    .filter((link) => regions.includes(link.region) && isSilent(link))
    .map(({ region }) => ({
      action: isRemovalComplete(facts.shards, region) ? 'take-out' : 'start',
      region,
    }));
}
