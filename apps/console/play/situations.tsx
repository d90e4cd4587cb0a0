import type { EntityTypeDescription, Json } from '@atoll/api/types.js';
import { isObject } from '@atoll/core/encoding/json.js';
import { missing } from '../format-value.js';
import {
  electionMillisMax,
  travelling,
  type Action,
  type Row,
  type Situation,
  type Values,
} from './situation.js';

function fieldOf(values: Values, type: string, field: string): Json {
  return values.get(type)?.[field] ?? null;
}

const products = ['cup', 'milk', 'tea'];
const titled = (text: string): string => text.charAt(0).toUpperCase() + text.slice(1);

function addToCart(...added: readonly (readonly [product: string, by: number])[]): Action {
  return {
    name: '+',
    description: `Add ${added.map(([product]) => product).join(' and ')}`,
    label: added.map(([product, by]) => `${product} ${by > 0 ? '+' : '−'}${Math.abs(by)}`).join(', '),
    type: 'cart',
    operations: added.map(([key, by]) => ({ field: 'lines', op: 'at', key, then: { op: 'increment', by } })),
  };
}

function removeFromCart(product: string): Action {
  return {
    name: '−',
    description: `Remove ${product}`,
    label: `${product} removed`,
    type: 'cart',
    operations: [{ field: 'lines', op: 'remove', key: product }],
  };
}

function cartRows(values: Values): readonly Row[] {
  const lines = fieldOf(values, 'cart', 'lines');
  return products.map((product) => {
    const count = isObject(lines) ? Number(lines[product] ?? 0) : 0;
    const less = count > 1 ? { ...addToCart([product, -1]), name: '−' } : removeFromCart(product);
    return {
      label: titled(product),
      text: count === 0 ? missing : String(count),
      actions: [
        { ...less, description: `One ${product} less`, isDisabled: count === 0 },
        { ...addToCart([product, 1]), description: `One ${product} more` },
      ],
    };
  });
}

const cart: Situation = {
  path: 'cart',
  title: 'Three devices, one cart',
  question: 'Is anything lost?',
  types: ['cart'],
  clients: ['Laptop', 'Phone', 'Tablet'],
  first: [addToCart(['cup', 2], ['tea', 1])],
  cuts: 'all',
  steps: [
    { region: 0, actions: [addToCart(['tea', 3])] },
    { region: 1, actions: [removeFromCart('tea')] },
    { region: 1, actions: [addToCart(['milk', 1])] },
    { region: 2, actions: [addToCart(['cup', 1])] },
  ],
  rows: cartRows,
  sentence({ phase, names: [us, eu], differ, isAsTold }) {
    switch (phase) {
      case 'starting':
        return (
          <>
            A customer puts two cups and a tea into the cart. The change travels from {us} to the other
            regions.
          </>
        );
      case 'ready':
        return (
          <>
            One customer with three devices, each served by a region nearby.{' '}
            <strong>All show the same cart.</strong> What happens if the regions cannot reach each other?
          </>
        );
      case 'apart':
        return differ ? (
          <>
            The regions cannot reach each other, and all still accept changes.{' '}
            <strong>Now there are different carts.</strong> Connect the regions to see how they merge.
          </>
        ) : (
          'The regions cannot reach each other. The customer keeps shopping on each device.'
        );
      case 'travelling':
        return travelling;
      case 'equal':
        return (
          <>
            <strong>All have the same cart again, and nothing that was added is lost.</strong>
            {isAsTold && (
              <>
                {' '}
                {eu} removed the 1 tea that it had seen. The 3 added in {us} stay.
              </>
            )}
          </>
        );
    }
  },
};

const buy: Action = {
  name: 'Buy',
  description: 'Buy a tin of tea',
  label: 'sold',
  type: 'stock',
  operations: [{ field: 'units', op: 'spend', by: 1 }],
  done: 'Sold',
};

