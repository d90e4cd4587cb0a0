import { signal } from '@preact/signals';
import { useMemo } from 'preact/hooks';
import type { EntityTypeDescription } from '@atoll/api/types.js';
import { formatPlain } from '../../format-value.js';
import { indexOf, keyInputOf, readChoice, type IndexChoice, type KeyInput } from './index-choice.js';

interface IndexFormProps {
  readonly description: EntityTypeDescription;
  /** The query in the address. A new object replaces what was entered. */
  readonly choice: IndexChoice;
  readonly onChoose: (choice: IndexChoice) => void;
}

const ends = [
  { end: 'lower', name: 'Lower bound', operators: { gte: 'from', gt: 'after' } },
  { end: 'upper', name: 'Upper bound', operators: { lte: 'up to', lt: 'before' } },
] as const;

/** Chooses an index of a type, with its values, range and order. */
export function IndexForm({ description, choice, onChoose }: IndexFormProps) {
  const index = indexOf(description, choice.index);
  const { by = [], orderBy = null } = index ?? {};
  const draft = useMemo(() => {
    const where = by.map(
      (field) => [field, choice.where.get(field) ?? firstText(keyInputOf(description, field))] as const,
    );
    return signal<IndexChoice>({ ...choice, where: new Map(where) });
  }, [choice, description]);
  const edit = (part: Partial<IndexChoice>): void => void (draft.value = { ...draft.value, ...part });
  const { where, order } = draft.value;
  return (
    <form
      class="index"
      aria-label="Index"
      onSubmit={(event) => {
        event.preventDefault();
        onChoose(draft.value);
      }}
    >
      <label>
        <small>Index</small>
        <select
          value={choice.index}
          onChange={({ currentTarget }) => onChoose({ ...readChoice(''), index: currentTarget.value })}
        >
          <option value="">None: all, by id</option>
          {Object.keys(description.indexes).map((name) => (
            <option key={name}>{name}</option>
          ))}
        </select>
      </label>
      {by.map((field) => {
        const { input, acceptsNull } = keyInputOf(description, field);
        return (
          <label key={field}>
            <small>{field}</small>
            <KeyField
              name={field}
              input={input}
              empty={acceptsNull ? 'no value' : undefined}
              text={where.get(field) ?? ''}
              onText={(text) => edit({ where: new Map(where).set(field, text) })}
            />
          </label>
        );
      })}
      {orderBy !== null &&
        ends.map(({ end, name, operators }) => (
          <div key={end}>
            <small>{orderBy}</small>
            <select
              aria-label={`Kind of ${name.toLowerCase()}`}
              value={draft.value[end].operator}
              onChange={({ currentTarget }) =>
                edit({ [end]: { ...draft.value[end], operator: currentTarget.value } })
              }
            >
              {Object.entries(operators).map(([operator, words]) => (
                <option key={operator} value={operator}>
                  {words}
                </option>
              ))}
            </select>
            <KeyField
              name={`${name} of ${orderBy}`}
              input={keyInputOf(description, orderBy).input}
              empty="any"
              text={draft.value[end].text}
              onText={(text) => edit({ [end]: { ...draft.value[end], text } })}
            />
          </div>
        ))}
      {index !== undefined && (
        <>
          <label>
            <small>Order by {orderBy ?? 'id'}</small>
            <select
              value={order}
              onChange={({ currentTarget }) =>
                edit({ order: currentTarget.value === 'desc' ? 'desc' : 'asc' })
              }
            >
              <option value="asc">ascending</option>
              <option value="desc">descending</option>
            </select>
          </label>
          <button type="submit">Find</button>
        </>
      )}
    </form>
  );
}

/** The string that a field of the form shows before anything is entered. */
function firstText({ input, acceptsNull }: KeyInput): string {
  return acceptsNull || typeof input === 'string' ? '' : (input[0] ?? '');
}

interface KeyFieldProps extends Pick<KeyInput, 'input'> {
  readonly name: string;
  /** The meaning of the empty field; `undefined` if it must not be empty. */
  readonly empty: string | undefined;
  readonly text: string;
  readonly onText: (text: string) => void;
}

function KeyField({ name, input, empty, text, onText }: KeyFieldProps) {
  if (typeof input !== 'string') {
    return (
      <select aria-label={name} value={text} onChange={({ currentTarget }) => onText(currentTarget.value)}>
        {empty !== undefined && <option value="">{empty}</option>}
        {input.map((one) => (
          <option key={one} value={one}>
            {formatPlain(one)}
          </option>
        ))}
      </select>
    );
  }
  return (
    <input
      aria-label={name}
      type="text"
      {...(input === 'number' && { pattern: numberPattern, title: 'A number' })}
      required={empty === undefined}
      placeholder={empty}
      value={text}
      onInput={({ currentTarget }) => onText(currentTarget.value)}
    />
  );
}

/** A field of the type `number` reports a half-typed `-` as empty, and the next render would erase it. */
const numberPattern = String.raw`-?\d*\.?\d+([eE][+\-]?\d+)?`;
