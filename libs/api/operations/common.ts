import { z } from 'zod';
import { isWellFormed } from '@atoll/core/encoding/text-limits.js';
import { entityIdLengthMax, typeNameLengthMax } from '@atoll/core/events/event-codec.js';
import { noteLengthMax } from '@atoll/core/events/event.js';
import { errorCatalogue } from '../error-catalogue.js';
import { isDotSegment, pageSizeDefault, pageSizeMax } from '../limits.js';

/** Parts of requests, and then of responses, that the operations of several subjects share. */

export const badText = 'The string contains U+0000 or a lone surrogate.';

/**
 * A string of at most `lengthMax` UTF-16 code units. `max()` alone counts code points, which can be two units
 * each.
 */
export function text(lengthMax: number, ifMissing?: string) {
  return z
    .string({ error: ({ input }) => (input === undefined ? ifMissing : undefined) })
    .max(lengthMax)
    .check(({ value, issues }) => {
      if (value.length <= lengthMax) return;
      const passesMax = value.length <= 2 * lengthMax && [...value].length <= lengthMax;
      if (!passesMax) return;
      issues.push({ code: 'too_big', origin: 'string', maximum: lengthMax, inclusive: true, input: value });
    });
}

export const typeName = text(typeNameLengthMax)
  .min(1)
  .refine(isWellFormed, badText)
  .meta({ example: 'cart' });

export const entityId = text(entityIdLengthMax)
  .min(1)
  .refine(isWellFormed, badText)
  .refine((id) => !isDotSegment(id), "An id cannot be '.' or '..', because URLs drop them.")
  .meta({ example: '42' });

export const typePath = z.strictObject({ type: typeName });
export const entityPath = z.strictObject({ type: typeName, id: entityId });

export const sentNote = text(noteLengthMax)
  .refine(isWellFormed, badText)
  .meta({ description: 'Why the change is made. The history shows it', example: 'customer called' });

/**
 * The schema of a whole number. It also accepts digits, because numbers in a path or query arrive as strings.
 */
export function wholeNumber(min: number, max: number) {
  const digits = z
    .string()
    .regex(/^\d{1,9}$/)
    .transform(Number);
  return z
    .union([digits, z.number()], { error: `It must be a whole number from ${min} to ${max}.` })
    .pipe(z.number().int().min(min).max(max))
    .meta({ type: 'integer', minimum: min, maximum: max });
}

export const limit = wholeNumber(1, pageSizeMax)
  .default(pageSizeDefault)
  .meta({ type: 'integer', minimum: 1, maximum: pageSizeMax, default: pageSizeDefault });

export const booleanParameter = z.union([
  z.enum(['true', 'false']).transform((text) => text === 'true'),
  z.boolean(),
]);

export const vector = z
  .record(z.string(), z.number().int())
  .meta({ id: 'VersionVector', description: 'Highest sequence number per actor', example: { 'eu~3k2': 7 } });

export const dot = z.string().meta({ description: '`actor:shard:seq`', example: 'eu~3k2:7:42' });
export const region = z.string().meta({ description: 'The region that sent the response', example: 'us' });
export const session = z.string().meta({ description: 'The session token to send with the next request' });
export const version = z
  .string()
  .meta({ description: "The entity's version. A write takes it wherever it takes an ETag" });

export const epoch = z.string().optional().meta({
  description: 'Epoch of the leader that executed the operation; only for strong operations',
  example: '1.4',
});

export const json = z.unknown().meta({ description: 'Any JSON' });
export const time = z.strictObject({ wallMillis: z.number().int(), counter: z.number().int() });

export const callerName = z.string().nullable().meta({
  description:
    'Name of the access token that wrote it; `local` if the region has no tokens, `null` if the region itself wrote it',
});

export const note = z
  .string()
  .nullable()
  .meta({ description: 'Why the change was made, if the client said so' });

export const domainEvent = z
  .strictObject({ name: z.string(), data: json })
  .meta({ id: 'DomainEvent', description: 'What a change means to the application' });
export const metadata = z.record(z.string(), z.string());
export const next = z
  .string()
  .nullable()
  .meta({ description: '`after` of the next page; null after the last page' });

export const type = z.string();
export const id = z.string();

export const place = {
  field: z.string().meta({ description: '`*` for a delete of the whole entity' }),
  path: z.array(z.string()).meta({ description: 'Keys of maps, and then the element of a set as JSON text' }),
};

const fieldError = z.strictObject({
  path: z.string().meta({ description: 'JSON pointer into the body', example: '/operations/3/value/name' }),
  code: z.string(),
  detail: z.string(),
});

const problemProperties = {
  type: z.string(),
  title: z.string(),
  status: z.number().int(),
  code: z.enum(Object.keys(errorCatalogue) as [string, ...string[]]),
  detail: z.string(),
  retryable: z.boolean(),
  requestId: z.string(),
  region,
  errors: z.array(fieldError),
};

/** Some codes have further properties. The type names only those that all problems have. */
export const problem: z.ZodObject<typeof problemProperties> = z.looseObject(problemProperties).meta({
  id: 'Problem',
  description: 'RFC 9457. Programs should branch on `code`; docs/reference/errors.md explains each code.',
});
