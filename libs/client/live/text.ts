/** `@atoll/client/live-text`: a text field as a `Y.Text`. Only this entry point loads Yjs. */
import * as Y from 'yjs';
import type { EntityRef } from '@atoll/api/types.js';
import { encodeBase64 } from '@atoll/core/encoding/base64.js';
import type { EntityOperation } from '@atoll/schema';
import { AtollError } from '../base/errors.js';
import { origins } from './create-live.js';
import { isInVersion, isPending, updatesOf } from './entity/change.js';
import { creationOf } from './entity/creations.js';
import { apply, regionClientMin, root, textSync } from './entity/text-sync.js';
import { createObservable, type Subscribable } from './observable.js';
import type { LiveTab } from './live-tab.js';
import type { LiveObject, SaveStatus } from './types.js';

/** The state of a live text at one moment. */
export interface TextSnapshot extends SaveStatus {
  /**
   * The `Y.Text` for your editor. A rejection replaces it with a new object, so bind the editor again. Plain
   * text only: a region rejects formats and embedded objects.
   */
  readonly text: Y.Text;
  /** False until `text` has the saved text, or the browser knows that there is none. */
  readonly isLoaded: boolean;
}

/** A text field that an editor can bind to, as `liveText` returns it. */
export type LiveText = Subscribable<TextSnapshot>;

/** The names of the text fields. */
type TextField<Operation> = Operation extends { readonly op: 'splice'; readonly field: infer Field }
  ? Field
  : never;

const texts = new WeakMap<object, Map<string, LiveText>>();

/**
 * A text field of a live object; the same object for the same field. It follows the field while it has a
 * subscription. The `value` of the object and the rows of lists show an edit only after it is saved. A
 * rejection rolls back all later edits too.
 *
 * @throws AtollError `invalid_request` if `object` is not a live object
 *
 * @example
 * ```ts
 * import { connectLive } from '@atoll/client/live';
 * import { liveText } from '@atoll/client/live-text';
 * import type schema from './notes.config.js';
 *
 * const live = connectLive<typeof schema>({ url: '/live', user: 'ada' });
 * const body = liveText(live.note('7'), 'body');
 * body.subscribe(() => console.log(body.current().text.toString()));
 * ```
 *
 * @example
 * ```ts
 * // notes.config.ts
 * import { defineAtoll, entity, text } from '@atoll/schema';
 *
 * export default defineAtoll({ entities: { note: entity({ fields: { body: text() } }) } });
 * ```
 */
export function liveText<E>(object: LiveObject<E>, field: TextField<EntityOperation<E>> & string): LiveText {
  const origin = origins.get(object);
  if (origin === undefined)
    throw new AtollError('invalid_request', "expected a live object, such as live.note('7')", {
      retryable: false,
    });
  origin.tab.textSync = textSync;
  const byField = texts.get(object) ?? new Map<string, LiveText>();
  const text = byField.get(field) ?? new FollowedText(origin.tab, origin.entity, field);
  texts.set(object, byField.set(field, text));
  return text;
}

/** Keeps a `Y.Doc` equal to the confirmed document with the pending updates of all tabs. */
class FollowedText implements LiveText {
  private text: Y.Text;
  /**
   * `generation` of the tab and `resets` of the record that the document belongs to. `resets` is unknown
   * before the record is read.
   */
  private generation: number;
  private resets: number | undefined;
  /** The updates of the record that the document has. */
  private applied: ReadonlySet<string> = new Set();
  /** The entity was new, or its text empty, so the document needed nothing from the service. */
  private wasEmpty = false;
  private readonly snapshots = createObservable(() => this.snapshot());

  constructor(
    private readonly tab: LiveTab,
    private readonly entity: EntityRef,
    private readonly field: string,
  ) {
    this.generation = tab.generation;
    this.text = this.createText();
  }

  readonly current = (): TextSnapshot => this.snapshots.current();

  readonly subscribe = (listener: () => void): (() => void) => {
    const entity = this.tab.entity(this.entity);
    const stop = this.tab.subscribe(this.snapshots, listener);
    const reader = { field: this.field, snapshots: this.snapshots, onRecord: () => this.follow() };
    entity.textReaders.add(reader);
    entity.local.transactInBackground((record) =>
      textSync.withSplicesAsUpdates(record, this.field, this.newClient()),
    );
    return () => {
      entity.textReaders.delete(reader);
      stop();
    };
  };

  private snapshot(): TextSnapshot {
    const { state, view } = this.tab.entity(this.entity);
    const { pending, rejections, record } = view;
    const isLoaded = record.texts[this.field] !== undefined || this.wasEmpty;
    const isLoading = !isLoaded && (state === 'syncing' || state === 'fresh');
    return { text: this.text, isLoaded, state: isLoading ? 'loading' : state, pending, rejections };
  }

  private follow(): void {
    const { tab, field } = this;
    const { view } = tab.entity(this.entity);
    const { record, value } = view;
    const resets = record.resets[field] ?? 0;
    // Yjs cannot remove an update from a document. After edits were taken back, a new document replaces it.
    if (this.generation !== tab.generation || (this.resets ?? resets) !== resets) {
      this.text = this.createText();
      this.applied = new Set();
      this.wasEmpty = false;
    }
    this.generation = tab.generation;
    this.resets = resets;
    const confirmed = record.texts[field];
    // Edits that the confirmed version contains are skipped. They could bring back text that the region has
    // lost.
    const edits = record.changes
      .filter((change) => !isInVersion(change, confirmed?.seen ?? {}))
      .flatMap((change) => updatesOf(change, field));
    const updates = new Set([...(confirmed ? [confirmed.document] : []), ...edits]);
    const hasSplice = record.changes.some(
      (change) =>
        isPending(change) && change.operations.some((one) => one.field === field && one.op !== 'update'),
    );
    // Without its description, a tab cannot show a new entity.
    const isEmpty = value ? value[field] === '' : !record.fields && creationOf(record) !== undefined;
    this.wasEmpty ||= isEmpty && !hasSplice;
    const fresh = [...updates].filter((update) => !this.applied.has(update));
    this.applied = updates;
    for (const update of fresh) apply(this.text.doc as Y.Doc, update, this);
  }

  private newClient(): number {
    return Math.floor(this.tab.environment.random() * regionClientMin);
  }

  private createText(): Y.Text {
    const doc = new Y.Doc();
    doc.clientID = this.newClient();
    const text = doc.getText(root);
    doc.on('update', (update: Uint8Array, origin: unknown) => {
      if (origin === this) return;
      const operations = [{ field: this.field, op: 'update', update: encodeBase64(update) }];
      this.tab.resume();
      // An editor that still has a replaced document gets rejections. So does one of another deployment.
      const isCurrent = text === this.text && this.generation === this.tab.generation;
      if (isCurrent && this.tab.stream.isMisdirected) this.resets = -1;
      const resets = isCurrent ? this.resets : -1;
      this.tab.entity(this.entity).change({ kind: 'update', operations }, { resets, text });
    });
    return text;
  }
}
