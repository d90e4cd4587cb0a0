import type { EntityRef, FieldOperation, Seen } from '@atoll/api/types.js';
import { createLive } from '@atoll/client/internal';
import type { LiveObject, LiveRows } from '@atoll/client/live';
import { liveText, type LiveText } from '@atoll/client/live-text';
import { canonicalText } from '@atoll/core/encoding/canonical-json.js';
import type { Json } from '@atoll/core/encoding/json.js';
import { entityValue } from '@atoll/core/entity/entity-state.js';
import { entityKey } from '@atoll/core/events/event.js';
import { timingDefault } from '@atoll/engine/ports/limits.js';
import type { Command } from '@atoll/engine/ports/service.js';
import type { LiveRules } from '@atoll/nestjs';
import type { LiveService } from '@atoll/nestjs/internal';
import type { SeededRandom } from '@atoll/simulation/seeded-random.js';
import { storedEntities } from '../checks/commit-checks.js';
import type { ClientHistory } from '../checks/history-checks.js';
import { request } from '../world/clients.js';
import { accounts, addedField, visitsField } from '../world/entity-types.js';
import type { SimWorld } from '../world/sim-world.js';
import type { Swarm } from '../world/swarm.js';
import { ScreenChecks, type MadeChange, type PageValue } from './screen-checks.js';
import { SimBrowser, SimTab } from './sim-browser.js';
import { createSimService, pace, type ServiceFaults } from './sim-service.js';

interface OpenPage {
  readonly tab: SimTab;
  readonly object: LiveObject<never>;
  readonly text: LiveText;
  readonly list: LiveRows<unknown> | undefined;
  /** The changes that the tab has not stored yet. */
  readonly unstored: MadeChange[];
}

interface Person {
  readonly name: string;
  readonly browser: SimBrowser;
  readonly pages: OpenPage[];
}

/** Waits until the function finds nothing, and fails the run if that takes too long. */
type Eventually = (whyNot: () => string | undefined) => Promise<void>;

/**
 * Two people with two tabs each change one entity and type into its text, beside the other clients. Responses are lost, requests come
 * late, rules refuse, keys expire, tabs reload or freeze, and services change their region. Page and service run their real code.
 */
export class Pages {
  private readonly entity: EntityRef;
  private readonly checks: ScreenChecks;
  private readonly faults: ServiceFaults = { unreachable: new Set(), responseLoss: 0.03, keyAgeMillis: 0 };
  private readonly services: ReadonlyMap<string, LiveService>;
  private readonly people: readonly Person[];
  /** Marks for which the rule gives another answer each time. */
  private readonly doubtful = new Set<string>();
  private readonly deletes: boolean;
  private hasFaults = true;
  private count = 0;

  constructor(
    private readonly world: SimWorld,
    private readonly swarm: Swarm,
    private readonly history: ClientHistory,
    private readonly random: SeededRandom,
  ) {
    const shared = swarm.entities.filter(({ type }) => type === 'note' || type === 'profile');
    const own = { type: random.pick(['note', 'profile']), id: random.pick(['a', 'b']) };
    this.entity = random.chance(0.2) ? accounts[0]! : random.pick([own, ...shared]);
    this.checks = new ScreenChecks(world, this.entity);
    this.deletes = swarm.has('deletes') && this.entity.id === 'b';
    this.checks.hasDeletes = this.deletes || swarm.has('erasures') || swarm.has('expiry');
    if (random.chance(0.25))
      this.faults.keyAgeMillis = timingDefault.mutationRetentionMillis - random.between(600, 2_500);
    const surroundings = { world, random: random.branch('services'), faults: this.faults };
    this.services = new Map(world.regions.map((region) => [region, createSimService(surroundings, region)]));
    this.people = ['ada', 'bob'].map((name) => this.createPerson(name));
  }