const lastItem: Situation = {
  path: 'last-item',
  title: 'The last item',
  question: 'Can it be sold twice?',
  types: ['stock'],
  clients: ['Customer 1', 'Customer 2', 'Customer 3'],
  first: [
    { ...buy, label: '1 tin', operations: [{ field: 'units', op: 'increment', by: 1 }], done: undefined },
  ],
  cuts: 'all',
  steps: [
    { region: 1, actions: [buy] },
    { region: 0, actions: [buy] },
    { region: 2, actions: [buy] },
  ],
  rows(values) {
    const units = fieldOf(values, 'stock', 'units');
    const [left, here] = isObject(units) ? [Number(units['value']), Number(units['escrowHere'])] : [0, 0];
    return [
      {
        label: 'Tin of tea',
        text: `${left} left`,
        hint: left === 0 ? '' : here === 0 ? 'no escrow' : 'in escrow',
        actions: [{ ...buy, isDisabled: left === 0 }],
      },
    ];
  },
  sentence({ phase, names: [us, eu, ap], isAsTold, rows: [row] }) {
    const isSold = row?.text === '0 left';
    switch (phase) {
      case 'starting':
        return <>One tin of tea arrives in {us}.</>;
      case 'ready':
        return (
          <>
            One tin of tea is left. <strong>{us} holds it in escrow.</strong> The others have to ask {us} for
            it. What if they cannot reach it?
          </>
        );
      case 'apart':
        return (
          <>
            The regions cannot reach each other, and three customers want the last tin.{' '}
            {isSold && <strong>Only one region holds it in escrow, so it is sold once.</strong>}
          </>
        );
      case 'travelling':
        return travelling;
      case 'equal':
        return (
          <>
            <strong>Sold once.</strong>{' '}
            {isAsTold && (
              <>
                {eu} and {ap} rejected the sale, because they did not hold it in escrow.{' '}
              </>
            )}
            No region promised a tin that was already sold.
          </>
        );
    }
  },
  rejection: ([us]) => <>{us} holds the escrow</>,
};

function chooseSlot(slot: string, name = slot): Action {
  return {
    name,
    description: `Move the meeting to ${slot}`,
    label: `at ${slot}`,
    type: 'meeting',
    operations: [{ field: 'slot', op: 'set', value: slot }],
    replaces: 'shown',
  };
}

const slots = ['10:00', '11:00'];

function slotsOf(values: Values): readonly string[] {
  const slot = fieldOf(values, 'meeting', 'slot');
  if (isObject(slot) && Array.isArray(slot['siblings'])) return slot['siblings'].map(String);
  return slot === null ? [] : [String(slot)];
}

const meeting: Situation = {
  path: 'meeting',
  title: 'Two meetings, one slot',
  question: 'Who decides?',
  types: ['meeting'],
  clients: ['Ada', 'Ben', 'Cleo'],
  first: [chooseSlot('09:00')],
  cuts: 'all',
  steps: [
    { region: 0, actions: [chooseSlot('10:00')] },
    { region: 1, actions: [chooseSlot('11:00')] },
  ],
  rows(values) {
    const chosen = slotsOf(values);
    return [
      {
        label: 'Meeting',
        text: chosen.length === 0 ? missing : chosen.join(' or '),
        actions: slots.map((slot) => chooseSlot(slot)),
      },
    ];
  },
  decision(rows) {
    const [first, second] = rows[0]?.text.split(' or ') ?? [];
    return first === undefined || second === undefined ? undefined : chooseSlot(first, `Keep ${first}`);
  },
  sentence({ phase, names: [us, eu], differ, isAsTold, rows }) {
    switch (phase) {
      case 'starting':
        return 'A meeting is planned for 09:00.';
      case 'ready':
        return (
          <>
            Three users see the same meeting. <strong>What if two of them move it at the same time,</strong>{' '}
            while their regions cannot reach each other?
          </>
        );
      case 'apart':
        return differ ? (
          <>
            {isAsTold && (
              <>
                Ada moved the meeting in {us}, and Ben in {eu}.{' '}
              </>
            )}
            <strong>Neither can know about the other.</strong> Connect the regions to see which change wins.
          </>
        ) : (
          'The regions cannot reach each other.'
        );
      case 'travelling':
        return travelling;
      case 'equal':
        return this.decision?.(rows) === undefined ? (
          <>
            <strong>Decided, and equal in every region.</strong> The other value is in the history.
          </>
        ) : (
          <>
            <strong>Neither wins: both are kept,</strong> because no rule can know which one is correct.
            Choose one, in any region.
          </>
        );
    }
  },
};

