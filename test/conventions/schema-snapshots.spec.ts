import { join } from 'node:path';
import { expect, it } from 'vitest';
import { CommittedSnapshot } from '@atoll/cli/schema/committed-snapshot.js';
import type { Atoll } from '@atoll/schema';
import { repositoryRoot } from '../paths.js';

it.each(['apps/demo/tour', 'examples/board', 'examples/shop'])(
  '%s has a current atoll.schema.json',
  async (folder) => {
    const schema = join(folder, 'atoll.config.ts');
    const path = join(repositoryRoot, schema);
    const { entityTypes } = ((await import(path)) as { readonly default: Atoll }).default;
    const snapshot = new CommittedSnapshot(path, schema);
    expect(() => snapshot.requireCurrent([...entityTypes.values()])).not.toThrow();
  },
);
