import { batch, computed, effect, signal } from '@preact/signals';
import type { EntityRef, WriteResult } from '@atoll/api/types.js';
import type { LinksState, LinkState, RegionChange, RegionPair } from '@atoll/cli/console/console-api.js';
import { AtollError, newMutationId, RequestRejected } from '@atoll/client/admin';
import { changeLinks, clientOf } from '../cli-requests.js';
import { formatError, noticeableMillis } from '../format.js';
import { NewestResponses } from '../newest-responses.js';
import { followChanges } from '../open-changes.js';
import { readEntity, type EntityHere } from '../region-reads.js';
import { UnconfirmedWrites, type PreparedWrite } from '../unconfirmed-writes.js';
import type { Action, Phase, Row, Situation } from './situation.js';
import type { ChangeOnItsWay, CutPeriod, RejectedChange } from './diagram-layout.js';

/** The result of the last change in a region, if it is worth showing. */
export interface Outcome {
  readonly text: string;
  /** Whether the region has not answered yet. */
  readonly isPending?: boolean;
  /** Error code, if the change was rejected. */
  readonly code: string | undefined;
  readonly message?: string;
}

/**
 * A region that cannot decide alone waits for others for this time. Long enough for slow links, and a user
 * waits for it.
 */
const maxWaitMillisDefault = 1_000;
/** Between the steps of a situation, so that each can be followed. */
const stepMillis = 900;

/** One run of a situation, on entities of its own in real regions. */
export class PlaySession {
  /** Regions whose changes arrive. */
  readonly followed = signal<ReadonlySet<string>>(new Set());
  /** Regions that do not answer. Play needs them all. */
  readonly silent = signal<readonly string[]>([]);
  readonly links = signal<LinksState>({ links: [], isSlow: true, inUse: null });
  readonly changes = signal<readonly ChangeOnItsWay[]>([]);
  readonly rejected = signal<readonly RejectedChange[]>([]);
  readonly cuts = signal<readonly CutPeriod[]>([]);
  readonly outcomes = signal<ReadonlyMap<string, Outcome>>(new Map());
  /** Rows of each region before a link was cut, and before the first was connected again. */
  readonly rowsAtCut = signal<ReadonlyMap<string, readonly Row[]>>(new Map());
  readonly rowsAtConnect = signal<ReadonlyMap<string, readonly Row[]>>(new Map());
  /** The last error that concerns the whole screen, as a sentence. */
  readonly problem = signal<string | undefined>(undefined);
  /**
   * True until the visitor starts the session. Until then it writes nothing and changes no link, because the
   * types may be those of a real service.
   */
  readonly isIdle = signal(true);
  /** True while the steps of the situation run by themselves. */
  readonly isPlaying = signal(false);
  /** Whether the steps of the situation ran to their end, and the visitor has changed nothing since. */
  readonly isAsTold = signal(false);

  /** The shown entities, by region and type. */
  private readonly values = signal<ReadonlyMap<string, ReadonlyMap<string, EntityHere>>>(new Map());
  private readonly isStarted = signal(false);
  /** Whether there is a result to show: a change while a link was cut, or one that can be made only once. */
  private readonly hasStory = signal(false);
  readonly entities: readonly EntityRef[];
  private readonly startedMillis = performance.now();
  private readonly labels = new Map<string, string>();
  /** Tracks the newest response for each region and type. */
  private readonly responses = new NewestResponses();
  private readonly writes = new UnconfirmedWrites<WriteResult>();
  private readonly stops: (() => void)[] = [];
  /** Whether a link was connected since the last one was cut. */
  private isConnecting = false;
  /** Whether the visitor has changed a link or a value since `play` began. */
  private isInterrupted = false;
  private isClosed = false;
  /** Number of the run of `play`, which ends when it changes. */
  private run = 0;

  readonly isCut = computed(() => this.links.value.links.some(({ isCut }) => isCut));

  /** The regions whose links are all cut. */
  readonly alone = computed(() =>
    this.regions.filter(
      (region) =>
        this.isCut.value &&
        this.links.value.links.every(({ between, isCut }) => isCut || !between.includes(region)),
    ),
  );

