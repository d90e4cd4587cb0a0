import type { EntityRef } from '@atoll/core/events/event.js';
import type { Limits } from '@atoll/engine/ports/limits.js';
import type { SeededRandom } from '../harness/seeded-random.js';
import { accounts, mergedTypes } from './entity-types.js';

/**
 * What clients and operators can do in a run, each with the share of runs that have it. To add a feature to
 * the simulation, name it here, and follow the steps in CONTRIBUTING.md.
 */
const featureShares = {
  // The most common deployment. The other runs have three to five regions.
  twoRegions: 0.3,
  sessions: 0.7,
  causal: 0.5,
  levels: 0.6,
  deletes: 0.5,
  // Writes of all types have the version that their client had read.
  versions: 0.6,
  // Two regions write, remove and delete the same things at the same moment.
  races: 0.5,
  // A client sends its recent commands again in another region.
  outboxes: 0.6,
  // A retried request makes another write than its first attempt, with the same write number.
  substitutes: 0.4,
  // Clients send some changes as dry runs.
  dryRuns: 0.4,
  feeds: 0.4,
  // Also point-in-time reads, at the end of the run.
  queries: 0.5,
  // Live objects, texts and lists in browsers.
  browsers: 0.3,
  strong: 0.6,
  groups: 0.4,
  // Users race for unique values.
  signUps: 0.15,
  // Requests run transaction functions, and are retried.
  transactions: 0.3,
  escrow: 0.7,
  // Two bounded counters in one entity.
  tickets: 0.4,
  // Several regions create one entity.
  creations: 0.4,
  // Users save whole texts.
  texts: 0.45,
  // Users send back whole forms.
  forms: 0.4,
  // The last region starts for the first time during the run.
  lateRegion: 0.5,
  // The other regions get the late one into their settings only then, with a rolling restart.
  growth: 0.5,
  // Bounded counters of a strong type.
  wallets: 0.35,
  // Required fields, whole sets, and the time of the region.
  objects: 0.35,
  moves: 0.5,
  voters: 0.35,
  handovers: 0.5,
  // Each process draws a release at each start.
  deploys: 0.8,
  // The databases are of the previous version of Atoll. Each start draws a version, until the operator has
  // decided to finish the upgrade.
  upgrade: 0.4,
  liar: 0.25,
  // Another deployment with the same name and keys writes into the topics.
  clone: 0.3,
  // Events are compacted after a few watermarks.
  retention: 0.4,
  erasures: 0.6,
  // Entities without a change are deleted after a few watermarks.
  expiry: 0.25,
  // With `expiry`: entities are deleted, and created again while the regions purge them.
  purges: 0.7,
  // With `expiry`: logins end at a time, and are renewed until then.
  deadlines: 0.5,
  // With `erasures`: all entities of a person are erased by a prefix.
  forgetting: 0.6,
  // Some entities rest for longer than their history.
  quietEntities: 0.6,
  // One region declares no `historyDays`, and keeps the events that the others compact.
  archives: 0.4,
  // A Kafka cluster is down for longer than the history.
  outages: 0.35,
  // Verifications run all the time. At the end, rows, events and base snapshots are damaged, and then
  // repaired.
  repair: 0.1,
  // Rows above 150 bytes are stored as patches, and sets and maps have chunks of two entries.
  patches: 0.6,
  // All types have public topics, and commands name events.
  publishing: 0.4,
  // The reorder buffer has no room, so each early event is dropped. Pending events are read from the log, and
  // fetches are short.
  fullBuffers: 0.2,
} as const;

/** Only runs with `retention` have watermarks. */
const needWatermarks: readonly Feature[] = ['erasures', 'expiry', 'quietEntities', 'archives', 'outages'];

/** Few of these share a run: with two regions down, most steps of an operator are rejected. */
const disasterWeights = { restores: 3, forks: 2, destruction: 4, removals: 2 } as const;

export type Feature = keyof typeof featureShares | keyof typeof disasterWeights;
export const features = Object.keys({ ...featureShares, ...disasterWeights }) as readonly Feature[];

export function hasDisaster({ features: drawn }: Swarm): boolean {
  return drawn.some((feature) => feature in disasterWeights);
}

/** The regions and processes of a run. */
export interface Shape {
  readonly regions: readonly string[];
  readonly shards: number;
  readonly regionsWithTwoProcesses: readonly string[];
  /** Largest relative deviation of the speed of clocks. */
  readonly driftPart?: number;
  /** The databases are empty, and the regions first have to join each other. */
  readonly isFirstStart?: boolean;
  /** A region of the settings that has never run. It starts with an empty database after this time. */
  readonly late?: { readonly region: string; readonly afterMillis: number };
  /** With `late`: that region is in no settings before its start. */
  readonly grows?: boolean;
  /** Each process draws a release at each start. Default: all run the first. */
  readonly mixesReleases?: boolean;
  /** The databases begin with the previous protocol version. */
  readonly upgrades?: boolean;
  /** All types have `historyDays`. */
  readonly compactsEvents?: boolean;
  /** With `compactsEvents`: the eventual types have `expires`, a duration, or only `purge`. */
  readonly expires?: boolean;
  /** With `expires`: the type `login` has a deadline. */
  readonly hasDeadlines?: boolean;
  /** With `compactsEvents`: every second type has no `historyDays`, so only erasures delete its events. */
  readonly keepsSomeEvents?: boolean;
  /** With `compactsEvents`: the region that declares no `historyDays`. */
  readonly archive?: string;
  /** All types have `publish`, and an event. */
  readonly publishes?: boolean;
  /** The regions verify in the background. */
  readonly verifies?: boolean;
  /** They replace the defaults. */
  readonly limits?: Partial<Limits>;
}

