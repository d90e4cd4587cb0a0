import { z } from 'zod';
import { handlingGraceMillis } from '@atoll/api/limits.js';
import { operations } from '@atoll/api/operations.js';
import type { OperationDefinition } from '@atoll/api/operations/definition.js';
import { OperatingError } from '@atoll/core/errors.js';
import { readCall } from '../../operations/call.js';
import { checkSupported } from '../../operations/request-context.js';
import { validate } from '../../operations/validation.js';
import { readContext, type ApiRequest } from './request.js';
import { rulesOf } from './route-rules.js';

/** Timers of the same duration share a list in Node, which makes them cheap. With `unref`, Node also keeps the empty list. */
const timeoutStepMillis = 100;

const noQuery = z.strictObject({});

/**
 * Validates the request with the entry of its operation, and limits its duration.
 *
 * @param expire called if there is no response in time
 * @throws OperatingError invalid_request, level_not_available, acks_not_available, and as `readContext` and `readCall`
 */
export function startOperation(request: ApiRequest, expire: (error: OperatingError) => void): void {
  const { operation } = rulesOf(request);
  if (operation === undefined) return;
  const context = readContext(request);
  const definition: OperationDefinition = operations[operation];
  const { params: path, query, body } = request;
  if (definition.query === undefined) validate(noQuery, query, '/query');
  checkSupported(context, definition);
  request.call = readCall(operation, context, { path, query, body });
  if (definition.mediaType === 'text/event-stream') return;
  const millis = context.maxWaitMillis + handlingGraceMillis;
  request.timeout = setTimeout(
    () =>
      expire(new OperatingError('deadline_exceeded', 'The response was not ready within the maximum wait.')),
    Math.ceil(millis / timeoutStepMillis) * timeoutStepMillis,
  ).unref();
}
