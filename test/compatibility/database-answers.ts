/** Asks a region for everything that a user can get from its database, over HTTP, SQL and Kafka. */
import type { ResponseOf } from '@atoll/api/operations.js';
import type { Topology } from '@atoll/client/admin';
import type { Command } from '@atoll/engine/ports/commands.js';
import type { RegionProcess } from '@atoll/engine/region/region-process.js';
import { execute } from '../integration/own-database.js';
import { untilNone } from '../integration/retention/pass-days.js';
import { annotatedCommand, byTag, like, update, wait, writeEachField } from './example-data.js';

export interface Database {
  /** The URL of the region's HTTP API. */
  readonly base: string;
  /** The URL of its Postgres database. */
  readonly url: string;
  readonly process: RegionProcess;
  /** The records on the public topic of a type. */
  published(type: string): unknown;
}

/**
 * The answer to each question, in the order of asking. A question is `GET PATH`, `POST PATH JSON`,
 * `SQL STATEMENT`, `TOPIC TYPE`, `STATUS FIELD` or `RETRY COMMAND`.
 */
export type Answers = Readonly<Record<string, unknown>>;

/** These describe the running process, or are opaque tokens. `records.spec.ts` checks the tokens. */
const notFromDatabase: ReadonlySet<string> = new Set(['leaderless', 'position', 'session', 'stalenessMs']);
/** The wording of an error can change. Its code cannot. */
const wording: ReadonlySet<string> = new Set(['detail', 'errors', 'requestId', 'title']);

function keepLasting(this: object, key: string, value: unknown): unknown {
  if (notFromDatabase.has(key) || ('retryable' in this && wording.has(key))) return undefined;
  // By name, because `schema.ts` can gain types.
  if (key === 'types') return Object.fromEntries((value as { type: string }[]).map((one) => [one.type, one]));
  return value;
}

async function send({ base, url, process, published }: Database, question: string): Promise<unknown> {
  const [, method = '', rest = ''] = /^(\S+) (.*)$/.exec(question) ?? [];
  if (method === 'SQL') return execute(`${url}?options=-c%20atoll.max_staleness%3Dany`, rest);
  if (method === 'TOPIC') {
    await untilNone([url], 'select from atoll.outbox');
    return published(rest) ?? [];
  }
  // Most of the status describes the process. A warning about a field comes from the catalog.
  if (method === 'STATUS') {
    const status = (await (await fetch(`${base}/v1/admin/topology`)).json()) as Topology;
    const { actor, pending, quarantined, forks, stoppedStreams, indexes, problems } = status;
    const warnsOfField = problems.some(({ problem }) => problem.includes(rest));
    const ready = Object.fromEntries(indexes.map((index) => [`${index.type}.${index.name}`, index.ready]));
    return { actor, pending, quarantined, forks, stoppedStreams, indexes: ready, warnsOfField };
  }
  // A mutation id belongs to its caller. Most writes of the dumps have none, and each HTTP request has one.
  if (method === 'RETRY')
    return process.commands.handle(JSON.parse(rest) as Command, wait).then(
      ({ dot, replayed }) => ({ dot, replayed }),
      ({ code }: { readonly code?: string }) => ({ code }),
    );
  const [, path = '', body = null] = /^(\S+)(?: (.*))?$/.exec(rest) ?? [];
  const headers = { 'atoll-consistency': 'eventual', ...(body && { 'content-type': 'application/json' }) };
  const sent = body && path === '/v1/batch' ? asRestore(body) : body;
  return (await fetch(base + path, { method, headers, body: sent })).json();
}

/** The batch also writes deleted entities, and only a restore brings back those whose delete wins. */
function asRestore(batch: string): string {
  const { changes } = JSON.parse(batch) as { readonly changes: readonly object[] };
  return JSON.stringify({ changes: changes.map((change) => ({ ...change, restoring: true })) });
}

async function ask(database: Database, question: string): Promise<unknown> {
  return JSON.parse(JSON.stringify(await send(database, question), keepLasting));
}

