import { randomUUID } from 'node:crypto';
import type { Metadata, ServerWritableStream } from '@grpc/grpc-js';
import { Controller, Inject } from '@nestjs/common';
import { GrpcMethod } from '@nestjs/microservices';
import { Observable } from 'rxjs';
import {
  batchBodyBytesMax,
  batchChangesMax,
  bodyBytesMax,
  feedStallMillisMax,
  jsonValuesMax,
} from '@atoll/api/limits.js';
import { OperatingError } from '@atoll/core/errors.js';
import type { RunningFeed } from '@atoll/engine/feed/change-feeds.js';
import type { RegionApi } from '../operations/region-api.js';
import { readCall } from '../operations/call.js';
import { REGION_API } from '../injection-tokens.js';
import { admitBody } from './access-rules.js';
import { GrpcCallHandler, type GrpcCall } from './call-handler.js';
import { FeedWriter } from './feed-writer.js';
import {
  checkCount,
  conflictMessage,
  entityMessage,
  historyMessage,
  changeNotificationMessage,
  readJsonField,
  readOperations,
  type OperationMessage,
} from './messages.js';

interface EntityRequest {
  readonly type: string;
  readonly id: string;
}

interface ChangeMessage extends EntityRequest {
  readonly operations: readonly OperationMessage[];
  readonly observed?: string;
  readonly note?: string;
}

interface QueryMessage {
  readonly type: string;
  readonly whereJson?: string;
  readonly rangeJson?: string;
}

function readChanges(changes: readonly ChangeMessage[]): object[] {
  checkCount(changes, batchChangesMax, '/changes');
  const budget = { left: jsonValuesMax };
  return changes.map(({ operations, ...change }, index) => ({
    ...change,
    operations: readOperations(operations, `/changes/${index}/operations`, budget),
  }));
}

function checkSize(changes: readonly ChangeMessage[], bytesMax: number, what: string): void {
  const texts = changes.flatMap(({ operations }) => operations.map(({ argumentsJson }) => argumentsJson));
  const bytes = texts.reduce((sum, text) => sum + Buffer.byteLength(text), 0);
  if (bytes > bytesMax) throw new OperatingError('too_large', `${what} may have ${bytesMax} bytes.`);
}

/** The service `atoll.v1.Atoll`. */
@Controller()
export class AtollGrpcController {
  constructor(
    @Inject(REGION_API) private readonly api: RegionApi,
    private readonly calls: GrpcCallHandler,
  ) {}

  @GrpcMethod('Atoll')
  getCaller(_request: object, metadata: Metadata, call: GrpcCall) {
    return this.calls.unary(metadata, call, async (context) =>
      this.api.handlers.GetCaller(readCall('GetCaller', context, {})),
    );
  }

  @GrpcMethod('Atoll')
  describeTypes(_request: object, metadata: Metadata, call: GrpcCall) {
    return this.calls.unary(metadata, call, async (context) => {
      const { body } = await this.api.handlers.DescribeTypes(readCall('DescribeTypes', context, {}));
      const types = body.types.map(({ fields, indexes, ...type }) => ({
        ...type,
        fieldsJson: JSON.stringify(fields),
        indexesJson: JSON.stringify(indexes),
      }));
      return { body: { ...body, types } };
    });
  }

  @GrpcMethod('Atoll')
  getEntity(request: EntityRequest, metadata: Metadata, call: GrpcCall) {
    return this.calls.unary(metadata, call, async (context) => {
      const { body, ...rest } = await this.api.handlers.GetEntity(
        readCall('GetEntity', context, { path: request }),
      );
      return { ...rest, body: entityMessage(body) };
    });
  }

  @GrpcMethod('Atoll')
  listEntities(
    { type, ...page }: { readonly type: string; readonly after?: string; readonly limit?: number },
    metadata: Metadata,
    call: GrpcCall,
  ) {
    return this.calls.unary(metadata, call, async (context) => {
      const { body, ...rest } = await this.api.handlers.ListEntities(
        readCall('ListEntities', context, { path: { type }, query: page }),
      );
      return { ...rest, body: { ...body, entities: body.entities.map(entityMessage) } };
    });
  }

