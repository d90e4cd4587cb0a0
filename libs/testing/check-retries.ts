import { randomUUID } from 'node:crypto';
import { pageSizeMax } from '@atoll/api/limits.js';
import type { RegionClient } from '@atoll/client/admin';
import { checkedOptions, pagesOf, retryCall } from '@atoll/client/internal';
import { canonicalText } from '@atoll/core/encoding/canonical-json.js';
import type { Json } from '@atoll/core/encoding/json.js';
import { parseJson } from '@atoll/core/encoding/parse-json.js';
import { messageOf } from '@atoll/core/errors.js';
import { originOf } from '@atoll/core/events/mutation-id.js';
import type {
  LaterWrites,
  WatchedWrite,
  WriteChoice,
  WriteControls,
} from '@atoll/devstack/regions/region-controls.js';
import { findDifferences } from './find-differences.js';

/** The options of `checkRetries`. */
export interface RetryCheck {
  /**
   * Writes the data that the request needs, and resets your fakes of other systems. It runs after each reset
   * of the regions.
   */
  readonly setUp?: () => unknown;
  /**
   * Makes one attempt of the request, with this idempotency key. It must end when the handler has ended. Its
   * result is compared as JSON; of a `Response`, the status and the body. Also return other effects, such as
   * the payments of a fake provider.
   */
  readonly request: (key: string) => unknown;
}

/**
 * A retry did not give the result of one run, or `checkRetries` could not test the request. The message says
 * why.
 */
export class RetryCheckFailed extends Error {
  override readonly name = 'RetryCheckFailed';
}

/** The regions in which the check runs. */
export interface CheckedRegions {
  readonly writes: WriteControls;
  /** The region whose data is compared. */
  readonly region: RegionClient;
  reset(): Promise<void>;
  converged(): Promise<void>;
}

/** What is compared between runs. */
type Outcome = Readonly<Partial<Record<'error' | 'result' | 'entities' | 'events', Json | undefined>>>;

interface Run {
  /** The writes of the first attempt. */
  readonly writes: readonly WatchedWrite[];
  readonly writesOfRetry: readonly WatchedWrite[];
  readonly outcome: Outcome;
}

type Attempt = Pick<Run, 'writes'> & ({ readonly result: Json | undefined } | { readonly error: unknown });

const differencesShownMax = 10;

/** See `TestAtoll.checkRetries`. */
export async function checkRetries(regions: CheckedRegions, given: RetryCheck): Promise<readonly string[]> {
  const { setUp = () => undefined, request } = checkedOptions(given, ['setUp', 'request']);
  if (typeof setUp !== 'function' || typeof request !== 'function')
    throw new TypeError('checkRetries: `request` and `setUp` must be functions');
  const runs = new Runs(regions, { setUp, request });
  const [first, second] = [await runs.undisturbed(), await runs.undisturbed()];
  const samples = [first.outcome, second.outcome];
  const writes = first.writes.filter(({ outcome }) => outcome === 'accepted');
  // Concurrent writes arrive in any order, so an id finds a write more reliably than its position.
  const hasSameId = ({ mutationId }: WatchedWrite): boolean =>
    mutationId !== null && second.writes.some((other) => other.mutationId === mutationId);
  if (!writes.some(({ changes }) => changes.length > 0))
    throw new RetryCheckFailed(
      `the request stored nothing, so there is no retry to check. It returned ${JSON.stringify(first.outcome.result)}. ` +
        'Check that `setUp` lets it succeed, that it uses `atoll.regions`, and that `request` waits for it.',
    );
  // Random ids of the set-up also change the mutation ids. So the retries must show whether the key is used.
  const isKeyUsed = writes.some(hasSameId);
  if (!isKeyUsed && writes.every(hasIdOfClient)) throw keyNotUsed(writes);
  const expectOneRun = async ({ outcome }: Run, fault: string): Promise<void> => {
    if (compare(samples, outcome).length === 0) return;
    // Two runs can have the same time by chance, for example in whole seconds.
    samples.push((await runs.undisturbed()).outcome);
    const differences = compare(samples, outcome);
    if (differences.length > 0) throw new RetryCheckFailed(describeFailure(fault, differences));
  };
  for (const [index, write] of writes.entries()) {
    const toLose = hasSameId(write) ? (write.mutationId as string) : write.position;
    const run = await runs.retried(toLose, 'fail');
    const lost = run.writes.find((one) => one.outcome === 'lost');
    const name = `write ${index + 1} of ${writes.length} (${nameOf(lost ?? write)})`;
    if (!lost)
      throw new RetryCheckFailed(
        `the request did not make ${name} again. Let \`setUp\` reset all state that it uses.`,
      );
    if (!isKeyUsed && isSentWithNewId(lost, run.writesOfRetry)) throw keyNotUsed([lost]);
    await expectOneRun(run, `The response to ${name} was lost`);
    // A write after the lost one, for example in `finally`, can also succeed.
    if (run.writes.some(({ outcome }) => outcome === 'blocked'))
      await expectOneRun(
        await runs.retried(toLose, 'succeed'),
        `The response to ${name} was lost, the later writes of that attempt were stored`,
      );
  }
  return writes.map(nameOf);
}

