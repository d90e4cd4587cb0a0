import { z } from 'zod';
import { shardsDefault, shardsMax } from '@atoll/core/events/sharding.js';
import { defaultDeployment } from '@atoll/core/lifecycle/deployment-name.js';
import { heapBytesMin, publishIntervalMillisMax, timingDefault } from '@atoll/engine/ports/limits.js';
import type { CertificateFiles } from '@atoll/adapters/grpc/tls-certificates.js';
import { readPublicKey, readSigningKey } from '@atoll/adapters/system/record-auth.js';
import { passwordMechanisms, type ClusterSecurity } from '@atoll/adapters/kafka/cluster.js';
import { issuerList, tokenList, type Issuers } from './access-settings.js';

export interface Endpoint {
  readonly host: string;
  readonly port: number;
}

/** The settings cannot be used. The message names each invalid setting, with an example. */
export class SettingsError extends Error {
  override readonly name = 'SettingsError';
}

const mebibyte = 1024 * 1024;

/** 128 bits. */
const keyBytesMin = 16;
/** Half of the memory of a process is its heap. The rest is for Node itself, young objects and buffers. */
export const memoryPerHeapByte = 2;
const memoryMebibytesMin = (heapBytesMin * memoryPerHeapByte) / mebibyte;
const memoryMebibytesMax = 1024 * 1024;
/** Clients that retry after a long outage need their records. More than a year only fills tables. */
const retentionHoursMin = 24;
const retentionHoursMax = 24 * 366;

const regionName = z
  .string()
  .regex(
    /^[a-z0-9][a-z0-9-]{0,31}$/,
    'must be 1 to 32 characters from a-z, 0-9 and -, starting with a letter or digit',
  );

/** `us`, or `production/us` for a region of another deployment. */
const clonedRegion = z.string().refine((text) => {
  const names = text.split('/');
  return names.length <= 2 && names.every((name) => regionName.safeParse(name).success);
}, 'must be REGION or DEPLOYMENT/REGION');

const hostPort = /^(\[[0-9a-fA-F:.]+\]|[^\s:/[\]]+):(\d{1,5})$/;

function readEndpoint(text: string): Endpoint | undefined {
  const [, host, port] = hostPort.exec(text) ?? [];
  if (host === undefined || Number(port) > 65_535) return undefined;
  return { host: host.replace(/^\[|\]$/g, ''), port: Number(port) };
}

const address = z
  .string()
  .refine((text) => (readEndpoint(text)?.port ?? 0) > 0, 'must be host:port with a port of 1 to 65535');

function listening(portMin: 0 | 1): z.ZodType<Endpoint, string> {
  return z.string().transform((text, context): Endpoint => {
    const endpoint = readEndpoint(text);
    if (endpoint !== undefined && endpoint.port >= portMin) return endpoint;
    context.addIssue(`must be host:port with a port of ${portMin} to 65535`);
    return z.NEVER;
  });
}

/** A value per region: an object, or the short form `us=a;eu=b`. */
function perRegion<Output>(
  value: z.ZodType<Output, unknown>,
): z.ZodType<ReadonlyMap<string, Output>, unknown> {
  const fromText = z.string().transform((text, context) => {
    const pairs = text.split(';').filter((part) => part.trim() !== '');
    const record = new Map<string, string>();
    for (const pair of pairs) {
      const cut = pair.indexOf('=');
      const region = pair.slice(0, Math.max(cut, 0)).trim();
      if (cut < 0) context.addIssue('must be a list of region=value, separated by semicolons');
      else if (record.has(region))
        context.addIssue({ code: 'custom', message: 'is named twice', path: [region] });
      else record.set(region, pair.slice(cut + 1).trim());
    }
    return Object.fromEntries(record);
  });
  return z
    .union([fromText, z.record(z.string(), z.unknown())])
    .pipe(z.record(regionName, value))
    .transform((record) => new Map(Object.entries(record)));
}

const addresses = z
  .union([z.string().transform((text) => text.split(',').map((part) => part.trim())), z.array(z.string())])
  .pipe(z.array(address).min(1));

