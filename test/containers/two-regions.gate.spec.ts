import { spawnSync } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { join } from 'node:path';
import pg from 'pg';
import { afterAll, beforeAll, describe, expect, it, onTestFailed, vi } from 'vitest';
import type { EntityRead, EntityRef, FieldOperation, WriteResult } from '@atoll/api/types.js';
import { createRegionClient, findProblems, readLinks, type RegionClient } from '@atoll/client/admin';
import { rehearse, startAtoll, type DrillPlan, type TestAtoll } from '@atoll/testing';
import type shop from '../../apps/demo/tour/atoll.config.js';
import { retryUnlessSearch } from '../integration/retry-unless-search.js';
import { repositoryRoot } from '../paths.js';
import { inSearch } from '../search.js';

/** After a heal, TCP may need seconds to reconnect. Then the regions fetch missing events. */
const healMillisMax = 90_000;
/** Maximum wait of one read. */
const readMillisMax = 30_000;

let atoll: TestAtoll<typeof shop, 'us' | 'eu'>;
let us: RegionClient;
let eu: RegionClient;
/** What the services have logged. */
const log: string[] = [];

beforeAll(async () => {
  atoll = await startAtoll({
    config: join(repositoryRoot, 'apps', 'demo', 'tour', 'atoll.config.ts'),
    regions: ['us', 'eu'],
    onProgress: (line) => log.push(line),
  });
  const client = (region: 'us' | 'eu'): RegionClient =>
    createRegionClient({ region, url: atoll.regions[region], token: atoll.token ?? '' });
  [us, eu] = [client('us'), client('eu')];
});

afterAll(async () => {
  for (const client of [us, eu] as readonly (RegionClient | undefined)[]) client?.close();
  await (atoll as TestAtoll | undefined)?.stop();
});

const ada: EntityRef = { type: 'profile', id: 'ada' };
const cart: EntityRef = { type: 'cart', id: 'ada' };

const setName = (value: string): FieldOperation => ({ field: 'name', op: 'set', value });
const addLine = (key: string, by: number): FieldOperation => ({
  field: 'lines',
  op: 'at',
  key,
  then: { op: 'increment', by },
});

function write(region: RegionClient, entity: EntityRef, operation: FieldOperation): Promise<WriteResult> {
  const mutationId = randomUUID();
  return retryUnlessSearch(() => region.change(entity, { operations: [operation] }, { mutationId }));
}

/** Reads an entity once the region has applied the write. */
function readAfter(region: RegionClient, entity: EntityRef, written: WriteResult): Promise<EntityRead> {
  const read = (): Promise<EntityRead> =>
    region.read(entity, { session: written.session, maxWaitMillis: readMillisMax });
  return vi.waitFor(read, { timeout: healMillisMax });
}

const conflictsIn = async (region: RegionClient) => (await region.conflicts(ada)).conflicts;

function containerOf(region: RegionClient): string {
  const filter = `--filter=publish=${new URL(region.url).port}`;
  return spawnSync('docker', ['ps', '--quiet', filter], { encoding: 'utf8' }).stdout.trim();
}