/** Without a key, a client makes an id that names a region. The key of the check gives no such ids. */
function hasIdOfClient({ mutationId }: WatchedWrite): boolean {
  return mutationId === null || originOf(mutationId) !== undefined;
}

function isSentWithNewId(write: WatchedWrite, retry: readonly WatchedWrite[]): boolean {
  const alike = retry.filter((other) => nameOf(other) === nameOf(write));
  return alike.length > 0 && alike.every(({ mutationId }) => mutationId !== write.mutationId);
}

function keyNotUsed(writes: readonly WatchedWrite[]): RetryCheckFailed {
  return new RetryCheckFailed(
    `the request does not use its idempotency key, so a retry writes again: ${writes.map(nameOf).join('; ')}. ` +
      'Pass the argument of `request` to the session of the handler, with the same user and content each time.',
  );
}

/** Each run begins with empty regions. All have the same key, so `newId` gives them the same ids. */
class Runs {
  private readonly key = randomUUID();

  constructor(
    private readonly regions: CheckedRegions,
    private readonly check: Required<RetryCheck>,
  ) {}

  async undisturbed(): Promise<Run> {
    await this.prepare();
    const attempt = await this.attempt();
    if ('error' in attempt)
      throw new RetryCheckFailed(`the request failed without any fault: ${messageOf(attempt.error)}`, {
        cause: attempt.error,
      });
    const { result, writes } = attempt;
    return { writes, writesOfRetry: [], outcome: await this.observe(result, writes) };
  }

  async retried(toLose: WriteChoice, later: LaterWrites): Promise<Run> {
    await this.prepare();
    const { writes } = await this.attempt(toLose, later);
    const retry = await this.attempt();
    const result = 'error' in retry ? undefined : retry.result;
    const executed = writes.filter(({ outcome }) => outcome !== 'blocked');
    const outcome = await this.observe(result, [...executed, ...retry.writes]);
    const error = 'error' in retry ? messageOf(retry.error) : undefined;
    return { writes, writesOfRetry: retry.writes, outcome: { ...outcome, error } };
  }

  private async prepare(): Promise<void> {
    await this.regions.reset();
    await this.check.setUp();
    await this.regions.converged();
  }

  private async attempt(toLose?: WriteChoice, later?: LaterWrites): Promise<Attempt> {
    const { regions, check, key } = this;
    await regions.writes.watchWrites(toLose, later);
    const ended = await (async () => ({ result: await jsonOfResult(await check.request(key)) }))().catch(
      (error: unknown) => ({ error }),
    );
    const writes = await regions.writes.stopWatching();
    await regions.converged();
    return { ...ended, writes };
  }

  private async observe(result: Json | undefined, writes: readonly WatchedWrite[]): Promise<Outcome> {
    const { region } = this.regions;
    return { result, entities: await readEntities(region), events: await readEvents(region, writes) };
  }
}

