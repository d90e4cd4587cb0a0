/**
 * Attaches a value to an object, as a `WeakMap` does. V8's collection of young objects keeps every value of a
 * `WeakMap`. A value that refers to its key would therefore move each request to the old generation.
 */
export class HiddenProperty<Owner extends object, Value> {
  private readonly key = Symbol('atoll');

  get(owner: Owner): Value | undefined {
    return Object.hasOwn(owner, this.key) ? (Reflect.get(owner, this.key) as Value) : undefined;
  }

  /** The property is not enumerable, so copies and logs of the object leave it out. */
  set(owner: Owner, value: Value): void {
    Object.defineProperty(owner, this.key, { value, writable: true });
  }
}
