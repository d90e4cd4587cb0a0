import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, describe, expect, it } from 'vitest';
import { findCliName } from './find-cli-name.js';
import { quoteArgument, spellCommands } from './spelling.js';

describe('a text', () => {
  const spelling = { cliName: 'pnpm exec atoll', inputs: ['my atoll dev (2)', 'atoll'] };

  it('gets the spelling in each command', () => {
    expect(
      spellCommands(
        `atoll status shows "eu" and eu's leader; run atoll dev stop, or: atoll verify.`,
        spelling,
      ),
    ).toBe(
      `pnpm exec atoll status shows "eu" and eu's leader; run pnpm exec atoll dev stop, or: pnpm exec atoll verify.`,
    );
  });

  it.each([
    'the role atoll has no login',
    'Usage: pnpm exec atoll status',
    'projects/atoll dev is missing',
    'old atoll build/schema.ts',
    "--dir 'my atoll dev (2)'",
    'line 2: expected a number, got "run atoll status"',
    String.raw`got ["27\" screen","see \"a\" or atoll status"]`,
    'got "run atoll status, and then…',
    'got "long…; field "note": got "atoll status"',
    "'Ann's atoll status' is not a status",
  ])('stays as it is: %s', (text) => expect(spellCommands(text, spelling)).toBe(text));
});

it.each([
  ['linux', 'deployment/us.yaml', 'deployment/us.yaml'],
  ['darwin', "Ann's $5 shop", String.raw`'Ann'\''s $5 shop'`],
  ['darwin', '~a', "'~a'"],
  ['win32', 'C:\\my shop\\', '"C:\\my shop\\\\"'],
])('quotes an argument on %s: %s', (platform, text, quoted) => {
  expect(quoteArgument(text, platform)).toBe(quoted);
});

describe('the name of the CLI', () => {
  const home = mkdtempSync(join(tmpdir(), 'atoll name '));
  afterAll(() => rmSync(home, { recursive: true }));
  const project = join(home, 'shop');
  mkdirSync(project);
  writeFileSync(join(home, 'atoll'), '');
  writeFileSync(join(project, 'package.json'), '{ "scripts": { "atoll": "atoll dev", "cli": "atoll" } }');
  const installed = 'node_modules/@atoll/cli/bin/atoll.js';
  const linux = { cwd: () => project, execArgv: [], platform: 'linux' as const };
  const by = (manager: string, command: string, folder = project) => ({
    npm_config_user_agent: `${manager}/11.0.0 node/v22.22.0`,
    npm_command: command,
    npm_package_json: join(folder, 'package.json'),
  });

  it.each([
    ['npx --no -- atoll', installed, by('npm', 'exec')],
    ['npx --no -- atoll', installed, by('npm', 'run', home)],
    ['npm run cli --', installed, by('npm', 'run')],
    ['pnpm exec atoll', installed, by('pnpm', 'exec')],
    ['pnpm run cli', installed, by('pnpm', 'run-script')],
    ['node bin/atoll.js', 'bin/atoll.js', by('npm', 'start')],
    [`node ${installed}`, installed, { PATH: home }],
    ['node_modules/.bin/atoll', 'node_modules/.bin/atoll', {}],
    ['atoll', '../atoll', { PATH: home }],
    ['atoll', `../global/${installed}`, { PATH: home }],
  ])('is %s for %s', (name, program, env) => {
    expect(findCliName(join(project, program), { env, ...linux })).toBe(name);
  });

  it('is the batch file of npm on Windows', () => {
    const started = { ...linux, env: by('npm', 'run'), platform: 'win32' as const };
    expect(findCliName(join(project, installed), started)).toBe('npm.cmd run cli --');
  });

  it('keeps the environment file, and quotes the path', () => {
    const started = { ...linux, env: {}, execArgv: ['--inspect', '--env-file', '.env'] };
    expect(findCliName(join(home, 'atoll.js'), started)).toMatch(
      /^node --env-file \.env (['"]).*atoll name \w+\/atoll\.js\1$/,
    );
  });
});
