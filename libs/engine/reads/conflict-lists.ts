import { hasSaves, isLeftToUsers } from '@atoll/core/conflicts/conflicts.js';
import { canonicalText, compareUtf8 } from '@atoll/core/encoding/canonical-json.js';
import { count, list, object, optional, text } from '@atoll/core/encoding/codec.js';
import { declaredName, declaredPlaces, named } from '@atoll/core/entity/declared-fields.js';
import { isDeclared, type EntityType } from '@atoll/core/entity/entity-type.js';
import { OperatingError } from '@atoll/core/errors.js';
import { fieldNameLengthMax, type EntityRef } from '@atoll/core/events/event.js';
import type { EntityLog } from '../entity-log/entity-log.js';
import { errorOf, type LogFault } from '../entity-log/read-failures.js';
import { decodeIfIntact } from '@atoll/core/encoding/decode-if-intact.js';
import type { ConflictPage, ConflictQuery, FieldConflicts, ListedConflict } from '../ports/conflicts.js';
import { actor, entityFields } from '../protocol/command-codec.js';
import type { RegionContext } from '../runtime/region-context.js';
import { typeNamed, type CommittedEntities } from '../shard/committed-entities.js';
import {
  EntityConflicts,
  positionPathLengthMax,
  type ChosenFields,
  type PositionInEntity,
} from './entity-conflicts.js';

/*
 * A conflict is a place in an entity (a field, or a key in it) where concurrent writes met. No table lists
 * conflicts. An open one is derived from the entity's state, and a past one from the property `met` of a
 * later event. The database only indexes which entities have any.
 *
 * So a list walks through types, then entities, then the conflicts of each entity. The walk yields a step for
 * everything that it passes, also if the filter does not match. A page can therefore end anywhere, and its
 * token is the last position.
 */

export interface ConflictListsParts {
  readonly entities: Pick<CommittedEntities, 'shardOf'>;
  readonly entityLog: EntityLog;
}

/**
 * The point up to which the list has been read. Without `place` and `entry`, it is after the whole entity. It
 * contains nothing specific to a region, so any region can continue from it.
 */
interface Position extends PositionInEntity {
  readonly entity: EntityRef;
}

const positionCodec = object({
  entity: object(entityFields),
  place: optional(
    object({
      field: text(fieldNameLengthMax),
      path: list(text(positionPathLengthMax), positionPathLengthMax),
    }),
  ),
  entry: optional(object({ actor, seq: count(), index: count() })),
});

/** The list has reached a position, and found a conflict, a fault, or nothing. */
interface Step {
  readonly position: Position;
  readonly conflict?: ListedConflict | undefined;
  readonly fault?: LogFault;
}

/** A page ends after so many steps, also if its filter has matched nothing. */
export const stepsPerPageMax = 20_000;
/** A page also ends after this time, because a step in a large entity takes long. */
const pageMillisMax = 2_000;
/** Entity ids that one statement reads from an index. */
const idsPerStatement = 500;

/**
 * Lists and counts the conflicts of the region. Database indexes find the entities, and the conflicts come
 * from their states and events (PROTOCOL §4).
 */
export class ConflictLists {
  constructor(
    private readonly context: RegionContext,
    private readonly parts: ConflictListsParts,
  ) {}

