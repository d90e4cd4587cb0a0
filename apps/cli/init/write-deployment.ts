/*
 * The folder of `atoll init`:
 *
 *   operator.yaml, ca.pem, .gitignore
 *   secrets/            the key of the CA, and a token per role
 *   us/settings.yaml
 *   us/secrets/         everything that the settings of us name
 *
 * A run adds what is missing, so the same command completes a run that was interrupted. operator.yaml comes
 * first, and lists the regions. The settings file of a region comes last: a region that has one is complete,
 * and never gets new keys.
 */
import { createPublicKey, generateKeyPairSync, hash, randomBytes } from 'node:crypto';
import { isIPv6 } from 'node:net';
import { isCollection, isMap, Scalar, type Document } from 'yaml';
import { CommandFailed, exitCodes, usage } from '../terminal/exit.js';
import { DeploymentFolder, formatYaml, parseYamlObject } from './deployment-folder.js';
import { checkName, type InitRequest } from './init-request.js';
import { readOperatorSettings } from './operator-settings.js';
import { operatorTemplate, regionTemplate } from './templates.js';
import { provideAuthority, readAuthority, writeCertificate } from './write-certificates.js';

export interface InitOutcome {
  readonly deployment: string;
  readonly regions: readonly string[];
  /** Paths. */
  readonly created: readonly string[];
  readonly changed: readonly string[];
  /** The values that are still empty, such as `kafka.us`, by the path of their file. */
  readonly unfilled: Readonly<Record<string, readonly string[]>>;
  /** Regions whose file for the URL of Postgres is empty. */
  readonly withoutDatabase: readonly string[];
  readonly warnings: readonly string[];
}

interface Plan {
  readonly deployment: string;
  readonly regions: readonly string[];
  /** The regions that have a settings file, and those that get one. */
  readonly complete: readonly string[];
  readonly fresh: readonly string[];
}

const operatorFile = 'operator.yaml';
const settingsOf = (region: string): string => `${region}/settings.yaml`;
const secretOf = (region: string, name: string): string => `${region}/secrets/${name}`;

const tokenOwners = [
  { name: 'admin', role: 'admin' },
  { name: 'observe', role: 'observe' },
  { name: 'service', role: 'write' },
  { name: 'metrics', role: 'metrics' },
];

/** An added region takes these from the others, because all must agree. */
const sharedSettings = ['shards', 'voters', 'preferredLeader', 'mutationRetentionHours'];

/** @throws CommandFailed */
export async function writeDeployment(request: InitRequest): Promise<InitOutcome> {
  const folder = new DeploymentFolder(request.dir);
  const plan = planRun(folder, request);
  const { deployment, regions, complete, fresh } = plan;
  ignoreSecrets(folder);
  const warnings = [...writeOperatorFile(folder, plan, request)];
  if (complete.length === 0) await provideAuthority(folder, deployment);
  const { endpoints } = readOperatorSettings(folder.pathOf(operatorFile));
  for (const region of regions) {
    const urls = [endpoints[region] ?? []].flat();
    const hosts = [
      ...urls.flatMap((url) => URL.parse(url)?.hostname.replace(/^\[|\]$/g, '') || []),
      ...(request.adminAddresses.get(region) ?? []).map(({ host }) => host),
      ...(request.clientHosts.get(region) ?? []),
    ];
    warnings.push(...(await writeCertificate(folder, { region, hosts, renews: request.renews })));
  }
  writeSecrets(folder, plan);
  for (const region of [...complete, ...fresh])
    warnings.push(...writeSettings(folder, plan, request, region));
  return {
    deployment,
    regions,
    created: [...folder.created],
    changed: [...folder.changed],
    unfilled: findUnfilled(folder, regions),
    withoutDatabase: regions.filter((region) => {
      const file = secretOf(region, 'postgres-url');
      return folder.has(file) && folder.read(file).trim() === '';
    }),
    warnings,
  };
}

