/**
 * A stored value can be older than the application's code, which expects the fields of its own release. Only
 * the file of `atoll schema browser` tells the client what these are, and it then completes each value.
 *
 * Without the file, the client assumes that the code has the schema of its service. It holds back a stored
 * value until it knows that schema: from the service, or, if that is unreachable, from its last answer.
 */
import type { JsonObject } from '@atoll/api/types.js';
import { propertyOf } from '@atoll/core/encoding/json.js';
import { shapeOfPolicy, shapeOfType } from './describe-type.js';
import type { Notes } from './environment.js';
import { initialEntity } from './preview.js';
import type { FieldDescriptions, IndexDescription, Shapes, TypeDescription } from './wire.js';

/** A value, and the description that has arrived with it or later. */
interface Described {
  readonly value: JsonObject | null | undefined;
  readonly fields?: FieldDescriptions | undefined;
}

export interface AppSchema {
  /** True until a heartbeat has had the shapes of all types. */
  readonly needsShapes: boolean;
  fieldsOf(type: string): FieldDescriptions | undefined;
  indexOf(type: string, index: string): IndexDescription | undefined;
  /** Gives each missing field its initial value. The result is only for display, and is never stored. */
  complete<T extends Described>(type: string, described: T): T;
  /** @param isCutOff the service is unreachable */
  mayShow(type: string, fields: FieldDescriptions | undefined, isCutOff: boolean): boolean;
  onHeartbeat(shapes: Shapes | undefined): void;
  onDescribed(type: string, fields: FieldDescriptions): void;
}

const noteKey = 'shapes';

export function createAppSchema(notes: Notes, file: Readonly<Record<string, TypeDescription>>): AppSchema {
  /** All that the service has reported to this tab. During a deploy, its regions differ. */
  const reported = new Set<string>();
  const shapes = new WeakMap<FieldDescriptions, string>();
  let hasHeartbeat = false;
  let hasShapes = false;
  let last = (notes.get(noteKey) ?? {}) as Shapes;

  function learn(learned: Shapes): void {
    for (const entry of Object.entries(learned)) reported.add(entry.join());
    if (Object.entries(learned).every(([key, shape]) => last[key] === shape)) return;
    last = { ...last, ...learned };
    notes.set(noteKey, last);
  }

  function mayShow(type: string, fields: FieldDescriptions | undefined, isCutOff: boolean): boolean {
    if (fields === undefined || propertyOf(file, type)) return true;
    const entry = shapes.get(fields) ?? Object.entries(shapeOfType(type, fields)).join();
    shapes.set(fields, entry);
    if (reported.has(entry)) return true;
    const [key = '', shape] = entry.split(',');
    return (isCutOff || hasHeartbeat) && (last[key] ?? shape) === shape;
  }

  function complete<T extends Described>(type: string, described: T): T {
    const { value, fields: stored } = described;
    const own = propertyOf(file, type)?.fields;
    const fields = own ? { ...stored, ...own } : stored;
    if (!value || !fields) return { ...described, fields };
    const fits = (name: string): boolean =>
      Object.hasOwn(value, name) &&
      (!stored?.[name] || shapeOfPolicy(stored[name].policy) === shapeOfPolicy(fields[name]?.policy));
    const missing = Object.entries(fields).filter(([name]) => !fits(name));
    return { ...described, fields, value: { ...value, ...initialEntity(Object.fromEntries(missing)) } };
  }

  return {
    complete,
    mayShow,
    fieldsOf: (type) => propertyOf(file, type)?.fields,
    indexOf: (type, index) => propertyOf(propertyOf(file, type)?.indexes, index),
    onDescribed: (type, fields) => learn(shapeOfType(type, fields)),
    onHeartbeat(learned) {
      hasHeartbeat = true;
      hasShapes ||= learned !== undefined;
      learn(learned ?? {});
    },
    get needsShapes(): boolean {
      return !hasShapes;
    },
  };
}