  /** Ends all faults of pages and services afterwards. */
  async run(untilMillis: number): Promise<void> {
    const { world, random } = this;
    world.note(`pages show ${entityKey(this.entity)}`);
    for (const person of this.people) person.pages.push(this.open(person), this.open(person));
    while (world.now < untilMillis) {
      await world.pause(random.between(0, random.chance(0.95) ? 700 : 3_000) / pace);
      const person = random.pick(this.people);
      this.disturb(person);
      this.act(person, random.between(0, 1));
    }
    this.hasFaults = false;
    Object.assign(this.faults, { responseLoss: 0, keyAgeMillis: 0 });
    this.faults.unreachable.clear();
    for (const { browser } of this.people) {
      browser.isUnreliable = false;
      browser.setOnline(true);
      for (const tab of browser.tabs) tab.setHidden(false);
    }
  }

  /** Liveness, with regions that are well: a page continues without the region of its last change, and gets the last change of others. */
  async checkLiveness(eventually: Eventually): Promise<void> {
    const { world, random, faults } = this;
    const person = random.pick(this.people);
    const away = random.pick(world.regions);
    const other = random.pick(world.others(away));
    await eventually(() => this.whyNotEqual());
    for (const { browser } of this.people) this.move(browser, away);
    // With fewer members, a strong type may have no majority without that region.
    const mayBeStrong = this.entity.type === 'account' || this.swarm.has('moves');
    const isNeeded = mayBeStrong && this.swarm.has('members');
    const reconnect = world.links.separate(away, isNeeded ? [] : world.others(away));
    this.change(person, person.pages[0]!);
    this.type(person, person.pages[0]!, 0);
    await world.pause(2_000 / pace);
    faults.unreachable.add(away);
    // The other person types beside a character that the next region lacks, and that its author cannot send.
    person.browser.setOnline(false);
    const reader = this.people.find((one) => one !== person)!;
    this.type(reader, reader.pages[0]!, 1);
    await eventually(() => whyPending(reader, `while ${away} is away`));
    person.browser.setOnline(true);
    this.change(person, person.pages[1]!);
    await eventually(() => whyPending(person, `while ${away} is away`));
    faults.unreachable.clear();
    reconnect();
    await eventually(() => this.whyNotEqual());

    this.move(person.browser, other, away);
    const delays = world.others(other).map((from) => world.links.slow(from, other, 300));
    await world.pause(3_000 / pace);
    await this.splice(away);
    await world.pause(300);
    for (const end of delays) end();
    await eventually(() => this.whyNotEqual());
  }

  async checkEnd(eventually: Eventually): Promise<void> {
    await eventually(() => this.whyNotEqual());
    this.checks.checkEnd(this.storedValue() ?? {});
    for (const { name, browser } of this.people)
      this.checks.checkErased(name, browser.records.get(entityKey(this.entity)));
  }

  private createPerson(name: string): Person {
    const { world, random, checks } = this;
    const mayChange = ({ field, key }: FieldOperation): boolean =>
      !this.hasFaults || !random.chance(field === 'body' ? 0.02 : this.doubtful.has(key as string) ? 0.5 : 0);
    const allow = (): true => true;
    const rules: LiveRules = {
      [this.entity.type]: {
        read: allow,
        query: allow,
        delete: allow,
        change: ({ operation }) => mayChange(operation),
      },
    };
    const browser = new SimBrowser({
      world,
      random: random.branch(name),
      caller: { person: name, rules },
      service: this.services.get(random.pick(world.regions))!,
      onWrite: (record) => checks.recordWritten(name, record),
      onResponse: (response) => {
        if ('isBehind' in response && response.isBehind) checks.person(name).behindMillis = world.now;
      },
    });
    return { name, browser, pages: [] };
  }

  private open({ name, browser }: Person): OpenPage {
    const { checks, entity } = this;
    const tab = new SimTab(browser);
    const entities = createLive(tab, name).entities(entity.type);
    const object = entities(entity.id) as LiveObject<never>;
    const text = liveText(object, 'body' as never);
    const list = this.swarm.has('queries') && name === 'ada' ? entities.list(visitsField) : undefined;
    const page: OpenPage = { tab, object, text, list, unstored: [] };
    tab.onTransaction = () => {
      for (const change of page.unstored.splice(0)) change.place = this.count += 1;
    };
    const own = [...checks.made.values()].filter((one) => one.person === name && one.wasShown);
    let before = own.filter(({ place }) => place !== undefined).map((one) => one.name);
    object.subscribe(() => {
      const { value, state } = object.current();
      if (value === undefined) return;
      const shown: PageValue = value ?? {};
      checks.screenShown(name, before, shown, state);
      if (state === 'fresh') checks.checkFresh(name, this.versionIn(browser), tab.announced);
      before = Object.keys(shown.marks ?? {});
    });
    text.subscribe(() => undefined);
    list?.subscribe(() =>
      list.current().rows.forEach(({ value }) => checks.rowShown(name, value as PageValue)),
    );
    return page;
  }

