import { heapBytesDefault, heapBytesMin, limitsFor } from '@atoll/engine/ports/limits.js';
import { settingDefinitions, type SettingName } from './settings.js';

const intro = `# Settings

A region has one settings file in YAML, which [\`atoll init\`](../operating/deployment.md) writes. Start each process with \`--settings FILE\`, or
name the file in \`ATOLL_SETTINGS\`. All settings are checked before anything starts. An error message names the invalid setting with an
example, and never shows secrets.

- **Paths** start in the folder of the settings file, also those in the URL of Postgres.
- **A secret** can be in a file of its own: \`postgresUrlFile: secrets/postgres-url\`, or \`ATOLL_POSTGRES_URL_FILE\`. The file contains the value.
- **An environment variable** replaces the whole setting of the file. Its value has the same notation. A value per region also has the
  short form \`us=a,b;eu=c\`. Without a file, all settings come from the environment.
`;

const mebibyte = 1024 * 1024;
const inMebibytes = (bytes: number): string => `${Math.round(bytes / mebibyte)} MiB`;

function memoryRow(heapBytes: number): string {
  const { cacheBytesMax, requestsMax, requestBytesMax, commandBytesMax } = limitsFor({
    heapBytes,
    shards: 1,
  });
  const cells = [2 * heapBytes, heapBytes, cacheBytesMax, requestBytesMax, commandBytesMax].map(inMebibytes);
  return `| ${[...cells, requestsMax].join(' | ')} |`;
}

