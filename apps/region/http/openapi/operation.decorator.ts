import { applyDecorators, HttpCode, SetMetadata } from '@nestjs/common';
import type { z } from 'zod';
import type { ErrorCode } from '@atoll/core/errors.js';
import { HasRules, type RequiredRole } from '../pipeline/route-rules.js';
import type { RequestHeaderName } from './request-headers.js';

/** What `@Operation` declares, with the defaults filled in. */
export interface OperationOptions {
  /** Name in gRPC and OpenAPI. */
  readonly name: string;
  readonly summary: string;
  readonly role: RequiredRole;
  /** Schema of the response body. */
  readonly response: z.ZodType;
  /** Supported request headers. */
  readonly headers: readonly RequestHeaderName[];
  /** Possible errors, without those that depend on the format of the request. */
  readonly errors: readonly ErrorCode[];
  /** Of the response; `text/event-stream` if the operation writes the response itself. */
  readonly mediaType: 'application/json' | 'text/plain' | 'text/event-stream';
}

/** Errors of all operations. */
const commonErrors: readonly ErrorCode[] = [
  'invalid_request',
  'invalid_session',
  'session_lost_writes',
  'invalid_mutation_id',
  'level_not_available',
  'acks_not_available',
  'unauthenticated',
  'permission_denied',
  'overloaded',
  'deadline_exceeded',
  'unavailable',
  'database_replaced',
  'internal',
];

/** Errors of all operations that submit a command. */
export const writeErrors: readonly ErrorCode[] = [
  'unknown_type',
  'unknown_field',
  'disputed_field',
  'unknown_operation',
  'invalid_value',
  'out_of_range',
  'observed_required',
  'precondition_failed',
  'insufficient_escrow',
  'not_yet_stable',
  'reservation_not_found',
  'reservation_in_other_region',
  'escrow_lapsed',
  'escrow_revoked',
  'mutation_id_of_other_region',
  'too_large',
  'mutation_reused',
  'mutation_expired',
  'not_caught_up',
  'entity_quarantined',
  'entity_damaged',
  'acks_incomplete',
  'owner_moved',
  'not_leader',
  'type_moving',
  'no_majority',
  'clock_out_of_bounds',
];

export const readErrors: readonly ErrorCode[] = [
  'unknown_type',
  'not_caught_up',
  'entity_quarantined',
  'too_stale',
  'read_redirected',
  'no_quorum',
  'owner_moved',
  'not_leader',
  'type_moving',
  'no_majority',
];

const operationKey = 'atoll:operation';
const tagKey = 'atoll:tag';

/** The group of the operations of a controller in OpenAPI. */
export const Tag = (name: string): ClassDecorator => SetMetadata(tagKey, name);

export function tagOf(controller: object): string {
  return Reflect.getMetadata(tagKey, controller) as string;
}

/** The description of a handler. Absent if it is not part of the API. */
export function operationOf(handler: object): OperationOptions | undefined {
  return Reflect.getMetadata(operationKey, handler) as OperationOptions | undefined;
}

type Declared = Pick<OperationOptions, 'name' | 'summary' | 'role' | 'response'> &
  Partial<Pick<OperationOptions, 'headers' | 'errors' | 'mediaType'>> & {
    /** True if the operation has query parameters. Otherwise they are rejected, except on public routes, where probes may add some. */
    readonly acceptsQuery?: boolean;
  };

/** Declares an HTTP operation: its role, headers, response and errors. The pipeline and OpenAPI use the same description. */
export function Operation({
  headers = [],
  errors = [],
  mediaType = 'application/json',
  acceptsQuery = false,
  ...declared
}: Declared): MethodDecorator {
  const { role } = declared;
  const operation: OperationOptions = {
    ...declared,
    headers,
    errors: [...commonErrors, ...errors],
    mediaType,
  };
  return applyDecorators(
    HttpCode(200),
    SetMetadata(operationKey, operation),
    HasRules({
      role,
      ...(mediaType !== 'text/event-stream' && {
        operation: {
          acceptsQuery: acceptsQuery || role === 'none',
          supports: {
            level: headers.includes('Atoll-Consistency'),
            acks: headers.includes('Atoll-Acks'),
          },
        },
      }),
    }),
  );
}
