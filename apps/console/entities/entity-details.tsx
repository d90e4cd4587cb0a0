import { useEffect, useMemo, useRef } from 'preact/hooks';
import type { EntityTypeDescription, Json } from '@atoll/api/types.js';
import { describeEntry, describeOutcome } from '@atoll/cli/console/describe-history.js';
import { canonicalText } from '@atoll/core/encoding/canonical-json.js';
import { isObject, propertyOf } from '@atoll/core/encoding/json.js';
import { definitionOf } from '@atoll/core/policies/definition-of.js';
import type { PolicyDefinition } from '@atoll/core/policies/policy-definition.js';
import { hint } from '../hints.js';
import { ChangeDialog } from './change-dialog.js';
import { DeleteDialog } from './delete-dialog.js';
import { EntityView } from './entity-view.js';
import { findDeletion, type Deletion } from './find-deletion.js';
import { drawGraph, missesOthers, type GraphRow, type HistoryRow } from './merge-histories.js';
import { commandToShow, commandToUndo } from './shell-commands.js';
import { ConflictTable } from '../conflicts/conflict-table.js';
import { keyOf } from '../conflicts/describe-conflict.js';
import { formatEntity, formatField, formatJson, notation } from '../format-value.js';
import { useListPlace } from '../list-place.js';
import { callerName, formatList, formatMoment, shorten } from '../format.js';
import { LongText, Text } from '../text.js';
import { Scrolling } from '../scrolling.js';
import { useIsLate } from '../use-is-late.js';
import { EntityList } from './list/entity-list.js';

interface EntityDetailsProps {
  readonly description: EntityTypeDescription;
  readonly id: string;
  readonly regions: readonly string[];
  /** Whether the access token may write. */
  readonly canWrite: boolean;
}

/** One entity: its values in each region, its conflicts, and its history. */
export function EntityDetails({ description, id, regions, canWrite }: EntityDetailsProps) {
  const type = description.name;
  const name = <Text text={formatEntity(type, id)} />;
  const view = useMemo(() => new EntityView(regions, { type, id }), []);
  useEffect(() => () => view.close(), []);
  const isLate = useIsLate();
  const { answers, failures } = view;
  const isAwaited = (region: string): boolean => !answers.value.has(region) && !failures.value.has(region);
  if (regions.some(isAwaited) && !isLate) return null;
  if (answers.value.size === 0) {
    const [reason] = failures.value.values();
    return (
      <>
        <h1>{name}</h1>
        {!regions.some(isAwaited) && <p role="alert">{reason}</p>}
      </>
    );
  }
  const rows = view.rows.value;
  if (rows.length === 0) {
    const silent = regions.filter((region) => !answers.value.has(region));
    return (
      <>
        <h1>{name}</h1>
        <p class="lead">
          {silent.length === 0
            ? 'No region has it.'
            : `No answer from ${formatList(silent)}. No other region has it.`}
        </p>
        <EntityList description={description} regions={regions} from={id} />
      </>
    );
  }
  const present = [...answers.value].filter(([region]) => !failures.value.has(region));
  const deletion = findDeletion(present);
  const isAbsent = present.length > 0 && present.every(([, { entity }]) => entity.value === null);
  return (
    <>
      <header class="title">
        <div>
          <h1>{name}</h1>
          <div role="status">
            {deletion !== undefined ? (
              <Deleted deletion={deletion} />
            ) : (
              isAbsent && (
                <p class="lead deleted">
                  It does not exist.{view.hasOlder.value && ' A delete may be among the older changes.'}
                </p>
              )
            )}
            <p class="lead difference">{describeDifference(view, description)}</p>
          </div>
        </div>
        <div class="buttons">
          {canWrite && <ChangeDialog view={view} description={description} />}
          {canWrite && !isAbsent && <DeleteDialog view={view} description={description} />}
          <button
            type="button"
            onClick={() => void navigator.clipboard.writeText(commandToShow({ type, id }))}
          >
            Copy as command
          </button>
        </div>
      </header>
      {isAbsent && deletion !== undefined && (
        <Undo command={commandToUndo(view.entity, deletion.entry.time.wallMillis)} />
      )}
      {!isAbsent && <Values view={view} description={description} />}
      <Conflicts view={view} writable={canWrite ? description : undefined} />
      <History view={view} rows={rows} />
    </>
  );
}

