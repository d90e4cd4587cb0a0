import type { Delivery, Links } from '@atoll/adapters/memory/links.js';

/** Links with fixed delays, which a test can cut and heal in each direction. */
export class FixedLinks implements Links {
  private readonly cutLinks = new Set<string>();
  private readonly delays = new Map<string, number>();
  private readonly delayMillis: number;

  constructor(delayMillis = 0) {
    this.delayMillis = delayMillis;
  }

  delivery(from: string, to: string): Delivery {
    if (this.cutLinks.has(`${from}>${to}`)) return { kind: 'lost' };
    const own = from === to ? 0 : this.delayMillis;
    return { kind: 'arrives', afterMillis: this.delays.get(`${from}>${to}`) ?? own };
  }

  delay(from: string, to: string, millis: number): void {
    this.delays.set(`${from}>${to}`, millis);
  }

  /** Drops messages in one direction. To partition two regions, cut both. */
  cut(from: string, to: string): void {
    this.cutLinks.add(`${from}>${to}`);
  }

  heal(from: string, to: string): void {
    this.cutLinks.delete(`${from}>${to}`);
  }

  /** Partitions a region from others, in both directions. */
  isolate(region: string, others: readonly string[]): void {
    for (const other of others) {
      this.cut(region, other);
      this.cut(other, region);
    }
  }

  /** Undoes `isolate`. */
  reconnect(region: string, others: readonly string[]): void {
    for (const other of others) {
      this.heal(region, other);
      this.heal(other, region);
    }
  }

  healAll(): void {
    this.cutLinks.clear();
  }
}