/** Repeats the recorded questions, so that a later version cannot leave one out. */
export async function askAgain(database: Database, recorded: Answers): Promise<Answers> {
  const answers: Record<string, unknown> = {};
  for (const question of Object.keys(recorded)) answers[question] = await ask(database, question);
  return answers;
}

/** Follows the answers from the types to each entity and each event. It writes only after all reads. */
export async function recordAnswers(database: Database): Promise<Answers> {
  const answers: Record<string, unknown> = {};
  const record = async (route: string, body?: object): Promise<unknown> => {
    const question = body ? `${route} ${JSON.stringify(body)}` : route;
    return (answers[question] = await ask(database, question));
  };

  await record('TOPIC item');
  for (const subject of ['quarantine', 'discarded', 'voters', 'types'])
    await record(`GET /v1/admin/${subject}`);
  await record('STATUS draft.rank');
  await record('POST /v1/admin/region/remove', { region: 'ap', dryRun: true });
  for (const path of ['?state=open', '?state=past', '?decision=user', '/summary'])
    await record(`GET /v1/conflicts${path}`);
  await record('POST /v1/entities/item/query', { ...byTag, limit: 100, count: true, withPositions: true });
  await record('POST /v1/entities/shift/query', { index: 'byTime', range: { lte: '2026-05-01T00:00:00Z' } });
  for (const type of ['item', 'account'])
    await record(`POST /v1/entities/${type}/query`, { index: 'all', totals: true, limit: 0 });
  await record(`SQL select atoll_data.ids('item', 'byTag', '["kept"]')`);
  await record('SQL select * from atoll.unapplied_event_view order by shard, actor, seq');

  const entities = (await execute(
    database.url,
    `select type, id from atoll.entity where type not like 'atoll.%'
     union select entity_type, entity_id from atoll.unapplied_event order by 1, 2`,
  )) as readonly { readonly type: string; readonly id: string }[];
  for (const type of new Set(entities.map((entity) => entity.type))) {
    for (const query of ['', '?deleted=true&removed=true']) await record(`GET /v1/entities/${type}${query}`);
    await record(`POST /v1/entities/${type}/changed`, { since: '2000-01-01T00:00:00Z' });
    await record(`SQL select * from atoll_data.${type} order by id collate "C"`);
  }

  const retries = [annotatedCommand];
  for (const { type, id } of entities) {
    const path = `/v1/entities/${type}/${id}`;
    await record(`GET ${path}`);
    await record(`GET /v1/admin/erasures?type=${type}&id=${id}`);
    if (hasEachField(type)) await record(`POST /v1/entities/${type}/get`, { ids: [id], texts: { body: '' } });
    const history = (await record(`GET ${path}/history?limit=100`)) as ResponseOf<'GetHistory'>;
    for (const { dot, mutationId, caller } of history.entries) {
      await record(`GET ${path}/point-in-time?before=${dot}`);
      await record(`GET /v1/writes/${mutationId}`);
      if (type === 'item' && caller === null) retries.push({ ...update(`item/${id}`, like), mutationId });
    }
  }

  // The retry of a like is replayed. With the mutation id of any other write, a like is rejected.
  for (const command of retries) await record('RETRY', command);

  // A read shows the stored value. Only a write shows whether the state behind that value is readable. It
  // leaves out `slot`, where it would have to name the siblings that it replaces.
  const operations = writeEachField('third', 3).filter(({ field }) => field !== 'slot');
  const changes = entities
    .filter(({ type }) => hasEachField(type))
    .map((entity) => ({ ...entity, operations }));
  const spend = { type: 'stock', id: '1', operations: [{ field: 'units', op: 'spend', by: 1 }] };
  const write = `POST /v1/batch ${JSON.stringify({ changes: [...changes, spend] })}`;
  const { outcomes } = (await ask(database, write)) as { readonly outcomes: readonly { ok: boolean }[] };
  // Without the dots, which differ if a later version stores an event of its own at its start.
  answers[write] = { outcomes: outcomes.map(({ ok }) => ({ ok })) };
  for (const type of ['item', 'archive', 'stock'])
    await record(`SQL select id, value from atoll_data.${type} order by id collate "C"`);
  return answers;
}

function hasEachField(type: string): boolean {
  return type === 'item' || type === 'archive';
}
