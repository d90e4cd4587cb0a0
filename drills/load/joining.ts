import { setTimeout as sleep } from 'node:timers/promises';
import type { ConnectedAtoll } from '@atoll/testing';

/** Waits until a region says that it cannot continue with its database. */
export async function untilStopped(
  atoll: Pick<ConnectedAtoll, 'adminRegions'>,
  region: string,
): Promise<void> {
  while ((await problemOf(atoll, region))?.code !== 'database_replaced') await sleep(100);
}

/** Runs `atoll region join --apply` twice at once, and again afterwards. Resolves when the region serves. */
export async function joinWithRetries(atoll: Pick<ConnectedAtoll, 'join'>, region: string): Promise<void> {
  await Promise.all([atoll.join(region), atoll.join(region)]);
  await atoll.join(region);
}

/** Waits until a region that is not ready says how many events its new database is missing, or has copied. */
export async function untilFetching(
  atoll: Pick<ConnectedAtoll, 'adminRegions'>,
  region: string,
): Promise<void> {
  for (;;) {
    const problem = await problemOf(atoll, region);
    if (/(is missing|It has) [1-9]\d* events/.test(problem?.detail ?? '')) return;
    if (problem !== undefined && problem.code === undefined)
      throw new Error(`${region} is ready, and has never said how many events it is missing`);
    await sleep(20);
  }
}

/** @returns `undefined` while the region does not respond */
async function problemOf(
  atoll: Pick<ConnectedAtoll, 'adminRegions'>,
  region: string,
): Promise<{ readonly code?: string; readonly detail?: string } | undefined> {
  try {
    const response = await fetch(new URL('/readyz', atoll.adminRegions[region]));
    return (await response.json()) as { readonly code?: string; readonly detail?: string };
  } catch {
    return undefined;
  }
}
