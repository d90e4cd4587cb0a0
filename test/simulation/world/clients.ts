import { isDeepStrictEqual } from 'node:util';
import type { VersionVector } from '@atoll/core/clocks/version-vector.js';
import { dotKey, formatDot, regionOf } from '@atoll/core/clocks/dot.js';
import type { Json, JsonObject } from '@atoll/core/encoding/json.js';
import { isDeclared, type EntityType } from '@atoll/core/entity/entity-type.js';
import { OperatingError } from '@atoll/core/errors.js';
import { entityKey, type EntityRef } from '@atoll/core/events/event.js';
import type { Acks } from '@atoll/core/sessions/acks.js';
import { pathOfLastingDelete } from '@atoll/core/sessions/conditions.js';
import type { Level } from '@atoll/core/sessions/level.js';
import {
  AcksIncomplete,
  type Command,
  type CommandPart,
  type WriteOutcome,
} from '@atoll/engine/ports/commands.js';
import type { EntityQuery } from '@atoll/engine/queries/check-query.js';
import { isLeaderCutOff } from '@atoll/engine/consensus/leader-contact.js';
import type { RegionProcess } from '@atoll/engine/region/region-process.js';
import type { SeededRandom } from '../harness/seeded-random.js';
import { BrokenInvariant } from '../checks/commit-checks.js';
import { compactedFrom } from '../checks/compacted-table.js';
import type { ClientHistory, SentCommand } from '../checks/history-checks.js';
import {
  checkPages,
  checkStoredValues,
  rowsOf,
  versionIn,
  type ObservedPage,
} from '../checks/query-checks.js';
import {
  accounts,
  drawOperations,
  eventName,
  indexesOf,
  operationsToSendBack,
  requiredOperations,
  typesOfRelease,
  vault,
  visitsField,
} from './entity-types.js';
import type { SimWorld } from './sim-world.js';
import type { Swarm } from './swarm.js';

/** After this time a client gives up, and the outcome of its request is unknown to it. */
const clientTimeoutMillis = 1_500;
const maxWaitMillis = 800;
const triesMax = 4;
const outboxMax = 8;

/** Sends one request to any process of a region, as its API server would. `undefined`: no response. */
export function request<T>(
  world: SimWorld,
  region: string,
  send: (service: RegionProcess) => Promise<T>,
): Promise<T | OperatingError | undefined> {
  const process = world.anyProcess(region);
  if (!process) return Promise.resolve(undefined);
  const admitted = async (): Promise<T> => {
    const rejection = process.engine.process.lifecycle.rejection;
    if (rejection) throw rejection;
    return send(process.service);
  };
  return world.respond(process.call(admitted), clientTimeoutMillis);
}

/** The API server reads only types that its release declares. */
function requireDeclared({ types }: RegionProcess, type: string): void {
  if (!isDeclared(types.get(type))) throw new OperatingError('unknown_type', `${type} is not declared`);
}

/**
 * One client. It uses the features of its run on the entities that all clients share, and records the
 * responses.
 */
export class Client {
  private region: string;
  private session: string | undefined;
  private recent: { readonly sent: SentCommand; readonly past: ReadonlySet<string> }[] = [];
  private readonly isCausal: boolean;
  /** By entity: the version of the last response, and the owner if that was a strong read. */
  private readonly known = new Map<
    string,
    { readonly seen: VersionVector; readonly owner?: string | null }
  >();
  /** By entity: the value of the last read. */
  private readonly lastRead = new Map<string, JsonObject | undefined>();
  /** The entities whose update was rejected because they were deleted or erased. */
  private readonly gone: EntityRef[] = [];

  constructor(
    private readonly world: SimWorld,
    private readonly swarm: Swarm,
    private readonly history: ClientHistory,
    private readonly random: SeededRandom,
    private readonly id: number,
  ) {
    this.region = world.regions[id % world.regions.length]!;
    this.isCausal = swarm.has('causal') && random.chance(0.6);
  }

