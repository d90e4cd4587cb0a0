import { compare, type VersionVector } from '@atoll/core/clocks/version-vector.js';
import { entityKey, type EntityRef } from '@atoll/core/events/event.js';
import { isStorageError } from '../runtime/errors.js';
import { Interval } from '../runtime/interval.js';
import type { RegionContext } from '../runtime/region-context.js';
import { errorOf, type LogFault } from './read-failures.js';

/** The status of a process names so many entities (INV-15). A verification lists the others. */
export const faultyEntitiesMax = 20;
const checkMillis = 5_000;

const remedies = {
  damaged: 'Run atoll verify --deep --repair --apply; see the runbook atoll-regions-differ',
  unreadable: 'Deploy that release again; see the runbook atoll-regions-differ',
};

interface Subject {
  readonly entity: EntityRef;
  readonly shard: number;
}

/** Shows in the status the entities whose log could not be read. It checks them regularly, because another process may repair them. */
export class FaultyEntities {
  private readonly faults = new Map<string, Subject & { readonly fault: LogFault }>();
  private readonly checks: Interval;

  constructor(
    private readonly context: RegionContext,
    private readonly hasFault: (subject: Subject, fault: LogFault) => Promise<boolean>,
    private readonly onRepaired?: (subject: Subject) => void,
  ) {
    this.checks = new Interval(context.clock, checkMillis, () => this.dropRepaired());
  }

  start(): void {
    this.checks.start();
  }

  async stop(): Promise<void> {
    await this.checks.stop();
    for (const key of this.faults.keys()) this.drop(key);
  }

  /**
   * Adds the entity to the status. If the list is full, the fault is not remembered, so `rejectWrongRow` and
   * `onRepaired` do not apply to it.
   *
   * @returns the fault
   */
  report({ entity, shard }: Subject, fault: LogFault): LogFault {
    const { telemetry } = this.context;
    const key = entityKey(entity);
    if (fault.kind === 'damaged') telemetry.count('log_gaps_total');
    if (!this.faults.has(key) && this.faults.size === faultyEntitiesMax) return fault;
    this.faults.set(key, { entity, shard, fault });
    telemetry.report(`log of ${key}`, [
      { subject: 'log', severity: 'error', problem: fault.detail, remedy: remedies[fault.kind] },
    ]);
    return fault;
  }

  /**
   * Rejects a row that is known to disagree with its log. Reads rely on this, because they do not compare the two
   * themselves.
   *
   * @throws OperatingError entity_damaged if this version of the row was reported
   */
  rejectWrongRow(entity: EntityRef, version: VersionVector): void {
    const fault = this.faults.size > 0 ? this.faults.get(entityKey(entity))?.fault : undefined;
    if (fault?.wrongVersion && compare(fault.wrongVersion, version) === 'equal') throw errorOf(fault);
  }

  async dropRepaired(): Promise<void> {
    try {
      for (const [key, faulty] of [...this.faults]) {
        const isRepaired = !(await this.hasFault(faulty, faulty.fault));
        // A read may have found another fault meanwhile.
        if (!isRepaired || this.faults.get(key) !== faulty) continue;
        this.drop(key);
        this.onRepaired?.(faulty);
      }
    } catch (error) {
      // If the database is down, the next check tries again.
      if (!isStorageError(error)) throw error;
    }
  }

  private drop(key: string): void {
    this.faults.delete(key);
    this.context.telemetry.report(`log of ${key}`, []);
  }
}
