import { share } from './values.js';

/** The arguments of React's `useSyncExternalStore`. Both functions work without their object. */
export interface Subscribable<Snapshot> {
  /** Calls the listener whenever `current` differs. Returns the function that ends the subscription. */
  readonly subscribe: (listener: () => void) => () => void;
  /** The same object until something changes. It follows the service only while there is a subscription. */
  readonly current: () => Snapshot;
}

/** A snapshot that is computed on demand, and its listeners. */
export class Observable<Snapshot> {
  private readonly listeners = new Set<{ readonly listener: () => void }>();
  private latest: Snapshot | undefined;
  private published: Snapshot | undefined;

  constructor(private readonly compute: () => Snapshot) {}

  get isObserved(): boolean {
    return this.listeners.size > 0;
  }

  current(): Snapshot {
    this.latest = share(this.latest, this.compute());
    return this.latest;
  }

  listen(listener: () => void): () => void {
    if (!this.isObserved) this.published = this.current();
    const entry = { listener };
    this.listeners.add(entry);
    return () => void this.listeners.delete(entry);
  }

  /** Calls the listeners if the snapshot differs from the one that they were last called for. */
  publish(report: (error: unknown) => void): void {
    if (!this.isObserved || this.published === this.current()) return;
    this.published = this.latest;
    for (const entry of [...this.listeners]) {
      try {
        if (this.listeners.has(entry)) entry.listener();
      } catch (error) {
        report(error);
      }
    }
  }
}