  private disturb({ name, browser }: Person): void {
    const { world, random, faults } = this;
    const region = random.pick(world.regions);
    if (random.chance(0.06)) this.move(browser, region, random.pick([region, random.pick(world.regions)]));
    if (random.chance(0.03)) faults.unreachable.add(region);
    else if (random.chance(0.1)) faults.unreachable.clear();
    if (random.chance(0.01)) browser.clockErrorMillis = random.between(-7_200_000, 7_200_000);
    if (random.chance(0.06)) this.splice(region).catch(world.fail);
    if (this.swarm.has('erasures') && random.chance(0.015)) this.erase(region).catch(world.fail);
    if (!random.chance(browser.isOnline ? 0.03 : 0.25)) return;
    browser.setOnline(!browser.isOnline);
    world.note(`${name} is ${browser.isOnline ? 'online' : 'offline'}`);
  }

  private act(person: Person, at: number): void {
    const { world, random } = this;
    const page = person.pages[at]!;
    const { tab } = page;
    if (tab.isFrozen) return;
    if (!tab.isVisible()) return tab.setHidden(random.chance(0.5));
    if (random.chance(0.05)) {
      world.tally('page reloaded');
      tab.close();
      person.pages[at] = this.open(person);
    } else if (random.chance(0.03)) tab.freeze(random.between(0, 15_000));
    else if (random.chance(0.03)) tab.setHidden(true);
    else if (page.object.current().value === undefined) return;
    else if (random.chance(0.05)) page.object.current().refusals.forEach(({ dismiss }) => dismiss());
    else if (this.deletes && random.chance(0.015)) this.delete(person, page);
    else if (random.chance(0.35)) this.type(person, page);
    else this.change(person, page);
  }

  private change(person: Person, page: OpenPage): void {
    const { random, hasFaults } = this;
    const name = `${person.name}${(this.count += 1)}`;
    const isChoice = hasFaults && random.chance(0.15);
    const by = hasFaults && random.chance(0.05) ? 0.5 : 1;
    if (random.chance(0.12)) this.doubtful.add(name);
    const replaces = isChoice ? new Set(this.checks.person(person.name).choices) : undefined;
    this.note(person, page, { name, isText: false, replaces });
    page.object.change([
      { field: 'marks', op: 'at', key: name, then: { op: 'increment', by } },
      { field: 'cells', op: 'remove', key: person.name },
      { field: 'cells', op: 'at', key: person.name, then: { op: 'add', element: name } },
      ...(isChoice ? [{ field: 'choice', op: 'set', value: name }] : []),
    ] as never);
  }

  /** @param index default: anywhere */
  private type(person: Person, page: OpenPage, index?: number): void {
    const { random } = this;
    const { text } = page.text.current();
    const name = String.fromCharCode(0x4e00 + (this.count += 1));
    const at = Math.min(index ?? random.between(0, text.length), text.length);
    const erased = index === undefined && random.chance(0.25) ? text.toString()[at] : undefined;
    Object.assign(this.checks.made.get(erased ?? '') ?? {}, { isErased: true });
    this.note(person, page, { name, isText: true });
    text.doc?.transact(() => {
      if (erased !== undefined) text.delete(at, 1);
      text.insert(at, name);
    });
  }

  private delete({ name }: Person, { object }: OpenPage): void {
    const { world, entity, checks } = this;
    world.note(`${name} deletes`);
    world.tally('delete of a page');
    this.record({ entity, kind: 'delete', operations: [] }, `delete of ${name}`);
    checks.person(name).hasPendingDelete = true;
    object.delete();
  }