/** Who has deleted the entity, and when. */
function Deleted({ deletion: { entry, existsIn } }: { readonly deletion: Deletion }) {
  const { caller, user, origin, time, note } = entry;
  return (
    <p class="lead deleted">
      <strong>Deleted</strong> by {callerName(caller, user) || 'a client'} in {origin} on{' '}
      <time>{formatMoment(time.wallMillis)}</time>.
      {existsIn.length > 0 && ` It still exists in ${formatList(existsIn)}.`}
      {note !== null && ` Note: ${shorten(note)}`}
    </p>
  );
}

function Undo({ command }: { readonly command: string }) {
  return (
    <section class="undo">
      <p class="note">
        This command brings it back. Without <code>--apply</code>, it only shows what it would do.
      </p>
      <pre>{command}</pre>
      <button type="button" onClick={() => void navigator.clipboard.writeText(command)}>
        Copy
      </button>
    </section>
  );
}

/** Describes what each region is missing, in one sentence each. */
function describeDifference(view: EntityView, description: EntityTypeDescription): string {
  const { regions, rows, failures, answers } = view;
  const silent = regions.filter((region) => failures.value.has(region));
  const answering = regions.filter((region) => answers.value.has(region) && !failures.value.has(region));
  const sentences = answering.flatMap((region) => {
    const missing = rows.value.filter(
      ({ knownIn, appliedIn }) => knownIn.has(region) && !appliedIn.has(region),
    );
    if (missing.length === 0) return [];
    const from = formatList(new Set(missing.map(({ entry }) => entry.origin)));
    const versions = [
      ...missing.map(({ entry }) => entry.context),
      ...Array.from(answers.value.values(), ({ entity }) => entity.seen),
    ];
    const seen = answers.value.get(region)?.entity.seen ?? {};
    const atLeast = view.hasOlder.value && missesOthers(seen, versions, missing) ? 'at least ' : '';
    return [
      `${region} is missing ${atLeast}${missing.length === 1 ? '1 change' : `${missing.length} changes`} of ${from}.`,
    ];
  });
  if (sentences.length === 0 && answering.length > 1) {
    // A missing change can be older than the loaded part of the history.
    const isEqual = valueRows(view, description).every(
      ({ cells }) => new Set(presentIdentities(view, cells)).size === 1,
    );
    sentences.push(
      isEqual ? `It is equal in ${formatList(answering)}.` : `It differs between ${formatList(answering)}.`,
    );
  }
  if (silent.length > 0)
    sentences.unshift(`${formatList(silent)} ${silent.length === 1 ? 'does' : 'do'} not answer.`);
  return sentences.join(' ');
}

/** The values of the regions that answer now. */
function presentIdentities({ regions, failures }: EntityView, cells: ValueRow['cells']): readonly string[] {
  return regions.flatMap((region, index) =>
    failures.value.has(region) ? [] : (cells[index]?.identity ?? []),
  );
}

/** A line of the table of values: a field, or a key of a map. */
interface ValueRow {
  readonly field: string;
  readonly key: string | undefined;
  readonly policy: string;
  /** By region; `undefined` without an answer. */
  readonly cells: readonly (ValueCell | undefined)[];
}

interface ValueCell {
  readonly text: string;
  /** Different values can have the same text, such as two sets whose elements contain commas. */
  readonly identity: string;
  readonly isString: boolean;
}

function cellOf(
  definition: PolicyDefinition,
  value: Json | undefined,
  text = formatField(definition, value),
): ValueCell {
  const identity = definition.kind === 'units' || value === undefined ? text : canonicalText(value);
  return { text, identity, isString: typeof value === 'string' };
}