  async run(untilMillis: number): Promise<void> {
    const { world, random, swarm } = this;
    for (let step = 0; world.now < untilMillis; step += 1) {
      await world.pause(random.between(5, random.chance(0.75) ? 60 : swarm.spanMillis / 12));
      if (random.chance(this.isCausal ? 0.2 : 0.05)) this.region = random.pick(world.regions);
      if (swarm.has('outboxes') && !world.anyProcess(this.region)) await this.failOver();
      if (random.chance(0.3)) await this.read(random.pick(swarm.entities));
      else if (swarm.has('queries') && random.chance(0.25)) await this.query();
      else if (swarm.has('groups') && random.chance(0.25))
        await (random.chance(0.7) ? this.transfer() : this.readAccounts());
      else await this.change(random.pick(swarm.entities), `${this.id}.${step}`);
      for (const creation of this.takeCreations()) await this.submit(creation);
    }
  }

  /** Sends one command to several regions at the same moment, without a session. */
  async sendAtOnce(change: Command, regions: readonly string[]): Promise<void> {
    const sent = this.record(change, this.world.mutationId(regions[0]!));
    await Promise.all(
      regions.map((region) => this.attempt(region, sent, { acks: undefined, past: new Set() })),
    );
    for (const creation of this.takeCreations()) await this.sendAtOnce(creation, regions);
  }

  /** Most entities are created again, or the rest of the run would test only their rejections. */
  private takeCreations(): readonly Command[] {
    const entities = new Map(this.gone.splice(0).map((entity) => [entityKey(entity), entity]));
    return [...entities.values()]
      .filter(() => this.random.chance(0.8))
      .map((entity) => ({
        entity,
        kind: 'update',
        ifMatch: 'absent',
        operations: [...requiredOperations(entity.type), { field: visitsField, op: 'increment', by: 1 }],
      }));
  }

  /** Misuses one mutation id: one region gets an update, and another region a delete. */
  async sendWithDelete(update: Command, regions: readonly string[]): Promise<void> {
    const sent = this.record(update, this.world.mutationId(regions[0]!));
    // The records of the id can be those of the other command.
    sent.isInDoubt = true;
    const deletion: SentCommand = {
      ...sent,
      command: { ...sent.command, kind: 'delete', operations: [] },
      acknowledgements: [],
    };
    this.history.commands.push(deletion);
    await Promise.all(
      [sent, deletion].map((one, at) =>
        this.attempt(regions[at]!, one, { acks: undefined, past: new Set() }),
      ),
    );
    if (sent.acknowledgements.length > 0 && deletion.acknowledgements.length > 0)
      this.world.tally('delete and update with one id');
  }

  private record(change: Command, mutationId: string, expectedOwner?: string | null): SentCommand {
    const isNamed = this.swarm.has('publishing') && change.kind !== 'erase' && this.random.chance(0.7);
    const sent: SentCommand = {
      command: {
        // Unless it is a substitute, each command is the first write of a request of its own.
        writeNumber: `${mutationId.slice(-22)}:1`,
        ...change,
        mutationId,
        ...(isNamed && { domainEvent: { name: eventName, data: mutationId } }),
        ...(this.swarm.has('publishing') && { metadata: { mutationId } }),
      },
      mutationId,
      expectedOwner,
      invokedMillis: this.world.now,
      acknowledgements: [],
      isInDoubt: false,
    };
    this.history.commands.push(sent);
    return sent;
  }

  /**
   * Like a browser with an outbox: its region is gone, so it sends its last commands to another region, in
   * their order.
   */
  private async failOver(): Promise<void> {
    this.region = this.random.pick(this.world.others(this.region));
    this.world.tally('outbox sent again');
    for (const { sent, past } of this.recent.splice(0))
      await this.attempt(this.region, sent, { acks: undefined, past });
  }

