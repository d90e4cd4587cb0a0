import { AtollError } from './errors.js';
import type { CallOptions, RegionClient, WriteOptions } from './region-client.js';
import type { Change, EntityRead, EntityRef, WriteResult } from '@atoll/api/types.js';

/** The declared consistency of each type. `defineAtoll(…).entities` has this form. */
export type DeclaredTypes = Readonly<Record<string, { readonly consistency: 'eventual' | 'strong' }>>;

declare const guarantee: unique symbol;

/** A read with its guarantee. A `weak` read may be stale. */
export type GuardedRead<Type extends string, Guarantee extends 'weak' | 'strong'> = EntityRead & {
  readonly type: Type;
  readonly [guarantee]: Guarantee;
};

/** A read whose version is sent with the change. The leader rejects the change if the entity has another version. */
export interface Validated<Type extends string> {
  readonly kind: 'validated';
  readonly read: GuardedRead<Type, 'weak' | 'strong'>;
}

/**
 * Allowed inputs of a change of a strong type: strong reads, and validated reads of the same entity. A weak read of another
 * entity is not allowed, because the result of the change could be based on stale data.
 */
export type StrongInput<Type extends string> = GuardedRead<string, 'strong'> | Validated<Type>;

type StrongTypes<D extends DeclaredTypes> = {
  [T in keyof D & string]: D[T]['consistency'] extends 'strong' ? T : never;
}[keyof D & string];

type OtherTypes<D extends DeclaredTypes> = Exclude<keyof D & string, StrongTypes<D>>;

/** A client that rejects changes of strong types that are based on weak reads: at compile time, and again at run time. */
export interface GuardedClient<D extends DeclaredTypes> {
  /** Linearizable. Only for strong types. */
  readStrong<T extends StrongTypes<D>>(
    type: T,
    id: string,
    options?: Omit<CallOptions, 'consistency'>,
  ): Promise<GuardedRead<T, 'strong'>>;
  /** At any other level. */
  read<T extends keyof D & string>(
    type: T,
    id: string,
    options?: CallOptions & { readonly consistency?: WeakLevel },
  ): Promise<GuardedRead<T, 'weak'>>;
  /**
   * Changes an entity of a strong type. `basedOn` lists every read that the change was computed from.
   *
   * @throws AtollError `unvalidated_input` before anything is sent; RequestRefused with `precondition_failed` if a validated read is stale
   */
  changeStrong<T extends StrongTypes<D>>(
    type: T,
    id: string,
    change: Change,
    options: Omit<WriteOptions, 'ifMatch'> & { readonly basedOn: readonly StrongInput<T>[] },
  ): Promise<WriteResult>;
  change<T extends OtherTypes<D>>(
    type: T,
    id: string,
    change: Change,
    options: WriteOptions,
  ): Promise<WriteResult>;
}

/** `Atoll-Consistency` of weak reads. */
type WeakLevel = 'eventual' | 'session' | 'causal' | 'quorum' | `bounded;max=${string}`;

/** Marks a read for validation by the leader of the shard. */
export function validated<T extends string>(read: GuardedRead<T, 'weak' | 'strong'>): Validated<T> {
  return { kind: 'validated', read };
}

/** Results of strong reads. A mark in the object itself could be copied or forged. */
const strongReads = new WeakSet<object>();

export function guard<const D extends DeclaredTypes>(client: RegionClient, types: D): GuardedClient<D> {
  const assertStrong = (type: string, strong: boolean): void => {
    const declared = types[type]?.consistency === 'strong';
    if (declared === strong) return;
    throw unvalidated(strong ? `${type} is not a strong type` : `${type} is a strong type`);
  };
  return {
    async readStrong(type, id, options) {
      assertStrong(type, true);
      const read = await client.read({ type, id }, { ...options, consistency: 'strong' });
      strongReads.add(read);
      return read as GuardedRead<typeof type, 'strong'>;
    },
    async read(type, id, options) {
      return (await client.read({ type, id }, options)) as GuardedRead<typeof type, 'weak'>;
    },
    async changeStrong(type, id, change, { basedOn, ...options }) {
      assertStrong(type, true);
      const ifMatch = versionFor({ type, id }, basedOn);
      return client.change({ type, id }, change, { ...options, ...(ifMatch !== undefined && { ifMatch }) });
    },
    async change(type, id, change, options) {
      assertStrong(type, false);
      return client.change({ type, id }, change, options);
    },
  };
}

/** The version that the leader must find. @throws AtollError `unvalidated_input` if an input is neither strong nor validated */
function versionFor(
  entity: EntityRef,
  basedOn: readonly (GuardedRead<string, 'weak' | 'strong'> | Validated<string>)[],
): string | undefined {
  let version: string | undefined;
  for (const input of basedOn) {
    const read = isValidated(input) ? input.read : input;
    const isOwn = read.type === entity.type && read.id === entity.id;
    const name = `${read.type}/${read.id}`;
    if (!isOwn && isValidated(input))
      throw unvalidated(`${name} cannot be validated with a change of ${entity.type}/${entity.id}`);
    if (!isValidated(input) && !strongReads.has(read))
      throw unvalidated(`${name} was not read at level strong, and is not validated`);
    if (!isOwn) continue;
    if (version !== undefined && version !== read.version)
      throw unvalidated(`${name} was read at two versions; only one of them can be current`);
    version = read.version;
  }
  return version;
}

function unvalidated(message: string): AtollError {
  return new AtollError('unvalidated_input', message, { retryable: false });
}

function isValidated(
  input: GuardedRead<string, 'weak' | 'strong'> | Validated<string>,
): input is Validated<string> {
  return 'kind' in input && input.kind === 'validated';
}