  /**
   * One page of the open or past conflicts, from local data.
   *
   * @throws OperatingError unknown_type; invalid_request if `after` is not the `next` of a page; internal if
   *   the query names a damaged entity
   */
  async page(query: ConflictQuery): Promise<ConflictPage> {
    const { clock, hashing } = this.context;
    const endMillis = clock.monotonicMillis() + pageMillisMax;
    const conflicts: ListedConflict[] = [];
    const skipped: EntityRef[] = [];
    const jsonBytesOf = (item: object): number => hashing.utf8(JSON.stringify(item)).length + 1;
    const { bytesOf = jsonBytesOf } = query;
    let bytesLeft = query.bytesMax ?? Infinity;
    let stepsLeft = stepsPerPageMax;
    let reached: Position | undefined;
    for await (const { position, conflict, fault } of this.steps(query)) {
      const bytes = (conflict ? bytesOf(conflict) : 0) + (fault ? jsonBytesOf(position.entity) : 0);
      bytesLeft -= bytes;
      // A full page continues until the next conflict appears, so the last page usually needs no `next`.
      const isTooLarge = bytes > 0 && bytesLeft < 0 && conflicts.length + skipped.length > 0;
      const isFull = isTooLarge || (conflict !== undefined && conflicts.length >= query.limit);
      if (reached && (isFull || stepsLeft === 0 || clock.monotonicMillis() > endMillis))
        return { conflicts, skipped, next: this.formatPosition(reached) };
      // A fault means that the entity's log or row cannot be read. In a list, that must not hide the other
      // entities.
      if (fault && query.id !== undefined) throw errorOf(fault);
      if (fault) skipped.push(position.entity);
      if (conflict) conflicts.push(conflict);
      stepsLeft -= 1;
      reached = position;
    }
    return { conflicts, skipped, next: undefined };
  }

  /**
   * The fields with open conflicts, those with the most entities first.
   *
   * @param limit entities that are counted per type and decision
   */
  async summary(limit: number): Promise<readonly FieldConflicts[]> {
    const found: FieldConflicts[] = [];
    for (const type of this.typesOf({})) {
      const ofUsers = new Map<string, Pick<FieldConflicts, 'entities' | 'conflicts'>>();
      for (const decision of ['user', 'rule'] as const) {
        const fields = chooseFields(type, { decision });
        if (fields.size === 0) continue;
        const range = { type: type.name, from: '', limit, needsDecision: decision === 'user' };
        const counts = (await this.context.log.conflicts.countConflicts(range))
          .map((all) => {
            // A text has conflicts of both kinds, and the second count includes the first.
            const { entities = 0, conflicts = 0 } = ofUsers.get(all.fieldKey) ?? {};
            if (hasSaves(all.fieldKey)) ofUsers.set(all.fieldKey, all);
            return { ...all, entities: all.entities - entities, conflicts: all.conflicts - conflicts };
          })
          .filter(({ fieldKey, entities }) => fields.has(fieldKey) && entities > 0);
        found.push(...named(type, counts).map((one) => ({ ...one, type: type.name, decision })));
      }
    }
    return found.sort(
      (a, b) => b.entities - a.entities || compareUtf8(a.type, b.type) || compareUtf8(a.field, b.field),
    );
  }

  private async *steps(query: ConflictQuery): AsyncGenerator<Step, void> {
    const after = query.after === undefined ? undefined : this.parsePosition(query.after);
    for (const type of this.typesOf(query)) {
      const fields = chooseFields(type, query);
      if (fields.size === 0 || (after && compareUtf8(type.name, after.entity.type) < 0)) continue;
      yield* this.stepsInType(
        { ...query, type: type.name },
        fields,
        after?.entity.type === type.name ? after : undefined,
      );
    }
  }

  private async *stepsInType(
    query: ConflictQuery & { readonly type: string },
    fields: ChosenFields,
    after: Position | undefined,
  ): AsyncGenerator<Step, void> {
    for (let start = after; ;) {
      const candidates = await this.candidates(query, fields, start?.entity.id ?? '');
      for (const { id, mayMatch } of candidates) {
        const entity = { type: query.type, id };
        const resumeAt = start?.entity.id === id ? start : undefined;
        // The candidates begin with the entity of the position. Skip it if it was listed to its end.
        if (resumeAt && !resumeAt.place && !resumeAt.entry) continue;
        const fault = mayMatch ? yield* this.stepsInEntity(query, fields, resumeAt ?? { entity }) : undefined;
        start = { entity };
        yield { position: start, ...(fault && { fault }) };
      }
      if (candidates.length < idsPerStatement) return;
    }
  }

