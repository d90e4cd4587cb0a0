import { UnencryptedBroker, type Cluster, type ClusterTls } from '../cluster.js';
import { causesOf, codesOf } from '../error-message.js';
import { greet, type Outcome } from '../greet.js';
import { ClusterClient } from '../client/cluster-client.js';
import { mechanisms } from '../client/broker-connection.js';
import type { Finding } from './finding.js';

const restart = 'and restart the processes';

/**
 * Finds out why a cluster does not answer a request. A broker closes the connection without a reason if TLS
 * or SASL does not fit. So this tries the other ways to connect, without credentials, and names a cause only
 * if one of them gets a response.
 */
export async function connectionFinding(
  clientId: string,
  cluster: Cluster,
  error: unknown,
): Promise<Finding> {
  const { sasl } = cluster;
  const unencrypted = causesOf(error).find((one) => one instanceof UnencryptedBroker);
  if (unencrypted)
    return security(
      unencrypted.message,
      `set ATOLL_KAFKA_TLS for this cluster, or ATOLL_TRUST_NETWORK=true if the network is encrypted or private, ${restart}`,
    );
  if (codesOf(error).includes('SASL_AUTHENTICATION_FAILED'))
    return sasl?.mechanism === 'oauthbearer'
      ? security(
          'the brokers reject the token (SASL)',
          'check that the tokenFile of ATOLL_KAFKA_SASL is renewed before its token expires',
        )
      : security(
          `the brokers reject the password of the account ${sasl?.username} (SASL)`,
          'correct username and password in ATOLL_KAFKA_SASL',
        );
  const greetings = await Promise.all(
    cluster.brokers.map(async (address) => ({ address, outcome: await greet(address, cluster.tls) })),
  );
  const responding = greetings.find(({ outcome }) => outcome.kind === 'kafka');
  const findings = responding
    ? [await saslFinding(clientId, { ...cluster, brokers: [responding.address] })]
    : await Promise.all(greetings.map(({ address, outcome }) => tlsFinding(address, cluster.tls, outcome)));
  const isUnknownName = greetings.every(({ outcome }) => outcome.kind === 'unknown-name');
  return (
    findings.find((finding) => finding !== undefined) ?? {
      cause: 'unreachable',
      severity: 'warning',
      problem: `no broker responds at ${cluster.brokers.join(', ')}${isUnknownName ? ': the host name does not resolve' : ''}`,
      remedy: isUnknownName
        ? 'check the DNS records and the name servers of the brokers, and their spelling in ATOLL_KAFKA'
        : 'start the brokers, repair the network to them, or correct ATOLL_KAFKA',
    }
  );
}

function security(problem: string, remedy: string): Finding {
  return { cause: 'security', severity: 'error', problem, remedy };
}

async function saslFinding(clientId: string, { brokers, tls, sasl }: Cluster): Promise<Finding | undefined> {
  const offered = await ClusterClient.use(clientId, { brokers, tls }, (client) =>
    client.saslMechanisms(),
  ).catch(() => undefined);
  if (offered === undefined) return undefined;
  if (offered.length === 0)
    return (
      sasl &&
      security(
        'ATOLL_KAFKA_SASL has credentials, but this listener of the brokers has no SASL',
        `use the listener with SASL in ATOLL_KAFKA, or remove this cluster from ATOLL_KAFKA_SASL, ${restart}`,
      )
    );
  const list = offered.join(', ');
  const usable = Object.entries(mechanisms).flatMap(([own, name]) => (offered.includes(name) ? [own] : []));
  if (usable.length === 0)
    return security(
      `the brokers require credentials with a SASL mechanism that Atoll does not support: ${list}`,
      'enable SCRAM, PLAIN, OAUTHBEARER or client certificates on a listener of the brokers, and use that listener in ATOLL_KAFKA',
    );
  const remedy = `set ATOLL_KAFKA_SASL with the mechanism ${usable.join(' or ')}, ${restart}`;
  if (!sasl) return security(`the brokers require credentials (SASL with ${list}), and none are set`, remedy);
  if (usable.includes(sasl.mechanism)) return undefined;
  return security(`the brokers do not accept the SASL mechanism ${sasl.mechanism}, only ${list}`, remedy);
}

/** @param outcome of a greeting with the configured `tls` */
async function tlsFinding(
  address: string,
  tls: ClusterTls | undefined,
  outcome: Outcome,
): Promise<Finding | undefined> {
  if (outcome.kind === 'untrusted')
    return security(
      `the TLS certificate of ${address} is not accepted: ${outcome.reason}`,
      `set the CA that signed it as ca in ATOLL_KAFKA_TLS, ${restart}. The certificate must be valid now, and have the host name of ATOLL_KAFKA`,
    );
  if (outcome.kind === 'alert')
    return security(
      `${address} rejects the TLS handshake, and probably requires ${tls?.cert ? 'another' : 'a'} client certificate`,
      `set cert and key in ATOLL_KAFKA_TLS to a valid certificate that the brokers trust, ${restart}`,
    );
  if (outcome.kind !== 'closed' && outcome.kind !== 'other-protocol') return undefined;
  const { kind } = await greet(address, tls ? undefined : {});
  if (tls && kind === 'kafka')
    return security(
      `ATOLL_KAFKA_TLS is set, but ${address} has no TLS`,
      `use the listener with TLS in ATOLL_KAFKA, or remove this cluster from ATOLL_KAFKA_TLS, ${restart}`,
    );
  if (!tls && (kind === 'kafka' || kind === 'untrusted' || kind === 'alert'))
    return security(`${address} requires TLS`, `set ATOLL_KAFKA_TLS for this cluster, ${restart}`);
  if (outcome.kind === 'closed') return undefined;
  return security(`the server at ${address} is not a Kafka broker`, `correct ATOLL_KAFKA, ${restart}`);
}