describe('two regions in containers', () => {
  it('accept writes while they are disconnected, then converge and list one conflict', async () => {
    onTestFailed(() => void process.stdout.write(`${log.slice(-120).join('\n')}\n`));

    const first = await write(us, ada, setName('Ada'));
    expect((await readAfter(eu, ada, first)).value).toMatchObject({ name: 'Ada' });
    // eu may also have fetched the event, which would hide that Kafka rejects it.
    await expect.poll(() => readLinks(us), { timeout: healMillisMax }).toMatchObject([{ publishBacklog: 0 }]);

    await atoll.cut('eu');
    const [inUs, inEu] = [
      await write(us, ada, setName('Ada L.')),
      await write(eu, ada, setName('Ada K.')),
    ] as const;
    const [teaInUs, teaInEu] = [
      await write(us, cart, addLine('tea', 2)),
      await write(eu, cart, addLine('tea', 3)),
    ] as const;
    expect((await us.read(ada)).value).toMatchObject({ name: 'Ada L.' });
    expect((await eu.read(ada)).value).toMatchObject({ name: 'Ada K.' });
    const covered = us.read(ada, { session: inEu.session, maxWaitMillis: 500 });
    await expect(covered).rejects.toMatchObject({ code: 'not_caught_up' });
    expect(await conflictsIn(us)).toEqual([]);

    await atoll.heal();
    const [usAda, euAda] = await Promise.all([readAfter(us, ada, inEu), readAfter(eu, ada, inUs)]);
    const [usCart, euCart] = await Promise.all([readAfter(us, cart, teaInEu), readAfter(eu, cart, teaInUs)]);

    expect(['Ada L.', 'Ada K.']).toContain(usAda.value?.name);
    expect(euAda.value).toEqual(usAda.value);
    expect(euAda.version).toBe(usAda.version);
    expect(usCart.value).toMatchObject({ lines: { tea: 5 } });
    expect(euCart.value).toEqual(usCart.value);
    const conflicts = await conflictsIn(us);
    expect(conflicts).toMatchObject([{ field: 'name', metBy: null }]);
    expect(await conflictsIn(eu)).toEqual(conflicts);
  });

  it('have an `atoll` that finds both regions in the settings of its container', async () => {
    const container = containerOf(us);
    const inContainer = (command: string) =>
      spawnSync('docker', ['exec', '-i', '--user=4321', container, 'atoll', ...command.split(' ')], {
        input: atoll.token,
        encoding: 'utf8',
      });
    const { session } = await write(eu, { type: 'profile', id: 'grace' }, setName('Grace'));
    expect(inContainer(`get profile grace --region eu --session ${session} --token -`)).toMatchObject({
      status: 0,
      stdout: expect.stringContaining('Grace'),
    });
    expect(inContainer('doctor').stdout).toMatch(/^ok +settings +region us /m);
  });

  it('load a schema that uses `Temporal`, even with a calendar other than ISO', () => {
    const schema = `
      import { defineAtoll, entity, counter } from '@atoll/schema';
      const { year } = Temporal.PlainDate.from('2027-01-01').withCalendar('hebrew');
      export default defineAtoll({ entities: { ['year' + year]: entity({ fields: { visits: counter() } }) } });`;
    const script = 'export ATOLL_CONFIG=/tmp/temporal.mjs; cat >$ATOLL_CONFIG; atoll doctor';
    const { stdout } = spawnSync('docker', ['exec', '-i', containerOf(us), 'sh', '-c', script], {
      input: schema,
      encoding: 'utf8',
    });
    expect(stdout).toMatch(/^ok +entity types +year5787$/m);
  });

  it('respond again after a pause, and keep an acknowledged write when the service is killed', async () => {
    // Before the kill: a new process can be ready while the leases of the killed one run, and is briefly not
    // ready when they end.
    await atoll.pause('us');
    await expect(fetch(`${us.url}/readyz`, { signal: AbortSignal.timeout(500) })).rejects.toThrow(/timeout/);
    await atoll.start('us');
    const isReadyAtOnce = await us.isReady();
    inSearch(() => expect(isReadyAtOnce).toBe(true));
    await expect.poll(() => us.isReady()).toBe(true);
    const { session } = await write(us, cart, addLine('cup', 1));
    await atoll.kill('us');
    await atoll.start('us');
    expect((await retryUnlessSearch(() => us.read(cart, { session }))).value).toMatchObject({
      lines: { cup: 1 },
    });
  });

  it('lose no write and fail no request in a drill in which eu and its Postgres die', async () => {
    onTestFailed(() => void process.stdout.write(`${log.slice(-120).join('\n')}\n`));
    const plan: DrillPlan<typeof shop, 'us' | 'eu'> = {
      config: '',
      perSecond: 10,
      stepSeconds: 1,
      load: (client, turn) =>
        client.session().cart.change(`drill-${turn % 5}`, { field: 'coupon', op: 'set', value: `${turn}` }),
      steps: {
        'eu dies': ({ kill }) => kill('eu'),
        'its Postgres dies': ({ kill }) => kill('eu', 'postgres'),
        'both return': async ({ start }) => {
          await start('eu', 'postgres');
          await start('eu');
        },
      },
      expect: { lostWrites: 0 },
    };
    // The test before has killed us, and a drill waits only 5 s for healthy regions.
    await expect
      .poll(() => findProblems([us, eu]), { timeout: healMillisMax })
      .toEqual({ contact: [], state: [] });
    const report = await rehearse({ name: 'eu dies', plan }, atoll);
    expect(report.failures).toEqual([]);
    expect(report.total.acknowledgedWrites).toBeGreaterThan(0);
    inSearch(() => {
      expect(report.total.failedRequests, JSON.stringify(report.errors)).toBe(0);
      expect(report.total.acknowledgedWrites).toBeGreaterThan(10);
    });
  });

  it('are empty after a reset, at the same addresses', { tags: 'long' }, async () => {
    await atoll.in.us.profile.update('bob', { name: 'Bob' });
    await atoll.cut('eu');
    await atoll.reset();
    await atoll.in.us.profile.update('eve', { name: 'Eve' });
    await atoll.converged();
    const database = new pg.Client(atoll.postgresUrls.eu);
    await database.connect();
    const { rows } = await database.query('select id from atoll_data.profile').finally(() => database.end());
    expect(rows).toEqual([{ id: 'eve' }]);
  });

  it('reject a request without a token', async () => {
    const response = await fetch(`${us.url}/v1/entities/profile/ada`);
    expect(response.status).toBe(401);
  });

  it('serve the page of the API, and name their version', async () => {
    expect(await (await fetch(`${us.url}/docs/viewer.js`)).text()).toContain('rapi-doc');
    const description = await (await fetch(`${us.url}/openapi.json`)).json();
    expect(description).toMatchObject({ info: { version: expect.stringMatching(/^\d+\.\d+\.\d+/) } });
  });
});

