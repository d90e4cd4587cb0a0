import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, beforeEach, expect } from 'vitest';
import type { AtollOptions, Session } from '@atoll/client';
import type { Atoll } from '@atoll/schema';
import { startAtoll, type TestAtoll } from '@atoll/testing';
import { build } from '../build.js';
import { repositoryRoot } from '../paths.js';

/**
 * Two regions in memory for the tests of one suite.
 *
 * @param schema the file of the schema, or its source
 */
export function useRegions<S = Atoll>(schema: URL | string) {
  let atoll: TestAtoll<S, 'us' | 'eu'>;
  let directory: string;
  beforeAll(async () => {
    await build();
    // Inside the repository, the imports of the schema can be resolved.
    const parent = join(repositoryRoot, '.atoll');
    mkdirSync(parent, { recursive: true });
    directory = mkdtempSync(join(parent, 'retries-'));
    const config = schema instanceof URL ? schema : join(directory, 'atoll.config.ts');
    if (typeof schema === 'string') writeFileSync(config, schema);
    atoll = await startAtoll({ config, regions: ['us', 'eu'], servers: false });
  }, 300_000);
  afterAll(async () => {
    await atoll?.stop();
    if (directory) rmSync(directory, { recursive: true });
  });
  return {
    get atoll() {
      return atoll;
    },
    /** A failed attempt ends soon, and a busy machine causes no failover. */
    options: (nearest = 'us'): AtollOptions => ({
      regions: atoll.regions,
      nearest,
      timeoutMillis: 50,
      connectMillis: 60_000,
    }),
  };
}

/** Fails each test during which the client warns. */
export function forbidWarnings(): void {
  let warnings: Error[];
  const note = (warning: Error): void => void warnings.push(warning);
  beforeEach(() => {
    warnings = [];
    process.on('warning', note);
  });
  afterEach(() => {
    process.off('warning', note);
    expect(warnings.filter(({ name }) => name === 'AtollWarning')).toEqual([]);
  });
}

/** An update in a schema whose types the test does not have. */
export const write = (session: Session<Atoll>, type: string, id: string, fields: object) =>
  session.entities(type).update(id, fields as never);

/** Throws for an error status, so that a check cannot pass with a request that always fails after a write. */
export async function post(url: string, key: string, body: object = {}, headers: object = {}) {
  const response = await fetch(url, {
    method: 'POST',
    headers: { 'content-type': 'application/json', 'idempotency-key': key, ...headers },
    body: JSON.stringify(body),
  });
  if (!response.ok) throw new Error(`${response.status} ${await response.text()}`);
  return response;
}
