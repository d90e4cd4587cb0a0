import { stringify } from 'yaml';

export const httpPort = 7410;
export const grpcPort = 7420;

/** Quoted where other tools would read a number or a boolean, such as `no`. */
const scalar = (text: string): string => stringify(text, { version: '1.1' }).trim();
/**
 * Writes an empty YAML entry per region. It has quotes, because an entry without a value would take the next
 * comment for its own.
 */
const emptyEntries = (regions: readonly string[]): string =>
  regions.map((region) => `\n  ${scalar(region)}: ''`).join('') || ' {}';

/** operator.yaml, without addresses. */
export function operatorTemplate(deployment: string, regions: readonly string[]): string {
  return `# For the commands of an operator: atoll status --settings operator.yaml
deployment: ${scalar(deployment)}

# The admin address of each region, such as https://atoll.us.example.org:${httpPort}.
endpoints:${emptyEntries(regions)}

tokenFile: secrets/admin-token
ca: ca.pem
`;
}

/** settings.yaml of a region, without addresses and public keys. */
export function regionTemplate(deployment: string, region: string, regions: readonly string[]): string {
  return `# For all processes of this region. Paths start in this folder. See docs/reference/settings.md of Atoll.
deployment: ${scalar(deployment)}
region: ${scalar(region)}

# The file that \`atoll build\` makes from your schema.
config: atoll.config.js

# Each process also needs ATOLL_ADVERTISE=HOST:${grpcPort}: its own address, for the other processes of this region.
http: 0.0.0.0:${httpPort}
grpc: 0.0.0.0:${grpcPort}

# The brokers of each region, as reachable from here, such as [kafka-1:9092, kafka-2:9092].
kafka:${emptyEntries(regions)}

# The admin address of each other region, such as atoll.eu.example.org:${grpcPort}.
peers:${emptyEntries(regions.filter((other) => other !== region))}

# A process does not start without TLS for brokers on other machines. Leave out ca if the CA is a public one.
# kafkaTls: { '*': { ca: secrets/kafka-ca.pem } }
# If Kafka needs a login:
# kafkaSasl: { '*': { mechanism: scram-sha-512, username: atoll, passwordFile: secrets/kafka-password } }

postgresUrlFile: secrets/postgres-url
tokensFile: secrets/tokens.yaml
peerKeysFile: secrets/peer-keys.yaml
signingKeyFile: secrets/signing-key.pem
tls:
  cert: secrets/cert.pem
  key: secrets/cert-key.pem
  ca: secrets/ca.pem

publicKeys:${emptyEntries(regions)}
`;
}