const travel: Situation = {
  path: 'travel',
  title: 'A change travels',
  question: 'When do the others see it?',
  types: ['cart'],
  clients: ['Laptop', 'Phone', 'Tablet'],
  first: [addToCart(['cup', 2])],
  cuts: 'none',
  steps: [{ region: 0, actions: [addToCart(['tea', 1])] }],
  rows: cartRows,
  sentence({ phase, names: [us, eu, ap], isAsTold, waySeconds }) {
    switch (phase) {
      case 'starting':
        return <>The first change travels from {us} to the other regions.</>;
      case 'ready':
        return (
          <>
            All regions have the same cart.{' '}
            <strong>What do the others show while a change is on its way?</strong> Play adds tea in {us}.
          </>
        );
      case 'apart':
        return 'A link is cut. Changes wait until it is connected.';
      case 'travelling':
        return 'The region has answered its customer. The others show the old cart until the change arrives.';
      case 'equal':
        if (!isAsTold) return 'Each region answered at once, and all have the same cart again.';
        return (
          <>
            <strong>{us} answered at once, and did not wait for the others.</strong> Readers in {eu} and {ap}{' '}
            got the old cart for up to {waySeconds.toFixed(1)} s.
          </>
        );
    }
  },
};

const minute = 60_000;

function watchTo(positionMillis: number): Action {
  const minutes = positionMillis / minute;
  return {
    name: '+10 min',
    description: 'Watch ten more minutes',
    label: `at ${minutes} min`,
    type: 'viewing',
    operations: [{ field: 'positionMillis', op: 'raise', value: positionMillis }],
  };
}

const viewing: Situation = {
  path: 'viewing',
  title: 'Where did I stop?',
  question: 'Television here, phone there',
  types: ['viewing'],
  clients: ['Television', 'Phone', 'Tablet'],
  first: [watchTo(10 * minute)],
  cuts: 'all',
  steps: [
    { region: 0, actions: [watchTo(60 * minute)] },
    { region: 1, actions: [watchTo(20 * minute)] },
  ],
  rows(values) {
    const position = Number(fieldOf(values, 'viewing', 'positionMillis') ?? 0);
    const text = position === 0 ? missing : `${position / minute} min`;
    return [{ label: 'Film', text, actions: [watchTo(position + 10 * minute)] }];
  },
  sentence({ phase, names: [us, eu], differ, isAsTold, rows: [row] }) {
    switch (phase) {
      case 'starting':
        return 'You watch ten minutes of a film on the television.';
      case 'ready':
        return (
          <>
            Every device knows where you stopped. <strong>What if you continue on the phone,</strong> before
            it gets the position from the television?
          </>
        );
      case 'apart':
        return differ ? (
          <>
            <strong>
              {isAsTold
                ? 'The phone knows only the old position, and shows that it is missing a change.'
                : 'The devices know different positions.'}
            </strong>{' '}
            You can watch anyway. Connect the regions to see which position stays.
          </>
        ) : (
          'The regions cannot reach each other. You keep watching.'
        );
      case 'travelling':
        return 'The regions are connected, and send each other the positions.';
      case 'equal':
        return (
          <>
            <strong>The furthest position stays: {row?.text}.</strong>
            {isAsTold && (
              <>
                {' '}
                The phone in {eu} wrote last, but the television in {us} was further.
              </>
            )}
          </>
        );
    }
  },
};

function capture(client: string, maxWaitMillis = electionMillisMax): Action {
  return {
    name: 'Capture',
    description: 'Capture the payment',
    label: `captured by ${client}`,
    type: 'payment',
    operations: [{ field: 'capturedBy', op: 'set', value: client }],
    replaces: 'agreed',
    ifUnset: 'capturedBy',
    maxWaitMillis,
    done: 'Captured',
  };
}

const tills = ['Till 1', 'Till 2', 'Till 3'] as const;

const payment: Situation = {
  path: 'payment',
  title: 'One payment',
  question: 'Why does a region reject a change?',
  types: ['payment'],
  clients: tills,
  first: [
    {
      name: 'Ask for 42 €',
      description: 'Ask for 42 €',
      label: '42 €',
      type: 'payment',
      operations: [{ field: 'cents', op: 'set', value: 4_200 }],
      maxWaitMillis: electionMillisMax,
    },
  ],
  cuts: 'last',
  steps: [
    { region: 0, actions: [capture(tills[0])] },
    { region: 2, actions: [capture(tills[2], 1_500)] },
  ],
  needsRealSpeed: true,
  rows(values, region) {
    const by = fieldOf(values, 'payment', 'capturedBy');
    const actions = [{ ...capture(tills[region] ?? ''), isDisabled: by !== null }];
    return [{ label: '42 €', text: by === null ? 'open' : `by ${String(by)}`, actions }];
  },
  sentence({ phase, names: [, , ap], alone, connected, isAsTold, rows: [row] }) {
    switch (phase) {
      case 'starting':
        return 'A payment of 42 € waits. It must be captured once, and never twice.';
      case 'ready':
        return (
          <>
            A payment must never be captured twice.{' '}
            <strong>So a majority of the regions has to agree first.</strong> What if {ap} cannot reach the
            others?
          </>
        );
      case 'apart':
        if (alone.length === 0)
          return 'A link is cut, but each region still reaches another one. Two regions are a majority.';
        if (connected.length === 0)
          return (
            <>
              <strong>No region reaches a majority, so each rejects the change</strong> instead of risking a
              second capture.
            </>
          );
        return (
          <>
            {connected[0]} and {connected[1]} are a majority, and continue.{' '}
            <strong>{alone[0]} is alone, and rejects the change</strong> instead of capturing the payment a
            second time.
          </>
        );
      case 'travelling':
        return 'The regions are connected, and each one gets what the majority has decided.';
      case 'equal':
        return (
          <>
            <strong>Captured once, {row?.text}, and all regions know it.</strong>
            {isAsTold &&
              ' You choose for each type: always available like the cart, or always in agreement like this payment.'}
          </>
        );
    }
  },
  rejection: () => 'no majority',
};