describe('the image of a region', () => {
  function runImage(options: readonly string[], args: readonly string[] = []) {
    const image = process.env.ATOLL_REGION_IMAGE ?? '';
    return spawnSync('docker', ['run', '--rm', '--network=none', ...options, image, ...args], {
      encoding: 'utf8',
    });
  }

  it('has no default schema, and says so without ATOLL_CONFIG', () => {
    const { status, stderr } = runImage([]);
    expect(stderr).toMatch(/^ATOLL_CONFIG is missing: a region needs the schema .*`atoll build`/m);
    expect(status).toBe(1);
  });

  it('has no program that runs regions in memory', () => {
    const { stdout } = runImage(['--entrypoint=ls'], ['apps/region/dist/bundle']);
    expect(stdout.match(/^(main|memory.*)\.js$/gm)).toEqual(['main.js']);
  });

  it('has an `atoll` without development tools, for any user and a read-only file system', () => {
    const { status, stderr } = runImage(['--entrypoint=atoll', '--read-only', '--user=4321'], ['dev']);
    expect(stderr).toMatch(/^error: the image has no development tools/);
    expect(status).toBe(2);
  });

  it('has the licences of Atoll, of its bundles and of Node', () => {
    const files =
      'LICENSE apps/region/dist/bundle/THIRD-PARTY-LICENSES.txt apps/cli/dist/image-bundle/THIRD-PARTY-LICENSES.txt /opt/node/licenses/nodejs-*/LICENSE';
    const { status, stderr } = runImage(['--entrypoint=sh'], ['-c', `wc ${files}`]);
    expect({ status, stderr }).toEqual({ status: 0, stderr: '' });
  });

  it('has the packages that the driver for kafkajs loads', () => {
    const { status, stderr } = runImage(['--entrypoint=node'], ['apps/region/dist/bundle/kafkajs-driver.js']);
    expect({ status, stderr }).toEqual({ status: 0, stderr: '' });
  });
});