/**
 * What one run consists of. A run without some features reaches states that these would prevent.
 *
 * Source: Groce et al., "Swarm Testing", ISSTA 2012.
 */
export interface Swarm extends Shape {
  readonly features: readonly Feature[];
  readonly has: (feature: Feature) => boolean;
  /**
   * All features act on these few entities. Those of one type are listed several times, and get most of the
   * requests.
   */
  readonly entities: readonly EntityRef[];
  /** How often a client retries a command that has succeeded, as if it had lost the response. */
  readonly retryChance: number;
  /** How long clients send requests and faults begin. */
  readonly spanMillis: number;
}

const allRegions = ['eu', 'us', 'ap', 'sa', 'af'];

export function drawSwarm(random: SeededRandom): Swarm {
  const lots = Object.entries(disasterWeights).flatMap(([name, weight]) => Array<string>(weight).fill(name));
  const disasters = Array.from({ length: random.pick([0, 1, 1, 1, 2, 2, 3]) }, () => random.pick(lots));
  // Each from a generator of its own, so that a new feature does not change which others a seed has.
  const others = Object.entries(featureShares).flatMap(([name, share]) =>
    random.branch(name).chance(share) ? name : [],
  );
  // If all databases are restored or lost, no region knows which actors were accepted (PROTOCOL §15).
  const isRestored = disasters.includes('restores') || disasters.includes('forks');
  // Each of these two disasters can lose one database.
  const mayLoseAll =
    others.includes('twoRegions') && disasters.includes('destruction') && disasters.includes('removals');
  const drawn = features
    .filter((feature) => others.includes(feature) || disasters.includes(feature))
    .filter((feature) => feature !== 'clone' || !(isRestored || mayLoseAll))
    // A disaster needs a database to lose.
    .filter((feature) => feature !== 'lateRegion' || (disasters.length === 0 && !others.includes('clone')))
    // All regions must declare `expires`.
    .filter((feature) => feature !== 'archives' || !others.includes('expiry'));
  const kept = drawn
    .filter((feature) => drawn.includes('retention') || !needWatermarks.includes(feature))
    .filter(
      (feature) =>
        !['purges', 'deadlines'].includes(feature) ||
        (drawn.includes('retention') && drawn.includes('expiry')),
    )
    .filter(
      (feature) => feature !== 'forgetting' || (drawn.includes('retention') && drawn.includes('erasures')),
    )
    .filter((feature) => feature !== 'growth' || drawn.includes('lateRegion'));
  const has = (feature: Feature): boolean => kept.includes(feature);
  const several = random.pick([3, 3, 3, 3, 3, 3, 4, 4, 5]);
  const regions = allRegions.slice(0, has('twoRegions') ? 2 : several);
  const types = [
    ...Array.from({ length: random.between(1, 3) }, () => random.pick(mergedTypes)),
    ...(has('escrow') ? ['stock'] : []),
    ...(has('tickets') ? ['ticket'] : []),
    ...(has('objects') ? ['draft', 'article'] : []),
    ...(has('wallets') ? ['wallet'] : []),
    ...(has('deploys') && random.chance(0.7) ? [random.pick(['late', 'locker'])] : []),
    // A release without their bounded counters would let the operator move them.
    ...(has('deploys') && !has('moves') ? [random.pick(['shelf', 'shelf', 'depot'])] : []),
  ];
  const entities = [
    ...[...new Set(types)].flatMap((type) =>
      ['a', 'b', 'c'].slice(0, random.between(1, 3)).map((id) => ({ type, id })),
    ),
    ...(has('strong') || has('groups') ? accounts : []),
  ];
  const busyType =
    has('escrow') && random.chance(has('destruction') ? 0.8 : 0.3) ? 'stock' : random.pick(entities).type;
  const busy = entities.filter(({ type }) => type === busyType);
  return {
    regions,
    shards: random.between(1, 4),
    regionsWithTwoProcesses: regions.filter(() => random.chance(0.25)),
    // Far more than real clocks. It makes the check of staleness less exact.
    driftPart: random.chance(0.2) ? 0.25 : 0,
    isFirstStart: (random.chance(0.2) && !has('lateRegion')) || has('clone'),
    ...(has('lateRegion') && {
      late: { region: regions.at(-1)!, afterMillis: random.branch('late').between(300, 3_000) },
    }),
    grows: has('growth'),
    mixesReleases: has('deploys'),
    upgrades: has('upgrade'),
    compactsEvents: has('retention'),
    expires: has('expiry'),
    hasDeadlines: has('deadlines'),
    keepsSomeEvents: has('erasures'),
    ...(has('archives') && { archive: random.branch('archive').pick(regions) }),
    publishes: has('publishing'),
    verifies: has('repair'),
    limits: {
      verificationStepEventsMax: 20,
      ...(has('patches') && { largeEntityBytes: 150 }),
      ...(has('fullBuffers') && {
        reorderBufferBytesMax: 0,
        bufferedEventsBytesMax: 0,
        fetchEventsMax: 8,
        recordEventsMax: 8,
      }),
    },
    features: kept,
    has,
    entities: [...entities, ...entities.map(() => random.pick(busy))],
    retryChance: random.pick([0.05, 0.2, 0.5]),
    spanMillis: disasters.length > 0 || has('retention') ? 12_000 : random.between(4_000, 8_000),
  };
}
