import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, describe, expect, it, onTestFinished, vi } from 'vitest';
import { findSchema, loadSchema } from './schema.js';

const directory = mkdtempSync(join(tmpdir(), 'atoll-schema-'));
afterAll(() => rmSync(directory, { recursive: true }));

function write(name: string, text: string): string {
  const path = join(directory, name);
  writeFileSync(path, text);
  return path;
}

/** The result of `defineAtoll` in another copy of the package, as far as it is needed here. */
const declared =
  "{ [Symbol.for('atoll.schema')]: true, entities: {}, entityTypes: new Map([[1, { name: 'cart' }]]) }";

describe('a schema', () => {
  it('may be TypeScript in another folder, with its own copy of @atoll/schema', async () => {
    const path = write('atoll.config.ts', `const atoll: object = ${declared};\nexport default atoll;\n`);
    expect(await loadSchema(path)).toMatchObject({ types: [{ name: 'cart' }] });
  });

  it('becomes one module with everything that it imports, however the import is written', async () => {
    write('fields.ts', 'export enum Field {\n  Size = "size",\n}\n');
    write('more.ts', `export { Field } from './fields';\nexport const declared: object = ${declared};\n`);
    const text = "import { declared, Field } from './more.js';\nexport const { Size } = Field;\n";
    const path = write('imports.ts', `${text}export default declared;\n`);
    const { module } = await loadSchema(path);
    const alone = join(mkdtempSync(join(directory, 'alone-')), 'atoll.config.mjs');
    writeFileSync(alone, module);
    expect(await import(alone)).toMatchObject({ Size: 'size', default: { entities: {} } });
  });

  it('logs to standard error while it loads', async () => {
    const stderr = vi.spyOn(process.stderr, 'write').mockReturnValue(true);
    onTestFinished(() => stderr.mockRestore());
    await loadSchema(write('logs.ts', `console.log('loaded');\nexport default ${declared};\n`));
    expect(stderr.mock.calls.map(([text]) => text)).toContain('loaded\n');
  });

  it('is atoll.config.ts in the working directory if no file is named', () => {
    const folder = join(directory, 'project');
    mkdirSync(folder);
    const cwd = vi.spyOn(process, 'cwd').mockReturnValue(folder);
    expect(findSchema(undefined)).toBeUndefined();
    writeFileSync(join(folder, 'atoll.config.ts'), '');
    expect(findSchema(undefined)).toBe(join(folder, 'atoll.config.ts'));
    expect(findSchema('types/mine.ts')).toBe(join(folder, 'types/mine.ts'));
    cwd.mockRestore();
  });

  it.each([
    ['no-default.ts', 'export const a = 1;\n', 'its default export is not a schema'],
    ['throws.ts', 'const a = 1;\nthrow new Error(`no ${a}`);\n', 'no 1'],
    [
      'imports-nothing.ts',
      "import 'no-such-package';\nexport default 1;\n",
      "imports-nothing.ts:1: Could not resolve 'no-such-package'",
    ],
    ['no-such-file.ts', "\nimport './nowhere.js';\n", "no-such-file.ts:2: Could not resolve './nowhere.js'"],
    ['unfinished.ts', 'const a: = 1;\n', 'unfinished.ts:1: Unexpected token'],
  ])('that does not load is rejected with its path and the cause: %s', async (name, text, cause) => {
    const path = write(name, text);
    await expect(loadSchema(path)).rejects.toMatchObject({ exitCode: 2 });
    await expect(loadSchema(path)).rejects.toThrow(`the schema ${path} does not load: `);
    await expect(loadSchema(path)).rejects.toThrow(cause);
  });

  it('that does not exist is rejected', async () => {
    const path = join(directory, 'nowhere.ts');
    await expect(loadSchema(path)).rejects.toThrow(`the schema ${path} does not exist`);
  });
});
