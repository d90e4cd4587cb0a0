import type { EntityType, EntityTypes, DeleteRule } from '@atoll/core/entity/entity-type.js';
import { membershipType } from '@atoll/core/consensus/records.js';
import {
  addWinsMap,
  addWinsSet,
  boundedCounter,
  counter,
  custom,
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
import type { Json } from '@atoll/core/encoding/json.js';
import type { AnyPolicy } from '@atoll/core/crdt/policy.js';
import type { FieldOperation } from '@atoll/engine/ports/service.js';
import type { SeededRandom } from '@atoll/simulation/seeded-random.js';
import type { PartitionRule } from '@atoll/core/events/sharding.js';

/** Draws an operation on a field. `unique` makes written values unique. */
type Draw = (
  random: SeededRandom,
  unique: string,
) => { readonly op: string; readonly [argument: string]: Json | undefined };

interface SimField {
  readonly policy: AnyPolicy;
  readonly draw: Draw;
}

const elements = ['red', 'green', 'blue'];
const states = ['created', 'paid', 'packed', 'sent'];

const set: Draw = (_random, unique) => ({ op: 'set', value: unique });
const element: Draw = (random) => ({
  op: random.chance(0.6) ? 'add' : 'remove',
  element: random.pick(elements),
});
const increment: Draw = (random) => ({ op: 'increment', by: random.between(1, 9) });

const simRegions = ['eu', 'us', 'ap'];

/** Requests more units than exist, so that regions must request escrow from each other. */
const trade: Draw = (random) => {
  const by = random.between(1, 4);
  if (random.chance(0.4)) return { op: 'increment', by };
  if (random.chance(0.65)) return { op: 'spend', by };
  if (random.chance(0.5)) return { op: 'reserve', by, forMillis: random.between(50, 800) };
  return { op: 'transfer', to: random.pick(simRegions), by };
};

/** A custom policy that keeps the longest word, or the greater of two equally long ones. */
const longest = custom<string, string>({
  name: 'longest',
  version: 1,
  operations: ['offer'],
  initial: '',
  decide: (_value, { word }) =>
    typeof word === 'string' ? { change: word } : { refuse: 'word is a string', path: '/word' },
  apply: (value, word) => {
    if (word.length !== value.length) return word.length > value.length ? word : value;
    return word > value ? word : value;
  },
});

/** A few heartbeats. */
const ticketLeaseMillis = 250;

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
      views: { policy: growOnlyCounter(), draw: increment },
    },
  },
  cart: {
    onDelete: 'update-wins',
    fields: {
      lines: {
        policy: addWinsMap(counter()),
        draw: (random) =>
          random.chance(0.75)
            ? { op: 'at', key: random.pick(elements), then: { op: 'increment', by: random.between(1, 5) } }
            : { op: 'remove', key: random.pick(elements) },
      },
      coupon: { policy: lastWriterWins(), draw: set },
    },
  },
  profile: {
    onDelete: 'delete-wins',
    fields: {
      name: { policy: lastWriterWins(), draw: set },
      tags: { policy: addWinsSet(), draw: element },
      blocked: { policy: removeWinsSet(), draw: element },
    },
  },
  slot: {
    onDelete: 'update-wins',
    fields: {
      owner: { policy: multiValue(), draw: set },
      open: {
        policy: flag({ concurrent: 'enable-wins' }),
        draw: (random) => ({ op: random.chance(0.5) ? 'enable' : 'disable' }),
      },
      muted: {
        policy: flag({ concurrent: 'disable-wins' }),
        draw: (random) => ({ op: random.chance(0.5) ? 'enable' : 'disable' }),
      },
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
      state: {
        policy: orderedStatus(states),
        draw: (random) => ({ op: 'advance', to: random.pick(states) }),
      },
    },
  },
  stock: {
    onDelete: 'update-wins',
    fields: {
      units: { policy: boundedCounter({ min: 0 }), draw: trade },
      held: { policy: boundedCounter({ min: -3, max: 12 }), draw: trade },
    },
  },
  note: {
    onDelete: 'update-wins',
    fields: {
      body: {
        policy: text(),
        draw: (random) => ({ op: 'splice', index: 0, delete: 0, insert: random.pick(['ab', 'c', 'xyz']) }),
      },
      word: {
        policy: longest,
        draw: (random) => ({ op: 'offer', word: 'w'.repeat(random.between(1, 6)) + random.between(0, 9) }),
      },
    },
  },
  /** Escrow with a lease, which other regions can take over. See escrow-run.ts. */
  ticket: {
    onDelete: 'update-wins',
    fields: {
      left: { policy: boundedCounter({ min: 0 }, { leaseMillis: ticketLeaseMillis }), draw: trade },
      seats: { policy: boundedCounter({ min: 0, max: 60 }, { leaseMillis: ticketLeaseMillis }), draw: trade },
    },
  },
  /** Strong type. See strong-clients.ts. */
  seat: {
    onDelete: 'update-wins',
    consistency: 'strong',
    fields: { owner: { policy: lastWriterWins(), draw: set } },
  },
  /** Changed several at a time. See group-clients.ts. */
  purse: {
    onDelete: 'update-wins',
    consistency: 'strong',
    partitionBy: { idBefore: ':' },
    fields: { coins: { policy: counter(), draw: increment } },
  },
  /** The same, but unknown to most regions until they are upgraded. */
  vault: {
    onDelete: 'update-wins',
    consistency: 'strong',
    partitionBy: { idBefore: ':' },
    fields: { coins: { policy: counter(), draw: increment } },
  },
  /** Moved between strong and eventual during the run. See type-move-run.ts. */
  booth: {
    onDelete: 'update-wins',
    fields: { visits: { policy: growOnlyCounter(), draw: increment } },
  },
  /** One region declares another merge policy until it is upgraded, so its events are quarantined until then. */
  torn: {
    onDelete: 'update-wins',
    fields: { count: { policy: counter(), draw: increment } },
  },
  /** Unknown to most regions until they are upgraded, so its events are quarantined there until then. */
  late: {
    onDelete: 'update-wins',
    fields: { count: { policy: counter(), draw: increment } },
  },
};

