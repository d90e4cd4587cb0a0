import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { Kafka, logLevel } from 'kafkajs';
import { beforeAll, expect, it } from 'vitest';
import { createRegionClient, eraseEntity } from '@atoll/client/admin';
import { kafkaPrefixOf } from '@atoll/core/lifecycle/deployment-name.js';
import { startDeployments, type TestDeployment } from '@atoll/testing';
import { build } from '../../../build.js';
import { stackOf } from '../../../contracts/test-kit.contract.js';
import { compiledModule } from '../../../paths.js';
import { launchChromium } from '../console-browser.js';
import { readTopic } from '../../faults/topic-tools.js';
import { markersIn, markersInDatabase } from '../../retention/find-marker.js';
import { until } from '../../until.js';
import type schema from './residency-schema.js';
import { startResidencyService } from './residency-service.js';
import { bundleBrowserClient } from './site.js';

const regions = ['de', 'fr'] as const;
type Region = (typeof regions)[number];
type Deployment = TestDeployment<typeof schema, Region>;

/** Each word that is written to europe begins with this. */
const marker = 'Lindqvist_';
/** The same for global. */
const globalMarker = 'Okafor_';
const millisMax = 400_000;

beforeAll(build, millisMax);

async function tablesOf({ postgresUrls }: Deployment, prefix: string): Promise<string> {
  return JSON.stringify(
    await Promise.all(regions.map((region) => markersInDatabase(prefix, postgresUrls[region]))),
  );
}

/** The records of all topics in both clusters, except those of one deployment and of Kafka itself. */
async function topicsExcept(name: string, { brokers }: Deployment): Promise<string> {
  const read = async (region: Region) => {
    const cluster = new Kafka({
      brokers: brokers[region],
      logLevel: logLevel.NOTHING,
      retry: { retries: 10 },
    });
    const admin = cluster.admin();
    await admin.connect();
    const all = await admin.listTopics();
    await admin.disconnect();
    const topics = all.filter((topic) => !topic.startsWith(kafkaPrefixOf(name)) && !topic.startsWith('__'));
    return Promise.all(topics.map((topic) => readTopic(cluster, topic, 0)));
  };
  const records = (await Promise.all(regions.map(read))).flat(2);
  return records
    .map(({ message: { key, value, headers = {} } }) => [key, value, ...Object.values(headers)].join(' '))
    .join(' ');
}

async function logsOf(deployment: Deployment): Promise<string> {
  const { logDirectory } = (await stackOf({ regions: { us: deployment.regions.de } })).descriptor;
  return readdirSync(logDirectory)
    .map((file) => readFileSync(join(logDirectory, file), 'utf8'))
    .join(' ');
}

/** The regions log no values. The audit line of an erasure has its reason, also after a dry run. */
async function writeToLog({ adminRegions }: Deployment, reason: string): Promise<void> {
  const client = createRegionClient({ region: 'de', url: adminRegions.de });
  await eraseEntity(client, { type: 'account', id: '42', reason, dryRun: true });
  client.close();
}

