import { setTimeout as pause } from 'node:timers/promises';
import { Injectable } from '@nestjs/common';
import { isStorageError } from '@atoll/engine/runtime/errors.js';
import { Interval } from '@atoll/engine/runtime/interval.js';
import type { Storage } from '@atoll/adapters/postgres/sizes/measure-storage.js';
import { systemClock } from '@atoll/adapters/system/system-clock.js';
import { RegionEventLog } from '../injection-tokens.js';

/** The growth per day needs regular measurements, also without requests for the status. */
const roundMillis = 3_600_000;
/** The console reads the status every second. */
const reusedMillis = 30_000;
/** The status must respond also if the database does not. */
const waitMillisMax = 500;

/** Measures the size of the database for the status. */
@Injectable()
export class StorageMeter {
  private readonly rounds = new Interval(systemClock, roundMillis, () => this.measure());
  private last: Storage | undefined;
  private measuring: Promise<void> | undefined;
  private measuredMillis = -Infinity;

  constructor(private readonly log: RegionEventLog) {}

  start(): void {
    this.rounds.start();
  }

  async stop(): Promise<void> {
    await this.rounds.stop();
  }

  /** The last measurement; `undefined` if there is none, or it has failed. */
  async read(): Promise<Storage | undefined> {
    if (!this.measuring && performance.now() - this.measuredMillis > reusedMillis)
      await Promise.race([this.measure(), pause(waitMillisMax, undefined, { ref: false })]);
    return this.last;
  }

  private measure(): Promise<void> {
    return (this.measuring ??= this.log
      .measureStorage()
      .catch((error: unknown) => {
        if (!isStorageError(error)) throw error;
        return undefined;
      })
      .then((storage) => {
        this.last = storage;
        this.measuredMillis = performance.now();
        this.measuring = undefined;
      }));
  }
}
