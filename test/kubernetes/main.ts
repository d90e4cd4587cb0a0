/**
 * `node scripts/run.mjs test:kubernetes [STEP...]`: runs the commands of docs/operating/kubernetes.md on a
 * real node, under load. It needs root, cgroup v1 and a Docker engine, which builds the images.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { chmod, mkdir, mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { findCacheDirectory } from '@atoll/devstack/programs/cache-directory.js';
import { providePrograms } from '@atoll/devstack/programs/provide-programs.js';
import { kafkaJarsName } from '@atoll/devstack/programs/stack-programs.js';
import { startStack } from '@atoll/devstack/stack.js';
import { repositoryRoot } from '../paths.js';
import { reports, say, shell } from './processes.js';
import { pauseImage } from './start-node.js';
import { steps } from './steps.js';

/** The name on the page. */
const regionImage = 'registry.example.org/atoll-region:0.3.0';

async function saveImages(file: string): Promise<void> {
  await shell(`
    ${repositoryRoot}/scripts/images.sh region --tag ${regionImage}
    printf '%s\n' 'FROM debian:bookworm-slim' 'USER 65535' 'ENTRYPOINT ["sleep", "infinity"]' | DOCKER_BUILDKIT=0 docker build --tag ${pauseImage} -
    docker save --output ${file} ${regionImage} ${pauseImage}
    docker image rm ${regionImage} ${pauseImage}`);
}

async function downloadKafka(): Promise<string> {
  const { found, wanted } = findCacheDirectory();
  const jars = join(found ?? wanted, kafkaJarsName());
  if (!existsSync(jars)) await (await startStack({ regions: ['us'], portBase: 0 })).stop();
  return jars;
}

async function run(chosen: readonly string[]): Promise<number> {
  const { cni, ...programs } = await providePrograms([
    ...(['kubernetes', 'kubectl', 'etcd', 'helm', 'cni'] as const),
    ...(['dnsmasq', 'docker', 'postgres', 'java', 'ip', 'curl', 'openssl'] as const),
  ]);
  const folder = await mkdtemp(join(tmpdir(), 'atoll-node-'));
  try {
    // Postgres runs as another user.
    await chmod(folder, 0o755);
    await rm(reports, { recursive: true, force: true });
    await mkdir(reports, { recursive: true });
    say('building the images');
    const [jars] = await Promise.all([downloadKafka(), saveImages(join(folder, 'images.tar'))]);
    const paths = [process.execPath, ...Object.values(programs).map(({ path }) => path)];
    // No other variable may lead kubectl, Helm or psql to a real server.
    const env = { PATH: [...paths.map((path) => dirname(path)), process.env.PATH].join(':'), HOME: folder };
    const week = [process.execPath, '--enable-source-maps', join(import.meta.dirname, 'week.js')];
    const isolate = join(repositoryRoot, 'test', 'kubernetes', 'isolate.sh');
    const child = spawn(isolate, [folder, ...week, folder, jars, dirname(cni.path), ...chosen], {
      env,
      stdio: 'inherit',
    });
    for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => child.kill());
    return (await once(child, 'exit'))[0] ?? 1;
  } finally {
    await rm(folder, { recursive: true });
  }
}

function whyNot(chosen: readonly string[]): string | undefined {
  if (!chosen.every((name) => Object.hasOwn(steps, name)))
    return `The steps are ${Object.keys(steps).join(', ')}.`;
  if (process.getuid?.() !== 0 || !existsSync('/sys/fs/cgroup/freezer'))
    return 'A Kubernetes node needs root and cgroup v1. The part `packages` tests the chart against an API server alone.';
  return undefined;
}

const chosen = process.argv.slice(2);
const reason = whyNot(chosen);
if (reason !== undefined) process.stderr.write(`${reason}\n`);
process.exitCode = reason === undefined ? await run(chosen) : 2;