  /** The number of changes that have not arrived in each region. */
  readonly missing = computed(() => {
    const missingIn = (region: string) => this.changes.value.filter(({ arrivals }) => !arrivals.has(region));
    return new Map(this.regions.map((region) => [region, missingIn(region).length] as const));
  });
  private readonly isComplete = computed(() =>
    [...this.missing.value.values()].every((count) => count === 0),
  );

  readonly areEqual = computed(() => {
    const texts = this.regions.map((region) => JSON.stringify(this.rowsOf(region).map(({ text }) => text)));
    return new Set(texts).size === 1;
  });

  /** How long the last change was on its way to the last region that got it. */
  readonly waySeconds = computed(() => {
    const last = this.changes.value.at(-1);
    return last === undefined ? 0 : Math.max(...last.arrivals.values()) - last.at;
  });

  readonly phase = computed<Phase>(() => {
    if (!this.isStarted.value || this.links.value.inUse !== null) return 'starting';
    if (this.isCut.value) return 'apart';
    if (this.isPlaying.value || !this.isComplete.value || !this.areEqual.value) return 'travelling';
    return this.hasStory.value ? 'equal' : 'ready';
  });

  /** @param regions those that take part, at most three */
  constructor(
    readonly situation: Situation,
    readonly regions: readonly string[],
  ) {
    const id = `play-${Date.now().toString(36)}`;
    this.entities = situation.types.map((type) => ({ type, id }));
    this.stops.push(
      followChanges(regions, this.entities, {
        onContact: ({ region, isFollowed }) => this.setFollowed(region, isFollowed),
        onChange: (change) => this.arrive(change),
        onLinks: (state) => this.setLinks(state),
      }),
    );
  }

  close(): void {
    this.isClosed = true;
    this.stopPlaying();
    for (const stop of this.stops) stop();
  }

  /** Seconds since the start. */
  now(): number {
    return (performance.now() - this.startedMillis) / 1000;
  }

  rowsOf(region: string): readonly Row[] {
    const entities = this.values.value.get(region) ?? [];
    const values = new Map(Array.from(entities, ([type, { value }]) => [type, value]));
    return this.situation.rows(values, this.regions.indexOf(region));
  }

  /** Cuts the links of the situation, and makes its changes one after another. */
  async play(): Promise<void> {
    if (this.isIdle.value) await this.start();
    if (!this.isStarted.value) return;
    const { steps, cuts } = this.situation;
    this.isPlaying.value = true;
    this.isInterrupted = false;
    const run = (this.run += 1);
    if (cuts === 'none') this.hasStory.value = true;
    else await this.cutLinks(cuts);
    for (const { region, actions } of steps) {
      await new Promise((resolve) => setTimeout(resolve, stepMillis));
      if (run !== this.run) return;
      const name = this.regions[Math.min(region, this.regions.length - 1)] ?? '';
      await Promise.all(actions.map((action) => this.make(name, action)));
    }
    if (run !== this.run) return;
    this.isPlaying.value = false;
    this.isAsTold.value = !this.isInterrupted;
  }

  private async cutLinks(which: 'all' | 'last'): Promise<void> {
    const last = this.regions.at(-1) ?? '';
    if (which === 'all') return this.setCut(true);
    for (const other of this.regions.slice(0, -1)) await this.setCut(true, [other, last]);
  }

  /** Connects the links, and ends `play`. */
  async connect(): Promise<void> {
    this.stopPlaying();
    await this.setCut(false);
  }

  /** A change of one link that the visitor makes. */
  async changeLink(isCut: boolean, between: RegionPair): Promise<void> {
    this.isInterrupted = true;
    await this.setCut(isCut, between);
  }

  private async setCut(isCut: boolean, between?: RegionPair): Promise<void> {
    await this.report(() => changeLinks({ isCut, ...(between && { between }) }));
  }

  async setSlow(isSlow: boolean): Promise<void> {
    await this.report(() => changeLinks({ isSlow }));
  }