  /** The next entities of the index that serves the query. */
  private async candidates(
    { state, type, id: onlyId }: ConflictQuery & { readonly type: string },
    fields: ChosenFields,
    from: string,
  ): Promise<readonly { readonly id: string; readonly mayMatch: boolean }[]> {
    const { log } = this.context;
    if (onlyId !== undefined) return [{ id: onlyId, mayMatch: true }];
    const range = { type, from, limit: idsPerStatement };
    if (state === 'past')
      return (await log.conflicts.entitiesWithMet(range)).map((id) => ({ id, mayMatch: true }));
    const needsDecision = [...fields.values()].every((decision) => decision === 'user');
    const rows = await log.conflicts.entitiesWithConflicts({ ...range, needsDecision });
    return rows.map((row) => ({ id: row.id, mayMatch: row.fieldKeys.some((key) => fields.has(key)) }));
  }

  /** @returns the fault that has ended the list of the entity */
  private async *stepsInEntity(
    { state, id, decision }: ConflictQuery,
    fields: ChosenFields,
    after: Position,
  ): AsyncGenerator<Step, LogFault | undefined> {
    const { entities, entityLog } = this.parts;
    const { entity } = after;
    const logged = await entityLog.withCommittedState({ entity, shard: entities.shardOf(entity) });
    if (logged.kind !== 'logged') return logged;
    const conflicts = new EntityConflicts(this.context, entityLog, logged, fields);
    // The values for a restore need replays, so only a query for one entity gets them.
    for await (const step of state === 'open'
      ? conflicts.open(after, id !== undefined)
      : conflicts.past(after, id !== undefined)) {
      if (step.kind !== 'step') return step;
      const isChosen = decision === undefined || decision === step.conflict?.decision;
      yield { position: { entity, ...step.position }, conflict: isChosen ? step.conflict : undefined };
    }
    return undefined;
  }

  /**
   * The types that the query matches and the caller may read, sorted by name.
   *
   * @throws OperatingError unknown_type
   */
  private typesOf({
    type,
    mayRead = () => true,
  }: Pick<ConflictQuery, 'type' | 'mayRead'>): readonly EntityType[] {
    const { userTypes } = this.context;
    const types = type === undefined ? [...userTypes.values()] : [typeNamed(type, userTypes)];
    return types
      .filter((one) => isDeclared(one) && mayRead(one.name))
      .sort((a, b) => compareUtf8(a.name, b.name));
  }

  private formatPosition(position: Position): string {
    const { hashing } = this.context;
    return hashing.base64Url(hashing.utf8(canonicalText(positionCodec.encode(position))));
  }

  /** @throws OperatingError invalid_request */
  private parsePosition(token: string): Position {
    const { hashing } = this.context;
    const bytes = hashing.fromBase64Url(token);
    const position = decodeIfIntact((bytes && hashing.fromUtf8(bytes)) ?? '', (json) =>
      positionCodec.decode(json),
    );
    if (position) return position;
    const detail = '`after` must be the `next` of a page of conflicts.';
    throw new OperatingError('invalid_request', detail, {
      fields: [{ path: '/query/after', code: 'invalid_request', detail }],
    });
  }
}

/**
 * Selects the fields for a query. The decision is `user` if a user has to choose a value, and `rule` if the
 * merge has chosen. A text can have both.
 */
function chooseFields(type: EntityType, query: Pick<ConflictQuery, 'field' | 'decision'>): ChosenFields {
  return new Map(
    declaredPlaces(type)
      .filter((key) => query.field === undefined || query.field === declaredName(type, key))
      .map(
        (key) =>
          [key, (hasSaves(key) && query.decision) || (isLeftToUsers(type, key) ? 'user' : 'rule')] as const,
      )
      .filter(([, decision]) => query.decision === undefined || query.decision === decision),
  );
}
