import { execFile } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import type { ServerResponse } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { rolldown } from 'rolldown';
import { afterAll, afterEach, beforeAll, expect } from 'vitest';
import { connectAtoll, type AtollClient, type Session } from '@atoll/client';
import type { LiveRules } from '@atoll/nestjs';
import { startAtoll, type TestAtoll } from '@atoll/testing';
import { startBrowserService, type BrowserService } from '../live/browser-service.js';
import { compiledModule, repositoryRoot } from '../../paths.js';
import type schema from './schema.js';

type Schema = typeof schema;

const startMillisMax = 300_000;
const config = compiledModule('api/offline/schema.js');

/** What the tests need of a tab, in Playwright and in Puppeteer. */
export interface Tab {
  evaluate(code: string): Promise<unknown>;
}

/** The service of `schema.ts` on regions in memory. Its page also loads offline, as with a service worker. */
export class FieldService {
  /** The ids that the rule `read` rejects, and the teams that the rule `query` rejects. */
  readonly denied = new Set<string>();
  /** The creation of these jobs gets no response. */
  readonly stuck = new Set<string>();
  /** `hanging`: requests to save never arrive. `one-way`: their responses are lost. */
  private network: 'online' | 'offline' | 'hanging' | 'one-way' = 'online';
  private readonly responses = new Set<ServerResponse>();
  private client: AtollClient<Schema> | undefined;
  private running: { readonly atoll: TestAtoll<Schema, 'us'>; readonly service: BrowserService } | undefined;

  /** For the tests of one file. */
  constructor() {
    beforeAll(() => this.start(), startMillisMax);
    afterEach(() => {
      this.setNetwork('online');
      this.denied.clear();
      this.stuck.clear();
    });
    afterAll(async () => {
      await this.running?.service.app.close();
      this.client?.close();
      await this.running?.atoll.stop();
    });
  }

  get url(): string {
    return this.running!.service.url;
  }

  get atoll(): TestAtoll<Schema, 'us'> {
    return this.running!.atoll;
  }

  /** A session of another user. */
  get office(): Session<Schema> {
    return this.client!.session();
  }

  setNetwork(network: FieldService['network']): void {
    this.network = network;
    for (const response of this.responses) response.destroy();
  }

  private async start(): Promise<void> {
    const atoll = await startAtoll<Schema, 'us'>({ config, regions: ['us'], servers: false });
    this.client = connectAtoll<Schema>(atoll.only('us'));
    const html = `<!doctype html><meta charset="utf-8"><link rel="icon" href="data:,"><body>Jobs<script>
      window.schemaFile = ${await writeSchemaFile()};${await bundlePage()}</script>`;
    const service = await startBrowserService<Schema>({
      ...atoll.only('us'),
      connectMillis: 30_000,
      rules: this.rules(),
      middleware: (request, response, next) => {
        if (request.method === 'GET') return response.setHeader('content-type', 'text/html').end(html);
        if (this.network === 'offline') return response.destroy();
        this.responses.add(response.once('close', () => this.responses.delete(response)));
        if (request.url !== '/live/sync') return next();
        if (this.network === 'one-way') response.end = (() => response) as never;
        return this.network === 'hanging' || next();
      },
    });
    this.running = { atoll, service };
  }

  private rules(): LiveRules<Schema> {
    const allow = (): true => true;
    const read = ({ id }: { readonly id: string }): boolean => !this.denied.has(id);
    return {
      job: {
        read,
        delete: allow,
        query: ({ where }) => !this.denied.has(String(where.team)),
        change: ({ id, operation }) => {
          if (this.stuck.has(id)) throw new Error('the rule has failed');
          return !('value' in operation && operation.value === 'forbidden') || 'This is forbidden.';
        },
      },
      comment: {
        read,
        query: allow,
        change: async ({ id, operation }) => {
          const job =
            operation.field === 'job' && 'value' in operation ? operation.value : /(.+):/.exec(id)?.[1];
          return !job || (await this.office.job.read(job)).value !== null || 'There is no such job.';
        },
      },
      order: { read, change: allow },
      item: { read, change: allow },
    };
  }
}

/** Waits until the source, which is JavaScript, shows this. */
export async function shows(tab: Tab, source: string, expected: object): Promise<void> {
  await expect.poll(() => tab.evaluate(`show(${source})`)).toMatchObject(expected);
}

/** The rows of a list, for `shows`. */
export function rows(...ids: readonly string[]): object {
  return { rows: ids.map((id) => ({ id })) };
}

/** Waits until the browser has stored this string, or no longer has it. */
export async function stores(tab: Tab, text: string, isStored = true): Promise<void> {
  await expect.poll(async () => String(await tab.evaluate('stored()')).includes(text)).toBe(isStored);
}

async function bundlePage(): Promise<string> {
  const input = join(repositoryRoot, 'test/api/offline/page.js');
  const bundle = await rolldown({ input, platform: 'browser' });
  const { output } = await bundle.generate({ format: 'iife' });
  await bundle.close();
  return output[0].code;
}

async function writeSchemaFile(): Promise<string> {
  const directory = mkdtempSync(join(tmpdir(), 'atoll-browser-file-'));
  const out = join(directory, 'live-schema.json');
  const args = ['bin/atoll.js', 'schema', 'browser', config, '--types', 'job,comment', '--out', out];
  await promisify(execFile)(process.execPath, args, { cwd: repositoryRoot });
  const text = readFileSync(out, 'utf8');
  rmSync(directory, { recursive: true });
  return text;
}