const macKey = z.string().transform((text, context): Uint8Array => {
  const bytes = Buffer.from(text, 'base64');
  const spelled = text.replace(/-/g, '+').replace(/_/g, '/').replace(/=+$/, '');
  if (bytes.length >= keyBytesMin && bytes.toString('base64').replace(/=+$/, '') === spelled) return bytes;
  context.addIssue(`must be base64 of at least ${keyBytesMin} bytes`);
  return z.NEVER;
});

/** An Ed25519 key as PEM, with or without its first and last line. */
function ed25519Key(read: (der: Uint8Array) => unknown): z.ZodType<Uint8Array, string> {
  return z.string().transform((text, context): Uint8Array => {
    const der = Buffer.from(text.replace(/-----[A-Z ]+-----/g, ''), 'base64');
    try {
      read(der);
      return der;
    } catch {
      context.addIssue('must be an Ed25519 key: the base64 text of its PEM file');
      return z.NEVER;
    }
  });
}

/** The keys of one region: several while they are replaced. Base64 has no commas. */
const keyTexts = z.union([
  z.string().transform((text) => text.split(',').map((part) => part.trim())),
  z.array(z.string()),
]);
const publicKeys = keyTexts.pipe(z.array(ed25519Key(readPublicKey)).min(1));
const macKeys = keyTexts.pipe(z.array(macKey).min(1).max(2, 'must be one key, or two during a rotation'));

function wholeNumber(min: number, max: number): z.ZodType<number, unknown> {
  const range = `must be a whole number from ${min} to ${max}`;
  return z
    .union([z.string().regex(/^\d+$/, range).transform(Number), z.number()], range)
    .pipe(z.number().int(range).min(min, range).max(max, range));
}

/** A value per region; `*` stands for all regions that are not named. */
function perCluster<Output>(value: z.ZodType<Output>): z.ZodType<ReadonlyMap<string, Output>> {
  return z
    .record(z.union([regionName, z.literal('*')]), value)
    .transform((record) => new Map(Object.entries(record)));
}

const file = z.string().min(1);
const tlsFiles = z
  .strictObject({ ca: file.optional(), cert: file.optional(), key: file.optional() })
  .refine(({ cert, key }) => (cert === undefined) === (key === undefined), 'needs cert and key together');
export type TlsFiles = z.output<typeof tlsFiles>;

const saslLogin = z.discriminatedUnion('mechanism', [
  z
    .strictObject({
      mechanism: z.enum(passwordMechanisms),
      username: z.string().min(1),
      password: z.string().min(1).optional(),
      passwordFile: file.optional(),
    })
    .refine(
      ({ password, passwordFile }) => (password === undefined) !== (passwordFile === undefined),
      'needs password or passwordFile',
    ),
  z.strictObject({ mechanism: z.literal('oauthbearer'), tokenFile: file }),
]);
export type SaslLogin = z.output<typeof saslLogin>;

/**
 * The other modes do not verify the server, and their meaning differs between Postgres clients. `verify-ca`
 * ignores the host name, so with the public CAs it would accept any server.
 */
function hasValidSslMode({ searchParams }: URL): boolean {
  const modes = ['disable', 'verify-full', ...(searchParams.get('sslrootcert') ? ['verify-ca'] : [])];
  return searchParams.getAll('sslmode').every((mode) => modes.includes(mode));
}

/** The demands on a connection that libpq would enforce, and that `pg` ignores. */
const ignoredDemands =
  /[?&]((channel_binding|gssencmode|sslcertmode)=require|requiressl=1|require_auth=|requirepeer=|sslcrl(dir)?=)/;

const postgresUrl = z
  .string()
  .regex(/^postgres(ql)?:\/\/\S+$/, 'must be a postgres:// URL')
  .refine((text) => URL.canParse(text), 'must be a postgres:// URL')
  .refine(
    (text) => !URL.canParse(text) || hasValidSslMode(new URL(text)),
    'takes sslmode=verify-full (with sslrootcert=FILE unless the CA is built into Node), verify-ca with sslrootcert=FILE, or disable',
  )
  .superRefine((text, context) => {
    const demand = ignoredDemands.exec(text)?.[1]?.replace(/=$/, '');
    if (demand !== undefined)
      context.addIssue(
        `cannot enforce ${demand}: remove it, and authenticate the server with sslmode=verify-full`,
      );
  });

