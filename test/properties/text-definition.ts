/**
 * The value of a text as a definition over a whole set of events, without regard to cost (PROTOCOL §§4, 5 and
 * 11).
 */
import { applyUpdate, Doc } from 'yjs';
import { compareTimes } from '@atoll/core/clocks/hybrid-timestamp.js';
import { includes, type VersionVector } from '@atoll/core/clocks/version-vector.js';
import { compareEvents } from '@atoll/core/crdt/attempts.js';
import { hashOf } from '@atoll/core/crdt/text/hash-of.js';
import { idsFrom, type IdRanges } from '@atoll/core/crdt/text/id-ranges.js';
import {
  charactersOf,
  deletionOf,
  readTextUpdate,
  textRoot,
  type TextUpdate,
} from '@atoll/core/crdt/text/text-update.js';
import { regionClientOf } from '@atoll/core/crdt/text/text.js';
import { decodeBase64 } from '@atoll/core/encoding/base64.js';
import type { JsonObject } from '@atoll/core/encoding/json.js';
import type { DeleteRule, Event } from '@atoll/core/events/event.js';

/** An edit of the text or, without `update`, a removal of all that its event had seen. */
interface Action {
  readonly event: Event;
  /** The position in the event. */
  readonly index: number;
  readonly update?: TextUpdate;
  /** The other properties of the change, as JSON. */
  readonly marks?: string;
  /** Of a save: the key, the digest and the inserted length of each edit. */
  readonly places?: readonly (readonly number[])[];
  readonly followed?: readonly number[];
}

type Edit = Required<Action>;

/** Of one character. */
type Id = `${number}:${number}`;

/**
 * The text has the characters of all events that are not erased. A character is deleted if:
 *
 * - an edit deletes it, or a removal had seen an edit that carried it;
 * - an edit carried it that had missed a delete, under delete-wins;
 * - a splice inserted it, and a removal had seen any attempt of the command;
 * - a splice inserted it, and a later attempt has the same digests, or has deleted all that its attempt has;
 * - a splice inserted it in an attempt that is no creation, and another attempt is one;
 * - a splice inserted it, and an edit deletes the same character of another attempt that it was shown;
 * - a save inserted it, and a later concurrent save has an edit with the same key, unless one follows an
 *   attempt of the other;
 * - a splice inserted it, an earlier attempt has deleted more than its attempt, and one of them has places.
 *
 * @param log of an entity with one field
 * @param key of the text, if the field is a map
 */
export function textByDefinition(rule: DeleteRule, log: readonly Event[], key?: string): string {
  const erasures = log.filter(({ erasure }) => erasure !== undefined);
  const events = log.filter(({ context }) => erasures.every(({ dot }) => includes(context, dot)));
  const deletes = events.filter(({ kind }) => kind === 'delete');
  const isLost = ({ event: { context } }: Action): boolean =>
    rule === 'delete-wins' &&
    deletes.some(
      (one) => !deletes.some((attempt) => isSameCommand(one, attempt) && includes(context, attempt.dot)),
    );
  const actions = events.flatMap((event) => actionsOf(event, rule, key));
  const edits = actions.filter((action): action is Edit => action.update !== undefined);
  const removals = actions.filter((action) => action.update === undefined && !isLost(action));
  const isRemoved = (edit: Edit): boolean => removals.some((removal) => isAfter(removal, edit));
  const counting = edits.filter(
    (edit) => !isLost(edit) && !removals.some((one) => one.event === edit.event && isAfter(one, edit)),
  );

  function deletedByAttempts(splice: Edit): readonly Id[] {
    const all = counting
      .filter(({ event }) => isSameCommand(event, splice.event))
      .filter(({ event }) => event.mutation.digest === splice.event.mutation.digest)
      .sort((a, b) => compareTimes(a.event.time, b.event.time));
    const inserted = listOf(splice.update.itemIds);
    const editsOf = ({ event }: Edit): readonly Edit[] => all.filter((edit) => edit.event === event);
    const marksOf = (edit: Edit): string =>
      editsOf(edit)
        .map(({ marks }) => marks.slice(1, -1))
        .join('');
    const idsOf = (edit: Edit, kind: 'deleted' | 'itemIds'): readonly Id[] =>
      editsOf(edit).flatMap(({ update }) => listOf(update[kind]));
    const creating = all.filter((edit) => marksOf(edit).includes('isCreation'));
    const ofCommand = creating.length > 0 ? creating : all;
    const covers = (one: Edit, other: Edit): boolean =>
      marksOf(one) === marksOf(other) ||
      ((idsOf(one, 'deleted').length + idsOf(one, 'itemIds').length > 0 || !hasPlaces(other)) &&
        idsOf(other, 'deleted').every((id) =>
          [...idsOf(one, 'deleted'), ...idsOf(other, 'itemIds')].includes(id),
        ));
    const hasPlaces = ({ event }: Edit): boolean => JSON.stringify(event.changes).includes('"places"');
    const hides = (other: Edit): boolean =>
      covers(other, splice) &&
      (compareTimes(other.event.time, splice.event.time) > 0 ||
        (!covers(splice, other) && [other, splice].some(hasPlaces)));
    if (!ofCommand.includes(splice) || ofCommand.some(hides) || ofCommand.some(isRemoved)) return inserted;
    const shownAt = (version: VersionVector): Event | undefined =>
      ofCommand.findLast(({ event }) => includes(version, event.dot))?.event;
    const wasShown = (attempt: Edit, { event }: Edit): boolean =>
      [event, shownAt(event.context), shownAt(event.observed ?? event.context)].includes(attempt.event);
    const positionOf = (edit: Edit): number =>
      ofCommand.filter(({ event }) => event === edit.event).indexOf(edit);
    return ofCommand
      .filter((attempt) => positionOf(attempt) === positionOf(splice) && textOf(attempt) === textOf(splice))
      .filter((attempt) => marksOf(attempt) === marksOf(splice))
      .flatMap((attempt) => {
        const ids = listOf(attempt.update.itemIds);
        const gone = edits
          .filter((edit) => wasShown(attempt, edit))
          .flatMap(({ update }) => listOf(update.deleted));
        return inserted.filter((_, at) => gone.includes(ids[at] as Id));
      });
  }

  function hiddenBySaves(save: Edit): readonly Id[] {
    const { event, update, places } = save;
    const keys = edits
      .filter((other) => !isLost(other) && !follows(other, save) && !follows(save, other))
      .filter((other) => compareEvents(other.event, event) > 0 && !includes(other.event.context, event.dot))
      .flatMap((other) => other.places.map(([key]) => key));
    const inserted = [...listOf(update.itemIds)];
    return places.flatMap(([key, , length]) => inserted.splice(0, length).filter(() => keys.includes(key)));
  }

  const deleted = [
    ...edits.flatMap(hiddenBySaves),
    ...edits
      .filter((edit) => isLost(edit) || isRemoved(edit))
      .flatMap(({ update }) => listOf(update.itemIds)),
    ...counting.filter((edit) => isSplice(edit, edits)).flatMap(deletedByAttempts),
  ];
  const document = new Doc({ guid: '' });
  for (const { update } of edits) applyUpdate(document, update.bytes);
  const deletion = deletionOf(rangesOf(deleted));
  if (deletion) applyUpdate(document, deletion);
  return document.getText(textRoot).toString();
}

