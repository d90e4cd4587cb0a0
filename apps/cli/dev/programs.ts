import { createRequire } from 'node:module';
import { dirname, join } from 'node:path';

const require = createRequire(import.meta.url);

/** The bundled program of a region process. Child processes run it also when this process runs from source. */
export const regionProgram = join(
  dirname(require.resolve('@atoll/region/package.json')),
  'dist',
  'bundle',
  'main.js',
);