  private change(entity: EntityRef, unique: string): Promise<void> {
    const { world, random, swarm } = this;
    // The other entities are never deleted, so their counters have an exact value.
    if (swarm.has('deletes') && entity.id === 'b' && random.chance(0.15))
      return this.submit({ entity, kind: 'delete', operations: [] });
    // Accounts have atomic groups, whose sum is checked until one is erased.
    const erasureChance = entity.id === 'b' ? 0.06 : entity.id === 'p:c' ? 0.03 : 0;
    if (swarm.has('erasures') && random.chance(erasureChance))
      return this.submit({ entity, kind: 'erase', operations: [] });
    const sentBack = operationsToSendBack(this.lastRead.get(entityKey(entity)) ?? {}, `${unique}/0`);
    const operations =
      sentBack.length > 0 && random.chance(0.4)
        ? sentBack
        : drawOperations({ type: entity.type, release: world.releaseOf(this.region) }, random, unique);
    const known = this.known.get(entityKey(entity));
    const part: CommandPart = { entity, kind: 'update', operations };
    if (known?.owner !== undefined && random.chance(0.5))
      return this.submit({ ...part, ifMatch: [known.seen] }, known.owner);
    const hasSiblings = entity.type === 'slot' || entity.type === 'note';
    const sendsVersion = hasSiblings || (swarm.has('versions') && random.chance(0.5));
    return this.submit(known && sendsVersion ? { ...part, observed: known.seen } : part);
  }

  /** Moves coins between two or three entities with the same partition key. */
  private transfer(): Promise<void> {
    const { random } = this;
    const from = random.pick(accounts);
    const others = [...accounts, ...(this.world.releaseOf(this.region) === 'first' ? [] : [vault])];
    const receivers = [...new Set([1, 2].map(() => random.pick(others.filter((one) => one !== from))))];
    const by = random.between(1, 9);
    const add = (entity: EntityRef, coins: number): CommandPart => ({
      entity,
      kind: 'update',
      operations: [{ field: 'coins', op: 'increment', by: coins }],
    });
    return this.submit({ ...add(from, -by * receivers.length), also: receivers.map((to) => add(to, by)) });
  }

  private async submit(change: Command, expectedOwner?: string | null): Promise<void> {
    const { world, random, swarm } = this;
    const hasDryRun = swarm.has('dryRuns') && change.kind !== 'erase' && !change.also;
    if (hasDryRun && random.chance(0.2)) await this.dryRun(change);
    const session = this.isCausal || (swarm.has('sessions') && random.chance(0.6)) ? this.session : undefined;
    const mutationId = world.mutationId(this.region);
    // The earlier attempt may still run, in any region, and may have written any entity.
    const isSubstitute = swarm.has('substitutes') && random.chance(0.15);
    const writeNumber = isSubstitute ? this.history.commands.at(-1)?.command.writeNumber : undefined;
    const command: Command = {
      ...change,
      ...(writeNumber !== undefined && { writeNumber }),
      ...(session !== undefined && { session }),
      ...(this.isCausal && { consistency: 'causal' }),
    };
    const sent = this.record(command, mutationId, expectedOwner);
    const acks =
      swarm.has('levels') && random.chance(0.35) ? random.pick(['1', 'majority', 'all'] as const) : undefined;
    const past = session === undefined ? new Set<string>() : world.observer.oracle.pastOf(this.id);
    if (this.isCausal) world.observer.oracle.commandSent(mutationId, past);
    let region = this.region;
    this.recent = [...this.recent.slice(1 - outboxMax), { sent, past }];
    for (let tries = 1; tries <= triesMax; tries += 1) {
      const isOver = await this.attempt(region, sent, { acks, past });
      if (isOver && !random.chance(swarm.retryChance)) return;
      await world.pause(random.between(5, 200));
      if (random.chance(0.7)) region = random.pick(world.regions);
    }
  }

  /** It is not in the history, so any effect that it has fails the checks of counters and events. */
  private async dryRun(change: Command): Promise<void> {
    const { world, random, region } = this;
    const command: Command = { ...change, isDryRun: true, also: random.chance(0.5) ? [change] : [] };
    const response = await request(world, region, (service) =>
      service.commands.handle(command, { maxWaitMillis }),
    );
    const code = response instanceof OperatingError ? response.code : response ? 'ok' : 'no response';
    world.note(`dry run in ${region}: ${entityKey(change.entity)}: ${code}`);
    if (code === 'ok') world.tally('dry run');
  }