const after = `## Memory

Give the container a memory limit, and set nothing else. Outside a container, set \`ATOLL_MEMORY_MEBIBYTES\`. A process needs at least
${inMebibytes(2 * heapBytesMin)}, and never takes more than its container has.

Half of the memory is the heap. If Node allows less, for example with \`--max-old-space-size\`, that is the heap. Caches, queues and
buffers divide it, and leave room for the code and for garbage. A full cache drops entries. A full queue pauses replication, or rejects
requests with \`overloaded\`.

| memory | heap | cache of entities | bodies of requests | commands in progress | requests in progress |
| --- | --- | --- | --- | --- | --- |
${[heapBytesDefault / 4, heapBytesDefault / 2, heapBytesDefault, heapBytesDefault * 4].map(memoryRow).join('\n')}

One client may use all of the last three while no other needs the process. Busy clients get equal shares; tokens with the same name count as
one client. Operators have a reserve of their own. [ADR 0014](../internals/decisions/0014-overload.md) has the reasons.

## Roles

| role | operations |
| --- | --- |
| \`metrics\` | only read \`/metrics\`: for Prometheus |
| \`read\` | also read and list entities, follow changes, read histories, conflicts and the state of writes |
| \`write\` | also change and delete entities |
| \`admin\` | also everything under \`/v1/admin\` |
| \`observe\` | what \`read\` allows, and all reads under \`/v1/admin\`: for operators on call, and \`atoll console\` |

[Permissions per type](../operating/access.md) limit a role. [Who may call what](access.md) lists every operation. Without tokens, every request has the role \`admin\`. This is allowed only on loopback.

## Change secrets without an interruption

A process reads its settings files again every 10 seconds, and when it receives SIGHUP. It uses their tokens, issuers, keys, passwords and
certificates at once. Other settings, and values in environment variables, need a restart. If a file is invalid, all old secrets stay valid,
and \`atoll status\` and the log name the setting. Renew a credential at least a minute before it expires.

- **Passwords**: a server rejects the old password before every process has the new one. So [create a second account](../operating/kubernetes.md#passwords-of-postgres-and-kafka),
  and disable the first when no process uses it.
- **Postgres**: write the new URL to \`postgresUrlFile\`. New connections use it; existing ones continue. Another host or database needs a restart.
- **Kafka**: replace \`passwordFile\`, \`tokenFile\` or the files of \`kafkaTls\`. Each login uses the present ones. Other brokers need a restart.
- **Token of a client**: add an entry with the same \`name\` and a new \`token\`, change the client, then remove the old entry.
- **\`ATOLL_PEER_KEYS\`**: append the new key of the region in all regions, then put it first in all regions. Remove the old one when no
  client sends session tokens, or positions of a change feed, from before: they would be rejected.
- **Between processes of a region**: run each statement, and after it send SIGHUP to all processes of the region. The first secret is for
  calls, and all are accepted:
  1. \`insert into atoll.process_secret default values\`
  2. \`update atoll.process_secret set id = default where id = (select min(id) from atoll.process_secret)\`, which puts the old one last
  3. \`delete from atoll.process_secret where id = (select max(id) from atoll.process_secret)\`

## In production

- **Postgres**: use \`sslmode=verify-full\` in the URL. Other modes are rejected, because clients differ in what they verify.
- **SQL readers** need only the views in the Postgres schema \`atoll_data\`, one per type: \`create role reader login password '…' connection limit 10;
  grant usage on schema atoll_data to reader; grant select on all tables in schema atoll_data to reader;
  revoke temporary on database atoll from public\`. Without the limit, a reader can take all connections of the server, and the region
  cannot start. With temporary objects, a reader can keep views from changing. They keep their privileges when a type changes. For the views of
  new types, run \`alter default privileges for role atoll in schema atoll_data grant select on tables to reader\`.
- **The port of Postgres**: let only known hosts reach it. Logins that never send a password take connections too, whatever the limit of a role.
- **Kafka**: set \`ATOLL_KAFKA_TLS\` and \`ATOLL_KAFKA_SASL\`, which can differ per cluster. Both drivers support both. [Kafka](../operating/kafka.md) lists the permissions
  of the account, and the settings of the topics.
- **HTTP and gRPC**: set \`ATOLL_TLS\`, see [below](#certificates).

## Certificates

With \`ATOLL_TLS\`, a process accepts only TLS connections, and uses TLS for its calls to other processes. \`atoll init\` writes
a CA and certificates, and [renews them](../operating/deployment.md#renew-the-certificates). Your own must follow these rules:

- **The certificate of a region** has the DNS name \`REGION.atoll.internal\` in \`subjectAltName\`, for example \`us.atoll.internal\`, and the
  names that clients use. It must be valid for servers and for clients. All processes of the region use it.
- **The CA** is your own, and signs the certificates of all regions. Calls from another region need its certificate; calls of clients need none.
  For a certificate of a public CA, use a TLS proxy for clients.
- **Clients** must trust the CA. For \`@atoll/client\`, and for \`atoll\` without \`--settings\`, set \`NODE_EXTRA_CA_CERTS=/etc/atoll/ca.pem\` and use \`https://\` addresses.
- **To replace a certificate**, write the new files. New connections use it; existing ones continue.
- **To replace the CA**, first append the new one to the file \`ca\` in all regions, then replace the certificates, then remove the old CA.
  With \`atoll init\`: create another deployment in an empty \`--dir\`, append its \`ca.pem\` to each of yours, and deploy them. Then take its
  \`secrets/ca-key.pem\`, and run \`atoll init --renew\`.
- **To start with TLS**, restart all regions. Processes with and without TLS cannot call each other, but events continue to arrive over Kafka.

## The log and the audit

The log has one JSON object per line, on standard error. Every \`POST\` under \`/v1/admin\` except \`verify\` is a dry run
unless the request contains \`dryRun: false\`. These operations are logged at level \`audit\`, whatever \`ATOLL_LOG_LEVEL\` is: one line with
the outcome \`requested\` before the operation, and one with \`done\`, \`rejected\` or \`unknown\` after it. After \`unknown\` the operation may
still take effect. A dry run writes only the second line. A region that executes a part of the operation for another region logs the same
lines, with the role \`region\` and the name of the other region as \`caller\`.

\`\`\`json
{"time":"2026-03-01T09:00:00.000Z","level":"audit","message":"HandOver: done","region":"us","pid":311,"action":"HandOver","target":{"shard":3,"to":"eu","force":false},"dryRun":false,"caller":"ops","role":"admin","requestId":"0f5c…","outcome":"done","millis":41}
\`\`\`

This reference is generated from \`apps/region/config/settings.ts\`; \`vitest -u\` updates it.
`;

const names = Object.keys(settingDefinitions) as SettingName[];

function rowOf(name: SettingName): string {
  const { env, schema } = settingDefinitions[name];
  const missing = schema.safeParse(undefined);
  const fallback = missing.success ? formatDefault(missing.data) : 'required';
  const asFile = 'secret' in settingDefinitions[name] ? `, \`${name}File\`` : '';
  return `| [\`${name}\`](#${name.toLowerCase()})${asFile} | \`${env}\` | ${fallback} |`;
}

function sectionOf(name: SettingName): string {
  const { description, example } = settingDefinitions[name];
  return `### ${name}\n\n${description}.\n\nExample: \`${example}\`\n`;
}

/** Content of docs/reference/settings.md. */
export function renderSettingsReference(): string {
  const table = ['| file | environment | default |', '| --- | --- | --- |', ...names.map(rowOf), ''];
  return [intro, ...table, '## Each setting\n', ...names.map(sectionOf), after].join('\n');
}

function formatDefault(value: unknown): string {
  if (typeof value === 'string' || typeof value === 'number') return `\`${value}\``;
  return 'not set';
}
