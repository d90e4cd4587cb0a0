import { expect, it } from 'vitest';
import { readText } from '../conventions/repository.js';

/**
 * For each row of the page: a file in `libs`, and its constant. Most are private, so the test reads the
 * source.
 */
const constants: Readonly<Record<string, string>> = {
  'Entity types': 'schema/define-atoll entityTypesMax',
  'Fields of a type': 'schema/define-atoll fieldsMax',
  'Name of a type': 'core/events/event-codec typeNameLengthMax',
  'Indexes of a type': 'schema/indexes indexesMax',
  'Fields in `by` of an index': 'schema/indexes byFieldsMax',
  'Values of an `orderedStatus`': 'schema/policies statusesMax',
  'Shortest `historyDays`': 'core/entity/entity-type historyDaysMin',
  Id: 'core/events/event-codec entityIdLengthMax',
  'Stored state': 'engine/ports/limits entityBytesMax',
  'Yjs items of a text': 'core/crdt/text/text-bounds itemsMax',
  'Yjs clients of a text': 'core/crdt/text/text-bounds clientsMax',
  'Compared part of a saved text': 'core/crdt/text/text-bounds comparedLengthMax',
  'Set in an index with `orderBy`': 'engine/batch/check-ordered-sets elementsMax',
  'Prefix by which strings are sorted': 'core/entity/index-definition sortedTextBytesMax',
  'Duration of a stock reservation': 'core/crdt/escrow/counter-decide reservationMillisMax',
  Body: 'api/limits bodyBytesMax',
  'Body of a batch': 'api/limits batchBodyBytesMax',
  'Calls in a shared request': 'api/limits sharedCallsMax',
  Headers: 'api/limits headerBytesMax',
  'Session tokens': 'api/limits sessionLengthMax',
  'Nesting depth of JSON': 'core/encoding/text-limits jsonDepthMax',
  'Values in JSON': 'api/limits jsonValuesMax',
  'Properties of an object': 'api/limits jsonPropertiesMax',
  'Time to upload each 60 kB': 'api/limits requestReceiveMillisMax',
  '`Atoll-Max-Wait`': 'api/limits maxWaitMillisMax',
  'Operations of a change': 'core/events/event operationsMax',
  'Parts of a value that transforms replace': 'schema/find-fallback changedPartsMax',
  'Changes of a batch': 'api/limits batchChangesMax',
  'Entities of a transaction': 'core/events/event groupSizeMax',
  'Result of a transaction function': 'core/events/event resultBytesMax',
  'Stored event': 'engine/ports/limits eventBytesMax',
  'Events of a transaction': 'engine/ports/limits groupBytesMax',
  'Yjs update': 'core/policies/text updateBytesMax',
  '`data` of an `event`': 'core/events/annotations eventDataLengthMax',
  'Keys of `metadata`': 'core/events/annotations metadataKeysMax',
  'Value in `metadata`': 'core/events/annotations metadataValueLengthMax',
  '`note` of a write': 'core/events/event noteLengthMax',
  'Name of the `user`': 'core/events/event userLengthMax',
  'Mutation id': 'core/events/mutation-id mutationIdLengthMax',
  'Purpose of `take` or `withReservation`': 'client/features/stock/earlier-attempt purposeLengthMax',
  'Window for retries': 'engine/ports/limits mutationRetentionMillis',
  'Unread values that a write keeps open': 'core/crdt/registers/last-writer-wins unreadValuesMax',
  'Conflicting writes that an event lists': 'core/events/event metDotsMax',
  'Ids of one request': 'api/limits getManyIdsMax',
  'Values of one read': 'engine/reads/values-limit valuesLengthMax',
  'Rows of a page': 'api/limits pageSizeMax',
  'Size of a page': 'api/limits pageBytesMax',
  'Values in `in` of one request': 'api/limits inValuesMax',
  'Entities that a filter reads per request': 'api/limits pageSizeMax',
  'Entities that `offset` skips': 'client/features/query/queries offsetMax',
  'Ids that a loop of `queryAll` remembers': 'client/session/scans rememberedIdsMax',
  'Entities that a query counts': 'api/limits countedEntitiesMax',
  'Sum of the counts for all values of `in`': 'api/limits countedEntriesMax',
  'Conflicts shown in a read': 'engine/ports/conflicts placesPerReadMax',
  'Events replayed for a conflict with a delete': 'engine/reads/state-at-version eventsMax',
  'Change feeds of a process': 'api/limits feedClientsMax',
  'Time until an unread feed is closed': 'api/limits feedStallMillisMax',
  'Value in a gRPC feed': 'api/limits sentValueBytesMax',
  'Value in an event on Kafka': 'schema/events valueBytesDefault',
  'Highest `valueBytesMax`': 'schema/events valueBytesLimit',
  'Pending changes of an entity': 'client/live/entity/entity pendingMax',
  'Stored entities': 'client/live/entity/stored-records recordsMax',
  'Stored lists': 'client/live/list/list-store listsMax',
  'Size of all stored lists': 'client/live/list/list-store sizeMax',
  'Rows of a list': 'client/live/list/list limitMax',
  'Entities and lists watched at once': 'client/live/wire watchedMax',
  'Live connections of a user': 'nestjs/live/live-service streamsPerUserMax',
  'Run time of an access rule': 'nestjs/live/live-rules ruleMillisMax',
  Shards: 'core/events/sharding shardsMax',
  Regions: 'engine/protocol/messages regionsMax',
  'Regions of `atoll dev`': 'devstack/ports regionsMax',
  'Processes of a region': 'engine/anti-entropy/heartbeat-sender processesPerRegionMax',
  'Clock skew between regions': 'core/clocks/hybrid-timestamp driftMillisMax',
  'Queued commands of a process': 'engine/ports/limits commandQueueMax',
  'Remembered damaged entities': 'engine/entity-log/faulty-entities rememberedFaultsMax',
  'Damaged entities in the status': 'engine/entity-log/faulty-entities faultyEntitiesMax',
  'Events of one repair': 'engine/verification/repair restoredMax',
  'Remembered host names': 'api/host-names namesMax',
  "Use of a name's last address": 'api/host-names oldAddressMillisMax',
};

const units: Readonly<Record<string, number>> = {
  KiB: 1024,
  MiB: 1024 * 1024,
  s: 1_000,
  h: 3_600_000,
  days: 86_400_000,
};

/** Of a product of numbers and other constants of the file. */
function valueOf(file: string, name: string): number {
  const definition = new RegExp(`(?:const ${name} =|^  ${name}:) ([\\w *]+)[;,]$`, 'm');
  const product = definition.exec(readText(file))?.[1] ?? expect.fail(`${file} has no constant ${name}`);
  return product
    .split(' * ')
    .map((factor) => (/^\d/.test(factor) ? Number(factor.replaceAll('_', '')) : valueOf(file, factor)))
    .reduce((a, b) => a * b);
}

it('the page of limits has the numbers of the code', () => {
  const rows = readText('docs/reference/limits.md').matchAll(/^\| (?!what |-)(.+?) +\| ([\d,]*) ?(\w*)/gm);
  const documented = [...rows].map(([, what, number, unit]) => [
    what,
    Number(number!.replaceAll(',', '')) * (units[unit!] ?? 1),
  ]);
  const actual = Object.entries(constants).map(([what, place]) => {
    const [file, name] = place.split(' ');
    return [what, valueOf(`libs/${file}.ts`, name!)];
  });
  expect(documented).toEqual(actual);
});