it(
  'one service keeps the data of a European tenant out of another deployment on the same servers, through a partition and a kill',
  async (context) => {
    const browser = await launchChromium(context);
    context.onTestFinished(() => browser.close());
    const plan = { config: compiledModule('integration/browsers/live/residency-schema.js'), regions };
    const atoll = await startDeployments<Record<'europe' | 'global', typeof schema>, Region>({
      servers: true,
      deployments: { europe: plan, global: plan },
    });
    context.onTestFinished(() => atoll.stop());
    const { europe, global } = atoll.of;
    const service = await startResidencyService(atoll.deployments, await bundleBrowserClient());
    context.onTestFinished(() => service.close());
    for (const region of regions) {
      expect(new URL(europe.postgresUrls[region]).host).toBe(new URL(global.postgresUrls[region]).host);
      expect(europe.brokers[region]).toEqual(global.brokers[region]);
    }

    const openTab = async (user: string) => {
      const device = await browser.newContext();
      await device.addCookies([{ name: 'user', value: user, url: service.url }]);
      const page = await device.newPage();
      await page.goto(`${service.url}/?user=${user}&account=42`);
      const shown = `JSON.parse(document.getElementById('account').textContent)`;
      const shows = (expected: object) => expect.poll(() => page.evaluate(shown)).toMatchObject(expected);
      await shows({ state: 'fresh' });
      const moveTo = (city: string) =>
        page.evaluate(
          `document.getElementById('city').value = '${city}'; document.getElementById('Move').click()`,
        );
      return { shows, moveTo };
    };
    /** A request of Ada. With `name`, it is a write. */
    const request = async (
      deployment: 'home' | 'global',
      { session, name }: { session?: string; name?: string } = {},
    ) => {
      const response = await fetch(
        `${service.url}/accounts/${deployment}${name === undefined ? '' : `/${name}`}`,
        {
          method: name === undefined ? 'GET' : 'POST',
          headers: { cookie: 'user=ada', ...(session !== undefined && { 'atoll-session': session }) },
        },
      );
      return {
        status: response.status,
        session: response.headers.get('atoll-session') ?? '',
        body: (await response.json()) as unknown,
      };
    };
    /** Retries while the data store is not available, as a client does. */
    const read = async (deployment: 'home' | 'global', session?: string): Promise<unknown> => {
      let response = await request(deployment, { session });
      await until(
        async () =>
          response.status !== 503 || (response = await request(deployment, { session })).status !== 503,
        { pollMillis: 250 },
      );
      return response.body;
    };

    // Ada's home is europe, and Bob's is global. Both use the account 42.
    const [ada, bob] = await Promise.all([openTab('ada'), openTab('bob')]);
    await atoll.cut('de');
    await ada.moveTo(`${marker}partitioned`);
    await ada.shows({ value: { city: `${marker}partitioned` }, pending: 0, rejections: [] });
    await bob.moveTo(`${globalMarker}browser`);
    await bob.shows({ value: { city: `${globalMarker}browser` }, pending: 0, rejections: [] });
    const first = await request('home', { name: `${marker}request` });
    const { session } = await request('global', { name: `${globalMarker}request`, session: first.session });

    // The service fails over to fr, which has none of these writes.
    await atoll.kill('de');
    const readsOfSession = Promise.all([read('home', session), read('global', session)]);
    expect(await Promise.all([read('home'), read('global')])).toEqual([{ name: null }, { name: null }]);
    await ada.moveTo(`${marker}killed`);
    await atoll.heal();
    await atoll.start('de');
    expect(await readsOfSession).toEqual([{ name: `${marker}request` }, { name: `${globalMarker}request` }]);

    await ada.shows({
      value: { name: `${marker}request`, city: `${marker}killed` },
      pending: 0,
      rejections: [],
    });
    await bob.shows({ value: { name: `${globalMarker}request`, city: `${globalMarker}browser` } });
    for (const [deployment, prefix] of [
      [europe, marker],
      [global, globalMarker],
    ] as const) {
      await deployment.converged();
      // It waits until the region has published all changes.
      for (const region of regions)
        expect(JSON.stringify(await deployment.published(region, 'account'))).toContain(prefix);
      await writeToLog(deployment, `${prefix}audit`);
      await until(async () => (await logsOf(deployment)).includes('EraseEntity'));
    }

    const topics = {
      europe: await topicsExcept('global', europe),
      global: await topicsExcept('europe', global),
    };
    const search = async (name: 'europe' | 'global', prefix: string) => ({
      tables: markersIn(prefix, await tablesOf(atoll.of[name], prefix)),
      topics: markersIn(prefix, topics[name]),
      logs: markersIn(prefix, await logsOf(atoll.of[name])),
      responses: markersIn(prefix, service.responses[name].join(' ')),
    });
    const everywhere = (prefix: string, places: readonly string[]) => {
      const words = places.map((place) => `${prefix}${place}`);
      return { tables: words, topics: words, logs: [`${prefix}audit`], responses: words };
    };
    const nowhere = { tables: [], topics: [], logs: [], responses: [] };
    expect(await search('global', marker)).toEqual(nowhere);
    expect(await search('europe', marker)).toEqual(everywhere(marker, ['killed', 'partitioned', 'request']));
    expect(await search('global', globalMarker)).toEqual(everywhere(globalMarker, ['browser', 'request']));
    expect(await search('europe', globalMarker)).toEqual(nowhere);
    expect(markersIn(marker, service.log.join(' '))).toEqual([]);
  },
  millisMax,
);