  private async erase(region: string): Promise<void> {
    const { world, entity } = this;
    const mutationId = world.mutationId(region);
    const command = { entity, kind: 'erase', operations: [], mutationId } as const;
    world.note(`${region} erases the entity of the pages`);
    this.record(command, mutationId);
    await request(world, region, (service) => service.submit(command, { maxWaitMillis: 1_000 }));
  }

  /** The other checks then expect no exact counters of the entity. */
  private record(command: Command, mutationId: string): void {
    const invokedMillis = this.world.now;
    const sent = { command, mutationId, expectedOwner: undefined, invokedMillis, isInDoubt: true };
    this.history.commands.push({ ...sent, acknowledgements: [] });
  }

  private note(person: Person, page: OpenPage, made: Pick<MadeChange, 'name' | 'isText' | 'replaces'>): void {
    const change = { ...made, person: person.name, seen: this.versionIn(person.browser) };
    this.world.note(`${person.name} makes ${made.name} in tab ${person.pages.indexOf(page)}`);
    this.checks.made.set(made.name, change);
    page.unstored.push(change);
  }

  private versionIn({ records }: SimBrowser): Seen {
    return records.get(`${this.entity.type}/${this.entity.id}`)?.seen ?? {};
  }

  /** A region types too. A page cannot send these characters to a region that lacks them. */
  private async splice(region: string): Promise<void> {
    const operations = [{ field: 'body', op: 'splice', index: 0, delete: 0, insert: 'x' }];
    const command = { entity: this.entity, kind: 'update', operations } as const;
    await request(this.world, region, (service) => service.submit(command, { maxWaitMillis: 1_000 }));
  }

  private move(browser: SimBrowser, requests: string, streams = requests): void {
    this.world.note(`${browser.options.caller.person} sends to ${requests}, and watches in ${streams}`);
    browser.services = { requests: this.services.get(requests)!, streams: this.services.get(streams)! };
    for (const tab of browser.tabs) tab.breakStreams();
  }

  /** After a fork, equal versions can have different values. */
  private whyNotEqual(): string | undefined {
    if (this.world.observer.isForked) return undefined;
    const stored = this.storedValue();
    const textOf = (value: unknown): string => canonicalText((value ?? null) as Json);
    for (const { name, pages } of this.people)
      for (const { object, text, list } of pages) {
        const { value, state } = object.current();
        const row = list ? list.current().rows.find(({ id }) => id === this.entity.id) : { value };
        const shown = { value: partOf(value), row: partOf(row?.value), text: text.current().text.toString() };
        const wanted = { value: partOf(stored), row: partOf(stored), text: stored?.body ?? '' };
        for (const part of ['value', 'row', 'text'] as const)
          if (textOf(shown[part]) !== textOf(wanted[part]))
            return `the ${part} of ${name} has ${difference(textOf(shown[part]), textOf(wanted[part]))}`;
        if (state !== 'fresh') return `a page of ${name} is ${state}`;
      }
    return undefined;
  }

  /** `undefined` if the entity does not exist. */
  private storedValue(): PageValue | undefined {
    const isShown = ({ entity }: { readonly entity: EntityRef }): boolean =>
      entityKey(entity) === entityKey(this.entity);
    const found = [...storedEntities(this.world.databases[0]!)].find(isShown);
    return found && entityValue(found.type, found.state);
  }
}

function whyPending({ name, pages }: Person, when: string): string | undefined {
  const isPending = pages.some(({ object }) => object.current().pending > 0);
  return isPending ? `a change of ${name} is pending ${when}` : undefined;
}

/** A release that adds a field changes no version, so a page gets the field with the next change. */
function partOf(value: unknown): unknown {
  return value && { ...value, [addedField]: null };
}

function difference(shown: string, stored: string): string {
  let at = 0;
  while (shown[at] === stored[at]) at += 1;
  const around = (text: string): string => text.slice(Math.max(0, at - 20), at + 40);
  return `${around(shown)}, and the regions have ${around(stored)}`;
}
