import { sameDot, type Actor } from '../../clocks/dot.js';
import { decodeBase64, encodeBase64 } from '../../encoding/base64.js';
import { isObject, type Json, type JsonObject } from '../../encoding/json.js';
import { isWellFormed } from '../../encoding/text-limits.js';
import { updateBytesMax } from '../../policies/text.js';
import {
  stepsMax,
  type Decision,
  type DecisionStamp,
  type MergePolicy,
  type Operation,
  type Rejection,
} from '../policy.js';
import {
  hasExactly,
  invalidValue,
  outOfRange,
  readInteger,
  unknownOperation,
  wrongArguments,
} from '../validation.js';
import { changedPlaces, type ChangedPlaces, type ComparisonOptions, type Place } from './changed-places.js';
import { hashOf, regionClientMin } from './hash-of.js';
import { carriedByCreation, carriedBySave, carriedStable } from './saved-places.js';
import { clientsMax, clientsMaxAtCreation, itemsMax, placesMaxAt, updateEntriesMax } from './text-bounds.js';
import {
  checkSplice,
  checkUpdate,
  lastIdOf,
  placesToUpdate,
  type Excess,
  type Misfit,
  type TextContent,
} from './text-content.js';
import {
  carriedByTextRemoval,
  conflictsOfText,
  decodeText,
  emptyText,
  encodeText,
  evolveText,
  hasUnreadChange,
  linkText,
  removeFromText,
  resetText,
  textJson,
  type TextState,
} from './text-state.js';
import { insertionOf, readTextUpdate, textRoot, type TextChange } from './text-update.js';

/**
 * A plain text for concurrent editing: a yjs document with the root `getText('text')`.
 *
 * Clients without yjs send `splice`, which the region turns into a yjs update with a client id of its own.
 * Its index means another place in a changed text, so it is rejected if the text has changed since the
 * observed version. A splice that deletes must have a version, because it could delete other characters after
 * a failover. Clients with a yjs document send `update` (version 1, base64). The event always carries the
 * update, so all regions apply the same items.
 *
 * A splice changes only the words that differ (`changed-places.ts`). Concurrent saves of a whole text can be
 * in conflict (`text-saves.ts`).
 *
 * A field has one document for ever. So two regions that write the first characters at the same time keep
 * both, one after the other. Equal creations are the exception (`text-creations.ts`).
 *
 * A delete of the entity deletes the items it had seen. The document itself remains, because concurrent
 * insertions refer to the deleted items.
 *
 * Source: Nicolaescu et al., "Near Real-Time Peer-to-Peer Shared Editing on Extensible Data Types", 2016
 * (YATA); yjs 13.
 */
export function text(): MergePolicy<TextState, TextChange> {
  /** Caches the last parsed change, because a region decides, stores and applies the same one. */
  let last: { readonly json: Json; readonly change: TextChange } | undefined;
  return {
    name: 'text',
    code: 'text',
    description: { name: 'text', root: textRoot },
    replacesObserved: false,

    initial: () => emptyText,
    isInitial: ({ content, ids, edits }) =>
      ids.size + edits.size === 0 && content.stored.pending === undefined,
    decide(state, operation, stamp) {
      if (operation.op !== 'splice' && operation.op !== 'update')
        return unknownOperation('text', operation, ['splice', 'update']);
      const decision =
        operation.op === 'splice' ? decideSplice(state, operation, stamp) : decideUpdate(state, operation);
      const stable = carriedStable(state.saves.recent, stamp.cluster);
      if (decision.kind === 'rejected' || !stable) return decision;
      return { ...decision, carried: { ...(decision.carried as JsonObject | undefined), ...stable } };
    },
    readChange(json) {
      if (last?.json === json) return last.change;
      const change = readChange(json);
      if (change) last = { json, change };
      return change;
    },
    writeChange(change) {
      const json = writtenChange(change);
      last = { json, change };
      return json;
    },

    evolve: evolveText,
    link: linkText,
    remove: removeFromText,
    carriedByRemoval: (state, _actor, cluster) => carriedByTextRemoval(state, cluster),
    reset: resetText,
    showsWrite: ({ content }) => content.length > 0,
    fullness: ({ content, ids }) => Math.max(content.itemCount / itemsMax, ids.size / clientsMax),
    scopeOf: () => ({ path: [], removes: 'nothing' }),
    onlyRemoves: ({ update: { items, deleted } }) => items.length === 0 && deleted.size > 0,
    isNoop: ({ content }, { change }) => content.checksFor(change.update).isNoop === true,
    conflictsAt: (state, _path, isAbsent) => conflictsOfText(state, isAbsent),
    hasSaves: true,

    value: ({ content }) => content.text,
    encode: encodeText,
    decode: decodeText,
    json: textJson,
  };
}

