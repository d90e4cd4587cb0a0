import { clockOffsetMillisMax, type ClockSample } from '@atoll/core/clocks/clock-check.js';
import type { EntityTypes } from '@atoll/core/entity/entity-type.js';
import { clockProblems, postgresClock } from '@atoll/engine/executor/clock-problems.js';
import type { DeploymentProblem } from '@atoll/engine/ports/deployment-problems.js';
import { checkPeer, type PeerReport } from '@atoll/adapters/grpc/check-peer.js';
import { checkKafka } from '@atoll/adapters/kafka/checks/check-kafka.js';
import { inspectDatabase } from '@atoll/adapters/postgres/requirements/inspect-database.js';
import { keyFingerprints } from '@atoll/adapters/system/key-fingerprints.js';
import { sharedSecrets } from '@atoll/adapters/system/shared-secrets.js';
import { fetchKeys, keyProblems } from '../access/issuer-keys.js';
import type { Environment } from '../config/find-settings.js';
import { loadSchema } from '../config/load-schema.js';
import { readSettings, withNamesOfFile } from '../config/read-settings.js';
import { SettingsError, type Settings } from '../config/settings.js';
import { engineConfigOf } from '../engine/engine-config.js';
import { kafkaSettingsOf } from '../replication/kafka-settings.js';
import { expiryProblems, usedCertificates } from './check-certificates.js';

/** One line of the report. A subject has one for each of its problems, or one that is `ok`. */
export interface CheckResult {
  readonly name: string;
  readonly result: 'ok' | 'warning' | 'failed';
  readonly found: string;
  readonly remedy?: string;
}

/**
 * Checks everything that a process with these settings depends on, with the checks that the process runs
 * itself. It changes nothing. All servers are asked at the same time, and each request has a time limit.
 *
 * @param file path of the settings file
 */
export async function checkDeployment(
  environment: Environment,
  file?: string,
): Promise<readonly CheckResult[]> {
  // Each process has its own address, so the settings of a region may omit it.
  const settings = await orSettingsError(
    readSettings({ ATOLL_ADVERTISE: 'localhost:1', ...environment }, file),
  );
  if (settings instanceof SettingsError)
    return [{ name: 'settings', result: 'failed', found: settings.message }];
  const { deployment, region, shards, standby, trustStorage, cloneOf, postgresUrl: url } = settings;
  const [schema, types] = await checkSchema(settings);
  const [database, kafka, peers, certificates, issuers] = await Promise.all([
    inspectDatabase({
      url,
      deployment,
      region,
      shards,
      standby,
      trustStorage,
      cloneOf,
      types,
      applicationName: 'atoll doctor',
    }),
    checkClusters(settings, types),
    checkPeers(settings),
    checkCertificates(settings),
    checkIssuers(settings),
  ]);
  const clocks = new Map(
    peers.flatMap(({ name, report }) => (report.kind === 'responded' ? [[name, report.clock]] : [])),
  );
  if (database.clock) clocks.set(postgresClock, database.clock);
  const results: readonly CheckResult[] = [
    checkEngineConfig(settings, types),
    schema,
    ...checkPermissions(settings, types),
    ...issuers,
    ...certificates,
    ...resultsOf('Postgres', database.problems, database.facts.join(', ')),
    ...kafka,
    ...peers.flatMap((peer) => peerResults(peer, database.hasStarted)),
    ...checkClocks(clocks),
  ];
  if (file === undefined) return results;
  return results.map((one) =>
    one.remedy === undefined ? one : { ...one, remedy: withNamesOfFile(one.remedy, environment) },
  );
}

async function orSettingsError<T>(reading: Promise<T>): Promise<T | SettingsError> {
  try {
    return await reading;
  } catch (error) {
    if (error instanceof SettingsError) return error;
    throw error;
  }
}

/** @param ifFine what was found if there is no problem */
function resultsOf(
  name: string,
  problems: readonly DeploymentProblem[],
  ifFine: string,
): readonly CheckResult[] {
  if (problems.length === 0) return [{ name, result: 'ok', found: ifFine }];
  return problems.map(({ severity, problem, remedy }) => ({
    name,
    result: severity === 'error' ? 'failed' : 'warning',
    found: problem,
    remedy,
  }));
}

/** A start also rejects settings that do not fit the schema or the memory. */
function checkEngineConfig(settings: Settings, types: EntityTypes = new Map()): CheckResult {
  const { region, deployment, shards } = settings;
  try {
    engineConfigOf(settings, types, { processId: 'doctor', version: '' });
  } catch (error) {
    if (!(error instanceof SettingsError)) throw error;
    return { name: 'settings', result: 'failed', found: error.message };
  }
  const found = `region ${region} of the deployment ${deployment}, with ${shards} shards`;
  return { name: 'settings', result: 'ok', found };
}

