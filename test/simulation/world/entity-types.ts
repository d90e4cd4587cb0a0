import { fieldKeyOf } from '@atoll/core/crdt/field-key.js';
import type { EntityType, EntityTypes, Field } from '@atoll/core/entity/entity-type.js';
import type { IndexDefinition, IndexedField } from '@atoll/core/entity/index-definition.js';
import type { DeleteRule, EntityRef } from '@atoll/core/events/event.js';
import {
  addWinsMap,
  addWinsSet,
  boundedCounter,
  counter,
  flag,
  growOnlyCounter,
  lastWriterWins,
  maxRegister,
  minRegister,
  multiValue,
  orderedStatus,
  removeWinsSet,
  text,
} from '@atoll/core/crdt/policies.js';
import type { ValueSchema } from '@atoll/core/crdt/policy.js';
import type { Json, JsonObject } from '@atoll/core/encoding/json.js';
import type { SeededRandom } from '../harness/seeded-random.js';
import type { PartitionRule } from '@atoll/core/events/sharding.js';
import type { FieldOperation } from '@atoll/engine/ports/commands.js';

/** Draws an operation on a field. `unique` makes written values unique. */
type Draw = (
  random: SeededRandom,
  unique: string,
) => { readonly op: string; readonly [argument: string]: Json | undefined };

interface SimField extends Pick<Field, 'policy' | 'fallback' | 'isRequired' | 'claims'> {
  /** Absent: single changes do not write the field. */
  readonly draw?: Draw;
}

const elements = ['red', 'green', 'blue'];
const states = ['created', 'paid', 'packed', 'sent'];

const set: Draw = (_random, unique) => ({ op: 'set', value: unique });
const element: Draw = (random) => ({
  op: random.chance(0.6) ? 'add' : 'remove',
  element: random.pick(elements),
});
const increment: Draw = (random) => ({ op: 'increment', by: random.between(1, 9) });
/** Half of the resets are sent as whole values. Some are rejected, because the counter is not at `from`. */
const incrementOrReset: Draw = (random, unique): ReturnType<Draw> => {
  if (random.chance(0.4)) return increment(random, unique);
  const to = random.between(0, 5) * 100;
  if (random.chance(0.5)) return { op: 'set', value: to };
  return { op: 'reset', to, ...(random.chance(0.3) && { from: 0 }) };
};
const quantities = addWinsMap(counter({ min: 0 }));
const changeQuantity: Draw = (random, unique) =>
  random.chance(0.35) ? { op: 'increment', by: -random.between(1, 9) } : incrementOrReset(random, unique);
const score: SimField = { policy: counter(), draw: incrementOrReset };
const toggle: Draw = (random) => ({ op: random.chance(0.5) ? 'enable' : 'disable' });

/** Changes the value at a key of a map, or removes the key. */
const atKey =
  (inner: Draw): Draw =>
  (random, unique) => {
    const key = random.pick(['left', 'left', 'right']);
    return random.chance(0.8)
      ? { op: 'at', key, then: inner(random, unique) as Json }
      : { op: 'remove', key };
  };

const simRegions = ['eu', 'us', 'ap'];

/** Requests more units than exist, so that regions must request escrow from each other. */
const trade: Draw = (random) => {
  const by = random.between(1, 4);
  if (random.chance(0.4)) return { op: random.chance(0.25) ? 'refund' : 'increment', by: by + 2 };
  if (random.chance(0.65)) return { op: 'spend', by };
  if (random.chance(0.5)) return { op: 'reserve', by, forMillis: random.between(50, 800) };
  return { op: 'transfer', to: random.pick(simRegions), by };
};

export const addressField = 'address';

/** A street says which floor its address was written with. */
export function floorOf(street: string): number | undefined {
  const [, floor] = /, floor (\d+)$/.exec(street) ?? [];
  return floor === undefined ? undefined : Number(floor);
}

/** Its value schema drops the other properties, as that of zod does. */
function addressWith(properties: readonly string[]): SimField {
  const schema: ValueSchema = {
    description: {},
    check(value) {
      const kept = Object.entries(value as JsonObject).filter(([name]) => properties.includes(name));
      return { kind: 'valid', value: Object.fromEntries(kept) };
    },
  };
  const draw: Draw = (random, unique): ReturnType<Draw> => {
    const floor = random.between(1, 9);
    if (!properties.includes('floor')) return { op: 'set', value: { street: unique } };
    return { op: 'set', value: { street: `${unique}, floor ${floor}`, floor } };
  };
  return { policy: lastWriterWins(schema), draw };
}

