import { Injectable } from '@nestjs/common';
import { OperatingError } from '@atoll/core/errors.js';
import { Readiness } from '@atoll/engine/region/readiness.js';

/** Decides whether load balancers should send requests to this process. */
@Injectable()
export class ProcessHealth {
  private isStopAnnounced = false;

  constructor(private readonly readiness: Readiness) {}

  get isStopping(): boolean {
    return this.isStopAnnounced;
  }

  /** Lets health checks fail from now on. Everything else continues. */
  announceStop(): void {
    this.isStopAnnounced = true;
  }

  async isReady(): Promise<boolean> {
    return (await this.whyNotReady()) === undefined;
  }

  async whyNotReady(): Promise<OperatingError | undefined> {
    if (this.isStopping) return new OperatingError('unavailable', 'this process is about to stop');
    return this.readiness.whyNotReady();
  }
}
