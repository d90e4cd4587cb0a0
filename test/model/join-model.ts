import type { Model, Step } from './explore.js';

const regions = ['us', 'eu', 'ap'] as const;
type Region = (typeof regions)[number];

/** `eu~2` is the second database of eu. An actor creates at most one event, which has the name of the actor. */
export type Actor = `${Region}~${number}`;

/** A set in the form of a sorted list, so that equal states have equal keys. */
type Sorted<T extends string> = readonly T[];

/** How far a new database is from serving. */
interface Joining {
  /** Regions that have responded. */
  readonly asked: Sorted<Region>;
  readonly acceptedBy: Sorted<Region>;
  /** What these regions stored when they responded. */
  readonly required: Sorted<Actor>;
  /** Regions that have stored where the earlier actors end. */
  readonly reportedTo: Sorted<Region>;
}

interface Database {
  readonly actor: Actor;
  readonly stored: Sorted<Actor>;
  /** Actors whose events it no longer takes from Kafka. */
  readonly replaced: Sorted<Actor>;
  /** Replaced actors of which it knows whether their event is left. */
  readonly ended: Sorted<Actor>;
  /** Ended actors whose event is not left, or who created none. */
  readonly lost: Sorted<Actor>;
  readonly joining?: Joining;
}

interface State {
  readonly databases: Readonly<Record<Region, Database>>;
  /** By event: the events that its actor had applied. */
  readonly contexts: Readonly<Partial<Record<Actor, Sorted<Actor>>>>;
  /** By event: a Kafka cluster that had it when its database was restored. */
  readonly published: Readonly<Partial<Record<Actor, Region>>>;
  /** Events that a serving region has declared lost. It reports them to sessions, and sells their units again. */
  readonly declaredLost: Sorted<Actor>;
  /** The events that us treats as stable. */
  readonly stable: Sorted<Actor>;
}

export interface JoinBounds {
  /** The regions whose databases are restored, in this order, at any time. us keeps its database. */
  readonly restores: readonly Exclude<Region, 'us'>[];
  /** The actors that may create an event. */
  readonly writers: readonly Actor[];
}

/** The parts of joining (PROTOCOL §9). The model has to find a counterexample for each one that is left out. */
export const joinRules = {
  'a new database asks all regions before it reads Kafka': true,
  'a new database reads its own Kafka before it ends the earlier actors': true,
  'a region reads its Kafka before it accepts a new database': true,
  'a region takes no event of an earlier actor from Kafka after it has accepted a new database': true,
  'a region treats nothing more as stable while another one joins': true,
  'a new database waits until all regions have accepted it': true,
  'a new database asks again when another region has a new database': true,
  'a new database stores what the others had stored before it serves': true,
  'a new database serves only when all regions have stored where the earlier actors end': true,
};

export type JoinRules = typeof joinRules;

const notAsked: Joining = { asked: [], acceptedBy: [], required: [], reportedTo: [] };

/**
 * Joining (PROTOCOL §9) as a state machine, for the events of one eventual shard. `StrongModel` has the votes.
 *
 * An event can reach any Kafka cluster at any time, also long after its database was restored, or never. The model checks safety only.
 *
 * Not modelled: time, removals, heartbeats that arrive late, proofs (each stored event can be fetched), how a new database
 * finds its earlier actors, and a snapshot that knows where actors end.
 */
export class JoinModel implements Model<State> {
  constructor(
    private readonly rules: JoinRules,
    private readonly bounds: JoinBounds,
  ) {}

  /** All regions serve with their first database. */
  initialState(): State {
    const databases = { us: databaseOf('us~1'), eu: databaseOf('eu~1'), ap: databaseOf('ap~1') };
    return { databases, contexts: {}, published: {}, declaredLost: [], stable: [] };
  }

  keysFrom(): (state: State) => string {
    return ({ contexts, published, ...rest }) =>
      JSON.stringify([rest, this.bounds.writers.map((event) => [contexts[event], published[event]])]);
  }

  steps(state: State): readonly Step<State>[] {
    const steps = [...this.restores(state), ...this.stabilizations(state)];
    for (const region of regions) {
      const { joining } = state.databases[region];
      steps.push(...this.replications(state, region));
      if (!joining) steps.push(...this.writes(state, region));
      else steps.push(...this.requests(state, region, joining), ...this.completions(state, region, joining));
    }
    return steps.map((step) => {
      const violation = findViolation(step.to);
      return violation === undefined ? step : { ...step, violation };
    });
  }

