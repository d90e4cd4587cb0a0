import { Controller, Req, Res, type OnModuleInit } from '@nestjs/common';
import { DiscoveryService } from '@nestjs/core';
import { operations } from '@atoll/api/operations.js';
import { problemOf } from '@atoll/api/problem.js';
import { sharedRoutes, type CallKind } from '@atoll/api/shared-calls.js';
import { assert } from '@atoll/core/encoding/assert.js';
import { memoryOf } from '@atoll/engine/runtime/memory-size.js';
import { Admission, type AdmittedRequest } from '@atoll/engine/writes/admission.js';
import { ProcessIdentity } from '../engine/process-identity.js';
import { Operation, Valid } from '../http/operation.decorator.js';
import { checkOperation, limitDuration } from '../http/pipeline/operation-checks.js';
import type { ApiReply, ApiRequest } from '../http/pipeline/request.js';
import { readCall, type Call } from '../operations/call.js';
import { OperationHandlers, type UnaryName } from '../operations/operation-handlers.js';
import { parseJsonBody } from '../operations/parse-json-body.js';
import { readRequestContext, type RequestHeaders } from '../operations/request-context.js';
import { toAtollError } from '../operations/to-atoll-error.js';
import { ErrorReporter } from '../telemetry/error-reporter.js';
import { LineWriter } from './line-writer.js';
import { checkSharedHeaders, checkSize, readHeaders, type SentCall } from './read-shared-call.js';

const operationByRoute: ReadonlyMap<string, UnaryName> = new Map(
  Object.values(sharedRoutes).flatMap((routes) => Object.entries(routes)),
);

/**
 * Serves requests that several calls share. The request has passed the first steps of `request-pipeline.ts`,
 * which identify its caller. Each call then passes the other steps on its own, from admission control on.
 * The routes are in `libs/api/operations/calls.ts`.
 */
@Controller()
export class CallsController implements OnModuleInit {
  private readonly handlers = new OperationHandlers();

  constructor(
    private readonly discovery: DiscoveryService,
    private readonly admission: Admission,
    private readonly identity: ProcessIdentity,
    private readonly errors: ErrorReporter,
  ) {}

  onModuleInit(): void {
    for (const { instance } of this.discovery.getControllers()) this.handlers.add(instance as object);
  }

  @Operation('ReadCalls')
  async readCalls(
    @Valid() { body }: Call<'ReadCalls'>,
    @Req() request: ApiRequest,
    @Res() reply: ApiReply,
  ): Promise<void> {
    this.serve('read', body.calls, request, reply);
  }

  @Operation('WriteCalls')
  async writeCalls(
    @Valid() { body }: Call<'WriteCalls'>,
    @Req() request: ApiRequest,
    @Res() reply: ApiReply,
  ): Promise<void> {
    this.serve('write', body.calls, request, reply);
  }

  private serve(kind: CallKind, calls: readonly SentCall[], request: ApiRequest, reply: ApiReply): void {
    checkSharedHeaders(request);
    const { caller, queuedMillis = 0 } = request;
    assert(caller !== undefined, 'only authenticated requests get here');
    const writer = new LineWriter(reply, calls.length);
    // Nothing would return the tickets of a request that has ended.
    if (request.raw.socket.destroyed) return;
    // From here on, each call counts its own part of the body.
    request.body = undefined;
    request.ticket?.end();
    for (const [index, call] of calls.entries()) {
      const requestId = `${request.id}.${index}`;
      const responding = new Promise<{ readonly body: unknown }>((resolve, reject) => {
        const bytes = checkSize(call);
        const ticket = this.admission.admitRequest(kind, caller.name);
        writer.hold(index, ticket);
        ticket.addBytes(bytes);
        ticket.awaitTurn((waitedMillis) => {
          const sender = { requestId, caller, queuedMillis: queuedMillis + waitedMillis };
          writer.noteQueued(sender.queuedMillis);
          resolve(this.execute(call, ticket, sender));
        }, reject);
      });
      responding
        .then(({ body }) => writer.write(index, 200, body))
        .catch((thrown: unknown) => {
          const error = toAtollError(thrown, this.errors.report);
          const problem = problemOf(error, { requestId, region: this.identity.region });
          writer.write(index, problem.status, problem);
        });
    }
  }

  /** Does not throw, but rejects. */
  private execute(
    call: SentCall,
    ticket: AdmittedRequest,
    sender: Pick<RequestHeaders, 'requestId' | 'caller' | 'queuedMillis'>,
  ): Promise<{ readonly body: unknown }> {
    return new Promise((resolve, reject) => {
      const name = operationByRoute.get(call.route);
      assert(name !== undefined, 'a valid call has a route that can be shared');
      const body = call.body === '' ? undefined : parseJsonBody(Buffer.from(call.body));
      ticket.addDecoded(memoryOf(body));
      ticket.bodyReceived();
      const headers = readHeaders(call);
      const context = readRequestContext({
        ...sender,
        ticket,
        names: headers.keys(),
        header: (header) => headers.get(header),
        isConditionalRead: call.route.startsWith('GET '),
      });
      checkOperation(context, operations[name], call.query);
      const result = this.handlers.execute(readCall(name, context, { ...call, body }));
      const timer = limitDuration(context, reject);
      result.then(resolve, reject).finally(() => clearTimeout(timer));
    });
  }
}
