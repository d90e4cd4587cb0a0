import type { EntityRef, FieldOperation, JsonObject } from '@atoll/api/types.js';
import type { Clock, ListQuery } from '@atoll/client/internal';
import type { Atoll, EntityOperation, EntityValue, IndexName, IndexWhere } from '@atoll/schema';
import { LiveError } from './live-error.js';
import type { TrackedValue } from './tracked-value.js';

/** The result of a rule. Only `true` allows the request. A string is the reason that the user sees. */
type Verdict = boolean | string | undefined;
type Rule<Input> = (input: Sender & Input) => Verdict | Promise<Verdict>;

interface Sender {
  /** The result of the option `user` of `AtollModule`, as a string. */
  readonly user: string;
  /** The HTTP request, with what the guards have added to it. */
  // Only the application knows the type of its requests.
  // eslint-disable-next-line @typescript-eslint/no-explicit-any
  readonly request?: any;
}

interface Target<Value> {
  readonly id: string;
  /**
   * The entity before the change; `null` if it does not exist. The region stores the change only if the
   * fields that the rule has read are unchanged. Otherwise the rule is asked again.
   */
  readonly value: Value | null;
}

interface TypeRules<Value, Operation, Query> {
  /** Allows the user to see all fields of the entity, and when it changes. */
  readonly read?: Rule<{ readonly id: string }>;
  /**
   * Asked for each operation, after `read`. The field exists; the region checks the other properties
   * afterwards.
   */
  readonly change?: Rule<Target<Value> & { readonly operation: Operation }>;
  /** Asked after `read`. */
  readonly delete?: Rule<Target<Value>>;
  /**
   * Allows a list. It has only the rows that `read` allows. With `in`, it must allow each value as a part of
   * `where`.
   */
  readonly query?: Rule<Query & Pick<ListQuery, 'range' | 'order' | 'limit'>>;
}

type QueryOf<E> = {
  [I in IndexName<E>]: { readonly index: I; readonly where: IndexWhere<E, I> };
}[IndexName<E>];

type AnyTypeRules = TypeRules<JsonObject, FieldOperation, Required<Pick<ListQuery, 'index' | 'where'>>>;

/**
 * The access rules for browsers, by entity type. Without a type or rule, the request is rejected. `S` is the
 * type of the schema.
 */
export type LiveRules<S = unknown> =
  S extends Atoll<infer E>
    ? { readonly [T in keyof E]?: TypeRules<EntityValue<E[T]>, EntityOperation<E[T]>, QueryOf<E[T]>> }
    : Readonly<Record<string, AnyTypeRules>>;

/** The authenticated sender of a request, and the rules that apply to it. */
export interface Caller extends Sender {
  /** `LiveRules` of any schema. */
  readonly rules: object;
  readonly traceparent?: string | undefined;
}

export const noReadAccess = 'You may not see this.';
/** A rule that never answers must not keep its place in the budget of its user. */
const ruleMillisMax = 5_000;

/**
 * Asks the rules for one request. Each method returns the reason for a rejection, or `undefined` if the rule
 * allows.
 *
 * @throws LiveError `unavailable` if a rule throws, or does not answer in time
 */
export class Access {
  constructor(
    private readonly caller: Caller,
    private readonly clock: Clock,
  ) {}

  hasRules(type: string): boolean {
    return Object.hasOwn(this.caller.rules, type);
  }

  whyNotRead({ type, id }: EntityRef): Promise<string | undefined> {
    return this.ask(type, noReadAccess, (rules, sender) => rules.read?.({ ...sender, id }));
  }

  whyNotChange(
    { type, id }: EntityRef,
    tracked: TrackedValue,
    operation: FieldOperation,
  ): Promise<string | undefined> {
    return this.ask(type, 'You may not make this change.', (rules, sender) =>
      rules.change?.({
        ...sender,
        id,
        operation,
        get value() {
          return tracked.read();
        },
      }),
    );
  }

  whyNotDelete({ type, id }: EntityRef, tracked: TrackedValue): Promise<string | undefined> {
    return this.ask(type, 'You may not delete this.', (rules, sender) =>
      rules.delete?.({
        ...sender,
        id,
        get value() {
          return tracked.read();
        },
      }),
    );
  }

  /**
   * Checks only that the type has a rule `query`. A list whose `in` has no values has no `where` to pass to
   * that rule.
   */
  whyNoQueries(type: string): Promise<string | undefined> {
    return this.ask(type, noReadAccess, (rules) => rules.query !== undefined);
  }

  whyNotQuery({ type, where = {}, ...query }: ListQuery): Promise<string | undefined> {
    return this.ask(type, noReadAccess, (rules, sender) => rules.query?.({ ...query, where, ...sender }));
  }

  private async ask(
    type: string,
    reasonDefault: string,
    rule: (rules: AnyTypeRules, sender: Sender) => Verdict | Promise<Verdict>,
  ): Promise<string | undefined> {
    const { rules, user, request } = this.caller;
    const ofType = Object.hasOwn(rules, type) ? (rules as LiveRules)[type] : undefined;
    try {
      const verdict = ofType && (await this.inTime(rule(ofType, { user, request })));
      if (verdict === true) return undefined;
      return typeof verdict === 'string' && verdict !== '' ? verdict : reasonDefault;
    } catch (cause) {
      throw new LiveError('unavailable', `A rule for ${type} failed. Send the request again.`, { cause });
    }
  }

  private inTime(answer: Verdict | Promise<Verdict>): Verdict | Promise<Verdict> {
    if (typeof answer !== 'object') return answer;
    return new Promise((resolve, reject) => {
      const cancel = this.clock.after(ruleMillisMax, () =>
        reject(new Error(`a rule did not return within ${ruleMillisMax} ms`)),
      );
      Promise.resolve(answer).finally(cancel).then(resolve, reject);
    });
  }
}
