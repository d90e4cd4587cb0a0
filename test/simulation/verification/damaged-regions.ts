import { regionOf } from '@atoll/core/clocks/dot.js';
import { OperatingError } from '@atoll/core/errors.js';
import { entityKey, type EntityRef } from '@atoll/core/events/event.js';
import type { Command, FieldOperation } from '@atoll/engine/ports/commands.js';
import type { EntityRow } from '@atoll/engine/ports/entity-row.js';
import type { Cause, Finding } from '@atoll/engine/ports/verification.js';
import { testHashing } from '../harness/memory-auth.js';
import type { MemoryDatabase } from '@atoll/adapters/memory/memory-database.js';
import type { SeededRandom } from '../harness/seeded-random.js';
import { check, equalPartOf, whyNotQuiet } from '../checks/commit-checks.js';
import { request } from '../world/clients.js';
import { requiredOperations, typesOfRelease, visitsField, visitsKey } from '../world/entity-types.js';
import { causeFaults } from '../world/faults.js';
import type { SimWorld } from '../world/sim-world.js';
import type { Swarm } from '../world/swarm.js';
import { damages, lastEventOf, raiseCounter, type DamageKind } from './damage.js';
import { falseResponse } from './false-responses.js';
import { command, verifyRegions } from './verify-regions.js';

type Eventually = (whyNot: () => Promise<string | undefined> | string | undefined) => Promise<void>;

interface Planned {
  readonly kind: DamageKind;
  readonly entity: EntityRef;
  readonly isEverywhere?: true;
}

const visit: FieldOperation = { field: visitsField, op: 'increment', by: 1 };
const busy: EntityRef = { type: 'likes', id: 'busy' };

/** Damage that fits an entity of any type. */
const anyDamage: readonly Omit<Planned, 'entity'>[] = [
  { kind: 'state changed' },
  { kind: 'version raised' },
  { kind: 'value changed' },
  { kind: 'conflict counts changed' },
  { kind: 'row unreadable' },
  { kind: 'row deleted' },
  { kind: 'earlier row' },
  { kind: 'state changed', isEverywhere: true },
  { kind: 'row deleted', isEverywhere: true },
  { kind: 'event deleted' },
  { kind: 'event changed' },
  { kind: 'event unreadable' },
  { kind: 'event and hash changed' },
];

/**
 * The last part of a run with `repair`. It damages the entities that clients have used, and further ones.
 * While another entity is written all the time, a verification must name exactly these, and repairs must
 * leave none.
 */
export class DamagedRegions {
  /** By region and entity: what a verification must name. */
  private readonly causes = new Map<string, Cause>();
  /** By entity and part: the correct text, and the damaged ones. */
  private readonly allowed = new Map<string, string[]>();
  /**
   * Correct entities, by region, that can be named too: of two regions with different replays, none is a
   * majority.
   */
  private readonly suspected = new Map<string, DamageKind>();
  private isWriting = true;
  private busyWrites = 0;

  constructor(
    private readonly world: SimWorld,
    private readonly swarm: Swarm,
    private readonly random: SeededRandom,
    private readonly eventually: Eventually,
  ) {}

  async run(): Promise<void> {
    const { world, random } = this;
    // Otherwise the others would soon compact the event that is damaged here, which changes its cause.
    for (const region of world.regions) world.database(region).holdsRetention = true;
    world.observer.isDamaged = true;
    const planned = this.plan();
    const earlier = await this.writeVictims(planned);
    const writers = world.regions.map((region) => this.writeBusy(region, random.branch(`writer ${region}`)));
    await this.eventually(() =>
      world.databases.every(({ entities }) => entities.has(entityKey(busy)))
        ? undefined
        : 'the load has not begun',
    );
    for (const one of planned) this.plant(one, earlier.get(entityKey(one.entity))!);
    // Its owner has the correct state in memory, and would store it again.
    const restarted = this.plant({ kind: 'state changed', entity: busy }, undefined);
    for (const process of world.processesOf(restarted)) process.crash();
    await this.eventually(() =>
      world.processesOf(restarted).some(({ service }) => !service.lifecycle.rejection)
        ? undefined
        : `${restarted} does not serve`,
    );
    const findings = await this.verifyCompletely();
    this.checkNamed(findings);
    const faults = random.chance(0.3) && causeFaults(world, random.branch('faults'), 1_000);
    await Promise.all([faults, this.repairBesideLiar(findings)]);
    this.checkNotWorse(planned);
    await this.eventually(() => this.repairRest());
    this.isWriting = false;
    await Promise.all(writers);
    await this.eventually(() => whyNotQuiet(world.databases));
    this.checkRepaired(planned);
    await this.writeOntoWrongRow();
  }

