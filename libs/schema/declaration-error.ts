export type DeclarationCode =
  'invalid_name' | 'invalid_options' | 'invalid_schema' | 'invalid_default' | 'invalid_index' | 'laws_broken';

/** An invalid declaration. It is thrown where the mistake is, and stops the service at startup. */
export class DeclarationError extends Error {
  override readonly name = 'DeclarationError';
  readonly code: DeclarationCode;
  /** Path of the mistake, such as `entities.cart.fields.lines`; '' if unknown. */
  readonly path: string;

  constructor(code: DeclarationCode, detail: string, path = '') {
    super(path === '' ? detail : `${path}: ${detail}`);
    this.code = code;
    this.path = path;
  }

  /** Compares names, because a declaration may import another copy of this package. */
  static override [Symbol.hasInstance](value: unknown): boolean {
    return value instanceof Error && value.name === 'DeclarationError';
  }
}
