import { registerHooks } from 'node:module';
import { pathToFileURL } from 'node:url';

/** `@atoll/schema`, and each module in it. */
export const schemaPackage = /^@atoll\/schema(\/|$)/;

/**
 * Imports the module that declares the entity types. It gets this build's copy of `@atoll/schema`, wherever the file lies. So
 * a file from `atoll build` works beside no `node_modules`, and no second copy is loaded.
 */
export async function importSchema(path: string): Promise<{ readonly default?: unknown }> {
  const hooks = registerHooks({
    resolve: (specifier, context, next) =>
      next(specifier, schemaPackage.test(specifier) ? { ...context, parentURL: import.meta.url } : context),
  });
  try {
    return (await import(pathToFileURL(path).href)) as { readonly default?: unknown };
  } finally {
    hooks.deregister();
  }
}