/**
 * A client sends back the status that it has read, or the address with another street. Another release may
 * have written these.
 */
export function operationsToSendBack(read: JsonObject, unique: string): readonly FieldOperation[] {
  const { state, [addressField]: address } = read;
  if (typeof state === 'string') return [{ field: 'state', op: 'advance', to: state }];
  if (!address) return [];
  const { street, ...others } = address as JsonObject;
  const value = { ...others, street: (street as string).replace(/^[^,]*/, unique) };
  return [{ field: addressField, op: 'set', value }];
}

/** @param inserted a further status before `packed` */
function statusWith(inserted?: string): SimField {
  const ranked = states.map((to, rank) => ({ to, rank }));
  if (inserted !== undefined) ranked.splice(2, 0, { to: inserted, rank: 1.5 });
  const names = ranked.map(({ to }) => to);
  return {
    policy: orderedStatus(
      names,
      ranked.map(({ rank }) => rank),
    ),
    // The last statuses are rare, because they hide the others for ever.
    draw: (random) => ({ op: 'advance', to: random.pick(random.chance(0.9) ? names.slice(0, -2) : names) }),
  };
}

const splice: Draw = (random) => ({
  op: 'splice',
  index: 0,
  delete: 0,
  insert: random.pick(['ab', 'c', 'xyz']),
});
const word: Draw = (random) => ({
  op: 'set',
  value: 'w'.repeat(random.between(1, 6)) + random.between(0, 9),
});
const units: SimField = { policy: boundedCounter({ min: 0 }), draw: trade };

/** Only browsers write these. */
const browserFields: Readonly<Record<string, SimField>> = {
  marks: { policy: addWinsMap(counter()) },
  cells: { policy: addWinsMap(addWinsSet()) },
  bans: { policy: removeWinsSet() },
  heading: { policy: lastWriterWins() },
  choice: { policy: multiValue() },
  body: { policy: text() },
};

const someElements = (random: SeededRandom) => elements.filter(() => random.chance(0.5));
const requiredTitle: SimField = {
  policy: lastWriterWins(),
  isRequired: true,
  draw: (random, unique) =>
    random.chance(0.4) ? { op: 'serverTime' } : { op: 'set', value: random.chance(0.2) ? null : unique },
};
const wholeTags: SimField = {
  policy: addWinsSet(),
  draw: (random) => ({ op: 'set', value: someElements(random), basedOn: someElements(random) }),
};

const fieldsByType: Readonly<
  Record<
    string,
    {
      readonly onDelete: DeleteRule;
      readonly consistency?: 'strong';
      readonly partitionBy?: PartitionRule;
      readonly fields: Readonly<Record<string, SimField>>;
    }
  >
