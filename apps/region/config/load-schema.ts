// A schema may use `Temporal`, which Node 26 has, but not the build in our image. A native one is kept.
import 'temporal-polyfill/full/global';
import { resolve } from 'node:path';
import { messageOf } from '@atoll/core/errors.js';
import type { Atoll } from '@atoll/schema';
import { isAtoll } from '@atoll/schema/internal';
import { importSchema } from './import-schema.js';
import { SettingsError } from './settings.js';

/**
 * Loads the module that declares the entity types.
 *
 * @throws SettingsError
 */
export async function loadSchema(path: string): Promise<Atoll> {
  const module = await load(path);
  if (!isAtoll(module.default)) {
    throw new SettingsError(
      `ATOLL_CONFIG: the default export of ${path} is not a schema; for example: export default defineAtoll({ entities: { … } });`,
    );
  }
  return module.default;
}

async function load(path: string): Promise<{ readonly default?: unknown }> {
  try {
    return await importSchema(resolve(path));
  } catch (error) {
    const reason = messageOf(error);
    throw new SettingsError(`ATOLL_CONFIG: cannot load ${path}: ${reason}`);
  }
}