function valueRows({ regions, answers }: EntityView, { fields }: EntityTypeDescription): readonly ValueRow[] {
  const values = regions.map((region) => answers.value.get(region)?.entity);
  return Object.entries(fields).flatMap(([field, { policy }]): readonly ValueRow[] => {
    const definition = definitionOf(policy);
    const { entry, summary } = definition;
    const here = values.map((entity) => (entity === undefined ? undefined : (entity.value?.[field] ?? null)));
    const keys = [
      ...new Set(here.flatMap((value) => (entry && isObject(value) ? Object.keys(value) : []))),
    ].toSorted();
    const row = { field, key: undefined, policy: summary };
    if (entry === undefined || keys.length === 0)
      return [
        {
          ...row,
          cells: here.map((value) => (value === undefined ? undefined : cellOf(definition, value))),
        },
      ];
    return [
      { ...row, cells: here.map(() => cellOf(definition, undefined, '')) },
      ...keys.map((key) => ({
        field,
        key,
        policy: '',
        cells: here.map((value) => {
          if (value === undefined) return undefined;
          const found = isObject(value) ? propertyOf(value, key) : undefined;
          // An entry with the value `null` is not a missing entry.
          return cellOf(entry, found, found === null ? 'null' : undefined);
        }),
      })),
    ];
  });
}

function Values({
  view,
  description,
}: {
  readonly view: EntityView;
  readonly description: EntityTypeDescription;
}) {
  const { regions, failures } = view;
  return (
    <Scrolling name="Values in each region">
      <table>
        <thead>
          <tr>
            <th>Field</th>
            {regions.map((region, index) => (
              <th key={region} class={`region region-${index}`}>
                {region}
                {failures.value.has(region) && <small> no answer</small>}
              </th>
            ))}
            <th>How concurrent changes merge</th>
          </tr>
        </thead>
        <tbody>
          {valueRows(view, description).map(({ field, key, policy, cells }) => (
            <tr key={JSON.stringify([field, key])}>
              <th scope="row" class={key === undefined ? '' : 'key'}>
                <LongText text={key ?? field} />
              </th>
              {cells.map((cell, index) => (
                <td
                  key={regions[index]}
                  class={
                    failures.value.has(regions[index] ?? '')
                      ? 'old'
                      : isOdd(cell?.identity, presentIdentities(view, cells))
                        ? 'odd'
                        : ''
                  }
                >
                  <LongText text={cell?.text ?? '?'} isValue={cell?.isString} />
                </td>
              ))}
              <td class="note">{policy}</td>
            </tr>
          ))}
        </tbody>
      </table>
    </Scrolling>
  );
}

/** Whether most of the regions show something else. */
function isOdd(text: string | undefined, texts: readonly string[]): boolean {
  const equal = texts.filter((one) => one === text).length;
  return equal > 0 && equal <= texts.length / 2;
}

interface ConflictsProps {
  readonly view: EntityView;
  readonly writable: EntityTypeDescription | undefined;
}

/** Shows the longest list of conflicts. The lists of the regions differ until all changes are replicated. */
function Conflicts({ view: { regions, answers, failures }, writable }: ConflictsProps) {
  const countIn = (region: string): number =>
    failures.value.has(region) ? -1 : (answers.value.get(region)?.conflicts.length ?? -1);
  const [source = ''] = regions.toSorted((a, b) => countIn(b) - countIn(a));
  const answer = answers.value.get(source);
  // A region lists the open conflicts first. Here, a conflict keeps its row when it ends.
  const seen = useRef(new Set<string>());
  if (answer === undefined || answer.conflicts.length === 0) return null;
  const byKey = new Map(answer.conflicts.map((conflict) => [keyOf(conflict), conflict]));
  seen.current = new Set([...seen.current, ...byKey.keys()].filter((key) => byKey.has(key)));
  return (
    <section>
      <h2>Conflicts</h2>
      <p class="note">Writes that had not seen each other, as {source} lists them</p>
      <ConflictTable
        conflicts={[...seen.current].flatMap((key) => byKey.get(key) ?? [])}
        regions={regions}
        source={source}
        writable={writable}
        present={answer.entity}
      />
      {answer.hasMoreConflicts && (
        <p class="note">
          There are more. <code>{hint('atoll conflicts list')}</code> lists them.
        </p>
      )}
    </section>
  );
}