async function checkSchema({ config }: Settings): Promise<readonly [CheckResult, EntityTypes?]> {
  const name = 'entity types';
  const declared = await orSettingsError(loadSchema(config));
  if (declared instanceof SettingsError) return [{ name, result: 'failed', found: declared.message }];
  return [{ name, result: 'ok', found: [...declared.entityTypes.keys()].join(', ') }, declared.entityTypes];
}

/**
 * A permission for an unknown type is only a warning, because a permission can be deployed before its type.
 */
function checkPermissions({ tokens }: Settings, declared: EntityTypes | undefined): readonly CheckResult[] {
  return tokens.flatMap(({ name, types = {} }): CheckResult[] => {
    const unknown = Object.keys(types).filter((type) => declared?.has(type) === false);
    if (unknown.length === 0) return [];
    const found = `'${name}' has permissions for ${unknown.join(', ')}, which the schema does not declare`;
    return [{ name: 'tokens', result: 'warning', found, remedy: 'correct its types in ATOLL_TOKENS' }];
  });
}

async function checkIssuers({ issuers }: Settings): Promise<readonly CheckResult[]> {
  const results = [...issuers].map(async ([name, { keys: source }]) => {
    const { keys, failure } = typeof source === 'string' ? await fetchKeys(source) : { keys: source };
    const count = keys?.keys.length ?? 0;
    return resultsOf(`issuer ${name}`, keyProblems(name, failure, count > 0), `keys: ${count}`);
  });
  return (await Promise.all(results)).flat();
}

async function checkCertificates(settings: Settings): Promise<readonly CheckResult[]> {
  const used = await usedCertificates(settings);
  const ends = used.map(({ certificate }) => certificate.validToDate.toISOString().slice(0, 10)).sort();
  const found = [
    ...(settings.certificates ? [] : ['HTTP and gRPC use no TLS']),
    ...(settings.trustNetwork ? ['ATOLL_TRUST_NETWORK allows connections without TLS'] : []),
    ...(ends.length === 0 ? [] : [`valid until ${ends[0]}`]),
  ];
  return resultsOf('certificates', expiryProblems(used), found.join(', '));
}

async function checkClusters(
  settings: Settings,
  types: EntityTypes = new Map(),
): Promise<readonly CheckResult[]> {
  const problems = await checkKafka(kafkaSettingsOf(settings, 'atoll-doctor', types));
  return [...settings.kafka].flatMap(([region, brokers]) => {
    const name = `Kafka of ${region}`;
    return resultsOf(
      name,
      problems.filter(({ subject }) => subject === name),
      brokers.join(', '),
    );
  });
}

interface CheckedPeer {
  readonly name: string;
  readonly address: string;
  readonly report: PeerReport;
}

function checkPeers(settings: Settings): Promise<readonly CheckedPeer[]> {
  const caller = {
    region: settings.region,
    secrets: { regions: sharedSecrets(settings, settings.deployment), processes: [] },
    fingerprints: keyFingerprints(settings),
    certificates: settings.certificates,
  };
  return Promise.all(
    [...settings.peers].flatMap(([name, addresses]) =>
      addresses.map(async (address) => ({ name, address, report: await checkPeer(caller, name, address) })),
    ),
  );
}

/** One region has to start first, so before its first start a silent peer is no error. */
function peerResults({ name, address, report }: CheckedPeer, hasStarted: boolean): readonly CheckResult[] {
  const problems = report.problems.map((one): DeploymentProblem =>
    report.kind === 'silent' && !hasStarted
      ? {
          ...one,
          severity: 'warning',
          remedy: `do nothing if ${name} has not started yet; otherwise ${one.remedy}`,
        }
      : one,
  );
  return resultsOf(`region ${name}`, problems, `${address} responds, and both regions accept each other`);
}

function checkClocks(samples: ReadonlyMap<string, ClockSample>): readonly CheckResult[] {
  if (samples.size === 0)
    return [{ name: 'clock', result: 'warning', found: 'no other clock could be read' }];
  const own = { wallMillis: Date.now(), monotonicMillis: performance.now() };
  const names = [...samples.keys()].map((name) => (name === postgresClock ? 'Postgres' : name));
  return resultsOf(
    'clock',
    clockProblems(samples, own, clockOffsetMillisMax),
    `agrees with ${names.join(', ')}`,
  );
}

/** The report as text. */
export function formatResults(results: readonly CheckResult[]): string {
  const width = Math.max(...results.map(({ name }) => name.length));
  const lines = results.map(({ name, result, found, remedy }) => {
    const head = `${result.padEnd('warning'.length)}  ${name.padEnd(width)}  `;
    const text = remedy === undefined ? found : `${found}\nto fix it: ${remedy}`;
    return head + text.replaceAll('\n', `\n${' '.repeat(head.length)}`);
  });
  const count = (wanted: CheckResult['result']): number =>
    results.filter(({ result }) => result === wanted).length;
  return `${lines.join('\n')}\n\nfailed: ${count('failed')}, warnings: ${count('warning')}\n`;
}
