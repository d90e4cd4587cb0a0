import assert from 'node:assert/strict';
import { createHash, X509Certificate } from 'node:crypto';
import { appendFile, readFile, writeFile } from 'node:fs/promises';
import { setTimeout as pause } from 'node:timers/promises';
import { parse } from 'yaml';
import type { Caller, Load } from './load.js';
import { fromPage } from './page.js';
import { eventually, shell } from './processes.js';
import { setKafkaAccount } from './servers.js';
import { isServing, newSecret, type Site } from './site.js';

export const ordinaryWritesPerSecond = 8;
export const tokenFile = 'deployment/secrets/service-token';

export interface Step {
  /** Callers whose writes may fail in this step. No step may lose or double a write. */
  readonly mayFail?: readonly Caller[];
  /** Runs for one region after the other. */
  readonly run: (site: Site, all: { readonly sites: readonly Site[]; readonly load: Load }) => Promise<void>;
}

const schemas = {
  first: 'lines: addWinsMap(counter())',
  second: 'lines: addWinsMap(counter()), votes: counter()',
  // The merge policy of a field cannot change.
  rejected: 'lines: addWinsMap(lastWriterWins(z.number())), votes: counter()',
};

/** Writes the schema of a region. It skips the check against the snapshot, as a careless user could. */
export async function buildSchema(region: string, version: keyof typeof schemas): Promise<void> {
  await writeFile(
    'atoll.config.ts',
    `import { addWinsMap, counter, defineAtoll, entity, lastWriterWins } from '@atoll/schema';
    import { z } from 'zod';
    const cart = entity({ fields: { ${schemas[version]}, note: lastWriterWins(z.string()) } });
    const ledger = entity({ consistency: 'strong', fields: { lines: addWinsMap(counter()) } });
    export default defineAtoll({ entities: { cart, ledger } });`,
  );
  await shell(`atoll build --no-check --out deployment/${region}/atoll.config.js`);
}

const namesOf = async (site: Site): Promise<string[]> =>
  (await site.pods()).map(({ metadata }) => metadata.name);

async function expectNewPods(site: Site, change: () => Promise<unknown>, count = 2): Promise<void> {
  const old = await namesOf(site);
  await change();
  await site.settle(count);
  assert.deepEqual(
    (await namesOf(site)).filter((name) => old.includes(name)),
    [],
  );
}

/** Without the wait for the rollout. */
const upgradeCommand = ({ region }: Site): string =>
  fromPage('helm upgrade', region).replace(/\nkubectl .*/, '');

async function rejectedUpgrade(site: Site): Promise<void> {
  const old = await namesOf(site);
  const revision = JSON.parse(await site.shell('helm status atoll -o json')).version;
  await shell(`cp deployment/${site.region}/atoll.config.js working.js`);
  await buildSchema(site.region, 'rejected');
  await assert.rejects(site.shell(upgradeCommand(site)), /pre-upgrade hooks failed/);
  assert.match(await site.run('kubectl logs'), /failed[^]*lines/);
  assert.deepEqual(await namesOf(site), old);

  await site.shell(`${upgradeCommand(site)} --no-hooks`);
  await eventually(async () => {
    const added = (await site.pods()).find(({ metadata }) => !old.includes(metadata.name));
    assert.match(added.status.containerStatuses[0].lastState.terminated.message, /lines/);
  });
  const twoServe = (): Promise<void> =>
    eventually(async () => assert.equal((await site.pods()).filter(isServing).length, 2));
  await site.shell(`kubectl delete pod ${old[0]}`);
  await twoServe();
  await site.shell(`kubectl exec ${old[1]} -- sh -c 'kill -TERM 1'`);
  await eventually(async () =>
    assert.equal((await site.get(`pod/${old[1]}`)).status.containerStatuses[0].restartCount, 1),
  );
  await twoServe();

  await site.shell(fromPage('helm rollback', site.region).replace('REVISION', revision));
  await site.settle();
  await shell(`mv working.js deployment/${site.region}/atoll.config.js`);

  await site.shell(
    `kubectl get replicaset --no-headers | awk '$2 == 0 { print $1 }' | xargs kubectl delete replicaset`,
  );
  await site.run('xargs -r kubectl delete');
  const { items } = await site.get('configmap -l app.kubernetes.io/name=atoll');
  const { volumes } = (await site.get('deployment/atoll')).spec.template.spec;
  assert.deepEqual([items.length, items[0].metadata.name], [1, volumes[0].configMap.name]);
}

/** The quota has room for three pods and the doctor, so a rollout cannot start a fourth pod. */
async function scale(site: Site): Promise<void> {
  await site.run('--replicas=3');
  await site.settle(3);
  await site.shell('kubectl create quota room --hard=requests.cpu=950m');
  const { strategy } = parse(fromPage('maxSurge', site.region));
  await site.editYaml('values.yaml', (values) => {
    values.set('strategy', strategy);
    values.set('podLabels', { room: 'none' });
  });
  await expectNewPods(site, () => site.run('helm upgrade'), 3);
  await site.editYaml('values.yaml', (values) => values.delete('strategy'));
  await site.shell('kubectl delete quota room; kubectl scale deployment/atoll --replicas=1');
  await site.run('helm upgrade');
  await site.settle(1);
  await site.shell('kubectl scale deployment/atoll --replicas=2');
  await site.settle();
}

