import type { z } from 'zod';
import type { Json } from '@atoll/core/encoding/json.js';
import { clusterOperations } from './operations/cluster.js';
import { conflictOperations } from './operations/conflicts.js';
import { discoveryOperations } from './operations/discovery.js';
import { entityOperations } from './operations/entities.js';
import { feedOperations } from './operations/feed.js';
import { healthOperations } from './operations/health.js';
import { statusOperations } from './operations/status.js';
import { writeOperations } from './operations/writes.js';

/**
 * The table of operations (ADR 0025). Routes, role checks, validation, OpenAPI, and the types of handlers and clients come from it.
 * Clients import only types from here, so that they do not load zod.
 */

/** Over HTTP and gRPC. */
export const applicationOperations = {
  ...entityOperations,
  ...writeOperations,
  ...discoveryOperations,
  ...conflictOperations,
  ...feedOperations,
};

/** Only over HTTP, under `/v1/admin`. */
export const operatorOperations = { ...statusOperations, ...clusterOperations };

export const operations: Operations = {
  ...applicationOperations,
  ...operatorOperations,
  ...healthOperations,
};

export type Operations = typeof applicationOperations & typeof operatorOperations & typeof healthOperations;
export type OperationName = keyof Operations;

/** A value of a schema, read-only at all levels. It travels as JSON, so `unknown` is any JSON. */
export type Plain<T> = unknown extends T
  ? Json
  : T extends object
    ? { readonly [K in keyof T]: Plain<T[K]> }
    : T;

export type ResponseOf<Name extends OperationName> = Plain<z.output<Operations[Name]['response']>>;

type RequestPart = 'path' | 'query' | 'body';

/** What a client sends: those of `path`, `query` and `body` that the operation has. */
export type RequestOf<Name extends OperationName> = {
  readonly [Part in keyof Operations[Name] & RequestPart]: Part extends 'body'
    ? Plain<z.input<Operations[Name][Part]>>
    : UrlParameters<z.input<Operations[Name][Part]>, z.output<Operations[Name][Part]>>;
};

/** The schemas of a URL also accept numbers and flags as strings. A client gives them with their real types. */
type UrlParameters<Input, Output> = {
  readonly [K in keyof Input]: Input[K] & (Output[K & keyof Output] | undefined);
};

/** What a handler receives: the request after validation, with its defaults. */
export type ValidRequestOf<Name extends OperationName> = {
  readonly [Part in keyof Operations[Name] & RequestPart]: Plain<z.output<Operations[Name][Part]>>;
};
