import { NoResponse } from '@atoll/client';
import type { RegionClient } from '@atoll/client/admin';
import type { EntityRef, FieldOperation, Json } from '@atoll/api/types.js';
import {
  entryField,
  type OperationLine,
  type Outcome,
  type Part,
} from '../consistency-checker/history-line.js';
import type { HistoryRecorder } from '../consistency-checker/history-recorder.js';
import type { WriteEnd } from './send-write.js';

/** Shared by all clients of a run. */
export interface Workload {
  readonly recorder: HistoryRecorder;
  readonly regions: ReadonlyMap<string, RegionClient>;
  /** Returns a new client number. */
  nextProcess(): number;
  /** How long a command is retried before its outcome counts as unknown. */
  readonly patienceMillis: number;
}

export function createWorkload(
  recorder: HistoryRecorder,
  regions: readonly RegionClient[],
  patienceMillis = 60_000,
): Workload {
  let processes = 0;
  return {
    recorder,
    regions: new Map(regions.map((client) => [client.region, client])),
    nextProcess: () => (processes += 1),
    patienceMillis,
  };
}

export function clientOf({ regions }: Workload, region: string): RegionClient {
  const client = regions.get(region);
  if (client === undefined) throw new Error(`the run has no region ${region}`);
  return client;
}

/** A change to send. */
export interface ChangeRequest {
  readonly entity: EntityRef;
  readonly operations: readonly FieldOperation[];
  readonly observed?: string;
  /** The mutation id of the command. Default: a new id of the region that it is sent to. */
  readonly mutationId?: string;
  readonly ifNoneMatch?: '*';
}

export interface WriteRecord {
  readonly process: number;
  readonly sessionName: string | null;
  /** The consistency level. Default: `eventual`. */
  readonly consistency?: string;
  readonly acks?: string;
  readonly maxWaitMillis?: number | null;
  readonly region: string;
  readonly parts: readonly Part[];
  readonly mutationId: string;
  readonly invoked: string;
  readonly end: WriteEnd;
}

/** Records one line per command, however often it was sent. */
export function recordWrite(workload: Workload, ended: WriteRecord): OperationLine {
  const { process, sessionName, region, parts, mutationId, invoked, end, consistency, acks } = ended;
  const [first] = parts;
  if (first === undefined) throw new Error('a write has at least one operation');
  const single = parts.length === 1;
  const outcome: Outcome = end.kind;
  return workload.recorder.operation({
    process,
    session: sessionName,
    region: end.kind === 'ok' ? end.write.region : region,
    kind: single ? first.kind : 'txn',
    type: first.type,
    id: first.id,
    field: single ? first.field : null,
    input: single ? first.input : null,
    output: single ? outputOf(first.kind, end) : null,
    ...(single ? {} : { parts }),
    outcome,
    ...(end.kind === 'ok' ? {} : { error: errorCode(end.error) }),
    invoked,
    completed: end.kind === 'unknown' ? null : workload.recorder.nanoseconds(),
    maxWaitMillis: ended.maxWaitMillis ?? null,
    ...(consistency === undefined ? {} : { consistency }),
    ...(acks === undefined ? {} : { acks }),
    mutationId,
    dot: end.kind === 'ok' ? end.write.dot : null,
    ...(end.kind === 'ok' ? { seen: end.write.seen, ...epochOf(end.write) } : {}),
  });
}

/** Errors that mean: the condition does not hold. */
const deniedCodes: ReadonlySet<string> = new Set(['precondition_failed', 'insufficient_escrow']);

/** True if the condition of the operation did not hold. */
export function wasDenied(end: WriteEnd): boolean {
  return end.kind === 'fail' && deniedCodes.has(errorCode(end.error));
}

/**
 * Conditional operations return whether they took effect. If the condition did not hold, the outcome is
 * `fail` and the output `false`.
 */
function outputOf(kind: Part['kind'], end: WriteEnd): Json {
  if (kind !== 'cas' && kind !== 'spend') return null;
  if (end.kind === 'ok') return true;
  return wasDenied(end) ? false : null;
}

/** The public error code; `no_answer` without a response. */
export function errorCode(error: Error): string {
  return error instanceof NoResponse || !('code' in error) ? 'no_answer' : String(error.code);
}

/** Epoch of the leader that answered a strong operation. */
export function epochOf({ epoch }: { readonly epoch?: string | undefined }): { readonly epoch?: string } {
  return epoch === undefined ? {} : { epoch };
}

/** Converts an operation to its form in a history. */
export function partOf(entity: EntityRef, operation: FieldOperation): Part {
  const { field, op } = operation;
  const part = (kind: Part['kind'], input: Json | undefined): Part => ({
    kind,
    ...entity,
    field,
    input: input ?? null,
    output: null,
  });
  switch (op) {
    case 'increment':
      return part('increment', operation['by']);
    case 'spend':
      return part('spend', operation['by']);
    case 'transfer':
      return part('transfer', { to: operation['to'] ?? null, by: operation['by'] ?? null });
    case 'add':
      return part('add', operation['element']);
    case 'remove':
      return part('remove', operation['element'] ?? operation['key']);
    case 'enable':
    case 'disable':
      return part('write', op === 'enable');
    case 'advance':
      return part('write', operation['to']);
    case 'splice':
    case 'update':
      return part(
        'write',
        operation['update'] ?? [operation['index'] ?? 0, operation['delete'] ?? 0, operation['insert'] ?? ''],
      );
    case 'at': {
      const inner = operation['then'] as FieldOperation;
      const innerPart = partOf(entity, { ...inner, field });
      return { ...innerPart, field: entryField(field, String(operation['key'])) };
    }
    default:
      return part('write', operation['value']);
  }
}