  @GrpcMethod('Atoll')
  queryEntities({ type, whereJson, rangeJson, ...page }: QueryMessage, metadata: Metadata, call: GrpcCall) {
    return this.calls.unary(metadata, call, async (context) => {
      const where = whereJson ? readJsonField(whereJson, '/where', 1) : undefined;
      const range = rangeJson ? readJsonField(rangeJson, '/range', 1) : undefined;
      const query = { ...page, where, range };
      const { body, ...rest } = await this.api.handlers.QueryEntities(
        readCall('QueryEntities', context, { path: { type }, body: query }),
      );
      return { ...rest, body: { ...body, entities: body.entities.map(entityMessage) } };
    });
  }

  @GrpcMethod('Atoll')
  getEntities(
    { type, ids, texts }: { readonly type: string; readonly ids: readonly string[]; readonly texts: object },
    metadata: Metadata,
    call: GrpcCall,
  ) {
    return this.calls.unary(metadata, call, async (context) => {
      const request = {
        ids,
        ...(Object.keys(texts).length > 0 && { texts }),
      };
      const { body, ...rest } = await this.api.handlers.GetEntities(
        readCall('GetEntities', context, { path: { type }, body: request }),
      );
      return { ...rest, body: { ...body, entities: body.entities.map(entityMessage) } };
    });
  }

  @GrpcMethod('Atoll')
  changeEntity({ operations, observed, note, ...entity }: ChangeMessage, metadata: Metadata, call: GrpcCall) {
    return this.calls.unary(metadata, call, async (context) => {
      const body = admitBody(call, { operations: readOperations(operations, '/operations'), observed, note });
      return this.api.handlers.ChangeEntity(readCall('ChangeEntity', context, { path: entity, body }));
    });
  }

  @GrpcMethod('Atoll')
  patchEntity(
    { fieldsJson, ...entity }: EntityRequest & { readonly fieldsJson: string },
    metadata: Metadata,
    call: GrpcCall,
  ) {
    return this.calls.unary(metadata, call, async (context) => {
      const fields = admitBody(call, readJsonField(fieldsJson, ''));
      return this.api.handlers.PatchEntity(readCall('PatchEntity', context, { path: entity, body: fields }));
    });
  }

  @GrpcMethod('Atoll')
  deleteEntity(request: EntityRequest, metadata: Metadata, call: GrpcCall) {
    return this.calls.unary(metadata, call, async (context) =>
      this.api.handlers.DeleteEntity(readCall('DeleteEntity', context, { path: request })),
    );
  }

  @GrpcMethod('Atoll')
  getEntityAt({ type, id, ...moment }: EntityRequest, metadata: Metadata, call: GrpcCall) {
    return this.calls.unary(metadata, call, async (context) => {
      const query = moment;
      const { body, ...rest } = await this.api.handlers.GetEntityAt(
        readCall('GetEntityAt', context, { path: { type, id }, query }),
      );
      return { ...rest, body: entityMessage(body) };
    });
  }

  @GrpcMethod('Atoll')
  listChangedEntities({ type, ...query }: { readonly type: string }, metadata: Metadata, call: GrpcCall) {
    return this.calls.unary(metadata, call, async (context) => {
      const { body } = await this.api.handlers.ListChangedEntities(
        readCall('ListChangedEntities', context, { path: { type }, body: query }),
      );
      const entities = body.entities.map(({ value, earlier, ...entity }) => ({
        ...entity,
        valueJson: JSON.stringify(value),
        earlierJson: JSON.stringify(earlier),
      }));
      return { body: { ...body, entities } };
    });
  }

