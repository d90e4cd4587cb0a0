import { execFileSync, spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Client } from 'cassandra-driver';
import { providePrograms } from '@atoll/devstack/programs/provide-programs.js';
import { freePort } from '../../api/free-port.js';
import { repositoryRoot } from '../../paths.js';
import { raisePriority, serveContender } from '../contender.js';
import type { Load, Outcome } from '../load/generator.js';
import { SingleWrites } from '../load/single-writes.js';
import { until } from '../region/regions.js';

/** One node in each data centre. */
const addresses = { near: '127.0.0.1', far: '127.0.0.2' };
type Centre = keyof typeof addresses;

/** Cassandra uses internals of these packages of Java. */
const openedPackages = [
  ...['io', 'nio', 'lang', 'lang.reflect', 'util', 'util.concurrent', 'util.concurrent.atomic'].map(
    (name) => `java.base/java.${name}`,
  ),
  'java.base/sun.nio.ch',
  'java.base/jdk.internal.misc',
  'java.base/jdk.internal.ref',
  'java.rmi/sun.rmi.registry',
  'java.rmi/sun.rmi.server',
  'java.management/com.sun.jmx.remote.security',
  'jdk.management/com.sun.management.internal',
];

const logSettings = `<configuration>
  <appender name="out" class="ch.qos.logback.core.ConsoleAppender"><encoder><pattern>%level %msg%n</pattern></encoder></appender>
  <root level="INFO"><appender-ref ref="out"/></root>
</configuration>`;
const shownLogLength = 4_000;

interface Cluster {
  readonly java: string;
  readonly directory: string;
  readonly jars: string;
  readonly storagePort: number;
  readonly clientPort: number;
  readonly nodes: ChildProcess[];
}

/**
 * Cassandra in two data centres. As in Atoll, a write is flushed to the local disk before its response, and
 * replicated later.
 */
export async function openCassandra({ hasPriority }: { readonly hasPriority: boolean }) {
  const cluster = await prepareCluster();
  const [near, far] = [await startNode(cluster, 'near'), await startNode(cluster, 'far')];
  await until('the nodes of Cassandra know each other', async () => {
    const { rows } = await near.execute('select tokens from system.peers');
    return rows.some((row) => row['tokens'] !== null);
  });
  await near.execute(
    `create keyspace bench with replication = {'class': 'NetworkTopologyStrategy', 'near': 1, 'far': 1}`,
  );
  await near.execute('create table bench.document (id text primary key, body text)');
  await until('both nodes of Cassandra have the table', () =>
    far.execute('select id from bench.document limit 1').then(
      () => true,
      () => false,
    ),
  );
  // After the start of the nodes, which would inherit the priority.
  if (hasPriority) raisePriority();
  const execute = (statement: string, values: string[]): Promise<Outcome> =>
    near.execute(statement, values, { prepare: true }).then(
      () => ({ count: 1 }),
      (error: unknown) => ({ count: 0, errors: [(error as Error).name] }),
    );
  const writes = new SingleWrites((id, body) =>
    execute('update bench.document set body = ? where id = ?', [body, id]),
  );
  return {
    run: (load: Load) => writes.run(load),
    read: (load: Load) =>
      writes.readBack(load, (id) => execute('select body from bench.document where id = ?', [id])),
    /** Waits for the nodes to exit. Otherwise their CPU time would count as other work on the machine. */
    close: () => killNodes(cluster),
  };
}

/** One node in the data centre `near`, for tests. */
export async function startCassandra(): Promise<{ client: Client; address: string; stop(): Promise<void> }> {
  const cluster = await prepareCluster();
  const client = await startNode(cluster, 'near');
  return {
    client,
    address: `${addresses.near}:${cluster.clientPort}`,
    async stop() {
      await client.shutdown();
      await killNodes(cluster);
      rmSync(cluster.directory, { recursive: true, force: true, maxRetries: 5 });
    },
  };
}