/**
 * The yjs client id for the splices of an actor. It depends only on the actor, so every process that owns the
 * shard continues the same clock.
 */
export function regionClientOf(actor: Actor): number {
  return hashOf(actor);
}

function isRegionClient(client: number): boolean {
  return client >= regionClientMin;
}

function decideSplice(state: TextState, operation: Operation, stamp: DecisionStamp): Decision<TextChange> {
  const { dot, unreadEvents, hasObserved, matchesVersion, isCreation } = stamp;
  const splice = readSplice(operation);
  if ('code' in splice) return splice;
  if (splice.remove > 0 && !hasObserved && !matchesVersion && !isCreation) {
    const detail =
      "A splice that deletes needs the version that its positions refer to. Send it as 'observed' or If-Match. In the client, pass the read as 'basedOn' or 'ifUnchanged'.";
    return { kind: 'rejected', code: 'observed_required', detail, path: '/delete' };
  }
  if (unreadEvents && hasUnreadChange(unreadEvents.fieldState as TextState, unreadEvents)) {
    const detail =
      'The text has changed since the observed version. Read it again, and make the change in the new text.';
    return { kind: 'rejected', code: 'precondition_failed', detail, path: '/index' };
  }
  const { content } = state;
  const fault = checkSplice(content, splice);
  if (fault === 'beyond') return outOfRange('/index', 'The splice extends beyond the end of the text.');
  if (fault === 'within') return invalidValue('/index', 'The splice starts or ends within a surrogate pair.');
  const isVersion2 = stamp.mayWrite?.(2) === true;
  const creation = isVersion2 && isCreation ? decideCreation(state, splice, stamp) : undefined;
  const version = stamp.mayWrite?.(3) ? 3 : 2;
  // The writes of a strong type are never concurrent.
  const statesPlaces = version === 3 && !stamp.isStrong;
  if (creation) return statesPlaces ? { ...creation, carried: carriedByCreation } : creation;
  // An import and an undo compute their splices themselves, and send the version as both conditions.
  const isComputed =
    stamp.wholeValue !== undefined || (version === 3 && hasObserved && matchesVersion === true);
  const compared = isVersion2 ? compareSplice(content, splice, { isComputed, version }, stamp) : undefined;
  const edits = compared?.places.filter(({ remove, insert }) => remove > 0 || insert !== '') ?? [];
  const isSave = statesPlaces && isComputed && edits.length > 0;
  const carried = isSave ? carriedBySave(content, state.saves.recent, edits, stamp) : undefined;
  const result = placesToUpdate(content, regionClientOf(dot.actor), compared?.places ?? [splice], version);
  if (result === 'long') return invalidValue('/insert', `An update must not exceed ${updateBytesMax} bytes.`);
  if (typeof result === 'string') return tooLarge(splice.insert === '' ? '/delete' : '/insert', result);
  const { update, steps } = result;
  if (!compared) return { kind: 'accepted', change: { update }, steps };
  return {
    kind: 'accepted',
    change: { update, digest: compared.digest },
    ...(carried && { carried }),
    steps,
    optionalSteps: compared.steps,
  };
}

/** The places that a splice changes, and the `digest` of its change. */
function compareSplice(
  content: TextContent,
  splice: Place,
  { isComputed, version }: Pick<ComparisonOptions, 'isComputed' | 'version'>,
  { optionalStepsLeft = stepsMax }: DecisionStamp,
): ChangedPlaces & { readonly digest: number } {
  // A keystroke needs no comparison, and must not pay for reading the text.
  if (!isComputed && (splice.remove === 0 || splice.insert === ''))
    return { places: [splice], steps: 0, digest: hashOf(`${splice.remove} ${splice.insert}`) };
  const { text: before, itemCount } = content;
  const options = {
    isComputed,
    version,
    placesMax: placesMaxAt(itemCount, version),
    stepsMax: optionalStepsLeft,
  };
  const { places, steps } = changedPlaces(before, splice, options);
  const edits = places.flatMap(({ index, remove, insert }) => [before.slice(index, index + remove), insert]);
  return { places, steps, digest: hashOf(edits.join('\0')) };
}

/**
 * Gives a created text ids that follow from its characters. A long text has several splices, and each
 * continues the previous one. The items refer to no earlier item, because regions can have different ones.
 *
 * @returns `undefined` if the splice needs the ids of its region
 */
