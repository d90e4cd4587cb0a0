import type { Timing } from '../ports/limits.js';
import type { Clock } from '../ports/clock.js';
import type { EventLog } from '../ports/event-log.js';
import { topicOf, type IncomingRecord } from '../ports/transport.js';
import { isStorageError } from '../runtime/errors.js';

/**
 * Offsets up to which this process has read the topics of the local cluster, for its next start. They may be
 * too high, because saving does not wait for commits: missing events are then fetched (INV-3).
 */
export class ConsumerOffsets {
  private readonly offsets = new Map<string, { topic: string; partition: number; offset: string }>();
  private savedAtMillis = 0;
  private saving = false;

  constructor(
    private readonly parts: { readonly log: EventLog; readonly clock: Clock; readonly timing: Timing },
  ) {}

  /** Records were delivered. Saves the offsets from time to time. */
  delivered(records: readonly IncomingRecord[]): void {
    for (const { origin, shard, offset } of records) {
      const topic = topicOf(origin, this.parts.log.identity.system);
      this.offsets.set(`${topic} ${shard}`, { topic, partition: shard, offset });
    }
    const now = this.parts.clock.monotonicMillis();
    if (this.saving || now - this.savedAtMillis < this.parts.timing.offsetsSaveMillis) return;
    this.savedAtMillis = now;
    this.saving = true;
    void this.save().finally(() => (this.saving = false));
  }

  async save(): Promise<void> {
    if (this.offsets.size === 0) return;
    try {
      await this.parts.log.saveConsumerOffsets([...this.offsets.values()]);
    } catch (error) {
      if (!isStorageError(error)) throw error;
    }
  }
}
