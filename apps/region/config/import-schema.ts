import { registerHooks } from 'node:module';
import { extname } from 'node:path';
import { pathToFileURL } from 'node:url';

/** `@atoll/schema`, and each module in it. */
export const schemaPackage = /^@atoll\/schema(\/|$)/;

/** The file of each of these modules in the bundle. Only `scripts/build-region.mjs` defines it. */
declare const schemaFiles: Readonly<Record<string, string>> | undefined;

/**
 * The schema is an ES module, even if it lies in a CommonJS project, which `npm init` and Nest create by
 * default.
 */
const formats: Readonly<Record<string, string>> = { '.js': 'module', '.ts': 'module-typescript' };

/**
 * Imports the module that declares the entity types. It gets this build's copy of `@atoll/schema`, wherever
 * the file lies. So a file from `atoll build` works beside no `node_modules`, and no second copy is loaded.
 */
export async function importSchema(path: string): Promise<{ readonly default?: unknown }> {
  const url = pathToFileURL(path).href;
  const format = formats[extname(path)];
  const hooks = registerHooks({
    resolve(specifier, context, next) {
      if (specifier === url && format !== undefined) return { ...next(specifier, context), format };
      if (!schemaPackage.test(specifier)) return next(specifier, context);
      const file = typeof schemaFiles === 'undefined' ? undefined : schemaFiles[specifier];
      if (file === undefined) return next(specifier, { ...context, parentURL: import.meta.url });
      return { url: new URL(file, import.meta.url).href, shortCircuit: true };
    },
  });
  try {
    return (await import(url)) as { readonly default?: unknown };
  } finally {
    hooks.deregister();
  }
}