interface SettingDefinition {
  readonly env: string;
  /** Shown in error messages and in the reference. */
  readonly example: string;
  readonly schema: z.ZodType;
  /** Text of the reference. */
  readonly description: string;
  /** A hint that the error message adds if a required setting is missing. */
  readonly ifMissing?: string;
  /** Error messages do not show the value, and it can be in a file of its own. */
  readonly secret?: boolean;
  /** The environment variable, or the file of a secret, contains YAML or JSON. */
  readonly yaml?: boolean;
}

/** The example of a setting, as one types it in a shell. */
export function exampleOf({ env, example }: SettingDefinition): string {
  return example.includes(' ') ? `${env}='${example}'` : `${env}=${example}`;
}

/**
 * All settings of a region process. The property name is the name in the YAML file.
 *
 * To add a setting, add an entry here: `Settings` has it then, and `vitest -u` updates
 * docs/reference/settings.md. Checks that involve several settings are in read-settings.ts.
 */
export const settingDefinitions = {
  deployment: {
    env: 'ATOLL_DEPLOYMENT',
    example: 'production',
    schema: regionName
      .refine((name) => name !== 'public', 'the name public is reserved for topics')
      .default(defaultDeployment),
    description:
      'Name of the deployment, such as `production` or `staging`. It must be the same in all its regions. Topics, signatures and databases contain it, so [deployments stay apart](../operating/deployment.md#several-deployments) even if they share servers and keys. A new database waits while a deployment with the same name and other keys uses its Kafka. It cannot change',
  },
  region: {
    env: 'ATOLL_REGION',
    example: 'us',
    schema: regionName,
    description: 'Name of the region. It cannot change, because the database belongs to it',
  },
  postgresUrl: {
    env: 'ATOLL_POSTGRES_URL',
    example: 'postgres://atoll:secret@127.0.0.1:7440/atoll',
    schema: postgresUrl,
    secret: true,
    description:
      'Database of the region. For TLS add `?sslmode=verify-full`, for your own CA `&sslrootcert=FILE`, and for a client certificate `&sslcert=FILE&sslkey=FILE`. With your own CA, `sslmode=verify-ca` skips the check of the host name, as a Cloud SQL IP address needs. That CA must then sign only your own servers. Without a CA, a process trusts those that are built into Node and those in `NODE_EXTRA_CA_CERTS`, but not those of the operating system',
  },
  trustNetwork: {
    env: 'ATOLL_TRUST_NETWORK',
    example: 'true',
    schema: z.stringbool().default(false),
    description:
      'Accepts listeners and connections without TLS beyond loopback. Set it only if the network is encrypted or private, as with a service mesh or a VPN. Otherwise anyone on the network can read all data and tokens',
  },
  trustStorage: {
    env: 'ATOLL_TRUST_STORAGE',
    example: 'true',
    schema: z.stringbool().default(false),
    description:
      'Accepts a Postgres that runs without `fsync` or `full_page_writes`. Set it only if the storage keeps each commit in another way, as that of Neon does. Otherwise a power failure loses acknowledged writes',
  },
  standby: {
    env: 'ATOLL_STANDBY',
    example: 'synchronous',
    schema: z.enum(['none', 'synchronous']).default('none'),
    description:
      'What the region does after Postgres has failed over to a standby. With `none`, it stops until you run `atoll region join`. With `synchronous`, it assumes that the standby has every event, and continues. Set that only if Postgres confirms each commit after the standby has it (`synchronous_standby_names`, with `synchronous_commit` at its default `on`). Some managed services hide the functions that reveal a failover, which the doctor reports. A failover then counts as a [restart](../operating/runbooks/postgres-restart.md)',
  },
  cloneOf: {
    env: 'ATOLL_CLONE_OF',
    example: 'us',
    schema: clonedRegion.optional(),
    description:
      'Starts a new region from a clone of the database of another region, made for example by `pg_basebackup` or `pg_dump`. The value is that other region, such as `us`, or `production/us` in another deployment. At its first start, the new region adopts the database and fetches only the missing events. Later the setting has no effect',
  },
  kafka: {
    env: 'ATOLL_KAFKA',
    example: '{ us: [kafka-1:9092, kafka-2:9092], eu: kafka.eu.example.org:9094 }',
    yaml: true,
    schema: perRegion(addresses),
    description:
      'Kafka brokers of all regions, including the local region, as reachable from here. A running process also uses the other brokers that these brokers advertise',
  },
  kafkaTls: {
    env: 'ATOLL_KAFKA_TLS',
    example: '{ us: { ca: /etc/atoll/us-ca.pem }, eu: {} }',
    schema: perCluster(tlsFiles).default(new Map()),
    yaml: true,
    description:
      'TLS per Kafka cluster; `*` stands for all other regions. PEM files: `ca` (default: the public CAs that are built into Node), `cert` and `key` for a client certificate. Host names are always verified',
  },
  kafkaSasl: {
    env: 'ATOLL_KAFKA_SASL',
    example: '{ "*": { mechanism: scram-sha-512, username: atoll, passwordFile: /run/secrets/kafka } }',
    schema: perCluster(saslLogin).default(new Map()),
    yaml: true,
    secret: true,
    description:
      'Credentials per Kafka cluster; `*` stands for all other regions. `mechanism` (`plain` only with TLS, `scram-sha-256` or `scram-sha-512`), `username`, and `password` or `passwordFile`. The mechanism `oauthbearer` needs TLS, and takes only `tokenFile`. Amazon MSK has SCRAM, or IAM through `oauthbearer` and a sidecar that renews the file. Confluent Cloud needs `plain` with an API key. Azure Event Hubs needs `plain`, the user name `$ConnectionString`, the connection string as the password, and topics that you create',
  },
  kafkaReplicationFactor: {
    env: 'ATOLL_KAFKA_REPLICATION_FACTOR',
    example: '3',
    schema: wholeNumber(1, 15).optional(),
    description:
      'Replication factor of the topics that this process creates. Default: that of the cluster, raised to 3 if it has that many brokers',
  },
  peers: {
    env: 'ATOLL_PEERS',
    example: '{ eu: atoll.eu.example.org:7420 }',
    yaml: true,
    schema: perRegion(addresses).default(new Map()),
    description:
      'gRPC addresses of every other region, as reachable from here: its [admin address](../operating/load-balancers.md), or those of its processes',
  },
  http: {
    env: 'ATOLL_HTTP',
    example: '127.0.0.1:7410',
    schema: listening(0),
    description:
      'Address for HTTP. With port 0 the operating system chooses a port. An address other than loopback requires tokens',
  },
  grpc: {
    env: 'ATOLL_GRPC',
    example: '127.0.0.1:7420',
    schema: listening(1),
    description: 'Address for gRPC: for clients, other regions and other processes of this region',
  },
  advertise: {
    env: 'ATOLL_ADVERTISE',
    example: '127.0.0.1:7420',
    schema: address.optional(),
    description:
      'gRPC address of this process for the other processes of its region, never that of a load balancer. Default: `ATOLL_GRPC`',
  },
  advertiseHttp: {
    env: 'ATOLL_ADVERTISE_HTTP',
    example: '127.0.0.1:7410',
    schema: z.union([address, z.literal('none')]).optional(),
    description:
      'HTTP address of this process for [clients that call the owner of a shard](../operating/load-balancers.md#the-client-library-calls-the-owner), never that of a load balancer. Set it if ports are mapped. With TLS, the certificate of each process must be valid for the host name of the client address. With `none`, all requests go through the load balancer. Default: `ATOLL_HTTP`, and if that listens on all addresses, its port at the host of `ATOLL_ADVERTISE`',
  },
  stopDelaySeconds: {
    env: 'ATOLL_STOP_DELAY_SECONDS',
    example: '5',
    schema: wholeNumber(0, 300).default(5),
    description:
      'After SIGTERM, the process reports that it is not ready, but keeps serving for this long. It must be longer than [a load balancer](../operating/load-balancers.md) needs to notice that. Stopping then takes up to 5 s more',
  },
  tls: {
    env: 'ATOLL_TLS',
    example: '{ cert: /etc/atoll/us.pem, key: /etc/atoll/us-key.pem, ca: /etc/atoll/ca.pem }',
    schema: z.strictObject({ cert: file, key: file, ca: file }).optional(),
    yaml: true,
    description:
      'TLS for HTTP, for gRPC and for calls to other processes: PEM files with the [certificate of the region](#certificates), its key, and the CA that signs the certificates of all regions. Without it, a region stays on loopback, unless `ATOLL_TRUST_NETWORK` is set',
  },
  shards: {
    env: 'ATOLL_SHARDS',
    example: String(shardsDefault),
    schema: wholeNumber(1, shardsMax).default(shardsDefault),
    description:
      'Number of shards. It must be the same in all regions, and cannot change after the first database is created',
  },
  config: {
    env: 'ATOLL_CONFIG',
    example: '/etc/atoll/atoll.config.js',
    schema: z.string().min(1),
    description: 'Path of the TypeScript or JavaScript module whose default export is `defineAtoll(…)`',
    ifMissing: 'a region needs the schema of your entity types, and `atoll build` creates that file',
  },
  tokens: {
    env: 'ATOLL_TOKENS',
    example: '[{ token: 6d1c…, role: write, name: cart-service, types: { cart: write } }]',
    schema: tokenList.default([]),
    secret: true,
    yaml: true,
    description:
      'Bearer tokens of clients, each with a [role](#roles). To keep a token off the machine, write `sha256:` and its hash in hexadecimal instead. `types` limits an entry to [some types](../operating/access.md#permissions-per-type). An entry for [JWTs](../operating/access.md#jwts) has `issuer`, `claims` and optionally `user` in place of `token`. A service needs the same `name` in all regions, because each name has [idempotency keys of its own](api.md#retries). If a claim of a JWT is a list, such as `groups`, it must contain the value. Write a nested claim as a path, such as `realm_access.roles`. A top-level claim of that name takes precedence, so do not let users name claims',
  },
  issuers: {
    env: 'ATOLL_ISSUERS',
    example:
      '{ company: { issuer: https://oidc.example.org, audience: atoll, keys: https://oidc.example.org/jwks } }',
    schema: issuerList.default(new Map()),
    yaml: true,
    description:
      'Issuers of [JWTs](../operating/access.md#jwts), by a name that entries of `tokens` use. `issuer` and `audience` are the required claims `iss` and `aud`. Use an audience that no other application or deployment uses. If a token has no `aud`, its `client_id` must equal the audience. `keys` is a JSON Web Key Set of RSA, ECDSA or Ed25519 keys: a file, or an https URL, which needs `NODE_EXTRA_CA_CERTS` for a private CA. The issuer must publish a key 30 seconds before it signs with it. A token needs an expiry, at which its change feeds end. On Kubernetes, `kubectl get --raw /.well-known/openid-configuration` shows the issuer, and `kubectl get --raw /openid/v1/jwks` its keys. Save those again after each rotation',
  },
  peerKeys: {
    env: 'ATOLL_PEER_KEYS',
    example: '{ us: <base64 of 32 random bytes>, eu: … }',
    yaml: true,
    schema: perRegion(macKeys),
    secret: true,
    description:
      'Secrets with which each region signs session tokens. The setting must be the same in all regions. To rotate a secret, make three changes, each in all regions: append the new secret to the list of its region, move it to the front, and remove the old one',
  },
  signingKey: {
    env: 'ATOLL_SIGNING_KEY',
    example: 'MC4CAQAwBQYDK2VwBCIEI…',
    schema: ed25519Key(readSigningKey),
    secret: true,
    description:
      'Private key of this region, with which it signs its events and calls to other regions. No other region may have it. It is an Ed25519 key as PEM, with or without the first and the last line',
  },
  publicKeys: {
    env: 'ATOLL_PUBLIC_KEYS',
    example: '{ us: MCowBQYDK2VwAyEA…, eu: MCowBQYDK2VwAyEA… }',
    yaml: true,
    schema: perRegion(publicKeys),
    description:
      'Public key of every region, including the local region. To change a key, first add the new one to the list of that region, in all regions. Keep the old one unless it has leaked and its region is still in `peers`. It verifies the events from before the change, which a lost region needs to fill an empty database. Without it, that region needs a clone',
  },
  kafkaDriver: {
    env: 'ATOLL_KAFKA_DRIVER',
    example: 'platformatic',
    schema: z.enum(['platformatic', 'kafkajs']).default('platformatic'),
    description:
      'Kafka client library that publishes and consumes the records: `platformatic` or `kafkajs`. Regions can use different ones. With `kafkajs`, a partition without a leader can pause its whole topic, and a process opens a connection for each partition that it writes. Crafted records, or a backlog that compresses very well, can exhaust its memory, so leave `compression.type` at `producer`. A damaged or oversized batch stops its reader until you switch to the default driver, which skips that batch. None of this loses an event',
  },
  publishIntervalMillis: {
    env: 'ATOLL_PUBLISH_INTERVAL_MILLIS',
    example: '20',
    schema: wholeNumber(1, publishIntervalMillisMax).default(timingDefault.publishIntervalMillis),
    description:
      'Interval at which a process under load publishes its events to Kafka. A shorter one lowers the replication lag, and costs CPU time in all regions. An event waits for half of it on average. While commits are slow, a short interval doubles, up to 40 ms. Strong writes and writes with `acks` do not wait for it. It may differ between processes. Above 50, the alert `AtollConvergenceSlow` can fire',
  },
  mutationRetentionHours: {
    env: 'ATOLL_MUTATION_RETENTION_HOURS',
    example: '24',
    schema: wholeNumber(retentionHoursMin, retentionHoursMax).default(retentionHoursMin),
    description:
      'Retention period of mutation ids. A retry within it returns the result of the first attempt',
  },
  verifyIntervalSeconds: {
    env: 'ATOLL_VERIFY_INTERVAL_SECONDS',
    example: '86400',
    schema: wholeNumber(0, 30 * 86_400).default(86_400),
    description:
      'Pause between two [verifications](../operating/verification.md) in the background. They never repair anything. 0 turns them off',
  },
  memoryMebibytes: {
    env: 'ATOLL_MEMORY_MEBIBYTES',
    example: '2048',
    schema: wholeNumber(memoryMebibytesMin, memoryMebibytesMax).optional(),
    description:
      'Memory of this process, in MiB. The limits of all caches, queues and buffers [follow from it](#memory). Default: the limit of its container, or else 2048',
  },
  voters: {
    env: 'ATOLL_VOTERS',
    example: '{ us: replica, eu: replica, ap: witness }',
    yaml: true,
    schema: perRegion(z.enum(['replica', 'witness'])).optional(),
    description:
      'The first voters of strong shards: a `replica` can lead a shard. A `witness` votes and never leads; it stores all data, as every region does. The regions record the voters when the first type is strong, and each voter or its Kafka must have started by then. Afterwards only `atoll region` changes them. Default: all regions as replicas',
  },
  preferredLeader: {
    env: 'ATOLL_PREFERRED_LEADER',
    example: 'us',
    schema: regionName.optional(),
    description:
      'Region that leads the strong shards whenever it can. When it has been healthy for 5 minutes, it takes them over one after another, without losing a write. Use the same value in all regions. Default: after a failure, leaders stay where they are',
  },
  logLevel: {
    env: 'ATOLL_LOG_LEVEL',
    example: 'info',
    schema: z.enum(['debug', 'info', 'warn', 'error']).default('info'),
    description:
      'Lowest level that is logged: `debug`, `info`, `warn` or `error`. Audit lines are always logged',
  },
} as const satisfies Readonly<Record<string, SettingDefinition>>;

export type SettingName = keyof typeof settingDefinitions;

export type ParsedSettings = {
  readonly [Name in SettingName]: z.output<(typeof settingDefinitions)[Name]['schema']>;
};

/** Validated settings of one region process. See `settingDefinitions` for their meaning. */
export interface Settings extends Omit<
  ParsedSettings,
  'advertise' | 'tls' | 'kafkaTls' | 'kafkaSasl' | 'issuers'
> {
  readonly issuers: Issuers;
  readonly advertise: string;
  /** The contents of the files. */
  readonly certificates?: CertificateFiles | undefined;
  /**
   * TLS and credentials per region, with the contents of the files. A region without an entry uses neither.
   */
  readonly kafkaSecurity: ReadonlyMap<string, ClusterSecurity>;
}
