import { connectAtoll } from '@atoll/client';
import type { ConnectedAtoll, Operation, ReportProgress } from '@atoll/testing';
import type shop from '../../apps/demo/tour/atoll.config.js';

const changesPerRequest = 500;
const requestsMax = 4;

/** Creates so many entities in a region, and waits until all regions have them. */
export async function fill(
  atoll: Pick<ConnectedAtoll, 'regions' | 'token' | 'converged'>,
  region: string,
  entities: number,
  report?: ReportProgress,
): Promise<void> {
  const client = connectAtoll<typeof shop>({
    regions: { [region]: atoll.regions[region]! },
    nearest: region,
    token: atoll.token,
  });
  let created = 0;
  let done = 0;
  const reportDone = () =>
    report?.({ text: `${done} of ${entities} entities written`, done, total: entities });
  reportDone();
  const send = async (): Promise<void> => {
    while (created < entities) {
      const first = created;
      created += changesPerRequest;
      const outcomes = await client.session().batch(
        Array.from({ length: changesPerRequest }, (_, index) => ({
          type: 'cart',
          id: `filled-${first + index}`,
          update: { coupon: 'spring' },
        })),
      );
      done += outcomes.length;
      reportDone();
    }
  };
  await Promise.all(Array.from({ length: requestsMax }, send));
  client.close();
  await atoll.converged({ withinMillis: 600_000 });
}

/** Reads the entities of `fill`, spread over all of them. */
export class FilledReads {
  private readonly entities: number;
  private readonly notFound: string[] = [];
  private found = 0;

  constructor(entities: number) {
    this.entities = entities;
  }

  readonly read: Operation<typeof shop> = async (atoll, turn) => {
    const prime = 7_919;
    const id = `filled-${(turn * prime) % this.entities}`;
    const read = await atoll.session().cart.read(id);
    if (read.value === null) this.notFound.push(`${id} in ${read.region}`);
    else this.found += 1;
    return read;
  };

  /** @throws Error if a read has not found its entity, or none has succeeded */
  requireAllFound(): void {
    const { found, notFound } = this;
    if (notFound.length > 0 || found === 0)
      throw new Error(
        `${found} reads found their entity, ${notFound.length} did not: ${notFound.slice(0, 5).join(', ')}`,
      );
  }
}
