import { OperatingError, type ErrorCode } from '@atoll/core/errors.js';
import type { Json } from '@atoll/core/encoding/json.js';
import type {
  Conflict,
  EntityRead,
  HistoryPage,
  ListedEntity,
  ChangeNotification,
} from '@atoll/api/types.js';
import { parseJsonBody, type ValueBudget } from '../operations/parse-json-body.js';
import {
  bodyBytesMax,
  feedValueBytesMax,
  jsonDepthMax,
  jsonValuesMax,
  operationsMax,
} from '@atoll/api/limits.js';

/** `Operation` in libs/api/proto/atoll/v1/atoll.proto. */
export interface OperationMessage {
  readonly field: string;
  readonly op: string;
  readonly argumentsJson: string;
}

/**
 * Parses JSON text inside a message, with the same checks as for an HTTP body.
 *
 * @param levelsAbove nesting depth of the text in the corresponding HTTP body
 * @param budget for all JSON texts of the message; by default the text is the only one
 * @throws OperatingError with paths below `path`
 */
export function readJsonField(text: string, path: string, levelsAbove = 0, budget?: ValueBudget): Json {
  const bytes = Buffer.from(text, 'utf8');
  if (bytes.length > bodyBytesMax)
    throw new OperatingError('too_large', `A change may have ${bodyBytesMax} bytes.`);
  try {
    return parseJsonBody(bytes, { depthMax: jsonDepthMax - levelsAbove, budget });
  } catch (error) {
    if (!(error instanceof OperatingError)) throw error;
    const fields = error.fields.map((field) => ({ ...field, path: path + field.path }));
    throw new OperatingError(error.code, error.message, { fields, cause: error });
  }
}

/** Operations in the form of an HTTP body: `{ field, op, …arguments }`. @throws OperatingError */
export function readOperations(
  messages: readonly OperationMessage[],
  path: string,
  budget: ValueBudget = { left: jsonValuesMax },
): Json[] {
  checkCount(messages, operationsMax, path);
  // One object or array per step of the path, and the body itself.
  const levelsAbove = path.split('/').length;
  const bytes = messages.reduce((sum, { argumentsJson }) => sum + Buffer.byteLength(argumentsJson), 0);
  if (bytes > bodyBytesMax) throw new OperatingError('too_large', `A change may have ${bodyBytesMax} bytes.`);
  return messages.map(({ field, op, argumentsJson }, index) => {
    const operationPath = `${path}/${index}`;
    const parsed =
      argumentsJson === '' ? {} : readJsonField(argumentsJson, operationPath, levelsAbove, budget);
    if (typeof parsed !== 'object' || parsed === null || Array.isArray(parsed)) {
      throw invalid(operationPath, 'The arguments of an operation must be a JSON object.');
    }
    for (const name of ['field', 'op']) {
      if (Object.hasOwn(parsed, name))
        throw invalid(`${operationPath}/${name}`, `Set '${name}' in its own field of the message.`);
    }
    return { field, op, ...parsed };
  });
}

/** Rejects a list that is too long before its items are read. @throws OperatingError too_large */
export function checkCount(items: readonly unknown[], max: number, path: string): void {
  if (items.length > max) throw invalid(path, `The list may have ${max} items.`, 'too_large');
}

function invalid(path: string, detail: string, code: ErrorCode = 'invalid_request'): OperatingError {
  return new OperatingError(code, detail, { fields: [{ path, code, detail }] });
}

export function entityMessage({ value, ...rest }: EntityRead | ListedEntity): object {
  const removed = 'removed' in rest && { removedJson: JSON.stringify(rest.removed) };
  return { ...rest, valueJson: JSON.stringify(value), ...removed };
}

export function historyMessage({ entries, ...rest }: HistoryPage): object {
  return {
    ...rest,
    entries: entries.map(({ changes, observed, ...entry }) => ({
      ...entry,
      changes: changes.map(changeMessage),
      observed: observed === null ? null : { seen: observed },
    })),
  };
}

function changeMessage({ change, ...field }: { readonly change: unknown }): object {
  return { ...field, changeJson: JSON.stringify(change) };
}

export function conflictMessage({ sides, removed, ...rest }: Conflict): object {
  return {
    ...rest,
    sides: sides.map(({ changes, value, ...side }) => ({
      ...side,
      changes: changes.map(changeMessage),
      valueJson: JSON.stringify(value),
    })),
    removedJson: JSON.stringify(removed),
  };
}

/** Leaves out a value that clients with default limits cannot receive. They would fail at the same notification for ever. */
export function changeNotificationMessage({ value, ...rest }: ChangeNotification): {
  readonly valueJson: string;
  readonly valueOmitted: boolean;
} {
  const valueJson = JSON.stringify(value);
  const valueOmitted = Buffer.byteLength(valueJson) > feedValueBytesMax;
  return { ...rest, valueOmitted, valueJson: valueOmitted ? '' : valueJson };
}
