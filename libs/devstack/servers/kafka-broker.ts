import { randomBytes } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { copyTree } from './copy-tree.js';
import { serverProperties, type BrokerAddresses } from './kafka-settings.js';
import type { StackResources } from '../processes/stack-resources.js';
import { startServerProcess, type ServerProcess } from '../processes/server-process.js';

/** Includes the start after a kill: the broker checks its log, and its old session must expire. */
const startMillisMax = 90_000;

/** The common files and options of the brokers. */
export interface KafkaTemplate {
  readonly java: string;
  /** Options of the Java virtual machine, with the class path. */
  readonly javaOptions: readonly string[];
  /** A formatted log directory. Each broker gets a copy. */
  readonly directory: string;
}

export interface KafkaBrokerOptions {
  readonly region: string;
  readonly addresses: BrokerAddresses;
  /** The directory with the formatted log directory `log` and everything else that the broker writes. */
  readonly dataDirectory: string;
  readonly logFile: string;
  readonly template: KafkaTemplate;
  /** Properties that override those of the stack. */
  readonly settings?: Readonly<Record<string, string>>;
  readonly resources: StackResources;
}

/** A cluster id in Kafka's format: 16 bytes in base64url, not starting with a dash. */
export function newClusterId(): string {
  for (;;) {
    const id = randomBytes(16).toString('base64url');
    if (!id.startsWith('-')) return id;
  }
}

/** Copies the formatted template to the data directory, unless it has data. */
export async function prepareKafkaData(options: KafkaBrokerOptions): Promise<void> {
  const { dataDirectory, template, resources } = options;
  const place = join(dataDirectory, 'log');
  if (existsSync(join(place, 'meta.properties'))) return;
  const draft = `${place}.new`;
  rmSync(draft, { recursive: true, force: true });
  await copyTree({ from: template.directory, to: draft, resources });
  // Each region has its own cluster id, so that clients notice if they reach the wrong cluster.
  const meta = join(draft, 'meta.properties');
  const ownId = readFileSync(meta, 'utf8').replace(/^cluster\.id=.*$/m, () => `cluster.id=${newClusterId()}`);
  writeFileSync(meta, ownId);
  renameSync(draft, place);
}

/** Starts a broker with a prepared data directory and waits until it accepts requests. */
export async function startKafka(options: KafkaBrokerOptions): Promise<ServerProcess> {
  const { region, addresses, dataDirectory, logFile, template, resources } = options;
  const temporary = join(dataDirectory, 'tmp'); // native libraries are unpacked here
  mkdirSync(temporary, { recursive: true });
  mkdirSync(dirname(logFile), { recursive: true });
  const properties = join(dataDirectory, 'server.properties');
  writeFileSync(properties, serverProperties(addresses, join(dataDirectory, 'log'), options.settings));
  return startServerProcess({
    title: `Kafka of ${region}`,
    kind: 'kafka',
    command: template.java,
    args: [...template.javaOptions, `-Djava.io.tmpdir=${temporary}`, 'kafka.Kafka', properties],
    cwd: dataDirectory,
    logFile,
    resources,
    startMillisMax,
    isReady: (_pid, log) => log.includes('Kafka Server started'),
  });
}