  /**
   * A region decides no write on a row of another version, and applies no event to it. After a repair, no
   * write is lost.
   */
  private async writeOntoWrongRow(): Promise<void> {
    const { world, random } = this;
    const key = entityKey(busy);
    const earlier = world.databases[0]!.entities.get(key);
    // If the type was moved to strong, its leader decides all writes, on its intact row.
    const leader = await this.write(random.pick(world.regions), busy, [visit]);
    await this.eventually(() => whyNotQuiet(world.databases));
    const kind = random.pick(['row deleted', 'earlier row', 'version raised'] as const);
    const region = this.plant({ kind, entity: busy }, earlier, leader);
    for (const process of world.processesOf(region)) process.crash();
    await this.write(random.pick(world.others(region)), busy, [visit]);
    const mutationId = world.mutationId(region);
    await this.eventually(async () => {
      const outcome = await this.send(region, { entity: busy, operations: [visit], mutationId });
      if (outcome && !(outcome instanceof OperatingError)) {
        check(regionOf(outcome.dot.actor) !== region, `§4: ${region} decides a write after: ${kind}`);
        return undefined;
      }
      const isRejected = outcome instanceof OperatingError && outcome.code === 'entity_damaged';
      return isRejected ? undefined : `${region} does not notice: ${kind}`;
    });
    await this.eventually(async () => {
      await this.repair([{ region, entity: busy, cause: 'row' }]);
      return whyNotQuiet(world.databases);
    });
    await this.write(region, busy, [visit], mutationId);
    await this.eventually(() => whyNotQuiet(world.databases));
    this.busyWrites += 3;
    this.checkBusy();
  }

  private plan(): readonly Planned[] {
    const { world, swarm, random } = this;
    // Regions request shares of a bounded counter that a write has brought back. Such a write can replace the
    // damage, or be decided on a wrong row.
    const isWrittenByRegions = (entity: EntityRef): boolean =>
      ['stock', 'ticket'].includes(entity.type) &&
      !world.databases[0]!.entities.get(entityKey(entity))?.value;
    const used = [...new Map(swarm.entities.map((entity) => [entityKey(entity), entity])).values()].filter(
      (entity) => !isWrittenByRegions(entity),
    );
    const withBaseSnapshot = used.find((entity) => {
      const key = entityKey(entity);
      const [baseSnapshot = '', ...others] = world.databases.map(
        ({ baseSnapshots }) => baseSnapshots.get(key)?.state,
      );
      // A later delete would take the damage away.
      const hasAllEvents = ({ baseSnapshots, entities }: MemoryDatabase): boolean =>
        entities.get(key)!.state.includes(`"events":${baseSnapshots.get(key)!.events},`);
      return (
        raiseCounter(baseSnapshot, visitsField) !== baseSnapshot &&
        others.every((other) => other === baseSnapshot) &&
        hasAllEvents(world.databases[0]!)
      );
    });
    const left = used.filter((entity) => entity !== withBaseSnapshot);
    const first = random.between(0, anyDamage.length - 1);
    return [
      ...anyDamage.map((damage, at) => ({
        ...damage,
        entity: left[(first + at) % anyDamage.length] ?? { type: 'cart', id: `cold${at}` },
      })),
      { kind: 'timestamp changed', entity: { type: 'cart', id: 'stamped' } },
      { kind: 'row added', entity: { type: 'cart', id: 'added' } },
      ...(withBaseSnapshot
        ? [{ kind: 'base snapshot and row changed', entity: withBaseSnapshot } as const]
        : []),
    ];
  }

