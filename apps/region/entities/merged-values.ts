import { hash } from 'node:crypto';
import { Injectable } from '@nestjs/common';
import { canonicalText } from '@atoll/core/encoding/canonical-json.js';
import { digestOfHash } from '@atoll/core/encoding/digest.js';
import type { JsonObject } from '@atoll/core/encoding/json.js';
import { OperatingError } from '@atoll/core/errors.js';
import type { EntityRef } from '@atoll/core/events/event.js';
import { comparedValue } from '@atoll/core/policies/compared-value.js';
import { pathOfCondition, type Conditions } from '@atoll/core/sessions/conditions.js';
import type { CallOptions, Command, CommandPart } from '@atoll/engine/ports/commands.js';
import { Reader } from '@atoll/engine/reads/reader.js';
import { KnownTypes } from '../engine/known-types.js';
import { ErrorReporter } from '../telemetry/error-reporter.js';
import { inCanonicalOrder } from './canonical-order.js';

/**
 * Runs the `merge` functions of the schema, which turn the concurrent values of a field (its siblings) into
 * one value for clients. The engine never calls them, because a bug in one would stop replication.
 */
@Injectable()
export class MergedValues {
  private readonly reportedFields = new Set<string>();

  constructor(
    private readonly reader: Reader,
    private readonly types: KnownTypes,
    private readonly errors: ErrorReporter,
  ) {}

  /** The value of an entity in a response. */
  forClients(entity: EntityRef, value: JsonObject | undefined): JsonObject | null {
    if (value === undefined) return null;
    let merged = value;
    for (const [field, { policy, fallback = null }] of this.types.all.get(entity.type)?.fields ?? []) {
      const stored = policy.mergeSiblings && value[field];
      if (stored === undefined) continue;
      const onFailure = (reason: string): void => this.reportOnce(entity, field, reason);
      merged = { ...merged, [field]: policy.mergeSiblings?.(stored, onFailure) ?? fallback };
    }
    return inCanonicalOrder(merged);
  }

  /**
   * Translates the condition `unchanged` of one part of a command, from the merged value to the stored
   * siblings.
   *
   * @returns `undefined` if the condition does not hold for the merged value either
   */
  async withConditionForSiblings(
    command: Command,
    index: number,
    options: CallOptions,
  ): Promise<Command | undefined> {
    const { also = [], session } = command;
    const part = [command, ...also][index];
    if (part === undefined) return undefined;
    const conditions = await this.conditionsForSiblings(part, session, options);
    if (conditions === undefined) return undefined;
    if (index === 0) return { ...command, conditions };
    return { ...command, also: also.with(index - 1, { ...part, conditions }) };
  }

  /** The same conditions for the present siblings, if they hold for the merged value. */
  private async conditionsForSiblings(
    { entity, conditions }: CommandPart,
    session: string | undefined,
    { maxWaitMillis, failsFast, ticket }: CallOptions,
  ): Promise<Conditions | undefined> {
    const declared = this.types.all.get(entity.type)?.fields;
    const { fields = [], digest } = conditions?.unchanged ?? {};
    if (!fields.some((name) => declared?.get(name)?.policy.mergeSiblings)) return undefined;
    const options = {
      level: { kind: 'session' },
      maxWaitMillis,
      failsFast,
      ticket,
      ...(session && { session }),
    } as const;
    const { value } = await this.reader.read(entity, options);
    const names = new Set(fields);
    const stored = value && Object.fromEntries(Object.entries(value).filter(([name]) => names.has(name)));
    const digestOf = (read: JsonObject | null): string => {
      const compared = comparedValue(read, (name) => declared?.get(name)?.policy.description);
      return digestOfHash(hash('sha256', canonicalText(compared), 'base64url'));
    };
    if (digestOf(this.forClients(entity, stored)) !== digest) return undefined;
    return { ...conditions, unchanged: { fields, digest: digestOf(stored ?? null) } };
  }

  /** A merge that fails does so at every read. */
  private reportOnce({ type, id }: EntityRef, field: string, reason: string): void {
    const name = `${type}.${field}`;
    if (this.reportedFields.has(name)) return;
    this.reportedFields.add(name);
    const effect = 'Reads return the siblings. This process reports no further failures of the field';
    this.errors.report(new Error(`merge of ${name} has failed for ${type}/${id}: ${reason}. ${effect}`));
  }
}

/** The part of a command whose condition `unchanged` has caused the error. */
export function indexOfChangedPart(error: unknown): number | undefined {
  const path = error instanceof OperatingError ? error.fields[0]?.path : undefined;
  if (!path?.endsWith(pathOfCondition('unchanged'))) return undefined;
  return Number(/^\/changes\/(\d+)/.exec(path)?.[1] ?? 0);
}
