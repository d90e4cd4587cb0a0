import { newMutationId, NoResponse, RequestRejected } from '@atoll/client';
import type { RegionClient } from '@atoll/client/admin';
import { retryCall } from '@atoll/client/internal';
import type { EntityRead, EntityRef, Json, WriteResult } from '@atoll/api/types.js';
import type { OperationLine, Part } from '../consistency-checker/history-line.js';
import { sendWrite, type WriteEnd } from './send-write.js';
import {
  clientOf,
  epochOf,
  errorCode,
  recordWrite,
  partOf,
  type ChangeRequest,
  type Workload,
} from './workload.js';

/** Options for all operations of a client. */
export interface ClientOptions {
  /** Pass the session token from each operation to the next. */
  readonly session?: boolean;
  /** `Atoll-Consistency` of reads. */
  readonly consistency?: string;
  /** `Atoll-Acks` of writes. */
  readonly acks?: string;
  readonly maxWaitMillis?: number;
  /** How long a write is retried. Default: that of the workload. */
  readonly patienceMillis?: number;
  /** Failed attempts of a write in one region before the next region gets it. Default 3. */
  readonly triesPerRegion?: number;
}

/** A field to read. */
export interface FieldRead {
  readonly field: string;
  /** Extracts the recorded output from the entity's value. */
  readonly take: (value: Json) => Json;
}

/** A conditional write of a register. */
interface CompareAndSet {
  readonly entity: EntityRef;
  readonly field: string;
  readonly expected: Json;
  readonly value: Json;
  /** Version of the entity that had the expected value. */
  readonly version: string;
}

/** Sends one operation at a time and records each as a line of the history. */
export interface SequentialClient {
  /**
   * Number of the client. It changes after an operation of unknown outcome, which may still be in progress.
   */
  process(): number;
  /** Current session token. */
  token(): string | undefined;
  /** Sends a change until its outcome is known, to `others` if `region` fails. Recorded as one line. */
  change(region: string, wanted: ChangeRequest, others?: readonly string[]): Promise<RecordedWrite>;
  /**
   * One atomic change of several strong entities. Entity, dot and version vector of the line are those of the
   * first one.
   */
  changeTogether(
    region: string,
    changes: readonly Pick<ChangeRequest, 'entity' | 'operations'>[],
    others?: readonly string[],
  ): Promise<RecordedWrite>;
  remove(region: string, entity: EntityRef): Promise<RecordedWrite>;
  /** Compare-and-set, by the version of the entity. */
  compareAndSet(region: string, wanted: CompareAndSet, others?: readonly string[]): Promise<RecordedWrite>;
  /**
   * Retries the read until it succeeds.
   *
   * @throws RequestRejected, NoResponse at the deadline
   */
  read(region: string, entity: EntityRef, field: string, take: (value: Json) => Json): Promise<Json>;
  /** Reads once. Errors are recorded too. */
  readFields(region: string, entity: EntityRef, wanted: readonly FieldRead[]): Promise<RecordedRead>;
  /** Reads one field of several entities of a type in one request, once. */
  readEntities(
    region: string,
    type: string,
    ids: readonly string[],
    wanted: FieldRead,
  ): Promise<OperationLine>;
}

interface RecordedWrite {
  readonly line: OperationLine;
  readonly end: WriteEnd;
  readonly mutationId: string;
}

interface RecordedRead {
  readonly line: OperationLine;
  /** `undefined` after an error. */
  readonly answer: EntityRead | undefined;
}

/** Creates a client with a new number. */
export function startClient(workload: Workload, options: ClientOptions = {}): SequentialClient {
  return new RecordingClient(workload, options);
}

class RecordingClient implements SequentialClient {
  private processNumber: number;
  private sessionToken: string | undefined;
  private readonly sessionName: string | null;
  private readonly consistency: string;

  constructor(
    private readonly workload: Workload,
    private readonly options: ClientOptions,
  ) {
    this.processNumber = workload.nextProcess();
    this.sessionName = options.session === true ? `s${this.processNumber}` : null;
    this.consistency = options.consistency ?? (options.session === true ? 'session' : 'eventual');
  }

  process(): number {
    return this.processNumber;
  }

  token(): string | undefined {
    return this.sessionToken;
  }

