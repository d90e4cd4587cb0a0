import { join } from 'node:path';
import ts from 'typescript';
import { describe, expect, it } from 'vitest';
import { operations } from '@atoll/api/operations.js';
import { readText, repositoryRoot } from '../conventions/repository.js';
import { namesOn, renderReference, type Reference } from './render-reference.js';

const schema: Reference = {
  title: 'The schema',
  introduction:
    '`@atoll/schema` declares what regions store. [Modelling](../guides/modelling.md) has an example, and helps to choose. A value schema is any [Standard Schema](https://standardschema.dev), such as one of zod.',
  sections: [
    {
      title: 'Entity types',
      names: {
        'libs/schema/define-atoll.ts': ['defineAtoll'],
        'libs/schema/entity.ts': ['entity', 'EntityOptions'],
        'libs/schema/indexes.ts': ['IndexSchema', 'EntityFilter'],
      },
    },
    {
      title: 'Merge policies',
      introduction:
        'Each function declares a field. Below its signature are the value that a read returns, what [`create` and `update`](../guides/writing.md) take for the field, and the operation that is sent. Rules for browsers get the operation.',
      names: {
        'libs/schema/policies.ts':
          readText('libs/schema/policies.ts').match(/(?<=^export function )\w+/gm) ?? [],
      },
    },
    {
      title: 'Operations and values',
      names: {
        'libs/schema/policies.ts': [
          ...['SetValue', 'Increment', 'SetOperation', 'TextOperation', 'MapOperation'],
          ...[
            'SetTime',
            'BoundedOperation',
            'BoundedValue',
            'RegisterOptions',
            'LastWriterWinsOptions',
            'MultiValueOptions',
          ],
          ...['SetUpdate', 'TextUpdate', 'BoundedUpdate'],
        ],
        'libs/schema/writes.ts': ['FieldWrites', 'NewValue', 'RegisterWrites', 'MapWrites', 'ServerTime'],
        'libs/core/crdt/collections/flag.ts': ['FlagOptions'],
      },
    },
    {
      title: 'Types for your code',
      introduction: '`E` is the schema of one type, such as `typeof schema.entities.cart`.',
      names: {
        'libs/schema/entity.ts': ['EntityValue', 'EntityOperation'],
        'libs/schema/writes.ts': ['EntityUpdate', 'NewEntity'],
        'libs/schema/events.ts': ['EventInput', 'EntityEvent'],
        'libs/schema/schema-error.ts': ['SchemaError', 'SchemaErrorCode'],
      },
    },
  ],
};