  private *writes(state: State, region: Region): Iterable<Step<State>> {
    const own = state.databases[region];
    if (!this.bounds.writers.includes(own.actor) || own.actor in state.contexts) return;
    const contexts = { ...state.contexts, [own.actor]: appliedIn(state, own) };
    const to = { ...change(state, region, { stored: union(own.stored, [own.actor]) }), contexts };
    yield { name: `${own.actor} creates an event`, to };
  }

  /** A region fetches what another one stores, or reads it from Kafka. */
  private *replications(state: State, region: Region): Iterable<Step<State>> {
    const own = state.databases[region];
    for (const event of this.bounds.writers) {
      if (!(event in state.contexts) || own.stored.includes(event) || own.lost.includes(event)) continue;
      const to = change(state, region, { stored: union(own.stored, [event]) });
      if (regions.some((other) => state.databases[other].stored.includes(event)))
        yield { name: `${own.actor} fetches the event of ${event}`, to };
      else if (this.readsKafka(own) && takesFromKafka(own, event))
        yield { name: `${own.actor} reads the event of ${event} from Kafka`, to };
    }
  }

  private readsKafka({ joining }: Database): boolean {
    if (!joining || !this.rules['a new database asks all regions before it reads Kafka']) return true;
    return joining.asked.length === regions.length - 1;
  }

  private hasReadKafka(state: State, region: Region): boolean {
    const own = state.databases[region];
    const isUnread = (event: Actor): boolean =>
      state.published[event] === region && !own.stored.includes(event) && takesFromKafka(own, event);
    return this.readsKafka(own) && !this.bounds.writers.some(isUnread);
  }

  /** The new database has any part of the events, and has forgotten which actors were replaced. */
  private *restores(state: State): Iterable<Step<State>> {
    const done = regions.flatMap((region) => earlierActors(state.databases[region].actor)).length;
    const region = this.bounds.restores[done];
    if (!region) return;
    const old = state.databases[region];
    const actor: Actor = `${region}~${numberOf(old.actor) + 1}`;
    for (const stored of subsetsOf(old.stored)) {
      const restored = { ...databaseOf(actor), stored, joining: notAsked };
      const to = { ...state, databases: { ...state.databases, [region]: restored } };
      const name = `${region} is restored to ${stored.join(' ') || 'nothing'}`;
      yield { name, to };
      if (!(old.actor in state.contexts)) continue;
      for (const cluster of regions)
        yield {
          name: `${name}; the Kafka of ${cluster} has the event of ${old.actor}`,
          to: { ...to, published: { ...state.published, [old.actor]: cluster } },
        };
    }
  }

  /** A new database asks another region to accept it, and reports where the earlier actors end if it knows that. */
  private *requests(state: State, region: Region, joining: Joining): Iterable<Step<State>> {
    const { rules } = this;
    const own = state.databases[region];
    const earlier = earlierActors(own.actor);
    for (const to of regions.filter((one) => one !== region)) {
      let other = state.databases[to];
      const wasAccepted = joining.acceptedBy.includes(to) && includesAll(other.replaced, earlier);
      const asksAgain = rules['a new database asks again when another region has a new database'];
      if (other.joining && !wasAccepted && asksAgain)
        other = { ...other, joining: { ...notAsked, asked: other.joining.asked } };
      const isAccepted =
        wasAccepted ||
        !rules['a region reads its Kafka before it accepts a new database'] ||
        this.hasReadKafka(state, to);
      const isReported = isAccepted && includesAll(own.ended, earlier);
      const isFenced =
        rules['a region takes no event of an earlier actor from Kafka after it has accepted a new database'];
      if (isAccepted && isFenced) other = { ...other, replaced: union(other.replaced, earlier) };
      if (isReported) other = withEnds(other, own, earlier);
      const responded: Joining = {
        asked: union(joining.asked, [to]),
        acceptedBy: union(joining.acceptedBy, isAccepted ? [to] : []),
        required: union(joining.required, other.stored),
        reportedTo: union(joining.reportedTo, isReported ? [to] : []),
      };
      const learned = { ...withEnds(own, other, other.ended), joining: responded };
      yield {
        name: `${own.actor} asks ${other.actor}${isAccepted ? ', and is accepted' : ''}`,
        to: { ...state, databases: { ...state.databases, [to]: other, [region]: learned } },
      };
    }
  }

