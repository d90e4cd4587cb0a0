import { compare, type VersionVector } from '@atoll/core/clocks/version-vector.js';
import { entityKey, type EntityRef } from '@atoll/core/events/event.js';
import { BackgroundWork } from '../runtime/background-work.js';
import type { RegionContext } from '../runtime/region-context.js';
import { errorOf, type LogFault } from './read-failures.js';

/** The most entities that the status of a process names (INV-15). A verification lists the others. */
export const faultyEntitiesMax = 20;
/**
 * Bounds the memory for faults (INV-15). A fault beyond this limit is not checked again, so the pending
 * events of its entity wait for a repair or a restart.
 */
export const rememberedFaultsMax = 10_000;
/** The entities that one round checks again. Each check reads the database, so they take turns. */
const checkedAtOnce = 20;
const checkMillis = 5_000;

const remedies = {
  damaged: 'Run atoll verify --deep --repair --apply; see the runbook atoll-regions-differ',
  unreadable: 'Deploy that release again; see the runbook atoll-regions-differ',
};

interface Subject {
  readonly entity: EntityRef;
  readonly shard: number;
}

/**
 * Remembers the entities whose log could not be read, and shows some of them in the status. It checks them
 * regularly, because another process may repair them.
 */
export class FaultyEntities {
  /** In the order of their next check. */
  private readonly faults = new Map<string, Subject & { readonly fault: LogFault }>();
  /** The keys of the faults that are in the status. */
  private readonly shown = new Set<string>();
  private readonly background = new BackgroundWork();

  constructor(
    private readonly context: RegionContext,
    private readonly hasFault: (subject: Subject, fault: LogFault) => Promise<boolean>,
    private readonly onRepaired?: (subject: Subject) => void,
  ) {}

  start(): void {
    this.background.repeat(this.context.clock, checkMillis, () => this.dropRepaired());
  }

  async stop(): Promise<void> {
    await this.background.stop();
    this.faults.clear();
    for (const key of this.shown) this.drop(key);
  }

  /**
   * Remembers the fault. If there is no room for it, the status warns until all remembered faults are
   * repaired.
   *
   * @returns the fault
   */
  report({ entity, shard }: Subject, fault: LogFault): LogFault {
    const { telemetry } = this.context;
    const key = entityKey(entity);
    if (fault.kind === 'damaged') telemetry.count('log_gaps_total');
    if (this.faults.has(key) || this.faults.size < rememberedFaultsMax) {
      // Keep `wrongVersion` of an earlier fault. A history read can report another fault of the same entity,
      // and `rejectWrongRow` must still reject its row.
      const wrongVersion = fault.wrongVersion ?? this.faults.get(key)?.fault.wrongVersion;
      this.faults.set(key, { entity, shard, fault: wrongVersion ? { ...fault, wrongVersion } : fault });
      this.show(key, fault);
    } else {
      const problem = 'This process cannot remember all damaged entities. Reads may return wrong rows';
      telemetry.report('faulty entities', [
        { subject: 'log', severity: 'error', problem, remedy: remedies[fault.kind] },
      ]);
    }
    return fault;
  }

  /**
   * Rejects a row that is known to disagree with its log. Reads rely on this, because they do not compare the
   * two themselves.
   *
   * @throws OperatingError entity_damaged if this version of the row was reported
   */
  rejectWrongRow(entity: EntityRef, version: VersionVector): void {
    const fault = this.faults.size > 0 ? this.faults.get(entityKey(entity))?.fault : undefined;
    if (fault?.wrongVersion && compare(fault.wrongVersion, version) === 'equal') throw errorOf(fault);
  }

  /**
   * Checks the entities whose turn it is, and forgets the repaired ones.
   *
   * @param first an entity to check before its turn
   */
  async dropRepaired(first?: EntityRef): Promise<void> {
    const due = [...this.faults.keys()].slice(0, checkedAtOnce);
    for (const key of new Set(first ? [entityKey(first), ...due] : due)) {
      const faulty = this.faults.get(key);
      if (!faulty) continue;
      // Move it to the end of the order.
      this.faults.delete(key);
      this.faults.set(key, faulty);
      const hasFault = await this.context.jobFailures.attempt(
        'damage check',
        () => this.hasFault(faulty, faulty.fault),
        key,
      );
      // If the database is down, the next check tries again.
      if (hasFault === undefined) return;
      // A read may have found another fault meanwhile.
      if (hasFault || this.faults.get(key) !== faulty) continue;
      this.drop(key);
      this.onRepaired?.(faulty);
    }
  }

  private show(key: string, fault: LogFault): void {
    if (!this.shown.has(key) && this.shown.size === faultyEntitiesMax) return;
    this.shown.add(key);
    this.context.telemetry.report(`log of ${key}`, [
      { subject: 'log', severity: 'error', problem: fault.detail, remedy: remedies[fault.kind] },
    ]);
  }

  private drop(key: string): void {
    const { telemetry } = this.context;
    this.faults.delete(key);
    if (this.faults.size === 0) telemetry.report('faulty entities', []);
    if (!this.shown.delete(key)) return;
    telemetry.report(`log of ${key}`, []);
    for (const [next, { fault }] of this.faults) if (!this.shown.has(next)) return this.show(next, fault);
  }
}
