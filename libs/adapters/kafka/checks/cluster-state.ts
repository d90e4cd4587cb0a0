import { codesOf, messageOf } from '../error-message.js';
import type { Cause, Finding } from './finding.js';
import { recordSizeFinding } from './topic-findings.js';

export type Operation = 'read' | 'publish' | 'write heartbeats';

/**
 * The restart of a broker, a new topic or a burst of writes causes these for a moment. They are reported when
 * they last.
 */
const graceMillis = 10_000;
const graceMillisOf: Partial<Record<Cause, number>> = {
  unreachable: graceMillis,
  'advertised-address': graceMillis,
  'foreign-heartbeats': graceMillis,
  creation: graceMillis,
  replicas: graceMillis,
  quota: graceMillis,
  'no-heartbeats': 60_000,
};

/**
 * A failure is forgotten after this time, which is longer than an attempt takes. An operation that is not
 * retried by then has ended, for example with the loss of its shard.
 */
const failureMillisMax = 20_000;

/** How long a single record is reported that was not published or not read. */
const incidentMillis = 600_000;

/** An operation that has failed since `sinceMillis`, without a success. */
interface Failure {
  readonly sinceMillis: number;
  readonly lastMillis: number;
  readonly finding: Finding;
}

/**
 * Decides what is reported about one cluster, from its checks and from the results of requests. Times are
 * monotonic milliseconds.
 */
export class ClusterState {
  private findings: readonly Finding[] = [];
  private foundSince = new Map<Cause, number>();
  private checkedMillis = -Infinity;
  private readonly failures = new Map<Operation, Failure>();
  private readonly incidents = new Map<Cause, { readonly atMillis: number; readonly finding: Finding }>();

  checked(findings: readonly Finding[], nowMillis: number): void {
    const isUnreachable = findings.some(({ cause }) => cause === 'unreachable');
    // What could not be checked has not ended.
    const kept = isUnreachable ? this.findings.filter(({ cause }) => graceMillisOf[cause] === undefined) : [];
    this.findings = [...findings, ...kept];
    this.foundSince = new Map(
      this.findings.map(({ cause }) => [cause, this.foundSince.get(cause) ?? nowMillis]),
    );
    this.checkedMillis = nowMillis;
    for (const { cause } of findings) this.incidents.delete(cause);
    // Requests recover a moment after their cause has ended. That is no further problem.
    if (findings.some(isBlocking))
      for (const [operation, failure] of this.failures)
        this.failures.set(operation, { ...failure, sinceMillis: nowMillis });
  }

  failed(operation: Operation, error: unknown, nowMillis: number): void {
    this.forgetOld(nowMillis);
    const known = this.failures.get(operation);
    // The first text stays, so that the log does not get a line for each way in which a connection fails.
    const finding = rejectionFinding(error) ?? known?.finding ?? failureFinding(operation, error);
    this.failures.set(operation, {
      sinceMillis: known?.sinceMillis ?? nowMillis,
      lastMillis: nowMillis,
      finding,
    });
  }

  /** @returns whether it had failed before */
  succeeded(operation: Operation): boolean {
    if (!this.failures.delete(operation)) return false;
    this.findings = this.findings.filter(({ cause }) => cause !== 'unreachable');
    this.foundSince.delete('unreachable');
    return true;
  }

  /** The cluster has rejected a record for its size. */
  recordSkipped(bytes: number, nowMillis: number): void {
    const problem = `the cluster has rejected a record of ${bytes} bytes as too large`;
    const settings = 'max.message.bytes of the event topics, and socket.request.max.bytes of the brokers,';
    this.note(recordSizeFinding(problem, settings), nowMillis);
  }

  batchSkipped(nowMillis: number): void {
    this.note(
      {
        cause: 'unreadable-batch',
        severity: 'warning',
        problem:
          'a batch was skipped, because it is damaged, or has more records or bytes than a region writes',
        remedy: 'find the other client that writes to the topics of Atoll, and remove its permission Write',
      },
      nowMillis,
    );
  }

  /** Whether something does not work, so that the next check should not wait. */
  isFailing(nowMillis: number): boolean {
    this.forgetOld(nowMillis);
    return this.failures.size > 0 || this.findings.some(isBlocking);
  }

  /** A request that fails is reported only if no check explains it. */
  reported(nowMillis: number): readonly Finding[] {
    this.forgetOld(nowMillis);
    const lasting = this.findings.filter(
      ({ cause }) => this.checkedMillis - (this.foundSince.get(cause) ?? 0) >= (graceMillisOf[cause] ?? 0),
    );
    const failure = this.findings.some(isBlocking)
      ? undefined
      : [...this.failures.values()].find(
          ({ sinceMillis, lastMillis }) => lastMillis - sinceMillis >= graceMillis,
        );
    const incidents = [...this.incidents.values()].map(({ finding }) => finding);
    return [...lasting, ...(failure ? [failure.finding] : []), ...incidents];
  }

  private note(finding: Finding, atMillis: number): void {
    if (!this.foundSince.has(finding.cause)) this.incidents.set(finding.cause, { atMillis, finding });
  }

  private forgetOld(nowMillis: number): void {
    for (const [operation, { lastMillis }] of this.failures)
      if (nowMillis - lastMillis > failureMillisMax) this.failures.delete(operation);
    for (const [cause, { atMillis }] of this.incidents)
      if (nowMillis - atMillis > incidentMillis) this.incidents.delete(cause);
  }
}

function isBlocking({ cause, severity }: Finding): boolean {
  return severity === 'error' || cause === 'unreachable';
}

const tooFewReplicas = {
  problem: 'the cluster rejects records, because fewer replicas are in sync than min.insync.replicas',
  remedy:
    'start the missing brokers. If all are running, set min.insync.replicas below the replication factor',
};

/** The problem and the remedy for each error code with which Kafka rejects a request. */
const rejections: Readonly<Record<string, Pick<Finding, 'problem' | 'remedy'>>> = {
  INVALID_TIMESTAMP: {
    problem:
      'the cluster rejects records, because their timestamp differs too much from the clock of the broker',
    remedy:
      'correct the clocks, or raise message.timestamp.before.max.ms and message.timestamp.after.max.ms of the topics',
  },
  NOT_ENOUGH_REPLICAS: tooFewReplicas,
  NOT_ENOUGH_REPLICAS_AFTER_APPEND: tooFewReplicas,
  INVALID_RECORD: {
    problem: 'the cluster rejects records as invalid',
    remedy: "turn off schema validation for Atoll's topics. The broker's log shows the reason",
  },
  TOPIC_AUTHORIZATION_FAILED: {
    problem: 'the account does not have the permission Read or Write on a topic',
    remedy: 'add the ACLs as docs/operating/kafka.md describes',
  },
};

function rejectionFinding(error: unknown): Finding | undefined {
  const rejection = codesOf(error)
    .map((code) => rejections[code])
    .find((one) => one !== undefined);
  return rejection && { cause: 'failure', severity: 'error', ...rejection };
}

function failureFinding(operation: Operation, error: unknown): Finding {
  return {
    cause: 'failure',
    severity: 'warning',
    problem: `the brokers respond, but this region cannot ${operation}: ${messageOf(error).replace(/\.$/, '')}`,
    remedy:
      "check the logs and load of the brokers, the account's quotas, socket.request.max.bytes, and the network bandwidth",
  };
}
