import { hash } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { verify, type RegionClient } from '@atoll/client/admin';
import { pagesOf, readAllConflicts, shownEverywhere } from '@atoll/client/internal';
import { canonicalText } from '@atoll/core/encoding/canonical-json.js';
import type { Json } from '@atoll/core/encoding/json.js';

const perPage = 500;
/** On a busy machine, a region can respond too late for one verification. */
const verificationsMax = 3;
const verificationPauseMillis = 500;

/** The hash of each entity and conflict, by its name. */
type Contents = ReadonlyMap<string, string>;

/**
 * Reads all entities and conflicts of every region, after the regions have converged. Then it runs `atoll verify --deep`.
 *
 * @returns the names of those that are not equal in all regions, such as `cart 42`, and what the verification reports
 */
export async function findDifferences(regions: readonly RegionClient[]): Promise<readonly string[]> {
  const all = await Promise.all(regions.map(contentsOf));
  const names = new Set(all.flatMap((contents) => [...contents.keys()]));
  const unequal = [...names].filter((name) =>
    all.some((contents) => contents.get(name) !== all[0]?.get(name)),
  );
  return [...unequal, ...(regions[0] ? await verifyDeeply(regions[0]) : [])];
}

async function verifyDeeply(region: RegionClient): Promise<readonly string[]> {
  for (let count = 1; ; count += 1) {
    const { outcome, findings, skipped } = await verify(region, { deep: true });
    if (outcome !== 'incomplete')
      return findings.map(
        (one) => `atoll verify: ${one.type} ${one.id} in ${one.region}, cause ${one.cause}`,
      );
    if (count === verificationsMax) return [`atoll verify is incomplete: ${skipped.join('; ')}`];
    await sleep(verificationPauseMillis);
  }
}

async function contentsOf(region: RegionClient): Promise<Contents> {
  const contents = new Map<string, string>();
  const add = (name: string, content: Json): void =>
    void contents.set(name, hash('sha256', canonicalText(content), 'base64'));
  for (const { name: type } of await region.types())
    for await (const { entities } of pagesOf((after) => region.list(type, { after, limit: perPage })))
      for (const { id, version, value } of entities) {
        const fields = Object.entries(value ?? {}).map(
          ([field, one]) => [field, shownEverywhere(one)] as const,
        );
        add(`${type} ${id}`, [version, Object.fromEntries(fields)]);
      }
  for (const { type, entityId, field, path, sides, metBy } of await readAllConflicts(region)) {
    const name = `conflict at ${[field, ...path].join('/')} of ${type} ${entityId}`;
    add(
      metBy === null ? name : `${name}, met by ${metBy}`,
      sides.map(({ dot, kept }) => [dot, kept]),
    );
  }
  return contents;
}

/** The forks that the running processes have counted: streams with two different events under one number. */
export async function countForks(regions: readonly RegionClient[]): Promise<number> {
  const metrics = await Promise.all(regions.map((region) => region.text('/metrics')));
  const counts = metrics.join('\n').matchAll(/^atoll_forks_total\S* (\d+)$/gm);
  return [...counts].reduce((sum, [, count]) => sum + Number(count), 0);
}
