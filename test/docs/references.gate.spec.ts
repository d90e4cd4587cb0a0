import { join, posix } from 'node:path';
import { describe, expect, it } from 'vitest';
import { readText, repositoryRoot } from '../conventions/repository.js';
import { exportsOf } from './package-exports.js';
import { namesOn, renderReference, type Reference } from './render-reference.js';

const wordsOf = (text: string): readonly string[] => text.trim().split(/\s+/);

const policies = readText('libs/schema/policies.ts').match(/(?<=^export function )\w+/gm) ?? [];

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
        'libs/schema/indexes.ts': ['IndexSchema'],
      },
    },
    {
      title: 'Merge policies',
      introduction:
        'Each function declares a field. [Reading and writing](../guides/writing.md) shows how to change each kind of field.',
      names: {
        'libs/schema/policies.ts': policies,
      },
    },
    {
      title: 'Options and values of fields',
      names: {
        'libs/schema/policies.ts': [
          ...['RegisterOptions', 'LastWriterWinsOptions', 'MultiValueOptions'],
          ...['BoundedValue', 'BoundedUpdate', 'TextUpdate'],
        ],
        'libs/core/crdt/collections/flag.ts': ['FlagOptions'],
      },
    },
    {
      title: 'Types for your code',
      introduction:
        'The generic types take the schema of one entity type, as in `EntityValue<typeof schema.entities.cart>`.',
      names: {
        'libs/schema/entity.ts': ['EntityValue', 'EntityOperation'],
        'libs/schema/writes.ts': ['EntityUpdate', 'NewEntity'],
        'libs/schema/events.ts': ['EventInput', 'EntityEvent'],
        'libs/schema/schema-error.ts': ['SchemaError'],
      },
    },
  ],
  leftOut: wordsOf(`
    Atoll BoundedOperation Entities EntityFilter EntityReferences EntitySchema FieldSchema FieldWrites
    Fields Increment IndexFields IndexName IndexRange IndexWhere MapWrites NewValue OperationOf
    RegisterWrites SchemaErrorCode ServerTime SetOperation SetTime SetUpdate SetValue SortedKeys
    StandardSchema SummedFields TotalsIndexName ValueOf
  `),
  omitted: wordsOf('DeleteRule Expires InputOf Json OutputOf PartitionRule'),
};