  change(region: string, wanted: ChangeRequest, others?: readonly string[]): Promise<RecordedWrite> {
    const { entity, operations, observed, ifNoneMatch, mutationId = newMutationId(region) } = wanted;
    const body = { operations, ...(observed === undefined ? {} : { observed }) };
    const parts = operations.map((operation) => partOf(entity, operation));
    const send = (client: RegionClient): Promise<WriteResult> =>
      client.change(entity, body, {
        ...this.writeOptions(),
        mutationId,
        ...(ifNoneMatch && { ifNoneMatch }),
      });
    return this.write(region, { parts, mutationId, send, others });
  }

  changeTogether(
    region: string,
    changes: readonly Pick<ChangeRequest, 'entity' | 'operations'>[],
    others?: readonly string[],
  ): Promise<RecordedWrite> {
    const mutationId = newMutationId(region);
    const parts = changes.flatMap(({ entity, operations }) => operations.map((one) => partOf(entity, one)));
    const body = changes.map(({ entity, operations }) => ({ ...entity, operations }));
    const send = async (client: RegionClient): Promise<WriteResult> => {
      const { changes: done, ...whole } = await client.transact(body, {
        ...this.writeOptions(),
        mutationId,
      });
      const [first] = done;
      if (first === undefined) throw new Error('an atomic change needs at least one entity');
      return { ...whole, ...first };
    };
    return this.write(region, { parts, mutationId, send, others });
  }

  remove(region: string, entity: EntityRef): Promise<RecordedWrite> {
    const mutationId = newMutationId(region);
    const parts: readonly Part[] = [{ kind: 'write', ...entity, field: '*', input: null, output: null }];
    const send = (client: RegionClient): Promise<WriteResult> =>
      client.remove(entity, { ...this.writeOptions(), mutationId });
    return this.write(region, { parts, mutationId, send });
  }

  compareAndSet(region: string, wanted: CompareAndSet, others?: readonly string[]): Promise<RecordedWrite> {
    const { entity, field, expected, value, version } = wanted;
    const mutationId = newMutationId(region);
    const input = { expected, value };
    const parts: readonly Part[] = [{ kind: 'cas', ...entity, field, input, output: null }];
    const body = { operations: [{ field, op: 'set', value }] };
    const send = (client: RegionClient): Promise<WriteResult> =>
      client.change(entity, body, { ...this.writeOptions(), mutationId, ifMatch: version });
    return this.write(region, { parts, mutationId, send, others });
  }

  async read(region: string, entity: EntityRef, field: string, take: (value: Json) => Json): Promise<Json> {
    const invoked = this.workload.recorder.nanoseconds();
    const client = clientOf(this.workload, region);
    const answer = await retryCall(() => client.read(entity, this.readOptions()), {
      timeoutMillis: this.workload.patienceMillis,
    });
    const { line } = this.recordRead({ region, entity, wanted: [{ field, take }], invoked }, answer);
    return line.output;
  }

  async readFields(region: string, entity: EntityRef, wanted: readonly FieldRead[]): Promise<RecordedRead> {
    const invoked = this.workload.recorder.nanoseconds();
    const client = clientOf(this.workload, region);
    try {
      return this.recordRead(
        { region, entity, wanted, invoked },
        await client.read(entity, this.readOptions()),
      );
    } catch (error) {
      if (!(error instanceof RequestRejected || error instanceof NoResponse)) throw error;
      const parts = wanted.map(({ field }): Part => readPart(entity, field, null));
      const line = this.workload.recorder.operation({
        ...this.readLine(region, entity, parts, invoked),
        outcome: 'fail',
        error: errorCode(error),
        completed: this.workload.recorder.nanoseconds(),
      });
      return { line, answer: undefined };
    }
  }

  async readEntities(
    region: string,
    type: string,
    ids: readonly string[],
    { field, take }: FieldRead,
  ): Promise<OperationLine> {
    const { recorder } = this.workload;
    const entities = ids.map((id) => ({ type, id }));
    const [first = { type, id: '' }] = entities;
    const invoked = recorder.nanoseconds();
    const line = (outputs: readonly Json[]) => {
      const parts = entities.map((entity, at) => readPart(entity, field, outputs[at] ?? null));
      return this.readLine(region, first, parts, invoked);
    };
    try {
      const client = clientOf(this.workload, region);
      const { entities: found, session } = await client.readMany(type, ids, this.readOptions());
      this.absorb(session);
      const completed = recorder.nanoseconds();
      // They share a partition key, and so a leader.
      const details = { outcome: 'ok', completed, ...epochOf(found[0] ?? {}) } as const;
      return recorder.operation({ ...line(found.map(({ value }) => take(value))), ...details });
    } catch (error) {
      if (!(error instanceof RequestRejected || error instanceof NoResponse)) throw error;
      const rejected = {
        outcome: 'fail',
        error: errorCode(error),
        completed: recorder.nanoseconds(),
      } as const;
      return recorder.operation({ ...line([]), ...rejected });
    }
  }

