import { setTimeout as pause } from 'node:timers/promises';
import { Inject, Injectable, type OnApplicationBootstrap, type OnModuleDestroy } from '@nestjs/common';
import type { DeploymentProblem } from '@atoll/engine/ports/deployment-problems.js';
import type { Telemetry } from '@atoll/engine/ports/telemetry.js';
import { isStorageError } from '@atoll/engine/runtime/errors.js';
import { checkPeer } from '@atoll/adapters/grpc/check-peer.js';
import type { TlsCertificates } from '@atoll/adapters/grpc/tls-certificates.js';
import { PostgresEventLog } from '@atoll/adapters/postgres/postgres-event-log.js';
import type { Settings } from '../config/settings.js';
import { CERTIFICATES, SETTINGS, TELEMETRY } from '../injection-tokens.js';
import { PeerKeys } from '../peers/peer-keys.js';
import { expiryProblems, usedCertificates } from './check-certificates.js';

const pauseMillis = 10_000;

/** @returns `undefined` to keep the last result */
type Check = () => Promise<readonly DeploymentProblem[] | undefined>;

/**
 * Repeats the checks of the doctor while the process runs, and reports their problems. The transport checks Kafka by itself, and the
 * engine the clock.
 */
@Injectable()
export class DeploymentMonitor implements OnApplicationBootstrap, OnModuleDestroy {
  private readonly stopped = new AbortController();

  constructor(
    @Inject(SETTINGS) private readonly settings: Settings,
    @Inject(TELEMETRY) private readonly telemetry: Telemetry,
    @Inject(CERTIFICATES) private readonly certificates: TlsCertificates | undefined,
    private readonly log: PostgresEventLog,
    private readonly keys: PeerKeys,
  ) {}

  onApplicationBootstrap(): void {
    void this.repeat('postgres', () => this.checkPostgres());
    void this.repeat('certificates', async () =>
      expiryProblems(await usedCertificates({ ...this.settings, certificates: this.certificates?.files })),
    );
    for (const [region, addresses] of this.settings.peers)
      for (const address of addresses)
        void this.repeat(`peer ${region} ${address}`, this.peerCheck(region, address));
  }

  /** Does not wait for a check in progress: a peer that is cut off would delay the stop. */
  onModuleDestroy(): void {
    this.stopped.abort();
  }

  private async repeat(name: string, check: Check): Promise<void> {
    const { signal } = this.stopped;
    while (!signal.aborted) {
      const problems = await check();
      if (problems && !signal.aborted) this.telemetry.report(name, problems);
      await pause(pauseMillis, undefined, { signal, ref: false }).catch(() => undefined);
    }
  }

  /** Readiness already shows a database that does not respond. */
  private async checkPostgres(): ReturnType<Check> {
    try {
      return await this.log.findProblems();
    } catch (error) {
      if (!isStorageError(error)) throw error;
      return undefined;
    }
  }

  /**
   * The status already shows a region that is silent. A refusal counts when it occurs twice in a row: processes behind one address
   * differ for a moment while they restart or read new keys.
   */
  private peerCheck(region: string, address: string): Check {
    let hadProblems = false;
    return async () => {
      const caller = {
        region: this.settings.region,
        secrets: this.keys.callSecrets(),
        fingerprints: this.keys.fingerprints(),
        certificates: this.certificates?.files,
      };
      const report = await checkPeer(caller, region, address);
      const problems = report.kind === 'silent' ? [] : report.problems;
      const isRepeated = hadProblems;
      hadProblems = problems.length > 0;
      return isRepeated ? problems : [];
    };
  }
}
