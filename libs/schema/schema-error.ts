/** The kinds of mistakes that a `SchemaError` reports. */
export type SchemaErrorCode =
  'invalid_name' | 'invalid_options' | 'invalid_value_schema' | 'invalid_default' | 'invalid_index';

/** An invalid schema. It is thrown where the mistake is, and stops the service at startup. */
export class SchemaError extends Error {
  override readonly name = 'SchemaError';
  readonly code: SchemaErrorCode;
  /** Path of the mistake, such as `entities.cart.fields.lines`; '' if unknown. */
  readonly path: string;

  constructor(code: SchemaErrorCode, detail: string, path = '') {
    super(path === '' ? detail : `${path}: ${detail}`);
    this.code = code;
    this.path = path;
  }

  /** Compares names, because a schema may import another copy of this package. */
  static override [Symbol.hasInstance](value: unknown): boolean {
    return value instanceof Error && value.name === 'SchemaError';
  }
}