  /** @returns whether the outcome is final */
  private async attempt(
    region: string,
    sent: SentCommand,
    { acks, past }: { readonly acks: Acks | undefined; readonly past: ReadonlySet<string> },
  ): Promise<boolean> {
    const { world } = this;
    const { command, mutationId } = sent;
    const { entity } = command;
    const response = await request(world, region, (service) =>
      service.commands.handle(command, { maxWaitMillis, acks, failsFast: this.id % 2 === 0 }),
    );
    const acknowledge = (outcome: WriteOutcome, confirmedAs: Acks | undefined): void => {
      const { dot, shard, replayed, confirmed } = outcome;
      world.note(
        `ok in ${region}: ${mutationId} ${entityKey(entity)} ${shard} ${dotKey(dot)} ${replayed ? 'replayed' : 'new'} ${confirmed.join()}`,
      );
      world.observer.acknowledged(region, entity, { outcome, acks: confirmedAs ?? 'local' });
      sent.acknowledgements.push({ outcome, atMillis: world.now });
    };
    if (response instanceof AcksIncomplete) acknowledge(response.outcome, 'local');
    if (response === undefined || response instanceof OperatingError) {
      this.rejected(`${mutationId} in ${region}`, response, command.session);
      if (response?.properties['holder']) this.checkHolder(command, response.properties['holder']);
      const path = response?.fields[0]?.path ?? '';
      if (path.endsWith(pathOfLastingDelete)) {
        world.tally('update of a deleted entity rejected');
        const [, part = 0] = /^\/changes\/(\d+)/.exec(path) ?? [];
        this.gone.push([command, ...(command.also ?? [])][Number(part)]!.entity);
      }
      sent.isInDoubt ||= response === undefined || (response.retryable && !isLeaderCutOff(response));
      return response?.retryable === false;
    }
    acknowledge(response, acks);
    const hasFloor = JSON.stringify(command.operations).includes('"floor"');
    if (
      hasFloor &&
      !response.replayed &&
      world.declaredIn(regionOf(response.dot.actor)) === typesOfRelease.first
    )
      world.tally('property kept by an older release');
    // The response to a retry is read from its event. Only here do the records of commands outlast their
    // events.
    const event = formatDot(response.dot, response.shard);
    if (response.replayed && world.databases.some((one) => compactedFrom(one).events.has(event))) return true;
    this.received(region, past, { entity, seen: response.seen, session: response.session }, 'wrote');
    return true;
  }

  /** PROTOCOL §5: only another command with the same number can be the reason of such a rejection. */
  private checkHolder({ mutationId, writeNumber }: Command, holder: Json): void {
    this.world.tally('write number taken');
    const isSent = this.history.commands.some(
      ({ command: other }) =>
        other.writeNumber === writeNumber &&
        other.mutationId !== mutationId &&
        isDeepStrictEqual(holder, { mutationId: other.mutationId, ...other.entity }),
    );
    if (!isSent)
      this.world.observer.promiseBroken(
        new BrokenInvariant(`§5: ${JSON.stringify(holder)} does not have the write number of ${mutationId}`),
      );
  }

  private async read(entity: EntityRef): Promise<void> {
    const { world, region } = this;
    const level = this.drawLevel();
    const session = level.kind === 'eventual' ? undefined : this.session;
    const past = session === undefined ? new Set<string>() : world.observer.oracle.pastOf(this.id);
    const invokedMillis = world.now;
    const options = {
      level,
      maxWaitMillis,
      failsFast: this.id % 2 === 0,
      ...(session !== undefined && { session }),
    };
    const read = await request(world, region, async (service) => {
      requireDeclared(service, entity.type);
      const outcome = await service.reader.read(entity, options);
      world.observer.fieldsShown(service.types.get(entity.type)!, outcome);
      return outcome;
    });
    if (read === undefined || read instanceof OperatingError)
      return this.rejected(`${level.kind} read in ${region}`, read);
    world.tally(`${level.kind} read`);
    world.observer.wasRead(region, read, { level, atMillis: invokedMillis });
    world.observer.valueShown(read);
    this.lastRead.set(entityKey(entity), read.value);
    this.received(region, past, read, 'read');
    if (level.kind !== 'strong') return;
    this.history.strongReads.push({ entity, value: read.value, invokedMillis, completedMillis: world.now });
    if (entity.type === 'account')
      this.known.set(entityKey(entity), {
        seen: read.seen,
        owner: (read.value?.['owner'] ?? null) as string | null,
      });
  }