  /** A new database decides where the earlier actors end. Later it serves. */
  private *completions(state: State, region: Region, joining: Joining): Iterable<Step<State>> {
    const { rules } = this;
    const { joining: _, ...own } = state.databases[region];
    const others = regions.length - 1;
    const needed = rules['a new database waits until all regions have accepted it'] ? others : 1;
    const isComplete =
      joining.acceptedBy.length >= needed &&
      (includesAll(own.stored, joining.required) ||
        !rules['a new database stores what the others had stored before it serves']) &&
      (this.hasReadKafka(state, region) ||
        !rules['a new database reads its own Kafka before it ends the earlier actors']);
    if (!isComplete) return;
    const earlier = earlierActors(own.actor);
    if (!includesAll(own.ended, earlier)) {
      const lost = earlier.filter((actor) => !own.stored.includes(actor));
      const to = change(state, region, withEnds(own, { lost }, earlier));
      yield { name: `${own.actor} ends the earlier actors`, to };
    } else if (
      joining.reportedTo.length >= needed ||
      !rules['a new database serves only when all regions have stored where the earlier actors end']
    ) {
      const databases = { ...state.databases, [region]: own };
      const declaredLost = union(state.declaredLost, own.lost);
      yield { name: `${own.actor} serves`, to: { ...state, databases, declaredLost } };
    }
  }

  /** us receives heartbeats of the other regions, and has applied what they report. */
  private *stabilizations(state: State): Iterable<Step<State>> {
    const { us, eu, ap } = state.databases;
    const serving = [eu, ap].filter(({ joining }) => !joining);
    if (serving.length < 2 && this.rules['a region treats nothing more as stable while another one joins'])
      return;
    const here = appliedIn(state, us);
    const reports = serving.map((one) => appliedIn(state, one));
    if (!reports.every((report) => includesAll(here, report))) return;
    const stable = here.filter((event) => reports.every((report) => report.includes(event)));
    yield {
      name: `us treats as stable: ${stable.join(' ')}`,
      to: { ...state, stable: union(state.stable, stable) },
    };
  }
}

function findViolation(state: State): string | undefined {
  const { contexts, databases, declaredLost, published, stable } = state;
  for (const { actor, stored, lost, joining } of Object.values(databases)) {
    const returned = stored.find((event) => lost.includes(event) || declaredLost.includes(event));
    if (returned) return `${actor} stores the event of ${returned}, which was declared lost`;
    const missing = joining ? undefined : stable.find((event) => !stored.includes(event));
    if (missing) return `${actor} serves without the stable event of ${missing}`;
  }
  const dropped = declaredLost.find((event) => event in published);
  if (dropped) return `the event of ${dropped} is lost although it had reached Kafka`;
  for (const event of Object.keys(contexts) as Actor[]) {
    const mayArrive = !databases.us.stored.includes(event) && !databases.us.lost.includes(event);
    const isStored = regions.some((region) => databases[region].stored.includes(event));
    if (mayArrive && isStored && !includesAll(contexts[event] ?? [], stable))
      return `the event of ${event} can arrive in us, and has not seen all stable events`;
  }
  return undefined;
}

/** A new database reads its own topic until it knows that an event is lost: no other region may have the event. */
function takesFromKafka({ actor, joining, lost, replaced }: Database, event: Actor): boolean {
  if (earlierActors(actor).includes(event)) return joining !== undefined && !lost.includes(event);
  return !replaced.includes(event);
}

function databaseOf(actor: Actor): Database {
  return { actor, stored: [], replaced: [], ended: [], lost: [] };
}

function change(state: State, region: Region, changes: Partial<Database>): State {
  return {
    ...state,
    databases: { ...state.databases, [region]: { ...state.databases[region], ...changes } },
  };
}

/** `database` learns from `source` where these actors end. */
function withEnds(database: Database, source: Pick<Database, 'lost'>, actors: readonly Actor[]): Database {
  const lost = source.lost.filter((actor) => actors.includes(actor));
  return {
    ...database,
    replaced: union(database.replaced, actors),
    ended: union(database.ended, actors),
    lost: union(database.lost, lost),
  };
}

/** A dependency on a lost event counts as covered. */
function appliedIn({ contexts }: State, { stored, lost }: Database): Sorted<Actor> {
  return stored.filter((event) => includesAll([...stored, ...lost], contexts[event] ?? []));
}

function numberOf(actor: Actor): number {
  return Number(actor.split('~')[1]);
}

function earlierActors(actor: Actor): readonly Actor[] {
  const region = actor.split('~')[0] as Region;
  return Array.from({ length: numberOf(actor) - 1 }, (_, index): Actor => `${region}~${index + 1}`);
}

function union<T extends string>(set: Sorted<T>, more: readonly T[]): Sorted<T> {
  return includesAll(set, more) ? set : [...new Set([...set, ...more])].sort();
}

function includesAll<T>(set: readonly T[], items: readonly T[]): boolean {
  return items.every((item) => set.includes(item));
}

function subsetsOf<T extends string>(set: Sorted<T>): readonly Sorted<T>[] {
  return set.reduce<readonly Sorted<T>[]>(
    (subsets, item) => subsets.flatMap((subset) => [subset, [...subset, item]]),
    [[]],
  );
}
