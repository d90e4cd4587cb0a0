import { setTimeout as pause } from 'node:timers/promises';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import type { FieldOperation } from '@atoll/api/types.js';
import { newMutationId } from '@atoll/client';
import { compiledModule } from '../paths.js';
import { openFaultHarness, type FaultHarness } from './faults/fault-harness.js';
import { execute } from './own-database.js';
import { sharedStack } from './shared-stack.js';
import { until } from './until.js';

const regions = ['us', 'eu', 'ap'] as const;
type Region = (typeof regions)[number];
const release = (name: string): string => compiledModule(`integration/releases/${name}.js`);
const millisMax = 60_000;

let suite: FaultHarness;
let writers: Writers;

beforeAll(async () => {
  suite = await openFaultHarness(sharedStack(), { regions, schema: release('first') });
  writers = new Writers();
}, 120_000);
afterAll(async () => {
  await writers?.stop();
  await suite?.close();
});

async function deploy(region: Region, name: string): Promise<void> {
  await suite.restart(region, { schema: release(name) });
  await suite.ready(region);
}

function write(region: Region, id: string, ...operations: FieldOperation[]): Promise<unknown> {
  const options = { mutationId: newMutationId(region), maxWaitMillis: 10_000 };
  return suite.client(region).change({ type: 'order', id }, { operations }, options);
}

/** Repeats a write until it is rejected as expected. Which regions declare a field is known only after their next heartbeat. */
async function expectRejection(attempt: () => Promise<unknown>, expected: object): Promise<void> {
  await expect
    .poll(() => attempt().catch((error: unknown) => error), { timeout: millisMax })
    .toMatchObject(expected);
}

async function read(region: Region, id: string, type = 'order'): Promise<unknown> {
  const response = await fetch(new URL(`/v1/entities/${type}/${id}`, suite.url(region)));
  const body = (await response.json()) as { readonly value?: unknown };
  return body.value;
}

/** Clients in every region that write one order each, all the time. After an error they retry the same command elsewhere. */
class Writers {
  readonly acknowledged: Record<Region, number> = { us: 0, eu: 0, ap: 0 };
  private stopping = false;
  private readonly running = regions.map((region) => this.run(region));

  async stop(): Promise<void> {
    this.stopping = true;
    await Promise.all(this.running);
  }

  /** Waits until each of them has written again. */
  async goOn(): Promise<void> {
    const before = { ...this.acknowledged };
    await until(() => regions.every((region) => this.acknowledged[region] > before[region]), { millisMax });
  }

  private async run(home: Region): Promise<void> {
    const order = [home, ...regions.filter((region) => region !== home)];
    while (!this.stopping) {
      const mutationId = newMutationId(home);
      const operations = [{ field: 'writes', op: 'increment', by: 1 }];
      for (let attempt = 0; ; attempt += 1) {
        const client = suite.client(order[attempt % order.length] ?? home);
        try {
          await client.change(
            { type: 'order', id: home },
            { operations },
            { mutationId, maxWaitMillis: 2_000 },
          );
          this.acknowledged[home] += 1;
          break;
        } catch {
          await pause(50);
        }
      }
      await pause(100);
    }
  }
}

async function expectEverywhere(id: string, expected: object, type = 'order'): Promise<void> {
  for (const region of regions)
    await expect.poll(() => read(region, id, type), { timeout: millisMax }).toMatchObject(expected);
}

async function quarantined(region: Region): Promise<number> {
  const response = await fetch(new URL('/v1/admin/quarantine', suite.url(region)));
  return ((await response.json()) as { readonly events: readonly unknown[] }).events.length;
}

async function expectNoneQuarantined(): Promise<void> {
  for (const region of regions) await expect.poll(() => quarantined(region), { timeout: millisMax }).toBe(0);
}

const set = (field: string, value: string | number): FieldOperation => ({ field, op: 'set', value });
const add = (element: string): FieldOperation => ({ field: 'notes', op: 'add', element });

