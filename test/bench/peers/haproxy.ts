import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { providePrograms } from '@atoll/devstack/programs/provide-programs.js';
import { repositoryRoot } from '../../paths.js';
import type { BenchmarkContext } from '../benchmark.js';
import { until } from '../region/regions.js';
import { freeAddress } from '../servers.js';

/**
 * Starts HAProxy with the configuration of the documentation, before the process at `http`.
 *
 * @returns its `host:port`
 */
export async function startHaproxy({ onEnd }: BenchmarkContext, http: string): Promise<string> {
  const { haproxy } = await providePrograms(['haproxy']);
  const page = readFileSync(join(repositoryRoot, 'docs', 'reference', 'connections.md'), 'utf8');
  const [, documented = ''] = /```haproxy\n(.*?)```/s.exec(page) ?? [];
  const address = await freeAddress();
  const directory = mkdtempSync(join(tmpdir(), 'atoll-haproxy-'));
  const file = join(directory, 'haproxy.cfg');
  writeFileSync(file, documented.replace('bind :7410', `bind ${address}`).replaceAll('10.0.0.1:7410', http));
  const proxy = spawn(haproxy.path, ['-db', '-f', file], { stdio: ['ignore', 'ignore', 'inherit'] });
  onEnd(async () => {
    if (proxy.pid !== undefined && proxy.kill('SIGKILL')) await once(proxy, 'exit');
    rmSync(directory, { recursive: true });
  });
  await once(proxy, 'spawn');
  await until('HAProxy responds', () => {
    if (proxy.exitCode !== null) throw new Error(`HAProxy has exited with ${proxy.exitCode}`);
    return fetch(`http://${address}/readyz`).then(
      ({ ok }) => ok,
      () => false,
    );
  });
  return address;
}