> = {
  likes: {
    onDelete: 'update-wins',
    fields: {
      count: { policy: counter(), draw: (random) => ({ op: 'increment', by: random.between(-5, 9) }) },
      score,
    },
  },
  cart: {
    onDelete: 'update-wins',
    fields: {
      lines: {
        policy: quantities,
        draw: (random, unique) =>
          random.chance(0.75)
            ? { op: 'at', key: random.pick(elements), then: changeQuantity(random, unique) as Json }
            : { op: 'remove', key: random.pick(elements) },
      },
      score,
      coupon: { policy: lastWriterWins(), draw: set },
      labels: { policy: addWinsMap(lastWriterWins()), draw: atKey(set) },
      gifts: { policy: addWinsMap(flag({ concurrent: 'disable-wins' })), draw: atKey(toggle) },
    },
  },
  profile: {
    onDelete: 'delete-wins',
    fields: {
      ...browserFields,
      name: { policy: lastWriterWins(), draw: set },
      score,
      [addressField]: addressWith(['street']),
      tags: { policy: addWinsSet(), draw: element },
      blocked: { policy: removeWinsSet(), draw: element },
      links: { policy: addWinsMap(lastWriterWins()), draw: atKey(set) },
      listed: { policy: flag({ concurrent: 'disable-wins' }), draw: toggle },
    },
  },
  slot: {
    onDelete: 'update-wins',
    fields: {
      owner: { policy: multiValue(), draw: set },
      shifts: { policy: addWinsMap(multiValue()), draw: atKey(set) },
      guests: { policy: removeWinsSet(), draw: element },
      open: { policy: flag({ concurrent: 'enable-wins' }), draw: toggle },
      muted: { policy: flag({ concurrent: 'disable-wins' }), draw: toggle },
    },
  },
  viewing: {
    onDelete: 'update-wins',
    fields: {
      furthest: {
        policy: maxRegister(),
        draw: (random) => ({ op: 'raise', value: random.between(0, 1_000) }),
      },
      earliest: {
        policy: minRegister(),
        draw: (random) => ({ op: 'lower', value: random.between(0, 1_000) }),
      },
      state: statusWith(),
    },
  },
  stock: {
    onDelete: 'update-wins',
    fields: {
      units: units,
      held: { policy: boundedCounter({ min: -3, max: 12 }), draw: trade },
    },
  },
  note: {
    onDelete: 'update-wins',
    fields: {
      ...browserFields,
      body: { policy: text(), draw: splice },
      word: { policy: multiValue(), draw: word },
    },
  },
  /** Two bounded counters, whose escrow one event drains or revokes. */
  ticket: {
    onDelete: 'update-wins',
    fields: {
      left: units,
      seats: { policy: boundedCounter({ min: 0, max: 60 }), draw: trade },
    },
  },
  /** Only atomic groups change `coins`, so their sum is always 0. */
  account: {
    onDelete: 'update-wins',
    consistency: 'strong',
    partitionBy: { idBefore: ':' },
    fields: {
      ...browserFields,
      owner: { policy: lastWriterWins(), draw: set },
      coins: { policy: counter() },
      [addressField]: addressWith(['street']),
    },
  },
  /** The same, in later releases only. */
  vault: {
    onDelete: 'update-wins',
    consistency: 'strong',
    partitionBy: { idBefore: ':' },
    fields: { coins: { policy: counter() } },
  },
  /** The leader checks the bounds. */
  wallet: {
    onDelete: 'update-wins',
    consistency: 'strong',
    fields: {
      units: units,
      held: { policy: boundedCounter({ min: -3, max: 12 }), draw: trade },
    },
  },
  /** Only `raceForAddresses` writes these two. */
  user: {
    onDelete: 'update-wins',
    consistency: 'strong',
    partitionBy: { idBefore: ':' },
    fields: {
      email: { policy: lastWriterWins(), claims: 'claim' },
      name: { policy: lastWriterWins(), claims: 'claim' },
    },
  },
  claim: {
    onDelete: 'update-wins',
    consistency: 'strong',
    partitionBy: { idBefore: ':' },
    fields: { owner: { policy: lastWriterWins() } },
  },
  /** Only `TransactionFunctions` writes it. */
  shift: {
    onDelete: 'update-wins',
    consistency: 'strong',
    partitionBy: { idBefore: ':' },
    fields: { holder: { policy: lastWriterWins() } },
  },
  /** These three are in later releases only. */
  late: {
    onDelete: 'update-wins',
    fields: { count: { policy: counter(), draw: increment } },
  },
  locker: {
    onDelete: 'delete-wins',
    consistency: 'strong',
    partitionBy: { idBefore: ':' },
    fields: { count: { policy: counter(), draw: increment }, units },
  },
  depot: { onDelete: 'delete-wins', fields: { units } },
  /** Only later releases give it a bounded counter. */
  shelf: { onDelete: 'update-wins', fields: { [addressField]: addressWith(['street']) } },
  /** The type of a read excludes `null` for the title: here by its default, and below by the leader. */
  draft: { onDelete: 'update-wins', fields: { title: { ...requiredTitle, fallback: '' }, tags: wholeTags } },
  article: {
    onDelete: 'update-wins',
    consistency: 'strong',
    fields: { title: requiredTitle, tags: wholeTags },
  },
  /** With the feature `deadlines`, `score` is its deadline. */
  login: { onDelete: 'delete-wins', fields: { score } },
};

/** Eventual types without escrow. Together they have each merge policy. */
export const mergedTypes = ['likes', 'cart', 'profile', 'slot', 'viewing', 'note'];

/** Types with bounded counters, and strong ones with required fields. */
export const unmovableTypes = ['stock', 'ticket', 'wallet', 'article', 'locker', 'depot', 'shelf'];

/** Entities with one partition key. */
export const accounts: readonly EntityRef[] = ['p:a', 'p:b', 'p:c'].map((id) => ({ type: 'account', id }));
export const vault: EntityRef = { type: 'vault', id: 'p:d' };

/** Every type has this counter. It only grows, so its value shows which commands a read includes. */
export const visitsField = 'visits';
export const visitsKey = fieldKeyOf(visitsField, growOnlyCounter());
/** The releases `second` and `rival` add this field to every type, with different policies. */
export const addedField = 'extra';
/** All later releases add this field to every type. */
export const lastingField = 'tallies';