  /** A change that the visitor makes. */
  async change(region: string, action: Action): Promise<void> {
    this.isInterrupted = true;
    this.isAsTold.value = false;
    await this.make(region, action);
  }

  /** The last step of the situation, which the visitor decides about. */
  async decide(region: string, decision: Action): Promise<void> {
    await this.make(region, decision);
  }

  private stopPlaying(): void {
    this.run += 1;
    this.isPlaying.value = false;
  }

  /** Makes the first change when the changes of all regions arrive. */
  async start(): Promise<void> {
    this.isIdle.value = false;
    await this.report(async () => {
      await changeLinks({ isCut: false });
      await changeLinks({ isSlow: this.situation.needsRealSpeed !== true });
    });
    await this.until(() => this.regions.every((region) => this.followed.value.has(region)));
    await Promise.all(this.situation.first.map((action) => this.make(this.regions[0] ?? '', action)));
    const rejection = this.outcomes.value.get(this.regions[0] ?? '')?.message;
    if (rejection !== undefined) {
      this.problem.value = `The first change was rejected: ${rejection}`;
      return;
    }
    await this.until(() => this.changes.value.length > 0 && this.isComplete.value && this.areEqual.value);
    this.isStarted.value = true;
  }

  /** Never resolves after `close`. */
  private until(condition: () => boolean): Promise<void> {
    return new Promise((resolve) => {
      const stop = effect(() => {
        if (this.isClosed || !condition()) return;
        resolve();
        queueMicrotask(() => stop());
      });
      this.stops.push(stop);
    });
  }

  /** Runs something that can fail, and shows the error. */
  private async report(work: () => Promise<void>): Promise<void> {
    try {
      await work();
      this.problem.value = undefined;
    } catch (error) {
      // The screen says by itself that the links are in use.
      if (error instanceof RequestRejected && error.problem.code === 'in_use') return;
      this.problem.value = formatError(error);
    }
  }

  private async make(region: string, action: Action): Promise<void> {
    const { type, operations, label, done } = action;
    const entity = this.entities.find((one) => one.type === type);
    if (entity === undefined) throw new Error(`the situation ${this.situation.path} has no type ${type}`);
    const waiting = setTimeout(
      () => this.setOutcome(region, { text: 'Asking other regions', isPending: true, code: undefined }),
      noticeableMillis,
    );
    try {
      const intention = JSON.stringify([region, type, operations]);
      const { dot } = await this.writes.send(intention, region, () => this.prepare(region, entity, action));
      this.labels.set(dot, label);
      this.add(dot, region);
      this.hasStory.value ||= this.isStarted.value && (this.isCut.value || done !== undefined);
      // The result must not appear beside the value from before the change.
      await this.read(region, entity);
      this.setOutcome(region, done === undefined ? undefined : { text: done, code: undefined });
    } catch (error) {
      if (!(error instanceof AtollError)) throw error;
      const { code } = error;
      const message = formatError(error);
      this.rejected.value = [...this.rejected.value, { region, label, at: this.now() }];
      this.setOutcome(region, { text: code === 'unavailable' ? 'Not confirmed' : 'Rejected', code, message });
    } finally {
      clearTimeout(waiting);
    }
  }

  private async prepare(
    region: string,
    entity: EntityRef,
    action: Action,
  ): Promise<PreparedWrite<WriteResult>> {
    const { operations, replaces, ifUnset, maxWaitMillis = maxWaitMillisDefault } = action;
    const replaced =
      replaces === 'agreed'
        ? await readEntity(region, entity, { consistency: 'strong', maxWaitMillis })
        : this.values.value.get(region)?.get(entity.type);
    if (ifUnset !== undefined && (replaced?.value?.[ifUnset] ?? null) !== null)
      throw new AtollError('precondition_failed', `${ifUnset} already has a value.`, { retryable: false });
    const observed = replaces === undefined ? undefined : replaced?.version;
    const change = { operations, ...(observed !== undefined && { observed }) };
    const options = {
      mutationId: newMutationId(region),
      maxWaitMillis,
      ...(ifUnset !== undefined && { ifMatch: observed }),
    };
    return (to) => clientOf(to).change(entity, change, options);
  }