const client: Reference = {
  title: 'The client',
  introduction:
    'The functions, methods and options of `@atoll/client`. The guides [Services](../guides/services.md) and [Browsers](../guides/browsers.md) show how to use them. Your editor shows the exact types, and `/docs` of a running region explains the properties of histories and conflicts.',
  sections: [
    {
      title: 'Connecting',
      names: { 'libs/client/face/connect-atoll.ts': ['connectAtoll', 'AtollOptions', 'AtollClient'] },
    },
    {
      title: 'Sessions',
      introduction:
        'A session reads its own writes, in every region. It has the methods of `SessionApi`, and one property for each entity type.',
      names: {
        'libs/client/session/session-context.ts': ['SessionOptions'],
        'libs/client/request/request-ids.ts': ['RetryableRequest'],
        'libs/client/face/session.ts': ['SessionApi'],
        'libs/client/request/mutation-id.ts': ['newMutationId'],
      },
    },
    {
      title: 'Calling another service',
      introduction: 'Import `callGrpc` from `@atoll/nestjs`.',
      names: {
        'libs/client/face/call-service.ts': ['callHttp', 'HttpCallOptions'],
        'libs/nestjs/call-grpc.ts': ['callGrpc', 'GrpcCallOptions'],
      },
    },
    {
      title: 'The entities of a type',
      introduction: 'These are the methods of `session.cart`, if `cart` is a type of the schema.',
      names: { 'libs/client/face/entities.ts': ['EntityApi'] },
    },
    {
      title: 'Transaction functions',
      introduction: '`tx` has the methods of `TransactionApi`, and one property for each strong type.',
      names: {
        'libs/client/face/session.ts': ['TransactionApi'],
        'libs/client/features/transactions/transaction-api.ts': ['TransactionEntities', 'TransactionOptions'],
      },
    },
    {
      title: 'Options and results of reads',
      names: {
        'libs/client/session/reads.ts': [
          'ReadOptions',
          'PointInTimeOptions',
          'PageOptions',
          'ConflictFilter',
          'Read',
          'Source',
          'Page',
          'EntityPage',
        ],
        'libs/client/base/selection.ts': ['Select', 'Selection', 'AnyOf'],
        'libs/client/features/query/include.ts': ['Include', 'Included'],
        'libs/client/features/query/queries.ts': ['QueryOptions', 'QueryPage'],
        'libs/client/features/query/totals.ts': ['Total'],
        'libs/client/features/erase-all.ts': ['EraseAllOptions'],
        'libs/client/features/query/followed-query.ts': ['LiveList'],
        'libs/client/face/entities.ts': ['IdPrefix', 'PageSize', 'FollowOptions', 'Changed'],
      },
    },
    {
      title: 'Options and results of writes',
      names: {
        'libs/client/session/changes.ts': [
          ...['Conditions', 'Basis', 'WaitOptions', 'Note', 'Purpose', 'Restoring', 'Annotated'],
          ...['Returning', 'Written', 'EntityChange'],
        ],
        'libs/client/features/batch.ts': ['BatchOptions'],
        'libs/client/face/entities.ts': ['RestoreOptions'],
        'libs/client/base/operations-of.ts': ['serverTime'],
        'libs/client/face/unique-values.ts': ['UniqueOptions', 'UniqueApi', 'ValueTaken'],
        'libs/client/features/stock/take-units.ts': ['Units'],
        'libs/client/features/stock/attempt-work.ts': ['UnitSteps'],
        'libs/client/features/stock/with-reservation.ts': ['ReservedUnits', 'ReservationSteps'],
      },
    },
    {
      title: 'Public topics',
      names: {
        'libs/client/face/published-event.ts': ['topicOf'],
        'libs/core/events/published-event.ts': ['PublishedRecord', 'PublishedChange'],
      },
    },
    {
      title: 'Errors',
      names: {
        'libs/client/base/errors.ts': [
          ...['AtollError', 'ClientErrorCode', 'RequestRejected', 'NoResponse', 'OutcomeUnknown'],
          ...['incompleteWrite', 'isBadGateway'],
        ],
        'libs/client/features/batch.ts': ['BatchFailed'],
      },
    },
    {
      title: 'For operators',
      introduction:
        'Import these from `@atoll/client/admin`. Most take the client of one region, and the request of their [route](api.md). Your editor shows the functions for the other commands of the CLI.',
      names: {
        'libs/client/region/region-client.ts': ['createRegionClient', 'RegionClientOptions'],
        'libs/client/failover/convergence.ts': ['awaitConvergence', 'QuarantinedEvents'],
        'libs/client/admin/operations.ts': ['eraseEntity', 'readErasures'],
        'libs/client/admin/verify.ts': ['verify', 'VerificationResult', 'repair'],
      },
    },
    {
      title: 'In a browser',
      introduction:
        'Import these from `@atoll/client/live`, and `liveText` from `@atoll/client/live-text`. The result of `connectLive` is a `LiveApi` with a `LiveType` for each entity type.',
      names: {
        'libs/client/live/index.ts': ['connectLive'],
        'libs/client/live/browser.ts': ['LiveOptions'],
        'libs/client/live/types.ts': [
          ...['LiveApi', 'LiveType', 'LiveObject', 'LiveRows', 'LiveState', 'SaveStatus'],
          ...['ObjectSnapshot', 'RowsSnapshot', 'TabSnapshot', 'ChangeRejection'],
        ],
        'libs/client/live/entity/record.ts': ['StoredRejection'],
        'libs/client/live/observable.ts': ['Subscribable'],
        'libs/client/live/text.ts': ['liveText', 'TextSnapshot'],
      },
    },
  ],
  leftOut: wordsOf(`
    AsJson AtollErrorOptions BatchChange BatchOutcome BrowserSchema CallHeaders CallingSession
    Conflict ConflictPage ConflictPlace ConflictSide Found
    HistoryEntry HistoryPage IncompleteWrite ListSnapshot Live LiveText Problem
    PublishedEvent ReservationOutcome Restored Row Saved Selected Session
    Transaction TransactionChange ValueCount WrittenValue
  `),
  omitted: [
    // The page of the schema has these.
    ...namesOn(schema),
    ...schema.leftOut,
    ...wordsOf('AnyChange Edit EntityRef Metadata NoFieldWithReferences OneKey'),
    ...wordsOf('ExpectedDeployment Observable RegionCalls RegionClient RequestOf ResponseOf TokenSource'),
  ],
};