  @GrpcMethod('Atoll')
  getHistory(
    { type, id, ...page }: EntityRequest & { readonly limit?: number; readonly after?: string },
    metadata: Metadata,
    call: GrpcCall,
  ) {
    return this.calls.unary(metadata, call, async (context) => {
      const { body, ...rest } = await this.api.handlers.GetHistory(
        readCall('GetHistory', context, { path: { type, id }, query: page }),
      );
      return { ...rest, body: historyMessage(body) };
    });
  }

  @GrpcMethod('Atoll')
  batch({ changes }: { readonly changes: readonly ChangeMessage[] }, metadata: Metadata, call: GrpcCall) {
    return this.calls.unary(metadata, call, async (context) => {
      checkSize(changes, batchBodyBytesMax, 'A batch');
      const body = { changes: admitBody(call, readChanges(changes)) };
      return this.api.handlers.Batch(readCall('Batch', context, { body }));
    });
  }

  @GrpcMethod('Atoll')
  transact(
    { changes, note }: { readonly changes: readonly ChangeMessage[]; readonly note?: string },
    metadata: Metadata,
    call: GrpcCall,
  ) {
    return this.calls.unary(metadata, call, async (context) => {
      checkSize(changes, bodyBytesMax, 'An atomic change');
      const body = {
        changes: admitBody(call, readChanges(changes)),
        note,
      };
      return this.api.handlers.Transact(readCall('Transact', context, { body }));
    });
  }

  @GrpcMethod('Atoll')
  listConflicts(request: object, metadata: Metadata, call: GrpcCall) {
    return this.calls.unary(metadata, call, async (context) => {
      const { body } = await this.api.handlers.ListConflicts(
        readCall('ListConflicts', context, { query: request }),
      );
      return { body: { ...body, conflicts: body.conflicts.map(conflictMessage) } };
    });
  }

  @GrpcMethod('Atoll')
  summarizeConflicts(_request: object, metadata: Metadata, call: GrpcCall) {
    return this.calls.unary(metadata, call, (context) =>
      this.api.handlers.SummarizeConflicts(readCall('SummarizeConflicts', context, {})),
    );
  }

  @GrpcMethod('Atoll')
  getWrite(request: { readonly mutationId: string }, metadata: Metadata, call: GrpcCall) {
    return this.calls.unary(metadata, call, async (context) =>
      this.api.handlers.GetWrite(readCall('GetWrite', context, { path: request })),
    );
  }

  @GrpcMethod('Atoll')
  createBarrier(_request: object, metadata: Metadata, call: GrpcCall) {
    return this.calls.unary(metadata, call, (context) =>
      this.api.handlers.CreateBarrier(readCall('CreateBarrier', context, {})),
    );
  }

  @GrpcMethod('Atoll')
  awaitBarrier(request: { readonly token: string }, metadata: Metadata, call: GrpcCall) {
    return this.calls.unary(metadata, call, async (context) =>
      this.api.handlers.AwaitBarrier(readCall('AwaitBarrier', context, { path: request })),
    );
  }

  /** Reads the next notification only when the client has received enough of the earlier ones. */
  @GrpcMethod('Atoll')
  followChanges(
    request: object,
    metadata: Metadata,
    call: ServerWritableStream<unknown, unknown>,
  ): Observable<object> {
    const requestId = randomUUID();
    return new Observable((subscriber) => {
      const fail = (thrown: unknown): void => subscriber.error(this.calls.exceptionOf(thrown, requestId));
      let feed: RunningFeed | undefined;
      try {
        const context = this.calls.readContext(metadata, call, requestId);
        const writer = new FeedWriter(call, feedStallMillisMax);
        feed = this.api.follow(readCall('FollowChanges', context, { query: request }), (notification) =>
          writer.write(changeNotificationMessage(notification)),
        );
        feed.started.then(
          () => call.sendMetadata(this.calls.initialMetadata(requestId)),
          () => undefined,
        );
        feed.ended.then(() => subscriber.complete(), fail);
      } catch (thrown) {
        fail(thrown);
      }
      return () => feed?.stop();
    });
  }
}
