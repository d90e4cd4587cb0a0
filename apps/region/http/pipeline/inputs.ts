import { createParamDecorator, type ExecutionContext } from '@nestjs/common';
import type { z } from 'zod';
import type { RequestContext } from '../../operations/request-context.js';
import { validate } from '../../operations/validation.js';
import { contextOf, type ApiRequest } from './request.js';

/** A parameter of a handler that comes from the request. OpenAPI describes it with the same schema. */
export interface Input {
  readonly from: 'path' | 'query' | 'body';
  /** Name of the path parameter. */
  readonly name?: string;
  readonly schema: z.ZodType;
}

/**
 * Validates when Nest collects the parameters. A pipe would do the same, but Nest makes several promises per parameter for it.
 *
 * @throws OperatingError with paths such as `/query/limit`
 */
const FromRequest = createParamDecorator(
  ({ from, name, schema }: Input, context: ExecutionContext): unknown => {
    const { params, query, body } = context.switchToHttp().getRequest<ApiRequest>();
    if (from === 'body') return validate(schema, body);
    if (name === undefined) return validate(schema, query, '/query');
    return validate(schema, (params as Readonly<Record<string, string>>)[name], `/path/${name}`);
  },
);

export const ValidPath = (name: string, schema: z.ZodType): ParameterDecorator =>
  FromRequest({ from: 'path', name, schema });
export const ValidQuery = (schema: z.ZodType): ParameterDecorator => FromRequest({ from: 'query', schema });
export const ValidBody = (schema: z.ZodType): ParameterDecorator => FromRequest({ from: 'body', schema });

/** Injects the checked request headers, and the caller. */
export const ValidHeaders = createParamDecorator(
  (_data: unknown, context: ExecutionContext): RequestContext =>
    contextOf(context.switchToHttp().getRequest<ApiRequest>()),
);
