import { pageSizeMax } from '@atoll/api/limits.js';
import type { Conflict, ConflictPage } from '@atoll/api/types.js';
import type { RegionClient } from '../region/region-client.js';
import { retryCall } from './retry.js';

/** The pages of a list. Each is requested when the caller has handled the page before. */
export async function* pagesOf<Page extends { readonly next?: string | null | undefined }>(
  request: (after: string | undefined) => Promise<Page>,
): AsyncGenerator<Page, void> {
  let after: string | undefined;
  do {
    const page = await request(after);
    yield page;
    after = page.next ?? undefined;
  } while (after !== undefined);
}

/** True for a page of conflicts that has nothing to show, and is not the last one. */
export function isBlankPage({ conflicts, skipped, next }: ConflictPage): boolean {
  return conflicts.length === 0 && skipped.length === 0 && next !== null;
}

/** The open and past conflicts that a region lists. */
export async function readAllConflicts(region: RegionClient): Promise<readonly Conflict[]> {
  const all: Conflict[] = [];
  for (const state of ['open', 'past'] as const) {
    const pages = pagesOf((after) => retryCall(() => region.conflicts({ state, after, limit: pageSizeMax })));
    for await (const { conflicts } of pages) all.push(...conflicts);
  }
  return all;
}