/** The values of all entities, by type and id. */
async function readEntities(region: RegionClient): Promise<Json | undefined> {
  const types = new Map<string, Map<string, unknown>>();
  for (const { name } of await retryCall(() => region.types())) {
    const values = new Map<string, unknown>();
    const pages = pagesOf((after) => retryCall(() => region.list(name, { after, limit: pageSizeMax })));
    for await (const { entities } of pages) for (const { id, value } of entities) values.set(id, value);
    types.set(name, values);
  }
  return jsonOf(types, ['escrowHere']);
}

/**
 * The named events of these writes, by entity. They are sorted, because concurrent writes have no fixed
 * order.
 */
async function readEvents(region: RegionClient, writes: readonly WatchedWrite[]): Promise<Json> {
  const ids = new Set(writes.map(({ mutationId }) => mutationId));
  const changes = writes.flatMap((write) => write.changes);
  const events: Record<string, Json> = {};
  for (const [name, entity] of new Map(changes.map(({ type, id }) => [`${type}/${id}`, { type, id }]))) {
    const named: string[] = [];
    const pages = pagesOf((after) => retryCall(() => region.history(entity, { after, limit: pageSizeMax })));
    for await (const { entries } of pages)
      for (const { event, mutationId } of entries)
        if (event && ids.has(mutationId)) named.push(canonicalText([event.name, event.data]));
    if (named.length > 0) events[name] = named.toSorted().map((text) => parseJson(text) as Json);
  }
  return events;
}

async function jsonOfResult(result: unknown): Promise<Json | undefined> {
  const responses = new Map<Response, Json>();
  // As JSON, each `Response` would be `{}`, and equal to any other.
  JSON.stringify(result, (_, value: unknown) => {
    if (value instanceof Response) responses.set(value, null);
    return plainOf(value);
  });
  for (const response of responses.keys())
    responses.set(response, { status: response.status, body: parseBody(await response.text()) });
  return jsonOf(result, ['escrowHere', 'replayed'], responses);
}

/** @param ignored properties that depend on the attempt, or on the moment of a read */
function jsonOf(value: unknown, ignored: readonly string[], replaced?: ReadonlyMap<unknown, Json>) {
  const text = JSON.stringify(value, (name, inner: unknown) =>
    ignored.includes(name) ? undefined : (replaced?.get(inner) ?? plainOf(inner)),
  ) as string | undefined;
  return text === undefined ? undefined : (parseJson(text) as Json);
}

/** Converts values whose content `JSON.stringify` would drop or reject. */
function plainOf(value: unknown): unknown {
  if (value instanceof Map) return Object.fromEntries(value);
  if (value instanceof Set) return [...value];
  // eslint-disable-next-line typescript/no-misused-spread -- only the own properties are compared
  if (value instanceof Error) return { ...value, message: value.message };
  return typeof value === 'bigint' ? String(value) : value;
}

function parseBody(text: string): Json {
  try {
    return parseJson(text) as Json;
  } catch {
    return text;
  }
}

function compare(samples: readonly Outcome[], actual: Outcome): readonly string[] {
  // No sample has an error. Its message is shown whole, because it ends with the remedy.
  const errors =
    actual.error === undefined ? [] : [`error: expected nothing, got ${JSON.stringify(actual.error)}`];
  const differences = (['result', 'entities', 'events'] as const).flatMap((part) =>
    findDifferences(
      part,
      samples.map((sample) => sample[part]),
      actual[part],
    ),
  );
  return [...errors, ...differences];
}

function nameOf({ changes }: WatchedWrite): string {
  const names = changes.map(
    ({ kind, type, id, fields }) =>
      `${kind} ${fields.length > 0 ? `${fields.join(' and ')} of ` : ''}${type}/${id}`,
  );
  return names.join(', ') || 'a transaction without changes';
}

function describeFailure(fault: string, differences: readonly string[]): string {
  const more = differences.length - differencesShownMax;
  return [
    `the request is not safe to repeat. ${fault}, and the retry did not end like a single run:`,
    ...differences.slice(0, differencesShownMax).map((line) => `  ${line}`),
    ...(more > 0 ? [`  and ${more} more`] : []),
    'See "Handlers that are safe to repeat" in docs/guides/writing.md.',
  ].join('\n');
}
