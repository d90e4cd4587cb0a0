/**
 * The part of Standard Schema (standardschema.dev, version 1) that Atoll uses. zod, valibot, arktype
 * and others implement it. The specification recommends copying its types instead of depending on a package.
 */
export interface StandardSchema<Input = unknown, Output = Input> {
  readonly '~standard': {
    readonly version: 1;
    readonly vendor: string;
    readonly validate: (value: unknown) => StandardResult<Output> | Promise<StandardResult<Output>>;
    readonly types?: { readonly input: Input; readonly output: Output } | undefined;
    /** The converters of Standard JSON Schema, an optional extension. */
    readonly jsonSchema?: {
      readonly input: ToJsonSchema;
      readonly output?: ToJsonSchema;
    };
  };
}

type ToJsonSchema = (options: {
  readonly target: string;
  readonly libraryOptions?: Readonly<Record<string, unknown>>;
}) => Readonly<Record<string, unknown>>;

type StandardResult<Output> =
  { readonly value: Output; readonly issues?: undefined } | { readonly issues: readonly StandardIssue[] };

export interface StandardIssue {
  readonly message: string;
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined;
}

/** Type that writes accept, and type that reads return. */
export type InputOf<Schema extends StandardSchema> = NonNullable<Schema['~standard']['types']>['input'];
export type OutputOf<Schema extends StandardSchema> = NonNullable<Schema['~standard']['types']>['output'];
