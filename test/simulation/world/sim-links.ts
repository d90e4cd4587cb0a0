import type { Links, Delivery } from '@atoll/adapters/memory/links.js';
import type { SeededRandom } from '../harness/seeded-random.js';

/** The network of the simulation: random delays, partitions per direction, and lost messages. */
export class SimLinks implements Links {
  /** Number of faults that cut each link. */
  private readonly cuts = new Map<string, number>();
  private readonly extraMillis = new Map<string, number>();
  lossProbability = 0;

  constructor(private readonly random: SeededRandom) {}

  delivery(from: string, to: string): Delivery {
    if (from === to) return { kind: 'arrives', afterMillis: this.random.fraction() };
    if ((this.cuts.get(`${from}>${to}`) ?? 0) > 0) return { kind: 'lost' };
    if (this.random.chance(this.lossProbability)) return { kind: 'lost' };
    const extra = this.extraMillis.get(`${from}>${to}`) ?? 0;
    return { kind: 'arrives', afterMillis: 5 + this.random.fraction() * 25 + extra };
  }

  /** Cuts one direction. @returns a function that ends this cut */
  cut(from: string, to: string): () => void {
    const link = `${from}>${to}`;
    const add = (by: number): void => void this.cuts.set(link, (this.cuts.get(link) ?? 0) + by);
    add(1);
    return () => add(-1);
  }

  /** Cuts both directions between a region and others. @returns a function that ends these cuts */
  separate(region: string, others: readonly string[]): () => void {
    const ends = others.flatMap((other) => [this.cut(region, other), this.cut(other, region)]);
    return () => ends.forEach((end) => end());
  }

  /** @returns a function that ends the delay */
  slow(from: string, to: string, millis: number): () => void {
    this.extraMillis.set(`${from}>${to}`, millis);
    return () => void this.extraMillis.delete(`${from}>${to}`);
  }
}