  /** @returns by entity, its row before the last write */
  private async writeVictims(planned: readonly Planned[]): Promise<ReadonlyMap<string, EntityRow>> {
    const { world, random } = this;
    const written = planned.filter(({ kind }) => kind !== 'row added');
    const writeAll = async (): Promise<void> => {
      await Promise.all(
        written.map(({ kind, entity }) => {
          const stamps = kind === 'timestamp changed' ? [{ field: 'coupon', op: 'set', value: 'a' }] : [];
          return this.write(random.pick(world.regions), entity, [
            visit,
            ...stamps,
            ...requiredOperations(entity.type),
          ]);
        }),
      );
      await this.eventually(() => whyNotQuiet(world.databases));
    };
    await writeAll();
    const earlier = new Map(world.databases[0]!.entities);
    await writeAll();
    return earlier.set('cart/added', earlier.get('cart/stamped')!);
  }

  /**
   * Retries the command until it is acknowledged.
   *
   * @returns the leader that decided it, if the type is strong
   */
  private async write(
    region: string,
    entity: EntityRef,
    operations: readonly FieldOperation[],
    mutationId = this.world.mutationId(region),
  ): Promise<string | undefined> {
    let leader: string | undefined;
    await this.eventually(async () => {
      const outcome = await this.send(region, { entity, operations, mutationId });
      if (!outcome || outcome instanceof OperatingError)
        return `${region} rejects a write of ${entityKey(entity)}: ${String(outcome)}`;
      leader = outcome.epoch && regionOf(outcome.dot.actor);
      return undefined;
    });
    return leader;
  }

  /** As a restore, because an entity of the run may be deleted or erased. */
  private send(region: string, update: Omit<Command, 'kind'>) {
    return request(this.world, region, (service) =>
      service.commands.handle({ ...update, kind: 'update', isRestoring: true }, { maxWaitMillis: 1_000 }),
    );
  }

  private async writeBusy(region: string, random: SeededRandom): Promise<void> {
    const { world } = this;
    for (; this.isWriting; await world.pause(random.between(10, 150) * world.regions.length)) {
      await this.write(region, busy, [visit]).catch(world.fail);
      this.busyWrites += 1;
    }
  }

  /** @returns the region */
  private plant(
    { kind, entity, isEverywhere }: Planned,
    earlier: EntityRow | undefined,
    spared = '',
  ): string {
    const { world, random } = this;
    const { cause, plant } = damages[kind];
    const key = entityKey(entity);
    // A region that is missing its own last event takes that for a restore (PROTOCOL §9).
    const creator = cause === 'log' ? regionOf(lastEventOf(world.databases[0]!, entity).actor) : spared;
    const region = random.pick(world.others(creator));
    const allow = (database: MemoryDatabase): void => {
      for (const [part, text] of partsOf(database, key))
        this.allowed.set(part, [...(this.allowed.get(part) ?? []), text]);
    };
    for (const one of isEverywhere ? world.regions : [region]) {
      const database = world.database(one).memory;
      const type = typesOfRelease.second.get(entity.type)!;
      allow(database);
      plant({ database, entity, type, field: visitsField, earlier: earlier! });
      allow(database);
      this.causes.set(`${one} ${key}`, cause);
      if (world.regions.length === 2 && (cause === 'result' || kind === 'event and hash changed'))
        this.suspected.set(`${world.others(one)[0]} ${key}`, kind);
      world.note(`damage in ${one}: ${key}, ${kind}`);
    }
    world.tally(kind);
    return region;
  }

  private async verifyCompletely(): Promise<readonly Finding[]> {
    let found: readonly Finding[] = [];
    await this.eventually(async () => {
      const { findings, whyIncomplete } = await verifyRegions(
        this.world,
        this.random.pick(this.world.regions),
        true,
      );
      found = findings;
      return whyIncomplete;
    });
    return found;
  }

  private checkNamed(findings: readonly Finding[]): void {
    const named = new Map(
      findings.map(({ region, entity, cause }) => [`${region} ${entity && entityKey(entity)}`, cause]),
    );
    const wanted = new Map(this.causes);
    // A region replays a changed event only if no hash contradicts it.
    for (const [name, kind] of this.suspected)
      if (damages[kind].cause === 'result' || named.has(name)) wanted.set(name, 'result');
    for (const name of new Set([...named.keys(), ...wanted.keys()]))
      check(
        named.get(name) === wanted.get(name),
        `§18: ${name} is named as ${named.get(name)}, expected ${wanted.get(name)}`,
      );
  }

