import { z } from 'zod';
import { handlingGraceMillis } from '@atoll/api/limits.js';
import { operations } from '@atoll/api/operations.js';
import type { OperationDefinition } from '@atoll/api/operations/definition.js';
import { OperatingError } from '@atoll/core/errors.js';
import { checkSupported } from '../../operations/request-context.js';
import { validate } from '../../operations/validation.js';
import { contextOf, type ApiRequest } from './request.js';
import { rulesOf } from './route-rules.js';

/** Timers of the same duration share a list in Node, which makes them cheap. With `unref`, Node also keeps the empty list. */
const timeoutStepMillis = 100;

const noQuery = z.strictObject({});

/**
 * Checks the request against the headers and parameters that the operation supports, and limits its duration.
 *
 * @param expire called if there is no response in time
 * @throws OperatingError invalid_request, level_not_available, acks_not_available, and as `contextOf`
 */
export function startOperation(request: ApiRequest, expire: (error: OperatingError) => void): void {
  const { operation } = rulesOf(request);
  if (operation === undefined) return;
  const context = contextOf(request);
  const definition: OperationDefinition = operations[operation];
  if (definition.query === undefined) validate(noQuery, request.query, '/query');
  checkSupported(context, definition);
  if (definition.mediaType === 'text/event-stream') return;
  const millis = context.maxWaitMillis + handlingGraceMillis;
  request.timeout = setTimeout(
    () =>
      expire(new OperatingError('deadline_exceeded', 'The response was not ready within the maximum wait.')),
    Math.ceil(millis / timeoutStepMillis) * timeoutStepMillis,
  ).unref();
}