  private setOutcome(region: string, outcome: Outcome | undefined): void {
    const next = new Map(this.outcomes.value);
    if (outcome === undefined) next.delete(region);
    else next.set(region, outcome);
    this.outcomes.value = next;
  }

  private setFollowed(region: string, isFollowed: boolean): void {
    const next = new Set(this.followed.value);
    if (isFollowed) next.add(region);
    else next.delete(region);
    this.followed.value = next;
    this.silent.value = this.regions.filter(
      (one) => !next.has(one) && (one === region || this.silent.value.includes(one)),
    );
    if (!isFollowed) return;
    // The error of a region that has returned is out of date.
    if (this.isStarted.value) this.problem.value = undefined;
    for (const entity of this.entities) void this.read(region, entity);
  }

  private arrive({ region, notification }: RegionChange): void {
    if (!this.regions.includes(region)) return;
    this.add(notification.dot, region);
    void this.read(region, notification);
  }

  /**
   * Records that a region has a change. The region of the change itself can have it first by its response, or
   * by its feed.
   */
  private add(dot: string, region: string): void {
    const known = this.changes.value.find((change) => change.dot === dot);
    const label = this.labels.get(dot) ?? '';
    const from = dot.slice(0, dot.indexOf('~'));
    const before = known ?? { dot, from, label, at: this.now(), arrivals: new Map<string, number>() };
    const arrivals = new Map(before.arrivals);
    if (!arrivals.has(region)) arrivals.set(region, this.now());
    const change = { ...before, label, arrivals };
    this.changes.value = [...this.changes.value.filter((one) => one !== known), change];
  }

  private async read(region: string, { type, id }: EntityRef): Promise<void> {
    const isNewest = this.responses.request(`${region} ${type}`);
    try {
      const found = await readEntity(region, { type, id });
      if (!isNewest()) return;
      const values = new Map(this.values.value.get(region)).set(type, found);
      this.values.value = new Map(this.values.value).set(region, values);
    } catch (error) {
      if (!(error instanceof AtollError)) throw error;
      this.problem.value = formatError(error);
    }
  }

  private setLinks(state: LinksState): void {
    const { regions } = this;
    const links = state.links.filter(({ between }) => between.every((region) => regions.includes(region)));
    const cutBefore = countCut(this.links.value);
    batch(() => {
      this.links.value = { ...state, links };
      this.cuts.value = trackCuts(this.cuts.value, links, this.now());
    });
    const cutNow = countCut(this.links.value);
    if (cutNow === cutBefore) return;
    // The reason of a rejection was true for the earlier links.
    this.outcomes.value = new Map([...this.outcomes.value].filter(([, { code }]) => code === undefined));
    const rows = new Map(regions.map((region) => [region, this.rowsOf(region)] as const));
    // The links are cut and connected one after another. Changes arrive as soon as the first is connected.
    if (cutBefore === 0) this.rowsAtCut.value = rows;
    if (cutNow > cutBefore) this.isConnecting = false;
    else if (!this.isConnecting) {
      this.isConnecting = true;
      this.rowsAtConnect.value = rows;
    }
  }
}

const countCut = ({ links }: LinksState): number => links.filter(({ isCut }) => isCut).length;

/** Ends the periods of links that are connected again, and adds those of links that are newly cut. */
function trackCuts(
  periods: readonly CutPeriod[],
  links: readonly LinkState[],
  now: number,
): readonly CutPeriod[] {
  const isOf = (link: LinkState, period: CutPeriod): boolean =>
    String(period.between) === String(link.between);
  const open = periods.filter(({ until }) => until === undefined);
  const ended = periods.map((period) => {
    const isOver = open.includes(period) && links.some((link) => isOf(link, period) && !link.isCut);
    return isOver ? { ...period, until: now } : period;
  });
  const added = links.filter((link) => link.isCut && !open.some((period) => isOf(link, period)));
  return [...ended, ...added.map(({ between }) => ({ between, from: now, until: undefined }))];
}