/** Rejects what cannot work, before a file is written. */
function planRun(folder: DeploymentFolder, request: InitRequest): Plan {
  const { named, adds } = request;
  const path = folder.pathOf(operatorFile);
  const earlier = folder.has(operatorFile) ? readOperatorSettings(path) : undefined;
  if (earlier === undefined && (adds || named.length === 0))
    throw usage(
      `there is no ${path}: create a deployment with --regions us,eu, or name its folder with --dir`,
    );
  const known = Object.keys(earlier?.endpoints ?? {});
  for (const region of known) checkName('region', region);
  if (earlier !== undefined && !adds && named.some((region) => !known.includes(region)))
    throw rejection(
      `${path} has the regions ${known.join(', ')}: add a region with --add, or create another deployment with --dir`,
    );
  const deployment = earlier?.deployment ?? request.deployment ?? `atoll-${randomBytes(3).toString('hex')}`;
  if (earlier !== undefined && earlier.deployment === undefined)
    throw rejection(`${path} has no setting "deployment"`);
  if (deployment !== (request.deployment ?? deployment))
    throw rejection(
      `${path} belongs to the deployment ${deployment}, whose name cannot change: create another deployment with --dir`,
    );
  const regions = [...new Set([...known, ...named])];
  const addressed = [request.brokers, request.adminAddresses, request.clientHosts].flatMap((map) => [
    ...map.keys(),
  ]);
  const unknown = addressed.find((region) => !regions.includes(region));
  if (unknown !== undefined)
    throw usage(`there is no region ${unknown}; the regions are ${regions.join(', ')}`);
  const fresh = named.filter((region) => !folder.has(settingsOf(region)));
  const plan = { deployment, regions, fresh, complete: regions.filter((region) => !fresh.includes(region)) };
  if (earlier === undefined && plan.complete.length > 0)
    throw rejection(
      `${path} is missing, although there are settings for ${plan.complete.join(', ')}: put it back`,
    );
  checkEarlierFiles(folder, plan);
  if (plan.complete.length > 0 && (fresh.length > 0 || request.renews)) readAuthority(folder);
  return plan;
}

/**
 * A clone of a repository has the settings but no secrets. New keys there would not fit the regions that run.
 */
function checkEarlierFiles(folder: DeploymentFolder, { complete, fresh }: Plan): void {
  const secrets = ['cert-key.pem', ...(fresh.length > 0 ? ['peer-keys.yaml', 'tokens.yaml'] : [])];
  const needed = complete.flatMap((region) => [
    settingsOf(region),
    ...secrets.map((name) => secretOf(region, name)),
  ]);
  const settings = complete
    .map(settingsOf)
    .filter((file) => folder.has(file))
    .map((file) => folder.readYaml(file));
  const withPublicKey = fresh.filter((region) =>
    settings.some((one) => valuesAt(one, ['publicKeys', region])),
  );
  const missing = [...needed, ...withPublicKey.map((region) => secretOf(region, 'signing-key.pem'))].find(
    (file) => !folder.has(file),
  );
  if (missing === undefined) return;
  throw rejection(
    `${folder.pathOf(missing)} is missing, and new keys would not match the other files: put it back. If a run was interrupted, retry it with the same options`,
  );
}

function ignoreSecrets(folder: DeploymentFolder): void {
  const lines = folder.has('.gitignore') ? folder.read('.gitignore').trimEnd().split(/\r?\n/) : [];
  const missingLines = ['secrets/', '/*/atoll.config.js'].filter((line) => !lines.includes(line));
  if (missingLines.length > 0) folder.put('.gitignore', [...lines, ...missingLines, ''].join('\n'));
}