  /**
   * Reads all pages of a query, each from any region. It prefers the type of its last write, which another
   * region may be missing.
   */
  private async query(): Promise<void> {
    const { world, random, swarm } = this;
    const lastWritten = this.recent.at(-1)?.sent.command.entity;
    const { type } = lastWritten && random.chance(0.7) ? lastWritten : random.pick(swarm.entities);
    const [name, { index, keys }] = random.pick([...indexesOf(type, world.releaseOf(this.region))]);
    const where = Object.fromEntries(index.by.map((field) => [field.name, random.pick(keys)]));
    const [field] = Object.keys(where);
    const anyOf =
      field !== undefined && random.chance(0.5) ? [1, 2, 3].map(() => random.pick(keys)) : undefined;
    const query = {
      index: name,
      ...(anyOf ? { in: { [field!]: anyOf } } : { where }),
      select: random.chance(0.3) ? [...Object.keys(where), visitsField] : undefined,
      order: random.pick(['asc', 'desc'] as const),
      limit: random.pick([1, 1, 2, 20]),
      // Each entity passes this filter. The region reads more or fewer than the limit.
      ...(random.chance(0.3) && { filter: {}, scannedMax: random.pick([1, 3, 20]) }),
    };
    const pages: (ObservedPage & {
      readonly region: string;
      readonly next: string | undefined;
      readonly knownType: EntityType | undefined;
    })[] = [];
    do {
      const page = await this.readPage(type, { ...query, after: pages.at(-1)?.next });
      if (!page) return;
      pages.push(page);
    } while (pages.at(-1)?.next !== undefined);
    try {
      const unchanged = checkPages(
        { index, groups: anyOf?.map((key) => [key]) ?? [Object.values(where)] },
        pages,
      );
      if (anyOf && unchanged > 0) world.tally('query with in');
      for (const page of pages) if (page.knownType) checkStoredValues(page.knownType, page);
      if (unchanged > 1 && pages.some(({ region }) => region !== pages[0]?.region))
        world.tally('pages from several regions');
    } catch (error) {
      world.observer.promiseBroken(error);
    }
  }

  /**
   * A page counts as a read of every entity of its type: that an entity is not on it says something about its
   * state too.
   */
  private async readPage(type: string, query: EntityQuery) {
    const { world, random } = this;
    const region = random.pick(world.regions);
    const drawn = this.drawLevel();
    const level: Level = drawn.kind === 'strong' ? { kind: 'quorum' } : drawn;
    const session = level.kind === 'eventual' ? undefined : this.session;
    const { observer } = world;
    let past = session === undefined ? new Set<string>() : observer.oracle.pastOf(this.id);
    const { memory } = world.database(region);
    const [before, invokedMillis] = [rowsOf(memory, type), world.now];
    const options = {
      level,
      maxWaitMillis,
      failsFast: this.id % 2 === 0,
      ...(session !== undefined && { session }),
    };
    const page = await request(world, region, async (service) => {
      requireDeclared(service, type);
      const outcome = await service.queries.query(type, query, options);
      return { ...outcome, knownType: service.types.get(type) };
    });
    if (page === undefined || page instanceof OperatingError) {
      this.rejected(`${level.kind} query in ${region}`, page);
      return undefined;
    }
    // The page may be of either volume.
    if (world.database(region).memory !== memory) return undefined;
    const after = rowsOf(memory, type);
    const { outcomes, next, stalenessMillis } = page;
    world.note(`${level.kind} query in ${region}: ${type} ${outcomes.map(({ entity }) => entity.id).join()}`);
    world.tally(region === this.region ? 'query' : `${level.kind} query in another region`);
    for (const outcome of outcomes) observer.valueShown(outcome);
    const asked = past;
    for (const entity of this.swarm.entities.filter((one) => one.type === type)) {
      const shown = outcomes.find((outcome) => outcome.entity.id === entity.id);
      const atMost = { entity, seen: shown?.seen ?? versionIn(after, entity), stalenessMillis };
      observer.wasRead(region, atMost, { level, atMillis: invokedMillis });
      observer.checkSession(region, asked, entity, atMost.seen, 'queried');
      const seen = shown?.seen ?? versionIn(before, entity);
      observer.oracle.responseReceived(this.id, past, { entity, seen, causal: this.isCausal && !!shown });
      past = observer.oracle.pastOf(this.id);
      if (!shown && before.get(entity.id)?.value === null) world.tally('query without a deleted entity');
    }
    this.session = page.session;
    return { outcomes, before, after, region, next, knownType: page.knownType };
  }

