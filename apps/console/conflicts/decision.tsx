import { useEffect, useMemo, useRef } from 'preact/hooks';
import type { Conflict, EntityTypeDescription, Json } from '@atoll/api/types.js';
import { scalarTypeOf } from '@atoll/core/policies/scalar-type.js';
import { definitionOf } from '@atoll/core/policies/definition-of.js';
import { callerName, formatList, formatMoment, shorten } from '../format.js';
import { formatEntity, formatFields, formatValue } from '../format-value.js';
import { useKeys } from '../keys.js';
import { LongText, Text } from '../text.js';
import { Link, pathTo } from '../navigation.js';
import { DecisionView, type Choice } from './decision-view.js';
import { describePlace, isOfText, sidesOf, type EntityPlace } from './describe-conflict.js';

interface DecisionProps {
  readonly place: EntityPlace;
  /** The region that is read and written. */
  readonly source: string;
  readonly regions: readonly string[];
  readonly description: EntityTypeDescription;
  readonly canWrite: boolean;
  /** Paths of the neighbours in the list. */
  readonly back: string | undefined;
  readonly next: string | undefined;
  readonly onDecided: (text: string) => void;
}

/** The changes that no rule can choose from, and a button for each. */
export function Decision(props: DecisionProps) {
  const { place, source, regions, description, canWrite, back, next, onDecided } = props;
  const { type, entityId, field } = place;
  const view = useMemo(() => new DecisionView(place, source, regions, description), []);
  const decided = view.decided.value?.text;
  useEffect(() => {
    if (decided !== undefined) onDecided(decided);
  }, [decided]);
  const choices = view.choices.value;
  const decide = (choice: Omit<Choice, 'action'>): void => void view.decide(choice);
  const numbered = choices.map((choice, index) => [String(index + 1), () => decide(choice)] as const);
  useKeys(canWrite ? Object.fromEntries(numbered) : {});
  const policy = description.fields[field]?.policy ?? null;
  const entityLink = (
    <Link href={pathTo(type, entityId)}>
      <Text text={formatEntity(type, entityId)} />
    </Link>
  );
  const problem = view.problem.value !== '' && <p role="alert">{view.problem.value}</p>;
  const loaded = view.loaded.value;
  if (loaded === undefined) return <>{problem}</>;
  if (loaded === null) {
    return (
      <>
        <h2>This conflict is no longer open</h2>
        <p class="lead">{entityLink} shows the current value and the past conflicts.</p>
        {problem}
      </>
    );
  }
  return (
    <>
      <h2>
        <Text
          text={
            field === '*' ? 'Deleted or edited?' : `${shorten(choices.map(({ text }) => text).join(' or '))}?`
          }
        />
      </h2>
      <p class="lead">
        <Story conflict={loaded.conflict} regions={regions} />
      </p>
      <p class="lead one-line" role="status">
        {decided !== undefined ? (
          <strong>
            Decided: <Text text={shorten(decided)} />.
          </strong>
        ) : (
          field !== '*' &&
          `Until someone decides, readers get ${isOfText(loaded.conflict) ? 'a merge of these texts' : 'all values'}.`
        )}
      </p>
      {view.before.value !== undefined && (
        <Fork regions={regions} choices={choices}>
          {choices.length > 2 ? 'All' : 'Both'} had seen{' '}
          <strong>
            <Text text={shorten(view.before.value)} />
          </strong>
        </Fork>
      )}
      <div class="choices">
        {choices.map((choice, index) => (
          <section
            key={choice.key}
            class={`card region-${choice.side === undefined ? '' : regions.indexOf(choice.side.region)}`}
            aria-label={shorten(choice.text)}
          >
            <Origin choice={choice} />
            {canWrite && (
              <button
                type="button"
                aria-pressed={view.decided.value?.key === choice.key}
                aria-disabled={choice.restoration === undefined}
                aria-keyshortcuts={String(index + 1)}
                onClick={() => decide(choice)}
              >
                <Text text={shorten(choice.action)} /> <kbd>{index + 1}</kbd>
              </button>
            )}
          </section>
        ))}
      </div>
      <div class="below">
        {canWrite && <OtherValue field={field} policy={policy} onChoose={decide} />}
        <span class="neighbours">
          {back !== undefined && (
            <Link href={back}>
              Back <kbd>K</kbd>
            </Link>
          )}
          {next !== undefined && (
            <Link href={next}>
              Next <kbd>J</kbd>
            </Link>
          )}
        </span>
      </div>
      {problem}
      <p class="note">
        {canWrite
          ? 'A decision is an ordinary change, and closes the conflict in every region. '
          : 'To decide, start the console with a token with the role write (ATOLL_TOKEN). '}
        All values stay in the history of {entityLink}.
      </p>
    </>
  );
}