/**
 * - `second` adds types, fields, a property, a status and an index.
 * - `rival` adds the same, but with another policy for one field, and another status at the same rank.
 * - `third` follows `second`. It removes two fields, changes a default, and adds a `merge` and a `min`.
 */
export const releases = ['first', 'second', 'rival', 'third'] as const;
export type Release = (typeof releases)[number];

/** It can start on any database, because it does not have the field with two policies. */
export const lastRelease: Release = 'third';

export const hasAddedField = (release: Release): boolean => release === 'second' || release === 'rival';

const laterTypes = ['late', 'locker', 'depot', vault.type];

const addWins: SimField = { policy: addWinsSet(), draw: element };
const removeWins: SimField = { policy: removeWinsSet(), draw: element };
const oneValue: SimField = { policy: lastWriterWins(), draw: set };
const allValues: SimField = { policy: multiValue(), draw: set };
const sum: SimField = { policy: counter(), draw: increment };

/**
 * Both sets accept the same operations, and so do both registers. So two attempts of one command can write
 * two keys.
 */
const addedFields = new Map<string, Partial<Record<Release, SimField>>>([
  ['cart', { second: removeWins, rival: addWins }],
  ['viewing', { second: addWins, rival: removeWins }],
  ['profile', { second: oneValue, rival: allValues }],
  ['note', { second: allValues, rival: oneValue }],
  ['slot', { second: removeWins, rival: allValues }],
]);

function addedFieldOf(type: string, release: Release): SimField | undefined {
  return (addedFields.get(type) ?? { second: addWins, rival: sum })[release];
}

type FieldsByType = Readonly<Record<string, Readonly<Record<string, SimField>>>>;

const withFloor = { [addressField]: addressWith(['street', 'floor']) };
const tallies: SimField = { policy: addWinsMap(counter()), draw: atKey(incrementOrReset) };
const longest = (words: readonly Json[]): Json =>
  (words as readonly string[]).reduce((a, b) => (b.length > a.length ? b : a));

const laterFields: FieldsByType = {
  likes: { remark: { policy: text(), draw: splice } },
  profile: withFloor,
  account: withFloor,
  viewing: { state: statusWith('checked') },
  stock: { spare: units },
  wallet: { spare: units },
  shelf: { ...withFloor, spare: units },
  ticket: { spare: units },
};

const changedFields: Partial<Record<Release, FieldsByType>> = {
  rival: { viewing: { state: statusWith('held') } },
  third: {
    likes: { [lastingField]: { ...tallies, policy: quantities } },
    draft: { title: { ...requiredTitle, fallback: 'untitled' } },
    note: { word: { policy: multiValue(undefined, longest), draw: word } },
  },
};

const visits: SimField = { policy: growOnlyCounter(), draw: increment };

function fieldsOf(type: string, release: Release): Readonly<Record<string, SimField>> {
  const added = addedFieldOf(type, release);
  const fields: Record<string, SimField> = {
    ...fieldsByType[type]?.fields,
    [visitsField]: visits,
    ...(release !== 'first' && { ...laterFields[type], [lastingField]: tallies }),
    ...changedFields[release]?.[type],
    ...(added && { [addedField]: added }),
  };
  if (release === 'third') delete fields['labels'];
  return fields;
}

/** A field that entities are found by, with the keys that clients ask for. */
interface QueriedField extends Omit<IndexedField, 'fieldKey'> {
  readonly keys: readonly Json[];
}

const queriedSet = (name: string): QueriedField => ({ name, shape: 'elements', missing: [], keys: elements });

/** Entities enter and leave the lists of these fields. */
const queriedFields = new Map<string, QueriedField>([
  ['profile', queriedSet('tags')],
  ['slot', { name: 'open', shape: 'value', missing: false, keys: [true, false] }],
  ['viewing', { name: 'state', shape: 'value', missing: 'created', keys: states }],
]);

/**
 * The indexes of a type by name, each with the keys that clients ask for. The release `second` adds one for a
 * new set, which has to be built.
 */