function writeOperatorFile(
  folder: DeploymentFolder,
  { deployment, regions }: Plan,
  request: InitRequest,
): readonly string[] {
  folder.provide(operatorFile, () => operatorTemplate(deployment, regions));
  const kept: string[] = [];
  folder.edit(operatorFile, (document) => {
    for (const region of regions) {
      const urls = request.adminAddresses
        .get(region)
        ?.map(({ host, http }) => `https://${addressOf(host, http)}`);
      if (!fill(document, ['endpoints', region], urls)) kept.push(`endpoints.${region}`);
    }
  });
  return keptWarnings(folder.pathOf(operatorFile), kept);
}

/** Clients use one token in all regions, and all regions have all peer keys. */
function writeSecrets(folder: DeploymentFolder, { regions, complete, fresh }: Plan): void {
  if (fresh.length === 0) return;
  const [model] = complete;
  const tokens = model === undefined ? createTokens(folder) : folder.read(secretOf(model, 'tokens.yaml'));
  const earlierKeys = [...complete, ...fresh]
    .map((region) => secretOf(region, 'peer-keys.yaml'))
    .filter((file) => folder.has(file))
    .map((file) => folder.readYaml(file));
  const peerKeys = regions.map((region) => {
    const found = earlierKeys.map((one) => valuesAt(one, [region])).find(Boolean);
    return { region, keys: found ?? [randomBytes(32).toString('base64')] };
  });
  for (const region of fresh) {
    folder.provide(secretOf(region, 'signing-key.pem'), () =>
      generateKeyPairSync('ed25519').privateKey.export({ format: 'pem', type: 'pkcs8' }).toString(),
    );
    folder.provide(secretOf(region, 'tokens.yaml'), () => tokens);
    // The Helm chart gives it to Prometheus.
    if (folder.has('secrets/metrics-token'))
      folder.provide(secretOf(region, 'metrics-token'), () => folder.read('secrets/metrics-token'));
    folder.provide(secretOf(region, 'postgres-url'), () => '');
    // The copy also has the keys of closed regions: clients keep sessions that began there.
    folder.provide(secretOf(region, 'peer-keys.yaml'), () =>
      model === undefined ? '{}\n' : folder.read(secretOf(model, 'peer-keys.yaml')),
    );
  }
  for (const owner of regions) {
    folder.edit(secretOf(owner, 'peer-keys.yaml'), (document) => {
      for (const { region, keys } of peerKeys) fill(document, [region], keys);
    });
  }
}

/**
 * A token has no line end: Kubernetes and Prometheus would send it. Hexadecimal, so that no command takes it
 * for an option. The regions get only its hash, because it is valid in all of them.
 */
function createTokens(folder: DeploymentFolder): string {
  return tokenOwners
    .map(({ name, role }) => {
      const token = folder.provide(`secrets/${name}-token`, () => randomBytes(24).toString('hex')).trim();
      return `- { name: ${name}, role: ${role}, token: 'sha256:${hash('sha256', token)}' }\n`;
    })
    .join('');
}

/**
 * Creates the settings file of a fresh region. In that of a complete one, it adds the fresh regions and fills
 * empty addresses.
 */
