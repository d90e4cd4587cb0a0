import { createRequire } from 'node:module';
import { dirname, join } from 'node:path';

const packageDirectory = dirname(createRequire(import.meta.url).resolve('@atoll/demo/package.json'));

/** The root of the repository. */
export function projectRoot(): string {
  return join(packageDirectory, '..', '..');
}

/** The compiled schema of the tour's entity types. */
export const tourSchema = join(packageDirectory, 'dist', 'tour', 'atoll.config.js');

/** The source of the tour's schema, for `dev` and the tour: they restart the regions when it changes. */
export const tourSchemaSource = join(packageDirectory, 'tour', 'atoll.config.ts');