  private recordRead(
    options: {
      readonly region: string;
      readonly entity: EntityRef;
      readonly wanted: readonly FieldRead[];
      readonly invoked: string;
    },
    answer: EntityRead,
  ): RecordedRead {
    const { entity, wanted, invoked } = options;
    this.absorb(answer.session);
    const parts = wanted.map(({ field, take }) => readPart(entity, field, take(answer.value)));
    const line = this.workload.recorder.operation({
      ...this.readLine(answer.region || options.region, entity, parts, invoked),
      outcome: 'ok',
      completed: this.workload.recorder.nanoseconds(),
      stalenessMillis: answer.stalenessMs,
      seen: answer.seen,
      ...epochOf(answer),
    });
    return { line, answer };
  }

  private readLine(region: string, entity: EntityRef, parts: readonly Part[], invoked: string) {
    const [first] = parts;
    if (first === undefined) throw new Error('a read needs at least one field');
    const single = parts.length === 1;
    return {
      process: this.processNumber,
      session: this.sessionName,
      region,
      ...entity,
      invoked,
      input: null,
      kind: single ? ('read' as const) : ('txn' as const),
      field: single ? first.field : null,
      output: single ? first.output : null,
      ...(single ? {} : { parts }),
      consistency: this.consistency,
      maxWaitMillis: this.options.maxWaitMillis ?? null,
      mutationId: null,
      dot: null,
    };
  }

  private async write(
    region: string,
    wanted: {
      readonly parts: readonly Part[];
      readonly mutationId: string;
      readonly send: (client: RegionClient) => Promise<WriteResult>;
      readonly others?: readonly string[] | undefined;
    },
  ): Promise<RecordedWrite> {
    const { parts, mutationId, send, others = [] } = wanted;
    const { workload, options } = this;
    const invoked = workload.recorder.nanoseconds();
    const clients = [region, ...others].map((name) => clientOf(workload, name));
    const { patienceMillis = workload.patienceMillis, triesPerRegion } = options;
    const end = await sendWrite(clients, send, { timeoutMillis: patienceMillis, triesPerRegion });
    if (end.kind === 'ok') this.absorb(end.write.session);
    const line = recordWrite(workload, {
      process: this.processNumber,
      sessionName: this.sessionName,
      region,
      parts,
      mutationId,
      invoked,
      end,
      consistency: this.consistency,
      ...(options.acks === undefined ? {} : { acks: options.acks }),
      ...(options.maxWaitMillis === undefined ? {} : { maxWaitMillis: options.maxWaitMillis }),
    });
    // It may still take effect, so the following operations get a new client number.
    if (end.kind === 'unknown') this.processNumber = workload.nextProcess();
    return { line, end, mutationId };
  }

  private absorb(issued: string): void {
    if (this.sessionName !== null && issued !== '') this.sessionToken = issued;
  }

  private readOptions() {
    const { consistency, maxWaitMillis } = this.options;
    return {
      ...(this.sessionToken === undefined ? {} : { session: this.sessionToken }),
      ...(consistency === undefined ? {} : { consistency }),
      ...(maxWaitMillis === undefined ? {} : { maxWaitMillis }),
    };
  }

  /** The options of a write. Of the read levels only `causal` applies to writes. */
  private writeOptions() {
    const { consistency, acks, maxWaitMillis } = this.options;
    return {
      ...(this.sessionToken === undefined ? {} : { session: this.sessionToken }),
      ...(consistency === 'causal' ? { consistency } : {}),
      ...(acks === undefined ? {} : { acks }),
      ...(maxWaitMillis === undefined ? {} : { maxWaitMillis }),
    };
  }
}

function readPart(entity: EntityRef, field: string, output: Json): Part {
  return { kind: 'read', ...entity, field, input: null, output };
}