function actionsOf(event: Event, rule: DeleteRule, key: string | undefined): readonly Action[] {
  if (event.kind === 'delete') return rule === 'update-wins' ? [{ event, index: 0 }] : [];
  return event.changes.flatMap(({ change, carried }, index): readonly Action[] => {
    const { at, remove, then = change } = change as JsonObject;
    if ((at ?? remove) !== key) return [];
    if (remove !== undefined) return [{ event, index }];
    const { update, ...marks } = then as JsonObject;
    const { places = [], follows: followed = [] } = (carried ?? {}) as Pick<Action, 'places'> & {
      follows?: [];
    };
    const bytes = decodeBase64(update as string) as Uint8Array;
    return [
      {
        event,
        index,
        update: readTextUpdate(bytes) as TextUpdate,
        marks: JSON.stringify(marks),
        places,
        followed,
      },
    ];
  });
}

function follows(one: Edit, { event, places }: Edit): boolean {
  const command = hashOf(JSON.stringify([event.caller ?? '', event.mutation.id]));
  return one.followed.includes(hashOf(String([command, ...places.map((place) => place.slice(0, 2))])));
}

function isSameCommand(a: Event, b: Event): boolean {
  return a.mutation.id === b.mutation.id && a.kind === b.kind;
}

function isAfter(later: Action, earlier: Action): boolean {
  if (later.event === earlier.event) return later.index > earlier.index;
  return includes(later.event.context, earlier.event.dot);
}

/** Only a splice has new characters with the client id of its region. */
function isSplice(edit: Edit, edits: readonly Edit[]): boolean {
  const { itemIds } = edit.update;
  if (itemIds.size !== 1 || !itemIds.has(regionClientOf(edit.event.dot.actor))) return false;
  const first = listOf(itemIds)[0] as Id;
  return !edits.some((other) => isAfter(edit, other) && listOf(other.update.itemIds).includes(first));
}

function textOf({ update }: Edit): string {
  return update.items.map((item) => charactersOf(update, item)).join('');
}

function listOf(ids: IdRanges): readonly Id[] {
  return [...ids].flatMap(([client, ranges]) =>
    ranges.flatMap(([from, to]) =>
      Array.from({ length: to - from }, (_, at): Id => `${client}:${from + at}`),
    ),
  );
}

function rangesOf(ids: readonly Id[]): IdRanges {
  return idsFrom(
    ids.map((id) => {
      const [client, clock] = id.split(':').map(Number) as [number, number];
      return { client, clocks: [clock, clock + 1] };
    }),
  );
}
