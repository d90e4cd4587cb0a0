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
import * as requests from '@atoll/api/requests.js';
import { OperatingError } from '@atoll/core/errors.js';
import type { RunningFeed } from '@atoll/engine/ports/service.js';
import type { RegionApi } from '../operations/region-api.js';
import { validate } from '../operations/validation.js';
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

/** Field errors have the same paths as over HTTP, where type and id are part of the URL. */
function entityOf({ type, id }: EntityRequest): EntityRequest {
  return { type: typeOf(type), id: validate(requests.entityId, id, '/path/id') };
}

function typeOf(type: string): string {
  return validate(requests.typeName, type, '/path/type');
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
    return this.calls.unary(metadata, call, async (context) => this.api.caller(context));
  }

  @GrpcMethod('Atoll')
  describeTypes(_request: object, metadata: Metadata, call: GrpcCall) {
    return this.calls.unary(metadata, call, async () => {
      const { body } = await this.api.describeTypes();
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
      const { body, ...rest } = await this.api.get(context, entityOf(request));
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
      const { body, ...rest } = await this.api.list(
        context,
        typeOf(type),
        validate(requests.listQuery, page, '/query'),
      );
      return { ...rest, body: { ...body, entities: body.entities.map(entityMessage) } };
    });
  }

  @GrpcMethod('Atoll')
  queryEntities({ type, whereJson, rangeJson, ...page }: QueryMessage, metadata: Metadata, call: GrpcCall) {
    return this.calls.unary(metadata, call, async (context) => {
      const where = whereJson ? readJsonField(whereJson, '/where', 1) : undefined;
      const range = rangeJson ? readJsonField(rangeJson, '/range', 1) : undefined;
      const query = validate(requests.queryRequest, { ...page, where, range }, '');
      const { body, ...rest } = await this.api.query(context, typeOf(type), query);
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
      const request = validate(requests.getManyRequest, {
        ids,
        ...(Object.keys(texts).length > 0 && { texts }),
      });
      const { body, ...rest } = await this.api.getMany(context, typeOf(type), request);
      return { ...rest, body: { ...body, entities: body.entities.map(entityMessage) } };
    });
  }

  @GrpcMethod('Atoll')
  changeEntity({ operations, observed, note, ...entity }: ChangeMessage, metadata: Metadata, call: GrpcCall) {
    return this.calls.unary(metadata, call, async (context) => {
      const body = admitBody(call, { operations: readOperations(operations, '/operations'), observed, note });
      return this.api.change(context, entityOf(entity), validate(requests.changeRequest, body));
    });
  }

  @GrpcMethod('Atoll')
  patchEntity(
    { fieldsJson, ...entity }: EntityRequest & { readonly fieldsJson: string },
    metadata: Metadata,
    call: GrpcCall,
  ) {
    return this.calls.unary(metadata, call, async (context) => {
      const fields = validate(requests.patchRequest, admitBody(call, readJsonField(fieldsJson, '')));
      return this.api.patch(context, entityOf(entity), fields);
    });
  }

  @GrpcMethod('Atoll')
  deleteEntity(request: EntityRequest, metadata: Metadata, call: GrpcCall) {
    return this.calls.unary(metadata, call, async (context) => this.api.remove(context, entityOf(request)));
  }

  @GrpcMethod('Atoll')
  getEntityAt({ type, id, ...moment }: EntityRequest, metadata: Metadata, call: GrpcCall) {
    return this.calls.unary(metadata, call, async (context) => {
      const query = validate(requests.pointInTimeQuery, moment, '/query');
      const { body, ...rest } = await this.api.getAt(context, entityOf({ type, id }), query);
      return { ...rest, body: entityMessage(body) };
    });
  }

  @GrpcMethod('Atoll')
  listChangedEntities({ type, ...query }: { readonly type: string }, metadata: Metadata, call: GrpcCall) {
    return this.calls.unary(metadata, call, async (context) => {
      const { body } = await this.api.listChanged(
        context,
        typeOf(type),
        validate(requests.changedRequest, query),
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
      const { body, ...rest } = await this.api.history(
        context,
        entityOf({ type, id }),
        validate(requests.historyQuery, page, '/query'),
      );
      return { ...rest, body: historyMessage(body) };
    });
  }

  @GrpcMethod('Atoll')
  batch({ changes }: { readonly changes: readonly ChangeMessage[] }, metadata: Metadata, call: GrpcCall) {
    return this.calls.unary(metadata, call, async (context) => {
      checkSize(changes, batchBodyBytesMax, 'A batch');
      const body = validate(requests.batchRequest, { changes: admitBody(call, readChanges(changes)) });
      return this.api.batch(context, body.changes);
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
      const body = validate(requests.transactionRequest, {
        changes: admitBody(call, readChanges(changes)),
        note,
      });
      return this.api.transact(context, body);
    });
  }

  @GrpcMethod('Atoll')
  listConflicts(request: object, metadata: Metadata, call: GrpcCall) {
    return this.calls.unary(metadata, call, async () => {
      const { body } = await this.api.conflicts(validate(requests.conflictsQuery, request, '/query'));
      return { body: { ...body, conflicts: body.conflicts.map(conflictMessage) } };
    });
  }

  @GrpcMethod('Atoll')
  summarizeConflicts(_request: object, metadata: Metadata, call: GrpcCall) {
    return this.calls.unary(metadata, call, () => this.api.conflictSummary());
  }

  @GrpcMethod('Atoll')
  getWrite(request: { readonly mutationId: string }, metadata: Metadata, call: GrpcCall) {
    return this.calls.unary(metadata, call, async (context) =>
      this.api.writeStatus(context, validate(requests.writeId, request.mutationId, '/path/mutationId')),
    );
  }

  @GrpcMethod('Atoll')
  createBarrier(_request: object, metadata: Metadata, call: GrpcCall) {
    return this.calls.unary(metadata, call, () => this.api.createBarrier());
  }

  @GrpcMethod('Atoll')
  awaitBarrier(request: { readonly token: string }, metadata: Metadata, call: GrpcCall) {
    return this.calls.unary(metadata, call, async (context) =>
      this.api.awaitBarrier(context, validate(requests.barrierToken, request.token, '/path/token')),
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
        feed = this.api.follow(context, validate(requests.changesQuery, request, '/query'), (notification) =>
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