async function killNodes({ nodes }: Cluster): Promise<void> {
  for (const node of nodes) if (node.kill('SIGKILL')) await once(node, 'exit');
}

/** Downloads Cassandra. Its nodes and files are removed when this process ends. */
async function prepareCluster(): Promise<Cluster> {
  const { java17: java, maven } = await providePrograms(['java17', 'maven']);
  const directory = mkdtempSync(join(tmpdir(), 'atoll-cassandra-'));
  const nodes: ChildProcess[] = [];
  process.once('exit', () => {
    for (const node of nodes) node.kill('SIGKILL');
    rmSync(directory, { recursive: true, force: true, maxRetries: 5 });
  });
  const jars = join(directory, 'jars');
  const project = join(repositoryRoot, 'test', 'bench', 'peers', 'cassandra-pom.xml');
  const copy = ['dependency:copy-dependencies', '-DincludeScope=runtime', `-DoutputDirectory=${jars}`];
  execFileSync(maven.path, ['-q', '-B', '-f', project, ...copy], {
    stdio: ['ignore', process.stderr, 'inherit'],
  });
  return {
    java: java.path,
    directory,
    jars,
    storagePort: await freePort(),
    clientPort: await freePort(),
    nodes,
  };
}

/** @returns a client with the consistency level LOCAL_ONE */
async function startNode(cluster: Cluster, centre: Centre): Promise<Client> {
  const { java, directory, jars, clientPort, nodes } = cluster;
  const home = join(directory, centre);
  mkdirSync(join(home, 'triggers'), { recursive: true });
  writeFileSync(join(home, 'cassandra-rackdc.properties'), `dc=${centre}\nrack=a\n`);
  writeFileSync(join(home, 'logback.xml'), logSettings);
  writeFileSync(join(home, 'cassandra.yaml'), JSON.stringify(settingsOf(cluster, centre)));
  const agent = readdirSync(jars).find((file) => file.startsWith('jamm')) ?? '';
  const options = [
    '-Xms2g',
    '-Xmx2g',
    `-javaagent:${join(jars, agent)}`,
    ...openedPackages.map((name) => `--add-opens=${name}=ALL-UNNAMED`),
    '-Dcassandra-foreground=yes',
    `-Dcassandra.storagedir=${home}`,
    '-Dcassandra.skip_wait_for_gossip_to_settle=0',
    '-Dchronicle.analytics.disable=true',
    `--class-path=${home}:${jars}/*`,
  ];
  // In its own session, like the other contenders.
  const node = spawn(java, [...options, 'org.apache.cassandra.service.CassandraDaemon'], { detached: true });
  nodes.push(node);
  await new Promise<void>((resolve, reject) => {
    let log = '';
    for (const output of [node.stdout, node.stderr])
      output.setEncoding('utf8').on('data', (text: string) => {
        log = log.slice(-shownLogLength) + text;
        if (log.includes('Startup complete')) resolve();
      });
    node.once('close', () => reject(new Error(`Cassandra has ended. The end of its log:\n${log}`)));
  });
  return new Client({
    contactPoints: [addresses[centre]],
    protocolOptions: { port: clientPort },
    localDataCenter: centre,
  });
}

function settingsOf({ storagePort, clientPort }: Cluster, centre: Centre): object {
  return {
    cluster_name: 'bench',
    num_tokens: 16,
    auto_bootstrap: false,
    partitioner: 'Murmur3Partitioner',
    endpoint_snitch: 'GossipingPropertyFileSnitch',
    commitlog_sync: 'batch',
    listen_address: addresses[centre],
    rpc_address: addresses[centre],
    storage_port: storagePort,
    native_transport_port: clientPort,
    seed_provider: [
      {
        class_name: 'org.apache.cassandra.locator.SimpleSeedProvider',
        parameters: [{ seeds: `${addresses.near}:${storagePort}` }],
      },
    ],
  };
}

serveContender(openCassandra);