export const lateType = 'late';
export const divergentType = 'torn';
export const leasedType = 'ticket';
export const movedType = 'booth';
export const purseType = 'purse';
export const vaultType = 'vault';

export const simTypes: EntityTypes = new Map(
  Object.entries(fieldsByType).map(([name, declared]): [string, EntityType] => {
    const { onDelete, fields, consistency = 'eventual', partitionBy } = declared;
    return [
      name,
      {
        name,
        schemaVersion: 1,
        onDelete,
        consistency,
        ...(partitionBy && { partitionBy }),
        fields: new Map(Object.entries(fields).map(([field, { policy }]) => [field, { policy }])),
      },
    ];
  }),
);

/** The types of a release that has another policy for `divergentType`. */
export function withOtherPolicy(types: EntityTypes): EntityTypes {
  const torn = types.get(divergentType) as EntityType;
  return new Map([
    ...types,
    [divergentType, { ...torn, fields: new Map([['count', { policy: growOnlyCounter() }]]) }],
  ]);
}

/** Including the internal type for memberships. */
export const storedTypes: EntityTypes = new Map([...simTypes, [membershipType.name, membershipType]]);

/** Types that regions know before their upgrade. */
export const oldTypes: EntityTypes = new Map(
  [...simTypes].filter(([name]) => name !== lateType && name !== vaultType),
);

/** Draws one to three operations on an entity of the type. */
export function drawOperations(
  type: string,
  random: SeededRandom,
  unique: string,
): readonly FieldOperation[] {
  const fields = Object.entries(fieldsByType[type]?.fields ?? {});
  return Array.from({ length: random.chance(0.8) ? 1 : random.between(2, 3) }, (_, index) => {
    const [field, { draw }] = random.pick(fields);
    return { ...draw(random, `${unique}/${index}`), field } as FieldOperation;
  });
}