/** The same value, written to a field of each type. */
function writeToAll(value: string): readonly Action[] {
  const common = { name: value, description: `Write ${value}` };
  return [
    { ...common, label: value, type: 'profile', operations: [{ field: 'city', op: 'set', value }] },
    {
      ...common,
      label: '',
      type: 'meeting',
      replaces: 'shown',
      operations: [{ field: 'slot', op: 'set', value }],
    },
    { ...common, label: '', type: 'article', operations: [{ field: 'tags', op: 'add', element: value }] },
  ];
}

const threeRules: Situation = {
  path: 'three-rules',
  title: 'One change, three rules',
  question: 'Last write, all values, merge',
  types: ['profile', 'meeting', 'article'],
  clients: ['Ada', 'Ben', 'Cleo'],
  // The set begins empty, because each of its elements stays.
  first: writeToAll('Rome').slice(0, 2),
  cuts: 'all',
  steps: [
    { region: 0, actions: writeToAll('Oslo') },
    { region: 1, actions: writeToAll('Lima') },
  ],
  rows(values) {
    const tags = fieldOf(values, 'article', 'tags');
    const actions: readonly Action[] = [];
    return [
      { label: 'Last write', text: String(fieldOf(values, 'profile', 'city') ?? missing), actions },
      { label: 'All values', text: slotsOf(values).join(' or ') || missing, actions },
      { label: 'Set', text: (Array.isArray(tags) && tags.map(String).join(', ')) || missing, actions },
    ];
  },
  sentence({ phase, names: [us, eu], differ, isAsTold }) {
    switch (phase) {
      case 'starting':
        return 'A city is written to fields that have different rules.';
      case 'ready':
        return (
          <>
            Three fields, <strong>each with its own rule for concurrent changes.</strong> How do they merge
            the same two writes?
          </>
        );
      case 'apart':
        return differ ? (
          <>
            {isAsTold && (
              <>
                Ada wrote Oslo in {us}, and Ben wrote Lima in {eu}, to all three fields.{' '}
              </>
            )}
            <strong>Connect the regions to see what each rule does.</strong>
          </>
        ) : (
          'The regions cannot reach each other.'
        );
      case 'travelling':
        return travelling;
      case 'equal':
        if (!isAsTold) return 'All regions have the same values again. Start again to see both changes.';
        return (
          <>
            <strong>The same two changes: one value lost, both kept, or all merged.</strong>
            {isAsTold && ' You choose the rule per field, when you declare the type.'}
          </>
        );
    }
  },
};

/** All situations, in the order in which they are offered. */
const situations = [travel, cart, lastItem, viewing, meeting, payment, threeRules];

/** The situation that a newcomer sees first. */
export const firstSituation = cart.path;

/** A schema of a user can fit some situations, but hardly all of them. */
export const isTourSchema = (types: readonly EntityTypeDescription[]): boolean =>
  situationsFor(types).length === situations.length;

/**
 * The situations whose types and fields a stack declares. A type of a user can have the same name, and other
 * fields.
 */
export function situationsFor(types: readonly EntityTypeDescription[]): readonly Situation[] {
  const isDeclared = ({ type, operations }: Action): boolean =>
    types.some(({ name, fields }) => name === type && operations.every(({ field }) => field in fields));
  return situations.filter(({ first, steps }) =>
    [...first, ...steps.flatMap(({ actions }) => actions)].every(isDeclared),
  );
}
