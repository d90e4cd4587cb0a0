import { z } from 'zod';
import { fieldNameLengthMax } from '@atoll/core/events/event.js';
import { summarizedEntitiesMax } from '../limits.js';
import {
  callerName,
  dot,
  entityId,
  id,
  json,
  limit,
  next,
  note,
  place,
  region,
  text,
  time,
  type,
  typeName,
  version,
} from './common.js';
import type { OperationTable } from './definition.js';

const decision = z.enum(['user', 'rule']).meta({
  description:
    'Who decides: a `user`, because the field keeps all values, two saves of a text have changed the same lines, or an edit brought a deleted entity back, or a `rule`',
});

const conflictsQuery = z
  .strictObject({
    state: z
      .enum(['open', 'past'])
      .default('open')
      .meta({ description: '`past`: the conflicts that a later write has met' }),
    type: typeName.optional(),
    id: entityId.optional().meta({ description: 'Id of an entity; needs `type`' }),
    field: text(fieldNameLengthMax)
      .min(1)
      .optional()
      .meta({ description: 'A field, or `*` for deletes; needs `type`' }),
    decision: decision.optional(),
    after: text(4_096)
      .min(1)
      .optional()
      .meta({ description: '`next` of the previous page, from any region' }),
    limit,
  })
  .refine(({ type, id }) => id === undefined || type !== undefined, {
    message: 'id needs type.',
    path: ['id'],
  })
  .refine(({ type, field }) => field === undefined || type !== undefined, {
    message: 'field needs type.',
    path: ['field'],
  });

const side = z
  .strictObject({
    dot,
    region: z.string().meta({ description: 'Where the change was made' }),
    time,
    caller: callerName,
    note,
    kept: z.boolean().meta({ description: 'Whether the merge kept the write. Siblings are all kept' }),
    kind: z.enum(['update', 'delete']),
    changes: z
      .array(z.strictObject({ field: z.string(), change: json }))
      .meta({ description: 'Its changes at the place of the conflict; for `*`, all of them' }),
    value: z.record(z.string(), json).nullable().optional().meta({
      description:
        'Only for an update, if the query names the entity. Where `removed` is present: the entity before the delete reached its region. For a text: its field as it was saved. Null if unknown',
    }),
    undeclared: z.array(z.string()).optional().meta({
      description:
        'Only at `*`: the fields that a restore of this side leaves out, because the release does not declare them',
    }),
  })
  .meta({ id: 'ConflictSide' });

const conflict = z
  .strictObject({
    type,
    entityId: z.string(),
    ...place,
    policy: z
      .string()
      .meta({ description: 'The merge policy of the field; for `*`, the delete rule of the type' }),
    decision,
    sides: z.array(side).meta({ description: 'The kept writes come first' }),
    metBy: dot
      .nullable()
      .meta({ description: 'The later write that met the conflict; null while it is open' }),
    version: version
      .nullable()
      .meta({ description: 'The version of the entity that has the open conflict; null for a past one' }),
    removed: z.record(z.string(), json).nullable().optional().meta({
      description:
        'Only for an open conflict at `*`, if the query names the entity: the value that the delete removed. Null if that is unknown, or if the entity was written again after the delete',
    }),
    withoutDelete: z.record(z.string(), json).nullable().optional().meta({
      description:
        'Only where `removed` is present: the value that the kept edits give without the delete. Null if that is unknown, or if no edit was kept',
    }),
  })
  .meta({ id: 'Conflict', description: 'Concurrent writes at one place of an entity' });

const conflicts = z
  .strictObject({
    conflicts: z.array(conflict),
    skipped: z
      .array(z.strictObject({ type, id }))
      .meta({ description: 'Entities whose conflicts are missing, because their stored data is damaged' }),
    next,
    region,
  })
  .meta({ id: 'Conflicts', description: 'By entity. A page can be empty even if more pages follow' });

const conflictSummary = z
  .strictObject({
    fields: z.array(
      z.strictObject({
        type,
        field: z.string().meta({ description: '`*` for deletes' }),
        decision,
        conflicts: z.number().int(),
        entities: z
          .number()
          .int()
          .meta({
            description: `The number of entities with these conflicts. Counting stops at ${summarizedEntitiesMax} entities of a type`,
          }),
      }),
    ),
    region,
  })
  .meta({
    id: 'ConflictSummary',
    description:
      'Open conflicts of each declared field that has any, sorted by number of entities, highest first',
  });

/** Reads of conflicts. A write resolves them. */
export const conflictOperations = {
  ListConflicts: {
    route: 'GET /v1/conflicts',
    tag: 'conflicts',
    summary: 'List the open or past conflicts of a type, a field, an entity, or all',
    role: 'read',
    permission: { needs: 'read', on: 'items' },
    query: conflictsQuery,
    response: conflicts,
    errors: ['unknown_type', 'unknown_field', 'entity_damaged', 'entity_quarantined'],
  },
  SummarizeConflicts: {
    route: 'GET /v1/conflicts/summary',
    tag: 'conflicts',
    summary: 'Count the open conflicts of each field, and say who decides them',
    role: 'read',
    permission: { needs: 'read', on: 'items' },
    response: conflictSummary,
  },
} satisfies OperationTable;
