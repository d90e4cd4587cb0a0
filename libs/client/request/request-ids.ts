import { hash } from 'node:crypto';
import { v4, validate } from 'uuid';
import { parseIdempotencyKey } from '@atoll/api/header-values.js';
import { canonicalText } from '@atoll/core/encoding/canonical-json.js';
import { digestOfHash } from '@atoll/core/encoding/digest.js';
import type { Json } from '@atoll/core/encoding/json.js';
import { parseJson } from '@atoll/core/encoding/parse-json.js';
import { mutationIdLengthMax, originOf } from '@atoll/core/events/mutation-id.js';
import { AtollError } from '../base/errors.js';

/** Characters that a derived id adds to a bare key: a dot and the hash of the step. */
const stepLength = 23;
const keyLengthMax = mutationIdLengthMax - stepLength;
const uuidLength = 36;

/**
 * Identifies a request for its retries. Two requests are the same only if the key, the user and the content
 * are equal.
 */
export interface RetryableRequest {
  /**
   * The header `Idempotency-Key`. Without it, every command is new. Use a new key for each action of a user,
   * and the same key for its retries.
   */
  readonly key: string | undefined;
  /**
   * Who sent the request: the id of the user or service that you have authenticated. `null` if no user is
   * signed in, as in a sign-up. The key must then end with a random UUID.
   */
  readonly user: string | number | null;
  /**
   * The content of the request, as JSON: `[request.method, request.url, request.body]`. Leave out anything
   * that changes between retries. With or without a key, no object in it can be an operator in this session.
   */
  readonly content: unknown;
}

/** Derives the mutation ids of the steps of one request. */
export class RequestIds {
  private constructor(
    private readonly key: string,
    private readonly scope: string,
  ) {}

  /**
   * @returns `undefined` if the request has no key
   * @throws AtollError `invalid_mutation_id` if no header can carry the key; `invalid_request`
   */
  static of({ key: header, user, content }: RetryableRequest): RequestIds | undefined {
    const key = parseIdempotencyKey(header);
    if (key === undefined) return undefined;
    if (key.length > keyLengthMax || !/^[\x21-\x7e]+$/.test(key))
      throw new AtollError(
        'invalid_mutation_id',
        `an idempotency key must have 1 to ${keyLengthMax} printable ASCII characters without spaces`,
        { retryable: false },
      );
    if (user === null) {
      if (validate(key.slice(-uuidLength))) return new RequestIds(key, digestOf([null, jsonOf(content)]));
      const detail = 'no user is signed in, so the idempotency key must be a random UUID';
      throw new AtollError('invalid_mutation_id', detail, { retryable: false });
    }
    if ((typeof user !== 'string' && typeof user !== 'number') || user === '')
      throw new TypeError(
        `expected the id of the user who sent the request, got ${JSON.stringify(user)}; without it, the idempotency key of one user would affect others. Use null if no user is signed in`,
      );
    return new RequestIds(key, digestOf([String(user), jsonOf(content)]));
  }

  /** Returns the mutation id of a step. It is always the same for the same request and step. */
  idOf(step: string): string {
    return mutationIdOfStep(this.key, `${this.scope}\n${step}`);
  }

  /**
   * The header `Idempotency-Numbers`. With one number, it is also the id under which a region finds the write
   * that has this number.
   *
   * @param prefix names the run that counts these writes
   */
  numbersOf(prefix: string, numbers: readonly (number | undefined)[]): string {
    return `${digestOf([this.key, this.scope, prefix])}:${numbers.join()}`;
  }

  /** The key of a call to another service. It ends in a UUID, and does not grow along a chain of services. */
  keyOf(step: string): string {
    return originOf(this.key) === undefined ? this.entityIdOf(step) : this.idOf(step);
  }

  /** Returns the UUID for a new entity. It is always the same for the same request and step. */
  entityIdOf(step: string): string {
    return uuidOf(`${this.key}\n${this.scope}\n${step}`);
  }
}

/** A UUID that looks random, and is always the same for the same text. */
export function uuidOf(text: string): string {
  return v4({ random: hash('sha256', text, 'buffer') });
}

function jsonOf(content: unknown): Json {
  try {
    return parseJson(JSON.stringify(content) ?? 'null') as Json;
  } catch (cause) {
    const detail = `the content of a request with an idempotency key must be JSON: ${(cause as Error).message}`;
    throw new AtollError('invalid_request', detail, { retryable: false, cause });
  }
}

/** 22 characters. Equal JSON has the same digest, whatever the order of its keys is. */
export function digestOf(json: Json): string {
  return digestOfHash(hash('sha256', canonicalText(json), 'base64url'));
}

/**
 * A key of the form `<region>.<uuid version 7>` gives ids of that form, with the region and the time of the
 * key. Regions recognise them everywhere. Ids of other keys have neither, and are recognised as
 * docs/guides/services.md explains.
 */
function mutationIdOfStep(key: string, step: string): string {
  const digest = hash('sha256', `${key}\n${step}`, 'buffer');
  if (originOf(key) === undefined) return `${key}.${digest.toString('base64url').slice(0, stepLength - 1)}`;
  const start = key.length - uuidLength;
  // The time and the version stay: `tttttttt-tttt-7`. So do the two bits of the variant.
  const digits = digest.toString('hex');
  const variant = '89ab'[(digest[16] ?? 0) % 4];
  return (
    key.slice(0, start + 15) + `${digits.slice(0, 3)}-${variant}${digits.slice(3, 6)}-${digits.slice(6, 18)}`
  );
}