/** Explains the conflict in two sentences. */
function Story({ conflict, regions }: { readonly conflict: Conflict; readonly regions: readonly string[] }) {
  const { type, entityId, field, removed } = conflict;
  const name = <Text text={formatEntity(type, entityId)} />;
  const regionsOf = (wanted: 'update' | 'delete'): ReadonlySet<string> =>
    new Set(sidesOf(conflict, regions).flatMap(({ kind, region }) => (kind === wanted ? [region] : [])));
  const writers = regionsOf('update');
  if (field === '*') {
    return (
      <>
        {formatList(regionsOf('delete'))} deleted <strong>{name}</strong> while {formatList(writers)} edited
        it. The edit brought it back
        {removed && <Text text={`, without what the delete removed: ${shorten(formatFields(removed))}`} />}.
      </>
    );
  }
  const others = conflict.sides.length > 2 ? 'the others' : 'the other';
  return (
    <>
      {writers.size === 1 && 'Clients in '}
      {formatList(writers)} set{' '}
      <strong>
        <Text text={shorten(describePlace(conflict))} />
      </strong>{' '}
      of {name} without seeing {others}.
    </>
  );
}

function Origin({ choice: { side, text } }: { readonly choice: Choice }) {
  const rows =
    side === undefined
      ? []
      : [
          ['Time', formatMoment(side.time.wallMillis)],
          ['By', callerName(side.caller)],
          ['Note', side.note],
        ];
  return (
    <>
      <h3>{side?.region ?? 'Both'}</h3>
      <div class="value">
        <LongText text={text} isValue />
      </div>
      <dl>
        {rows
          .filter(([, value]) => value)
          .map(([name, value]) => (
            <div key={name}>
              <dt>{name}</dt>
              <dd>{value}</dd>
            </div>
          ))}
      </dl>
    </>
  );
}

interface ForkProps {
  readonly regions: readonly string[];
  readonly choices: readonly Choice[];
  readonly children: preact.ComponentChildren;
}

/** Lines from what all had seen to the cards. */
function Fork({ regions, choices, children }: ForkProps) {
  return (
    <div class="fork">
      <p class="note">{children}</p>
      <svg viewBox="0 0 100 24" preserveAspectRatio="none" aria-hidden="true">
        {choices.map(({ side, text }, index) => {
          const x = ((index + 0.5) / choices.length) * 100;
          return (
            <path
              key={text}
              class={`region-${side === undefined ? '' : regions.indexOf(side.region)}`}
              d={`M50 0C50 16 ${x} 8 ${x} 24`}
            />
          );
        })}
      </svg>
    </div>
  );
}

interface OtherValueProps {
  readonly field: string;
  readonly policy: Json;
  readonly onChoose: (choice: Omit<Choice, 'action'>) => void;
}

/** A form for a new value, if the field has simple values. */
function OtherValue({ field, policy, onChoose }: OtherValueProps) {
  const input = useRef<HTMLInputElement>(null);
  const { kind, valueSchema } = definitionOf(policy);
  const accepted = kind === 'siblings' ? scalarTypeOf(valueSchema) : undefined;
  if (!accepted || accepted.type === 'boolean') return null;
  const isNumber = accepted.type !== 'string';
  return (
    <form
      onSubmit={(event) => {
        event.preventDefault();
        const text = input.current?.value ?? '';
        const value = isNumber ? Number(text) : text;
        const operations = [{ field, op: 'set', value }];
        onChoose({
          key: JSON.stringify(value),
          text: formatValue(value),
          restoration: { kind: 'update', operations, left: [] },
        });
      }}
    >
      <label>
        Another value{' '}
        {isNumber ? (
          <input ref={input} required type="number" step="any" />
        ) : (
          <input ref={input} required type="text" />
        )}
      </label>
      <button type="submit">Use it</button>
    </form>
  );
}