async function changePasswords(site: Site, sites: readonly Site[]): Promise<void> {
  await site.run('create role atoll_2');
  await site.useKafkaAccount(`${site.region}-2`, sites);
  await site.run('kubectl replace');
  await expectNewPods(site, () => site.run('helm upgrade'));
  for (const { serverAddress } of sites) await setKafkaAccount(serverAddress, `${site.region}-1`);
  await site.run('nologin');
  const logins = "select distinct usename from pg_stat_activity where usename like 'atoll%'";
  assert.equal(await site.shell(`psql -At -c "${logins}"`), 'atoll_2');
  // The doctor logs in to Postgres and to each Kafka cluster.
  await site.run('helm test');
}

/** Waits until each pod has the certificate of its files, and responds to the token with this status. */
async function replaceSecret(site: Site, token: string, status: number): Promise<void> {
  const { serialNumber } = new X509Certificate(await readFile(`deployment/${site.region}/secrets/cert.pem`));
  const host = `atoll.${site.region}.svc`;
  await site.run('kubectl replace');
  for (const { status: pod } of await site.pods())
    await eventually(async () => {
      const printed =
        await shell(`curl -s -o /dev/null -w '%{http_code} %{certs}' --cacert deployment/ca.pem \
        -H 'authorization: Bearer ${token}' --resolve ${host}:7410:${pod.podIP} https://${host}:7410/v1/caller`);
      assert.deepEqual(
        [parseInt(printed), new X509Certificate(printed).serialNumber],
        [status, serialNumber],
      );
    });
}

/** A client needs its token in all regions, so both change together. */
async function changeTokenAndCertificates(sites: readonly Site[]): Promise<void> {
  const [old, next] = [(await readFile(tokenFile, 'utf8')).trim(), newSecret()];
  const hashOf = (token: string): string => `sha256:${createHash('sha256').update(token).digest('hex')}`;
  const pods = await Promise.all(sites.map(namesOf));
  await shell('atoll init --renew');
  for (const site of sites)
    await appendFile(
      `deployment/${site.region}/secrets/tokens.yaml`,
      `- { name: service, role: write, token: '${hashOf(next)}' }\n`,
    );
  await Promise.all(sites.map((site) => replaceSecret(site, next, 200)));
  await shell(
    `echo ${next} > token; mv token ${tokenFile}; sed -i /${hashOf(old)}/d deployment/*/secrets/tokens.yaml`,
  );
  await Promise.all(sites.map((site) => replaceSecret(site, old, 401)));
  assert.deepEqual(await Promise.all(sites.map(namesOf)), pods);
}

/** Sets the CPU quota of the running pods, because with a limit of 100m their start would take minutes. */
async function starve(sites: readonly Site[], load: Load): Promise<void> {
  const pods = (await Promise.all(sites.map((site) => site.pods()))).flat();
  const files = pods.map(
    ({ metadata }) => `/sys/fs/cgroup/cpu/kubepods/burstable/pod${metadata.uid}/cpu.cfs_quota_us`,
  );
  for (const file of files) await writeFile(file, '10000');
  load.setRate(38);
  await pause(60_000);
  load.setRate(0);
  for (const file of files) await writeFile(file, '-1');
  for (const site of sites) await site.settle();
  // Both regions recover, and accept strong writes again.
  for (const { region } of sites)
    await eventually(() =>
      shell(`atoll change ledger after --increment lines/${region}=1 --region ${region}`),
    );
  await shell('atoll wait --converged');
}

const once =
  (run: (sites: readonly Site[], load: Load) => Promise<void>): Step['run'] =>
  async (site, { sites, load }) =>
    site === sites[0] ? run(sites, load) : undefined;

export const steps: Readonly<Record<string, Step>> = {
  restart: { run: (site) => expectNewPods(site, () => site.run('rollout restart')) },
  upgrade: {
    async run(site) {
      await buildSchema(site.region, 'second');
      await expectNewPods(site, () => site.run('helm upgrade'));
      await shell(`atoll change cart new --increment votes=1 --region ${site.region}`);
    },
  },
  'rejected-upgrade': { run: rejectedUpgrade },
  'forced-delete': {
    mayFail: ['http'],
    async run(site) {
      await site.shell(`kubectl delete pod ${(await namesOf(site))[0]} --force --grace-period=0`);
      await site.settle();
    },
  },
  scale: { run: scale },
  passwords: { run: (site, { sites }) => changePasswords(site, sites) },
  'token-and-certificates': { run: once(changeTokenAndCertificates) },
  starved: { mayFail: ['library', 'http'], run: once(starve) },
};
