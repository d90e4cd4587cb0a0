import { problem } from '@atoll/api/operations/common.js';
import type { InvalidRequest } from './invalid-requests.js';

export interface TestResponse {
  readonly status: number;
  readonly headers: Headers;
  // eslint-disable-next-line @typescript-eslint/no-explicit-any -- tests read responses of any shape
  readonly body: any;
}

const responseMillisMax = 20_000;

/** Sends an HTTP request without the client library. */
export async function sendRequest(
  base: string,
  { method = 'POST', url, headers = {}, body }: Omit<InvalidRequest, 'name' | 'code'>,
): Promise<TestResponse> {
  // The limit must use the same clock as the region, and the fast clock does not replace
  // `AbortSignal.timeout`. On a busy machine, a wait of 15 s on that clock can take longer in real time.
  const late = new AbortController();
  const limit = setTimeout(() => late.abort(new Error(`no response to ${method} ${url}`)), responseMillisMax);
  try {
    const response = await fetch(`${base}${url}`, {
      method,
      headers: { ...(body === undefined ? {} : { 'content-type': 'application/json' }), ...headers },
      ...(body === undefined ? {} : { body: typeof body === 'string' ? body : new Uint8Array(body) }),
      signal: late.signal,
    });
    const text = await response.text();
    const isJson = /[/+]json/.test(response.headers.get('content-type') ?? '');
    return { status: response.status, headers: response.headers, body: isJson ? JSON.parse(text) : text };
  } finally {
    clearTimeout(limit);
  }
}

/** The properties of a problem that not every problem has. */
export function furtherPropertiesOf(body: object): readonly string[] {
  return Object.keys(body).filter((name) => !(name in problem.shape));
}

/** Entities and cursors of a region as one text, for comparisons. It does not include the staleness. */
export async function stateOf(
  base: string,
  types: readonly string[],
  headers: Readonly<Record<string, string>> = {},
): Promise<string> {
  const shown: unknown[] = [];
  for (const type of types) {
    const { body } = await sendRequest(base, {
      method: 'GET',
      url: `/v1/entities/${type}?limit=1000`,
      headers,
    });
    shown.push(body.entities.map(({ stalenessMs: _age, ...rest }: Record<string, unknown>) => rest));
  }
  const { body } = await sendRequest(base, { method: 'GET', url: '/v1/admin/shards', headers });
  const cursors = body.shards.map(({ shard, cursors: ofShard }: { shard: number; cursors: unknown }) => [
    shard,
    ofShard,
  ]);
  return JSON.stringify([shown, cursors]);
}
