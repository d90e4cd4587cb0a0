import { heapBytesDefault, heapBytesMin, limitsFor } from '@atoll/engine/ports/limits.js';
import { settingDefinitions, type SettingName } from './settings.js';

const names = Object.keys(settingDefinitions) as SettingName[];
const required = names.filter((name) => !settingDefinitions[name].schema.safeParse(undefined).success);

const intro = `# Settings

Each region has one settings file in YAML, which [\`atoll init\`](../operating/deployment.md) writes. Pass it to each process with \`--settings FILE\` or \`ATOLL_SETTINGS\`. Relative paths start in the folder of that file.

An environment variable replaces the whole setting from the file, and uses the same notation. A value per region can also be written as \`us=a,b;eu=c\`.

You can keep a setting that is marked as secret in a file of its own. Add \`File\` to its name, as in \`postgresUrlFile: secrets/postgres-url\` or \`ATOLL_POSTGRES_URL_FILE\`.

These settings are required: ${required.map((name) => `[${name}](#${name.toLowerCase()})`).join(', ')}.

<!-- Generated from apps/region/config/settings.ts. \`vitest -u\` updates it. -->

## Each setting
`;

const inMebibytes = (bytes: number): string => `${Math.round(bytes / 2 ** 20).toLocaleString('en-US')} MiB`;
const { cacheBytesMax, requestsMax } = limitsFor({ heapBytes: heapBytesDefault, shards: 1 });

const after = `## Memory

Give the container a memory limit of at least ${inMebibytes(2 * heapBytesMin)}. Outside a container, set \`memoryMebibytes\`. The process uses half of it as its heap, and sizes its caches and queues to fit. With ${inMebibytes(2 * heapBytesDefault)}, it caches ${inMebibytes(cacheBytesMax)} of entities and handles up to ${requestsMax.toLocaleString('en-US')} requests at a time.

When a queue is full, the process pauses replication or rejects requests with \`overloaded\`. Busy clients then get equal shares. Tokens with the same name are one client, and operators have a reserve of their own.

## Roles

| role | allows |
| --- | --- |
| \`metrics\` | Only \`/metrics\`, for Prometheus |
| \`read\` | Also all reads of entities, histories, conflicts and the change feed |
| \`write\` | Also changes and deletes |
| \`admin\` | Everything, including \`/v1/admin\` |
| \`observe\` | The same as \`read\`, and the reads under \`/v1/admin\`, for operators on call |

[Permissions per type](../operating/access.md) limit a role, and [Who may call what](access.md) lists every operation. Without tokens, every request has the role \`admin\`, which is allowed only on a loopback address.

## Change secrets without an interruption

A process reads its settings files again every 10 seconds and on SIGHUP. New tokens, issuers, keys, passwords and certificates take effect at once. Other settings, and all environment variables, need a restart. If a file is invalid, the old secrets stay in use, and \`atoll status\` reports it.

An open connection keeps its certificate and its login while it works. A process replaces a connection that is rejected, so a fix takes effect within seconds, on either side. Removing a CA does not close open connections: if its key was stolen, also restart the processes.

- **A password of Postgres or Kafka:** [create a second account](../operating/kubernetes.md#passwords-of-postgres-and-kafka), and write it to the settings. Disable the first account when no process uses it.
- **A client's token:** add an entry with the same \`name\` and a new \`token\`, change the client, and remove the old entry.
- **Keys of regions:** see [peerKeys](#peerkeys) and [publicKeys](#publickeys). Removing a peer key invalidates the session tokens and feed positions that it signed. A process can accept those in its cache until it restarts. If the keys of a region were stolen, [lock it out](../operating/runbooks/hostile-region.md).
- **The secret between the processes of a region:** run these statements. After each one, send SIGHUP to all processes of the region.

\`\`\`sql
insert into atoll.process_secret default values;
update atoll.process_secret set id = default where id = (select min(id) from atoll.process_secret);
delete from atoll.process_secret where id = (select max(id) from atoll.process_secret);
\`\`\`

## Certificates

With \`tls\`, a process accepts and makes only TLS connections for HTTP and gRPC. \`atoll init\` creates a CA for ten years, and certificates for one. \`atoll status\` warns 14 days before one expires. Run \`atoll init --renew\`, and deploy the new \`secrets/cert.pem\` of each region. Clients need no change.

If you use your own certificates, follow these rules:

- **One private CA** signs the certificates of all regions. For a certificate of a public CA, put a TLS proxy in front of the region.
- **The certificate of a region** must be valid for both servers and clients. Its \`subjectAltName\` has \`REGION.atoll.internal\`, such as \`us.atoll.internal\`, and the names that clients use.
- **Clients** need no certificate, but must trust the CA. In Node, set \`NODE_EXTRA_CA_CERTS=/etc/atoll/ca.pem\`.

To replace the CA, append the new one to the file \`ca\` in all regions, then replace the certificates, and then remove the old CA. To get a new CA from \`atoll init\`, run it with an empty \`--dir\`. Append that \`ca.pem\` to yours and deploy it. Then take its \`secrets/ca-key.pem\`, and run \`atoll init --renew\`.

## The log and the audit

A process logs one JSON object per line to standard error. Each \`POST\` under \`/v1/admin\`, except \`verify\`, is logged at the level \`audit\`, with the \`caller\`, the \`action\` and its \`target\`. One line has the outcome \`requested\`, and a second has \`done\`, \`rejected\` or \`unknown\`. After \`unknown\`, the operation may still take effect. A dry run writes only the second line.

Postgres logs \`null value in column "digest" of relation "mutation"\` when a client uses one mutation id for two different commands. The second command fails with \`mutation_reused\`.
`;

function sectionOf(name: SettingName): string {
  const definition = settingDefinitions[name];
  const { description, env, example, schema } = definition;
  const fallback: unknown = schema.safeParse(undefined).data;
  const hasDefault = typeof fallback === 'string' || typeof fallback === 'number';
  const facts = [
    `Variable: \`${env}\`.`,
    ...('secret' in definition ? ['Secret.'] : []),
    hasDefault ? `Default: \`${fallback}\`.` : `Example: \`${example}\``,
  ];
  return `### ${name}\n\n${description}.\n\n${facts.join(' ')}\n`;
}

/** Content of docs/reference/settings.md. */
export function renderSettingsReference(): string {
  return [intro, ...names.map(sectionOf), after].join('\n');
}
