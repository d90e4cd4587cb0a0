/**
 * `npm run release -- --dry-run` builds and checks the files of a release in `dist/release`.
 *
 * It never publishes. `.github/workflows/release.yml` publishes these files in a job that installs no
 * dependency, so no dependency can read its credentials.
 */
import { spawnSync } from 'node:child_process';
import { hash } from 'node:crypto';
import { cpSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { providePrograms } from '../../libs/devstack/programs/provide-programs.js';
import { buildIfNeeded } from '../build.mjs';
import { whyNoDocker } from '../docker.mjs';
import { root } from '../node.mjs';
import { createSbom } from './create-sbom.mjs';
import { writePackages } from './write-packages.mjs';

const folder = join(root, 'dist', 'release');
const { version, license } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'));
const { GITHUB_SERVER_URL, GITHUB_REPOSITORY, GITHUB_SHA, GITHUB_REF_TYPE, GITHUB_REF_NAME } = process.env;
const repository =
  GITHUB_SERVER_URL && GITHUB_REPOSITORY ? `${GITHUB_SERVER_URL}/${GITHUB_REPOSITORY}` : undefined;

/** @param {string[]} args */
async function release(args) {
  if (args.join(' ') !== '--dry-run') {
    throw new Error('only the workflow publishes. To build its files, run: npm run release -- --dry-run');
  }
  if (GITHUB_REF_TYPE === 'tag' && GITHUB_REF_NAME !== `v${version}`) {
    throw new Error(
      `the tag is ${GITHUB_REF_NAME}, but package.json has version ${version}: tag it as v${version}`,
    );
  }
  const noDocker = await whyNoDocker();
  if (noDocker !== undefined) throw new Error(`the image cannot be built: ${noDocker}`);
  const { helm } = await providePrograms(['helm']);

  await buildIfNeeded();
  writePackages(folder, repository).forEach(checkPackage);
  writeFileSync(join(folder, `atoll-${version}.cdx.json`), `${JSON.stringify(createSbom(), null, 2)}\n`);
  writeChart(helm.path);
  writeImage();
  console.log(`\n${writeChecksums()}\nVersion ${version} is in dist/release. Nothing was published.`);
}

/** @param {import('./write-packages.mjs').PackedPackage} packed */
function checkPackage({ manifest, tarball }) {
  const tools = join(root, 'node_modules', '.bin');
  const main = manifest.exports['.'];
  const profile = typeof main === 'object' && 'require' in main ? 'node16' : 'esm-only';
  run(join(tools, 'publint'), ['--strict', tarball]);
  run(join(tools, 'attw'), ['--profile', profile, '--format', 'ascii', tarball]);
  console.log(`${manifest.name} passes publint and attw`);
}

/** @param {string} helm */
function writeChart(helm) {
  const copy = join(folder, 'chart');
  cpSync(join(root, 'deploy', 'helm'), copy, { recursive: true });
  cpSync(join(root, 'LICENSE'), join(copy, 'LICENSE'));
  run(helm, ['package', copy, '--destination', folder]);
  rmSync(copy, { recursive: true });
  // Only npm packages end in .tgz, for `bin/add-packages.js` and the workflow.
  const chart = join(folder, `atoll-chart-${version}.tar.gz`);
  renameSync(join(folder, `atoll-${version}.tgz`), chart);
  run(helm, ['lint', chart]);
  console.log('the chart passes helm lint');
}

function writeImage() {
  const image = `localhost/atoll-region:${version}`;
  console.log(`building ${image}`);
  const labels = Object.entries({ version, licenses: license, source: repository, revision: GITHUB_SHA })
    .filter(([, value]) => value !== undefined)
    .map(([name, value]) => `--label=org.opencontainers.image.${name}=${value}`);
  run(join(root, 'scripts', 'images.sh'), ['region', `--tag=${image}`, ...labels]);
  const archive = join(folder, `atoll-image-${version}.tar`);
  run('docker', ['save', '--output', archive, image]);
  run('gzip', ['--no-name', archive]);
}

/** In the format of `sha256sum --check`. */
function writeChecksums() {
  /** @param {string} file */
  const lineOf = (file) => `${hash('sha256', readFileSync(join(folder, file)))}  ${file}\n`;
  const text = readdirSync(folder).sort().map(lineOf).join('');
  writeFileSync(join(folder, 'SHA256SUMS'), text);
  return text;
}

/**
 * Shows the output only if the program fails.
 *
 * @param {string} program
 * @param {string[]} args
 */
function run(program, args) {
  const { status, error, stdout, stderr } = spawnSync(program, args, { cwd: root, encoding: 'utf8' });
  if (status !== 0) throw new Error(`${program} ${args.join(' ')}\n${error?.message ?? stdout + stderr}`);
}

await release(process.argv.slice(2)).catch((error) => {
  process.stderr.write(`release failed: ${error.message}\n`);
  process.exitCode = 1;
});