const testKit: Reference = {
  title: 'The test kit',
  introduction:
    'The options and methods of `@atoll/testing`. The guides [Testing](../guides/testing.md) and [Drills](../operating/drills.md) show how to use them.',
  sections: [
    {
      title: 'Tests',
      names: {
        'libs/testing/start-atoll.ts': ['startAtoll', 'StartOptions', 'TestAtoll'],
        'libs/testing/check-retries.ts': ['RetryCheck'],
        'libs/testing/connected-atoll.ts': ['ConnectedAtoll'],
        'libs/testing/regions.ts': ['Regions'],
        'libs/testing/start-deployments.ts': ['startDeployments', 'TestDeployments'],
      },
    },
    {
      title: 'Drills',
      introduction: 'In a test, `rehearse(drill, atoll)` runs a drill on regions that you have started.',
      names: {
        'libs/testing/drill/drill.ts': ['drill', 'Rehearsal'],
        'libs/testing/drill/load.ts': ['Operation'],
        'libs/testing/drill/moving-users.ts': ['MovingUsersPlan'],
        'libs/testing/drill/report/report.ts': ['Expectations'],
        'libs/testing/drill/drill-deployed.ts': ['drillDeployed', 'DeployedDrillPlan'],
        'libs/testing/drill/pending-reverts.ts': ['Fault'],
      },
    },
  ],
  leftOut: wordsOf(`
    AnyRead Check DeploymentsOptions Drill DrillPlan DrillProgress DrillRejected DrillReport DrillRun
    LossCause LostWrite Measured PeriodReport RegionTimeline ReportProgress RetryCheckFailed Server
    ShowProgress SlowLink StartFailed StepReport TestDeployment TokenEntry WriteAtRisk rehearse
  `),
  omitted: [...namesOn(client), ...client.leftOut, 'DatabaseFaults', 'Standbys'],
};

/** The source file of each entry point in the `package.json` of a package. */
function entryPointsOf(folder: string): readonly string[] {
  const { exports } = JSON.parse(readText(`${folder}/package.json`)) as {
    exports: Record<string, string | { 'atoll-source': string }>;
  };
  return Object.values(exports).flatMap((entry) =>
    typeof entry === 'string' ? [] : posix.join(folder, entry['atoll-source']),
  );
}

const exported = exportsOf(
  ['libs/schema', 'libs/client', 'libs/nestjs', 'libs/testing'].flatMap(entryPointsOf),
);

it('every export of the packages for services has a docstring', () => {
  const bare = exported.filter(({ description }) => description === '');
  expect(bare.map(({ file, name }) => `${file}: ${name}`)).toEqual([]);
});

// snippets.gate.spec.ts compiles the examples.
it('the main exports and all merge policies have an example', () => {
  const main = wordsOf(`
    defineAtoll entity
    connectAtoll Session AtollError callHttp connectLive liveText
    AtollModule AtollSession AtollSessions InjectAtoll OnChange LiveController
    startAtoll startDeployments drill drillDeployed
  `);
  const withExample = exported.filter(({ hasExample }) => hasExample).map(({ name }) => name);
  expect([...main, ...policies].filter((name) => !withExample.includes(name))).toEqual([]);
});

it('a reference fails if it drops the type of an option', () => {
  const sections = [{ title: 'Writes', names: { 'libs/client/face/entities.ts': ['RestoreOptions'] } }];
  expect(() => renderReference({ ...client, sections })).toThrow(/does not describe them: .*\bPurpose\b/);
});

describe.each([
  { path: 'docs/reference/schema.md', reference: schema, modules: ['libs/schema/index.ts'] },
  {
    path: 'docs/reference/client.md',
    reference: client,
    modules: ['libs/client/index.ts', 'libs/client/live/index.ts', 'libs/client/live/text.ts'],
  },
  { path: 'docs/reference/testing.md', reference: testKit, modules: ['libs/testing/index.ts'] },
])('$path', ({ path, reference, modules }) => {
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
    const missing = exported
      .filter(({ file }) => modules.includes(file))
      .map(({ name }) => name)
      .filter((name) => !namesOn(reference).includes(name));
    expect(missing.toSorted()).toEqual(reference.leftOut.toSorted());
  });
});