export function indexesOf(
  type: string,
  release: Release,
): ReadonlyMap<string, { readonly index: IndexDefinition; readonly keys: readonly Json[] }> {
  const withKey = (field: Omit<IndexedField, 'fieldKey'>): IndexedField => ({
    ...field,
    fieldKey: fieldKeyOf(field.name, fieldsOf(type, release)[field.name]!.policy),
  });
  const byVisits = withKey({ name: visitsField, shape: 'value', missing: 0 });
  const addsSet = release === 'second' && addedFieldOf(type, release)?.draw === element;
  const fields = [queriedFields.get(type) ?? [], addsSet ? queriedSet(addedField) : []].flat();
  return new Map([
    [visitsField, { index: { type, by: [], orderBy: byVisits }, keys: [] }],
    ...fields.map(({ keys, ...field }) => {
      const index = { type, by: [withKey(field)], orderBy: field.name === addedField ? null : byVisits };
      return [field.name, { index, keys }] as const;
    }),
  ]);
}

function declare(release: Release): EntityTypes {
  const declared = Object.entries(fieldsByType).filter(
    ([name]) => release !== 'first' || !laterTypes.includes(name),
  );
  return new Map(
    declared.map(
      ([name, { onDelete, consistency = 'eventual' as const, partitionBy }]): [string, EntityType] => {
        const fields = new Map(
          Object.entries(fieldsOf(name, release)).map(([field, { draw: _draw, ...declared }]) => [
            field,
            declared,
          ]),
        );
        const indexes = new Map([...indexesOf(name, release)].map(([key, { index }]) => [key, index]));
        return [
          name,
          {
            name,
            schemaVersion: 1,
            onDelete,
            consistency,
            ...(partitionBy && { partitionBy }),
            fields,
            indexes,
          },
        ];
      },
    ),
  );
}

export const typesOfRelease: Readonly<Record<Release, EntityTypes>> = {
  first: declare('first'),
  second: declare('second'),
  rival: declare('rival'),
  third: declare('third'),
};

/** The types of the first release, with the fields that all releases show alike. */
export const commonTypes: EntityTypes = new Map(
  [...typesOfRelease.first].map(([name, type]) => {
    const isCommon = ([field, { fallback }]: [string, Field]): boolean => {
      const last = typesOfRelease.third.get(name)!.fields.get(field);
      return last !== undefined && last.fallback === fallback;
    };
    return [name, { ...type, fields: new Map([...type.fields].filter(isCommon)) }];
  }),
);

/** The properties of a value that are fields of the type. */
export function partIn({ fields }: EntityType, value: object): JsonObject {
  return Object.fromEntries(Object.entries(value).filter(([name]) => fields.has(name)));
}

/** Draws one to three operations on an entity of the type, as a client of this release sends them. */
export function drawOperations(
  { type, release }: { readonly type: string; readonly release: Release },
  random: SeededRandom,
  unique: string,
): readonly FieldOperation[] {
  const fields = Object.entries(fieldsOf(type, release)).flatMap(([field, { draw }]) =>
    draw ? { field, draw } : [],
  );
  return Array.from({ length: random.chance(0.8) ? 1 : random.between(2, 3) }, (_, index) => {
    const { field, draw } = random.pick(fields);
    return { ...draw(random, `${unique}/${index}`), field } as FieldOperation;
  });
}

/** A write that has these operations can create an entity of the type. */
export function requiredOperations(type: string): readonly FieldOperation[] {
  return Object.entries(fieldsByType[type]?.fields ?? {}).flatMap(([field, { isRequired }]) =>
    isRequired ? { field, op: 'serverTime' } : [],
  );
}

/** Draws an operation on one field. */
export function drawFieldOperation(
  { type, release, field }: { readonly type: string; readonly release: Release; readonly field: string },
  random: SeededRandom,
  unique: string,
): FieldOperation {
  return { ...fieldsOf(type, release)[field]!.draw!(random, unique), field };
}

/** Its data is the mutation id of the command. */
export const eventName = 'Commanded';

/** Some types list all their fields, some a part, and some none. */
export const unlistedFields: ReadonlySet<string> = new Set(['coupon', 'tags', 'owner', 'held', 'email']);

/** A few values exceed the limit. */
export function withPublishing(types: EntityTypes): EntityTypes {
  const events: EntityType['events'] = new Map([
    [eventName, { description: {}, check: (value) => ({ kind: 'valid', value }) }],
  ]);
  return new Map(
    [...types].map(([name, type]) => {
      const fields = [...type.fields.keys()].filter((field) => !unlistedFields.has(field));
      return [name, { ...type, events, publish: { fields, valueBytesMax: 400 } }];
    }),
  );
}

/** The types of `BriefEntities`. */
export const briefTypes = ['cart', 'profile', 'slot', 'likes'];