function History({ view, rows }: { readonly view: EntityView; readonly rows: readonly HistoryRow[] }) {
  const { regions } = view;
  const entries = rows.map(({ entry }) => entry);
  const graph = drawGraph(entries, regions);
  const compactedUntil = view.compactedUntil.value;
  useListPlace(rows.length, view.hasOlder.value ? (count) => void view.readOlder(count) : undefined);
  return (
    <section>
      <h2>History</h2>
      <p class="note">A line leads from each change to those that it had seen</p>
      <Scrolling name="History">
        <table class="history">
          <thead>
            <tr>
              <th>
                <span class="hidden">Region</span>
                <span class="places" aria-hidden="true">
                  {regions.map((region, index) => (
                    <span key={region} class={`region region-${index}`}>
                      {region}
                    </span>
                  ))}
                </span>
              </th>
              <th>Time, UTC</th>
              <th>Change</th>
              <th>By</th>
              <th>Note</th>
              <th>Arrived in</th>
            </tr>
          </thead>
          <tbody>
            {rows.map(({ entry, appliedIn, knownIn }, index) => (
              <tr key={entry.dot}>
                <td class="graph">
                  <span class="hidden">{entry.origin}</span>
                  <GraphCell row={graph[index]} count={regions.length} />
                </td>
                <td>
                  <time dateTime={new Date(entry.time.wallMillis).toISOString()}>
                    {formatTime(entry.time.wallMillis, entries[index - 1]?.time.wallMillis)}
                  </time>
                </td>
                <td>
                  {entry.event && (
                    <div>
                      <strong>{entry.event.name}</strong> <LongText text={formatJson(entry.event.data)} />
                    </div>
                  )}
                  <LongText text={describeEntry(entry, notation())} />
                  {describeOutcome(entry) !== '' && <small class="lost"> {describeOutcome(entry)}</small>}
                </td>
                <td>{callerName(entry.caller, entry.user)}</td>
                <td>
                  <LongText text={entry.note ?? ''} />
                  {entry.metadata && (
                    <div class="note">
                      <LongText text={formatJson(entry.metadata)} />
                    </div>
                  )}
                </td>
                <td>
                  {regions.map((region, place) => (
                    <span
                      key={region}
                      class={`arrived region-${place}${appliedIn.has(region) ? '' : ' missing'}`}
                    >
                      {!knownIn.has(region)
                        ? `${region}?`
                        : appliedIn.has(region)
                          ? region
                          : `not ${region}`}{' '}
                    </span>
                  ))}
                </td>
              </tr>
            ))}
          </tbody>
        </table>
      </Scrolling>
      {view.hasOlder.value && (
        <button type="button" onClick={() => void view.readOlder()}>
          Older changes
        </button>
      )}
      {compactedUntil !== undefined && (
        <p class="note">
          Changes up to <time>{formatMoment(compactedUntil)}</time> may be missing: they were compacted or
          erased.
        </p>
      )}
    </section>
  );
}

/** Formats a time, with the date if that differs from the row above. */
function formatTime(millis: number, above: number | undefined): string {
  const [date = '', time = ''] = new Date(millis).toISOString().slice(0, -1).split('T');
  const isSameDay = above !== undefined && new Date(above).toISOString().startsWith(date);
  return isSameDay ? time : `${date} ${time}`;
}

/** One row of the graph, as high as the row of the table. */
function GraphCell({ row, count }: { readonly row: GraphRow | undefined; readonly count: number }) {
  if (row === undefined) return null;
  const x = (place: number): string => `${((place + 0.5) / count) * 100}%`;
  const line = (
    key: string,
    place: number,
    from: readonly [number, string],
    to: readonly [number, string],
  ) => <line key={key} class={`region-${place}`} x1={x(from[0])} y1={from[1]} x2={x(to[0])} y2={to[1]} />;
  return (
    <svg aria-hidden="true">
      {[...row.passing].map((place) => line(`p${place}`, place, [place, '0'], [place, '100%']))}
      {[...row.above].map((place) => line(`a${place}`, place, [place, '0'], [row.place, '50%']))}
      {[...row.below].map((place) => line(`b${place}`, place, [row.place, '50%'], [place, '100%']))}
      <circle class={`region-${row.place}`} cx={x(row.place)} cy="50%" r="4.5" />
    </svg>
  );
}
