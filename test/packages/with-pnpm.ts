import { delimiter, join } from 'node:path';
import { run } from './run.js';

const pnpmVersion = '12.31.0';

/**
 * Installs pnpm in a folder, and returns the environment with it. Without hoisting, a package finds only its
 * own dependencies and those of the root.
 */
export async function withPnpm(environment: NodeJS.ProcessEnv, folder: string): Promise<NodeJS.ProcessEnv> {
  const prefix = join(folder, 'pnpm');
  // This version can be newer than the date of `fixed-releases.ts`.
  const anyDate = { ...environment, npm_config_before: undefined };
  await run('npm', ['install', '--prefix', prefix, `pnpm@${pnpmVersion}`], folder, anyDate);
  const registry = await run('npm', ['config', 'get', 'registry', '--loglevel=error'], folder, environment);
  // pnpm changes its defaults in CI, and keeps variables of the npm that runs the tests.
  const isOfTestRun = /^(CI$|GITHUB_ACTIONS$|npm_(command|config_user_agent|lifecycle_|package_))/;
  return {
    ...Object.fromEntries(Object.entries(environment).filter(([name]) => !isOfTestRun.test(name))),
    PATH: [join(prefix, 'node_modules', '.bin'), environment.PATH].join(delimiter),
    pnpm_config_registry: registry.trim(),
    pnpm_config_store_dir: join(prefix, 'store'),
    pnpm_config_hoist: 'false',
  };
}