/** In this order: each test continues with the regions as the one before left them. */
describe('while clients write in every region', () => {
  it('one region gets a release, and the others show what it writes', async () => {
    await deploy('us', 'second');
    await write('us', '1', { field: 'state', op: 'advance', to: 'packed' }, set('size', 'huge'), {
      field: 'tags',
      op: 'add',
      element: 'gift',
    });
    await suite
      .client('us')
      .change(
        { type: 'parcel', id: '1' },
        { operations: [{ field: 'weight', op: 'increment', by: 3 }] },
        { mutationId: newMutationId('us') },
      );
    await expectEverywhere('1', { state: 'packed', size: 'huge', tags: ['gift'] });
    await expectEverywhere('1', { weight: 3 }, 'parcel');
    await expectRejection(() => write('eu', '1', { field: 'tags', op: 'add', element: 'x' }), {
      code: 'unknown_field',
      message: expect.stringContaining('The release in us does') as string,
    });
    await writers.goOn();
    await expectNoneQuarantined();
  }, 180_000);

  it('all regions get the release, go back, and get it again', async () => {
    for (const region of ['eu', 'ap'] as const) await deploy(region, 'second');
    for (const region of regions) {
      await deploy(region, 'first');
      await write(region, '1', set('size', 'small'));
    }
    await writers.goOn();
    await expectEverywhere('1', { state: 'packed', size: 'small' });
    // No release declares the field and the type now. Their values return with the release.
    const viewed = `select (select count(*) from pg_views where viewname = 'parcel')::int as parcels, value ? 'tags' as tags
      from atoll_data."order" where id = '1'`;
    for (const region of regions) {
      await expect.poll(() => read(region, '1'), { timeout: millisMax }).not.toHaveProperty('tags');
      await expect
        .poll(() => execute(suite.databaseUrl(region), viewed), { timeout: millisMax })
        .toEqual([{ parcels: 0, tags: false }]);
    }
    for (const region of regions) await deploy(region, 'second');
    await write('ap', '1', { field: 'tags', op: 'add', element: 'red' });
    await expectEverywhere('1', { state: 'packed', tags: ['gift', 'red'] });
    await expectEverywhere('1', { weight: 3 }, 'parcel');
    await expectNoneQuarantined();
  }, 300_000);

  it('two regions declare a field differently: only it cannot be written, until one gives in', async () => {
    await deploy('us', 'notes-as-set');
    await write('us', '2', add('fragile'));
    await expectEverywhere('2', { notes: ['fragile'] });
    await deploy('eu', 'notes-as-text');
    const disputed = {
      code: 'disputed_field',
      message: expect.stringMatching(/(us and eu|eu and us) declare order\.notes differently/) as string,
    };
    await expect(write('eu', '2', set('notes', 'x'))).rejects.toMatchObject({
      code: expect.stringMatching(/^(unknown|disputed)_field$/) as string,
    });
    await expectRejection(() => write('eu', '2', set('notes', 'x')), disputed);
    await expectRejection(() => write('us', '2', add('red')), disputed);
    await write('eu', '2', set('size', 'large'));
    await writers.goOn();
    await deploy('us', 'notes-as-text');
    await write('us', '2', set('notes', 'this side up'));
    await expectEverywhere('2', { notes: 'this side up', size: 'large' });
    await expectNoneQuarantined();
  }, 300_000);

  it('a custom policy holds back only the entities in which it was written', async () => {
    await deploy('us', 'own-policy');
    await write('us', '3', { field: 'rounds', op: 'add' });
    await write('us', '4', set('size', 'small'));
    await expectEverywhere('4', { size: 'small' });
    await expect.poll(() => quarantined('eu'), { timeout: millisMax }).toBe(1);
    await writers.goOn();
    for (const region of ['eu', 'ap'] as const) await deploy(region, 'own-policy');
    await expectEverywhere('3', { rounds: 1 });
    await expectNoneQuarantined();
  }, 300_000);

  it('an appointment that lay in the future where it was made arrives after its time', async () => {
    await suite.cut('us');
    const appointment = Date.now() + 3_000;
    await write('us', '5', set('appointment', appointment));
    await until(() => Date.now() > appointment + 500);
    await suite.heal();
    await expectEverywhere('5', { appointment });
    await expect(write('eu', '5', set('appointment', appointment))).rejects.toMatchObject({
      code: 'invalid_value',
    });
  }, 180_000);

  it('no acknowledged write was lost, and none counts twice', async () => {
    await writers.stop();
    for (const region of regions) await expectEverywhere(region, { writes: writers.acknowledged[region] });
    await expectNoneQuarantined();
  }, 180_000);
});
