import { z } from 'zod';
import { json, region } from './common.js';
import { roles, type OperationTable } from './definition.js';

const caller = z
  .strictObject({
    name: z.string().meta({ description: '`local` if the region has no access tokens' }),
    role: z.enum(roles),
    region,
    deployment: z.string(),
  })
  .meta({ id: 'Caller' });

const routes = z
  .strictObject({
    region,
    version: z
      .string()
      .meta({ description: 'Equal to the header Atoll-Routes while `processes` is current' }),
    shards: z.number().int(),
    partitionKeys: z.record(z.string(), z.string()).meta({
      description: 'For each type with a partition key: the separator that ends the key within an id',
    }),
    processes: z
      .array(
        z.strictObject({
          id: z.string().meta({ description: 'As `/livez` of the process returns it' }),
          address: z.string().meta({ description: '`host:port` of its HTTP server' }),
          shards: z.array(z.number().int()).readonly(),
        }),
      )
      .readonly()
      .meta({ description: 'Empty if the region has one process, or advertises no addresses' }),
  })
  .meta({ id: 'Routes' });

const entityTypes = z
  .strictObject({
    region,
    types: z.array(
      z.strictObject({
        name: z.string(),
        schemaVersion: z.number().int(),
        onDelete: z.string(),
        consistency: z
          .string()
          .meta({ description: 'As declared; `GET /v1/admin/types` has the current one' }),
        partitionBy: z.strictObject({ idBefore: z.string() }).optional(),
        expires: z
          .strictObject({ afterHours: z.number().optional(), at: z.string().optional() })
          .optional()
          .meta({ description: 'Either the hours after the last write, or the field with the deadline' }),
        published: z.boolean().optional().meta({
          description: 'True if this process publishes the changes to a public topic; otherwise absent',
        }),
        fields: z.record(
          z.string(),
          z.strictObject({
            policy: json.meta({
              description:
                'Name and options of the merge policy. `schema` is the JSON Schema of a value, or of an element of a set',
            }),
            fallback: json.meta({ description: 'Value while the field has none' }),
            required: z
              .boolean()
              .optional()
              .meta({ description: 'A write that creates the entity must set it, and none can clear it' }),
            references: z
              .string()
              .optional()
              .meta({ description: 'The value is the id of an entity of this type' }),
            claims: z.string().optional().meta({
              description:
                'The field is unique. A transaction that gives it a value must set `owner` of an entity of this type to the id of its entity',
            }),
          }),
        ),
        indexes: z
          .record(
            z.string(),
            z.strictObject({
              by: z.array(z.string()),
              orderBy: z.string().nullable(),
              totals: z
                .array(z.string())
                .optional()
                .meta({ description: 'Only if the index keeps totals: the summed fields' }),
            }),
          )
          .meta({ description: 'By name: the indexes that the release of this process declares' }),
      }),
    ),
  })
  .meta({ id: 'EntityTypes' });

/** The operations that describe the caller's token, the schema and the processes. */
export const discoveryOperations = {
  GetCaller: {
    route: 'GET /v1/caller',
    tag: 'access',
    summary: 'The name and the role of the access token of this request',
    role: 'read',
    permission: 'none',
    response: caller,
  },
  DescribeTypes: {
    route: 'GET /v1/types',
    tag: 'entities',
    summary: 'The declared entity types, with the merge policy and the value schema of each field',
    role: 'read',
    permission: { needs: 'read', on: 'items' },
    response: entityTypes,
  },
  GetRoutes: {
    route: 'GET /v1/routes',
    tag: 'entities',
    summary: 'The address and the shards of each process, for clients that call the owner of an entity',
    role: 'read',
    permission: 'none',
    response: routes,
    isHttpOnly: true,
  },
} satisfies OperationTable;
