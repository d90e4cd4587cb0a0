import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';

const importer = new URL('import-schema.ts', import.meta.url).href;

it.each(['atoll.config.js', 'atoll.config.ts'])('imports %s in a CommonJS project', (name) => {
  const folder = mkdtempSync(join(tmpdir(), 'atoll-commonjs-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  writeFileSync(join(folder, 'package.json'), '{ "type": "commonjs" }');
  writeFileSync(join(folder, name), `export default 'loaded'${name.endsWith('.ts') ? ' as string' : ''};`);
  // In this process, the test runner would load the file instead of Node.
  const program = `const { importSchema } = await import('${importer}');
    console.log((await importSchema(process.argv[1])).default);`;
  const args = ['--input-type=module', '--eval', program, join(folder, name)];
  expect(execFileSync(process.execPath, args, { encoding: 'utf8' })).toBe('loaded\n');
});