function decideCreation(
  { content, ids, creations }: TextState,
  { index, insert }: Place,
  { dot, winningDeletes = 0 }: DecisionStamp,
): Exclude<Decision<TextChange>, Rejection> | undefined {
  if (insert === '' || index < content.length || ids.size >= clientsMaxAtCreation) return undefined;
  const origin = lastIdOf(content);
  const begun = origin && creations.find((one) => sameDot(one.dot, dot));
  if (origin && (!begun || origin.client === regionClientOf(dot.actor))) return undefined;
  const digest = hashOf(`${begun?.digest ?? 0} ${insert}`);
  // A creation that loses against a delete must not share its ids with one that has seen the delete.
  let client = hashOf(`${winningDeletes} ${origin?.client ?? 0} ${origin?.clock ?? 0} ${digest}`);
  // The same text was created and deleted before.
  while (ids.has(client)) client = hashOf(String(client));
  const update = readTextUpdate(insertionOf(client, origin, insert));
  const result = update && checkUpdate(content, update, () => false);
  if (!update || typeof result !== 'object') return undefined;
  return { kind: 'accepted', change: { update, digest, isCreation: true }, steps: result.steps };
}

function readSplice(operation: Operation): Place | Rejection {
  const wrong = wrongArguments(operation, ['index', 'delete', 'insert']);
  if (wrong) return wrong;
  const index = readInteger(operation.index);
  const remove = readInteger(operation.delete);
  const { insert } = operation;
  if (typeof index !== 'number' || index < 0)
    return invalidValue('/index', 'Expected a non-negative integer.');
  if (typeof remove !== 'number' || remove < 0)
    return invalidValue('/delete', 'Expected a non-negative integer.');
  if (typeof insert !== 'string') return invalidValue('/insert', 'Expected a string.');
  if (!isWellFormed(insert))
    return invalidValue('/insert', 'The string contains U+0000 or a lone surrogate.');
  return { index, remove, insert };
}

function decideUpdate(state: TextState, operation: Operation): Decision<TextChange> {
  const wrong = wrongArguments(operation, ['update']);
  if (wrong) return wrong;
  const base64 = typeof operation.update === 'string' ? operation.update : undefined;
  const bytes = base64 === undefined ? undefined : decodeBase64(base64);
  const update = bytes && readTextUpdate(bytes, updateEntriesMax);
  if (base64 === undefined || update === undefined) {
    const what = `a yjs update (version 1) of plain text in getText('${textRoot}'), with at most ${updateBytesMax} bytes and about ${updateEntriesMax} items and deleted ranges`;
    return invalidValue('/update', `Expected ${what}, as base64.`);
  }
  const result = checkUpdate(state.content, update, isRegionClient);
  if (typeof result === 'string') return rejectionOf(result);
  const { isMisplaced, steps } = result;
  // The order of a forked text does not depend on the order of arrival, so misplaced items do no harm.
  if (isMisplaced && !state.content.isForked)
    return invalidValue('/update', 'The update has characters between two that were never neighbours.');
  return { kind: 'accepted', change: { update, base64 }, steps };
}

const howToContinue = 'copy the text to an entity with a new id. Deleting the entity frees no space';

const excessDetails: Readonly<Record<Excess, string>> = {
  items: `A text must not have more than ${itemsMax} runs of characters, deleted ones included. Delete in fewer places at a time, or ${howToContinue}.`,
  clients: `A text must not have edits from more than ${clientsMax} yjs client ids. To continue, ${howToContinue}.`,
  competing:
    'Too many insertions compete for the same places of the text. Insert elsewhere, or continue in another entity.',
  steps: 'The update is too expensive to apply. Send its edits in several requests.',
};

function tooLarge(path: string, excess: Excess): Rejection {
  return { kind: 'rejected', code: 'too_large', detail: excessDetails[excess], path };
}

function rejectionOf(result: Misfit): Rejection {
  switch (result) {
    case 'forked':
      return invalidValue(
        '/update',
        'The update has different characters for known item ids. Give each document its own yjs client id.',
      );
    case 'foreign':
      return invalidValue('/update', 'The update uses a yjs client id that is reserved for a region.');
    case 'missing':
      return {
        kind: 'rejected',
        code: 'precondition_failed',
        detail:
          'The update depends on edits that this region does not have yet. Retry later, or send the whole document.',
        path: '/update',
      };
    default:
      return tooLarge('/update', result);
  }
}

function writtenChange({ update, base64 = encodeBase64(update.bytes), ...marks }: TextChange): JsonObject {
  return { ...marks, update: base64 };
}

function readChange(json: Json): TextChange | undefined {
  if (!isObject(json)) return undefined;
  const { update: base64, ...marks } = json;
  const names = marks.isCreation === true ? ['digest', 'isCreation'] : ['digest'];
  if (!hasExactly(marks, Number.isSafeInteger(marks.digest) ? names : [])) return undefined;
  const bytes = typeof base64 === 'string' ? decodeBase64(base64) : undefined;
  const update = bytes && readTextUpdate(bytes);
  return typeof base64 === 'string' && update !== undefined ? { ...marks, update, base64 } : undefined;
}