const client: Reference = {
  title: 'The client',
  introduction:
    'All exports of `@atoll/client`. The guides [Services](../guides/services.md) and [Browsers](../guides/browsers.md) say how to use them. `S` is the type of the [schema](schema.md), and `E` that of one entity type.',
  schemas: {
    HistoryEntry: operations.GetHistory.response.shape.entries.element,
    Conflict: operations.ListConflicts.response.shape.conflicts.element,
    ConflictPlace: operations.GetEntity.response.shape.conflicts.element,
    ConflictSide: operations.ListConflicts.response.shape.conflicts.element.shape.sides.element,
  },
  sections: [
    {
      title: 'Connecting',
      names: { 'libs/client/connect-atoll.ts': ['connectAtoll', 'AtollOptions', 'AtollClient'] },
    },
    {
      title: 'Sessions',
      names: {
        'libs/client/session/session-context.ts': ['SessionOptions'],
        'libs/client/request-ids.ts': ['RetryableRequest'],
        'libs/client/mutation-id.ts': ['newMutationId'],
        'libs/client/session/session.ts': ['Session', 'SessionApi', 'guard', 'GuardedSession'],
      },
    },
    {
      title: 'The entities of a type',
      introduction: 'These are the methods of `session.cart`, if `cart` is a type of the schema.',
      names: { 'libs/client/session/entities.ts': ['EntityApi'] },
    },
    {
      title: 'Options and results of reads',
      names: {
        'libs/client/session/reads.ts': [
          ...['ReadOptions', 'Consistency', 'LocalReadOptions', 'PointInTimeOptions', 'PageOptions'],
          ...['Read', 'Found', 'StrongRead', 'Source', 'Page', 'EntityPage', 'HistoryPage'],
          ...['ConflictFilter', 'ConflictPage'],
        ],
        'libs/api/types.ts': ['HistoryEntry', 'Conflict', 'ConflictPlace', 'ConflictSide'],
        'libs/client/session/selection.ts': [
          'Select',
          'FieldList',
          'Selected',
          'QueryArguments',
          'Selection',
          'AnyOf',
        ],
        'libs/client/session/include.ts': ['Include', 'Included'],
        'libs/client/session/queries.ts': ['QueryOptions', 'QueryPage', 'ValueCount'],
        'libs/client/session/followed-query.ts': ['LiveList', 'ListSnapshot'],
        'libs/client/session/entities.ts': ['FollowOptions', 'Changed'],
      },
    },
    {
      title: 'Options and results of writes',
      names: {
        'libs/client/session/entities.ts': [
          'ChangeOptions',
          'CreateOptions',
          'DeleteOptions',
          'RestoreOptions',
          'Restored',
        ],
        'libs/client/session/changes.ts': [
          'Operations',
          'Conditions',
          'Basis',
          'WaitOptions',
          'Note',
          'Restoring',
          'Annotated',
          'Written',
          'Returning',
          'WrittenWith',
          'WrittenValue',
          'EntityChange',
        ],
        'libs/client/session/operations-of.ts': ['serverTime'],
        'libs/client/session/guard.ts': ['Inputs'],
        'libs/client/session/session.ts': ['BatchChange', 'TransactionChange'],
        'libs/client/session/batch.ts': ['BatchOutcome'],
        'libs/client/session/unique-values.ts': [
          'UniqueOptions',
          'UniqueApi',
          'UniqueWriteOptions',
          'ValueTaken',
        ],
        'libs/client/session/take-units.ts': ['Units'],
        'libs/client/session/with-reservation.ts': [
          'ReservedUnits',
          'ReservationSteps',
          'ReservationOutcome',
        ],
      },
    },
    {
      title: 'Public topics',
      names: {
        'libs/client/published-event.ts': ['topicOf', 'PublishedEvent'],
        'libs/core/events/published-event.ts': ['PublishedRecord', 'PublishedChange'],
      },
    },
    {
      title: 'Errors',
      names: {
        'libs/client/errors.ts': [
          ...['AtollError', 'ClientErrorCode', 'AtollErrorOptions', 'RequestRejected', 'NoResponse'],
          ...['incompleteWrite', 'isBadGateway'],
        ],
      },
    },
    {
      title: 'In a browser',
      introduction: 'Import these from `@atoll/client/live`, and `liveText` from `@atoll/client/live-text`.',
      names: {
        'libs/client/live/index.ts': ['connectLive'],
        'libs/client/live/browser.ts': ['LiveOptions'],
        'libs/client/live/types.ts': [
          ...['Live', 'LiveApi', 'LiveType', 'LiveObject', 'LiveRows', 'LiveState', 'SaveStatus'],
          ...['ObjectSnapshot', 'RowsSnapshot', 'Row', 'TabSnapshot', 'Saved', 'ChangeRejection'],
        ],
        'libs/client/live/entity/record.ts': ['StoredRejection'],
        'libs/client/live/observable.ts': ['Subscribable'],
        'libs/client/live/text.ts': ['liveText', 'TextSnapshot'],
      },
    },
  ],
};

/** The names that the modules export. */
function exportsOf(files: readonly string[]): readonly string[] {
  const paths = files.map((file) => join(repositoryRoot, file));
  // Without the condition `atoll-source`, no source of another package is read.
  const program = ts.createProgram(paths, { module: ts.ModuleKind.NodeNext, noLib: true, types: [] });
  const checker = program.getTypeChecker();
  return paths.flatMap((path) =>
    checker
      .getExportsOfModule(checker.getSymbolAtLocation(program.getSourceFile(path)!)!)
      .map(({ name }) => name),
  );
}

describe.each([
  {
    path: 'docs/reference/schema.md',
    reference: schema,
    modules: ['libs/schema/index.ts'],
    // The compiler infers these.
    leftOut: [
      ...['Atoll', 'Entities', 'EntitySchema', 'FieldSchema', 'Fields', 'OperationOf', 'ValueOf'],
      ...[
        'EntityReferences',
        'IndexFields',
        'IndexName',
        'IndexRange',
        'IndexWhere',
        'SortedKeys',
        'StandardSchema',
      ],
    ],
  },
  {
    path: 'docs/reference/client.md',
    reference: client,
    modules: ['libs/client/index.ts', 'libs/client/live/index.ts', 'libs/client/live/text.ts'],
    // OpenAPI describes the first two. `StrongInput` has nothing to read. The last is `Subscribable<TextSnapshot>`, and would have the anchor of `liveText`.
    leftOut: ['IncompleteWrite', 'Problem', 'StrongInput', 'LiveText'],
  },
])('$path', ({ path, reference, modules, leftOut }) => {
  it('is generated from the docstrings', async () => {
    await expect(renderReference(reference)).toMatchFileSnapshot(join(repositoryRoot, path));
  });

  it('has each heading once, so that links lead to the correct one', () => {
    const headings: readonly string[] =
      renderReference(reference)
        .toLowerCase()
        .match(/(?<=^#+ ).+/gm) ?? [];
    expect(headings.filter((heading, index) => headings.indexOf(heading) !== index)).toEqual([]);
  });

  it('has everything that the package exports', () => {
    const missing = exportsOf(modules).filter((name) => !namesOn(reference).includes(name));
    expect(missing.toSorted()).toEqual(leftOut.toSorted());
  });
});