  /** In most runs, one region sends false responses meanwhile. */
  private async repairBesideLiar(findings: readonly Finding[]): Promise<void> {
    const { world, random } = this;
    const liar = random.chance(0.7) ? random.pick(world.regions) : '';
    const lies = { field: visitsField, liesAboutReplays: random.chance(0.3) };
    world.note(`false responses of ${liar || 'no region'}`);
    world.changeResponse = (region, payload) => (region === liar ? falseResponse(payload, lies) : payload);
    await this.repair(findings);
    world.changeResponse = undefined;
  }

  /** The regions repair at the same time, each one entity after another. */
  private async repair(findings: readonly Finding[]): Promise<void> {
    const { world } = this;
    const repairIn = async (region: string): Promise<void> => {
      for (const { entity, event } of findings.filter((finding) => finding.region === region)) {
        const events = event === undefined ? [] : [event];
        const isSuspected = entity && this.suspected.has(`${region} ${entityKey(entity)}`);
        // The runbook atoll-regions-differ: one other region is no proof, so the operator names it if it is
        // correct.
        const isOtherCorrect = world.regions.length === 2 && !isSuspected && !world.changeResponse;
        const from = isOtherCorrect ? world.others(region)[0] : undefined;
        const result = await command(world, region, (service) =>
          service.repair({ entity, events, from, dryRun: false }),
        );
        world.note(
          `repair of ${entity && entityKey(entity)} in ${region}: ${result instanceof Error ? result.message : JSON.stringify(result)}`,
        );
      }
    };
    await Promise.all(world.regions.map(repairIn));
  }

  /** @returns what a verification has still found */
  private async repairRest(): Promise<string | undefined> {
    const left = await this.verifyCompletely();
    if (left.length === 0) return undefined;
    await this.repair(left);
    return `repairs leave ${JSON.stringify(left)}`;
  }

  private checkNotWorse(planned: readonly Planned[]): void {
    for (const { region, part, text } of this.partsOfAll(planned))
      check(
        this.allowed.get(part)!.includes(text),
        `§18: a repair has damaged ${part} in ${region}: ${text}`,
      );
  }

  private checkRepaired(planned: readonly Planned[]): void {
    for (const { region, part, text } of this.partsOfAll(planned))
      check(this.allowed.get(part)![0] === text, `§18: ${part} is not repaired in ${region}: ${text}`);
    this.checkBusy();
    this.world.tally('damage repaired');
  }

  private checkBusy(): void {
    for (const { entities, identity } of this.world.databases) {
      const { value } = entities.get(entityKey(busy))!;
      check(
        value === `{"${visitsKey}":${this.busyWrites}}`,
        `§18: ${identity.region} has ${value} of ${this.busyWrites} writes`,
      );
    }
  }

  /** The parts that all regions have in common, or that were damaged. */
  private partsOfAll(planned: readonly Planned[]) {
    return this.world.databases.flatMap((database) =>
      planned.flatMap(({ entity }) => {
        const { region } = database.identity;
        const parts = [...partsOf(database, entityKey(entity))].filter(([part]) => this.allowed.has(part));
        return parts.map(([part, text]) => ({ region, part, text }));
      }),
    );
  }
}

/**
 * The row, the base snapshot and the events of an entity, as texts. Regions compact their logs at different
 * times, so only rows have one name.
 */
function partsOf(
  { identity, entities, baseSnapshots, shards }: MemoryDatabase,
  key: string,
): ReadonlyMap<string, string> {
  const row = entities.get(key);
  const events = shards.flatMap(({ histories }) => histories.get(key) ?? []);
  return new Map([
    [
      `the row of ${key}`,
      row ? `${row.value} ${row.conflicts} ${row.needsDecision} ${equalPartOf(row.state)}` : 'none',
    ],
    [`the base snapshot of ${key} of ${identity.region}`, baseSnapshots.get(key)?.state ?? 'none'],
    [
      `the log of ${key} of ${identity.region}`,
      events
        .map(({ bytes, hash }) => `${testHashing.sha256Hex(bytes)} ${hash}`)
        .sort()
        .join(),
    ],
  ]);
}