function writeSettings(
  folder: DeploymentFolder,
  plan: Plan,
  request: InitRequest,
  owner: string,
): readonly string[] {
  const earlier = new Map(plan.complete.map((region) => [region, folder.readYaml(settingsOf(region))]));
  /** Other regions know the address from outside. */
  const findEarlier = (setting: string, region: string) =>
    [...plan.complete.filter((other) => other !== region), region]
      .map((other) => valuesAt(earlier.get(other), [setting, region]))
      .find(Boolean);
  const kept: string[] = [];
  const complete = (document: Document): void => {
    for (const region of plan.regions) {
      // A region that was removed from this file stays removed.
      if (!plan.fresh.includes(region) && !document.hasIn(['kafka', region])) continue;
      const peers = request.adminAddresses.get(region)?.map(({ host, grpc }) => addressOf(host, grpc));
      const given = { kafka: request.brokers.get(region), ...(region === owner ? {} : { peers }) };
      for (const [setting, values] of Object.entries(given)) {
        const isEqual = fill(document, [setting, region], values ?? findEarlier(setting, region));
        if (!isEqual && values !== undefined) kept.push(`${setting}.${region}`);
      }
      const isFresh = plan.fresh.includes(region);
      fill(
        document,
        ['publicKeys', region],
        isFresh ? [publicKeyOf(folder, region)] : findEarlier('publicKeys', region),
      );
    }
  };
  const file = settingsOf(owner);
  if (earlier.has(owner)) folder.edit(file, complete);
  else {
    const document = parseYamlObject(regionTemplate(plan.deployment, owner, plan.regions), file);
    complete(document);
    const [model] = earlier.values();
    for (const name of sharedSettings) if (model?.has(name)) document.set(name, model.get(name, true));
    // The events of a closed region stay in the log, and the added region has to verify them.
    const publicKeys = model?.get('publicKeys');
    for (const region of isMap(publicKeys) ? Object.keys(publicKeys.toJSON() as object) : [])
      fill(document, ['publicKeys', region], valuesAt(model, ['publicKeys', region]));
    folder.provide(file, () => formatYaml(document));
  }
  return keptWarnings(folder.pathOf(file), kept);
}

function publicKeyOf(folder: DeploymentFolder, region: string): string {
  const key = createPublicKey(folder.read(secretOf(region, 'signing-key.pem')));
  return key.export({ format: 'der', type: 'spki' }).toString('base64');
}

/**
 * Sets an entry that is missing or empty. Returns false if the entry keeps other values than the given ones.
 */
function fill(document: Document, path: readonly string[], values: readonly string[] | undefined): boolean {
  const present = valuesAt(document, path);
  if (present !== undefined) return values === undefined || present.join() === values.join();
  const parentPath = path.slice(0, -1);
  if (!document.hasIn(parentPath)) document.setIn(parentPath, document.createNode({}));
  const parent = document.getIn(parentPath, true);
  if (!isMap(parent)) throw rejection(`the setting ${parentPath.join('.')} must have one line per region`);
  parent.flow = false;
  const value = values?.length === 1 ? values[0] : values;
  const empty = Object.assign(new Scalar(''), { type: Scalar.QUOTE_SINGLE });
  parent.set(path.at(-1), value === undefined ? empty : document.createNode(value, { flow: true }));
  return true;
}

/** The value or the list at a path; `undefined` if it is missing or empty. */
function valuesAt(document: Document | undefined, path: readonly string[]): readonly string[] | undefined {
  const node = document?.getIn(path);
  const values = [isCollection(node) ? node.toJSON() : node]
    .flat()
    .filter((value) => typeof value === 'string');
  return values.some((value) => value !== '') ? values : undefined;
}

function findUnfilled(folder: DeploymentFolder, regions: readonly string[]): InitOutcome['unfilled'] {
  const entries = [operatorFile, ...regions.map(settingsOf)].map((file) => {
    const document = folder.readYaml(file);
    const paths = ['endpoints', 'kafka', 'peers'].flatMap((setting) =>
      regions.map((region) => [setting, region]),
    );
    const empty = paths.filter((path) => document.hasIn(path) && valuesAt(document, path) === undefined);
    return [folder.pathOf(file), empty.map((path) => path.join('.'))] as const;
  });
  return Object.fromEntries(entries.filter(([, empty]) => empty.length > 0));
}

function keptWarnings(path: string, kept: readonly string[]): readonly string[] {
  return kept.length === 0
    ? []
    : [`${path} keeps its ${kept.join(', ')}; to change an address, edit the file`];
}

function addressOf(host: string, port: number): string {
  return isIPv6(host) ? `[${host}]:${port}` : `${host}:${port}`;
}

function rejection(message: string): CommandFailed {
  return new CommandFailed(exitCodes.rejected, message);
}