  private drawLevel(): Level {
    const { random, swarm } = this;
    if ((swarm.has('strong') || swarm.has('moves')) && random.chance(0.35)) return { kind: 'strong' };
    if (this.isCausal) return { kind: 'causal' };
    if (swarm.has('levels') && random.chance(0.3)) return { kind: 'quorum' };
    if (swarm.has('levels') && random.chance(0.4)) {
      const maxMillis = random.pick([60, 200, 400, 1_000]);
      return { kind: 'bounded', maxMillis, otherwise: random.pick(['fetch', 'redirect', 'reject'] as const) };
    }
    return swarm.has('sessions') && this.session !== undefined ? { kind: 'session' } : { kind: 'eventual' };
  }

  /** A read of several entities shows an atomic change completely or not at all. */
  private async readAccounts(): Promise<void> {
    const { world, region } = this;
    const level: Level = { kind: this.random.pick(['eventual', 'strong'] as const) };
    const reads = await request(world, region, (service) => {
      const entities = this.swarm.has('deploys') ? [...accounts, vault] : accounts;
      for (const { type } of entities) requireDeclared(service, type);
      return service.reader.readMany(entities, { level, maxWaitMillis });
    });
    if (reads === undefined || reads instanceof OperatingError) return;
    world.tally('read of a group');
    const sum = reads.reduce((total, { value }) => total + Number(value?.['coins'] ?? 0), 0);
    if (sum !== 0 && reads.every(({ entity }) => !this.wasErased(entity)))
      world.observer.promiseBroken(
        new BrokenInvariant(`INV-11: ${region} shows a part of a change: the sum is ${sum}`),
      );
  }

  private wasErased(entity: EntityRef): boolean {
    return this.history.commands.some(
      ({ command }) => command.kind === 'erase' && entityKey(command.entity) === entityKey(entity),
    );
  }

  private received(
    region: string,
    past: ReadonlySet<string>,
    {
      entity,
      seen,
      session,
    }: { readonly entity: EntityRef; readonly seen: VersionVector; readonly session: string },
    what: 'read' | 'wrote',
  ): void {
    const { observer } = this.world;
    observer.checkSession(region, past, entity, seen, what);
    observer.oracle.responseReceived(this.id, past, { entity, seen, causal: this.isCausal });
    this.session = session;
    this.known.set(entityKey(entity), { seen });
  }

  /**
   * @param sent the token of the request. That of a retry can be older than the session, and its rest must
   *   not replace the session.
   */
  private rejected(what: string, rejection: OperatingError | undefined, sent = this.session): void {
    const code = rejection?.code ?? 'no response';
    this.world.note(`rejected: ${what}: ${code}`);
    this.world.tally(code);
    if (rejection && isLeaderCutOff(rejection)) this.world.tally('leader cut off');
    if (code === 'not_caught_up' && rejection?.properties['unreachable'])
      this.world.tally('event out of reach');
    if (rejection)
      this.world.observer.textReceived(JSON.stringify([rejection.message, rejection.properties]));
    if (code === 'session_lost_writes' && sent === this.session)
      this.session = rejection?.properties['session'] as string;
  }
}
