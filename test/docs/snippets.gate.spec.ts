import { dirname, join } from 'node:path';
import ts from 'typescript';
import { expect, it } from 'vitest';
import { readText, repositoryRoot, trackedFiles } from '../conventions/repository.js';
import { codeBlocksOf, type CodeBlock } from './code-blocks.js';

/*
 * Each document is compiled like a small project. A snippet whose first line names a file is that file, and
 * others can import it. A source file with `@example` in its docstrings counts as a document.
 */

/** These show signatures, or parts of packages that no service uses. */
const notCompiled = /^docs\/reference\/(client|schema)\.md$|^libs\/engine\//;

/** A document without an `atoll.config.ts` uses the one of this document. */
const shopGuide = 'docs/guides/modelling.md';

const session = "import('@atoll/client').Session<typeof import('./atoll.config.js').default>";

/** What a snippet can use without declaring it: the client, and parts of the reader's own application. */
const given: Readonly<Record<string, string>> = {
  atoll: "import('@atoll/client').AtollClient<typeof import('./atoll.config.js').default>",
  session,
  shopper: session,
  clerk: session,
  after: 'string | null',
  user: '{ id: string }',
  request: "import('node:http').IncomingMessage & { user: { id: string }; body: unknown }",
  SignedIn: "new () => import('@nestjs/common').CanActivate",
  show: '(...values: unknown[]) => void',
  charge: '(order: string) => Promise<string>',
  CardDeclined: 'ErrorConstructor',
  payBack: '(payment: string) => Promise<void>',
};

const options: ts.CompilerOptions = {
  target: ts.ScriptTarget.ES2024,
  module: ts.ModuleKind.NodeNext,
  moduleDetection: ts.ModuleDetectionKind.Force,
  customConditions: ['atoll-source'],
  types: ['node'],
  strict: true,
  skipLibCheck: true,
  experimentalDecorators: true,
  jsx: ts.JsxEmit.ReactJSX,
  // Preact has the same hooks as React, and the console needs it anyway.
  jsxImportSource: 'preact',
  paths: { react: [join(repositoryRoot, 'node_modules/preact/compat/src/index.d.ts')] },
};

interface Snippet extends CodeBlock {
  readonly document: string;
}

const snippetsOf = (document: string, text = readText(document)): readonly Snippet[] =>
  codeBlocksOf(text)
    .filter(({ language }) => language === 'ts' || language === 'tsx')
    .map((block) => ({ ...block, document }));

/**
 * The given names go to the end, so that the numbers of the lines stay. Whole files get only those of the
 * application.
 */
function withGivenNames({ code, file }: Snippet): string {
  const isMissing = (name: string): boolean =>
    new RegExp(`\\b${name}\\b`).test(code) &&
    !new RegExp(`\\b(const|let|using) (\\{[^}]*)?\\b${name}\\b`).test(code);
  const missing = Object.entries(given).filter(
    ([name, type]) => isMissing(name) && (file === undefined || !type.includes('atoll.config')),
  );
  return code + missing.map(([name, type]) => `declare const ${name}: ${type};\n`).join('');
}

/** `document:line: message` for each error. The files are only in memory. */
function errorsIn(snippets: readonly Snippet[]): readonly string[] {
  const shop = snippetsOf(shopGuide).find(({ file }) => file === 'atoll.config.ts')!;
  const pathOf = (document: string, file: string): string => join(repositoryRoot, 'test', document, file);
  const files = new Map([
    ...snippets.map(({ document }) => [pathOf(document, 'atoll.config.ts'), shop] as const),
    ...snippets.map((one) => [pathOf(one.document, one.file ?? `${one.line}.${one.language}`), one] as const),
  ]);
  const folders = new Set([...files.keys()].map(dirname));
  const host = ts.createCompilerHost(options);
  host.getCurrentDirectory = () => repositoryRoot;
  host.directoryExists = (path) => folders.has(path) || ts.sys.directoryExists(path);
  const isGenerated = (path: string): boolean =>
    folders.has(dirname(path)) && path.endsWith('live-schema.json');
  host.fileExists = (path) => files.has(path) || isGenerated(path) || ts.sys.fileExists(path);
  host.readFile = (path) => {
    if (isGenerated(path)) return '{ "browserFormat": 1, "types": {} }';
    return files.has(path) ? withGivenNames(files.get(path)!) : ts.sys.readFile(path);
  };
  const program = ts.createProgram([...files.keys()], options, host);
  return [...files].flatMap(([path, { document, line }]) => {
    const source = program.getSourceFile(path)!;
    const errors = [...program.getSyntacticDiagnostics(source), ...program.getSemanticDiagnostics(source)];
    return errors.map(({ start = 0, messageText }) => {
      const place = line + source.getLineAndCharacterOfPosition(start).line;
      return `${document}:${place}: ${ts.flattenDiagnosticMessageText(messageText, ' ')}`;
    });
  });
}

const documents = trackedFiles().filter((path) => path.endsWith('.md') && !notCompiled.test(path));

const exampleTag = /(?<=[\s*])@example\b/g;
const sourcesWithExamples = trackedFiles().filter(
  (path) => /^libs\/.*\.ts$/.test(path) && readText(path).match(exampleTag) !== null,
);

/** A docstring is Markdown once the star at the start of each line is removed. */
const examplesOf = (source: string): readonly Snippet[] =>
  snippetsOf(source, readText(source).replace(/^ *\* ?/gm, ''));

it('each example of a docstring is one block of TypeScript, so the compiler skips none', () => {
  expect(sourcesWithExamples).not.toEqual([]);
  for (const source of sourcesWithExamples)
    expect(examplesOf(source), source).toHaveLength(readText(source).match(exampleTag)!.length);
});

it('no snippet is marked in a way that the compiler would skip', () => {
  const isSkipped = ({ language }: CodeBlock): boolean =>
    /^([cm]?jsx?|javascript|typescript)$/.test(language);
  expect(documents.filter((document) => codeBlocksOf(readText(document)).some(isSkipped))).toEqual([]);
});

it('the code of the README is that of the tutorial, which a test runs', () => {
  const [readme, tutorial] = ['README.md', 'docs/start.md'].map((document) =>
    snippetsOf(document).map(({ code }) => code),
  );
  expect(readme).toEqual(tutorial!.slice(0, 3));
});

it('every snippet of TypeScript in documents and docstrings compiles, and the error of a wrong one names its field', () => {
  const snippets = documents.flatMap((document) => snippetsOf(document));
  expect(snippets.length).toBeGreaterThan(40);
  const mistakes = [
    ['coupon', "cart.update('1', { coupon: 3 })"],
    ['coupon', "cart.create('1', { slot: 'noon', coupon: { increment: 1 } })"],
    ['cupon', "cart.update('1', { cupon: 'MAY' })"],
    ['lines', "cart.update('1', { lines: { at: { tea: { increment: '1' } } } })"],
    ['lines', "cart.update('1', { lines: { set: { tea: 1 } } })"],
    ['status', "order.update('1', { status: 'lost' })"],
    ['coupon', "batch([{ type: 'cart', id: '1', update: { coupon: 3 } }])"],
    ['customer', "transact([{ type: 'order', id: '1', create: { customer: 3 } }])"],
    ['stauts', "order.query('byCustomer', { where: { customer: 'c' }, filter: { stauts: 'paid' } })"],
    ['custmer', "order.query('byCustomer', { where: { customer: 'c' }, include: { custmer: true } })"],
    ['status', 'order.list({ include: { status: true } })'],
  ];
  const wrong = ['```ts', ...mistakes.map(([, call]) => `await shopper.${call};`), '```'].join('\n');
  const examples = sourcesWithExamples.flatMap((source) => examplesOf(source));
  expect(errorsIn([...snippets, ...examples, ...snippetsOf('wrong.md', wrong)])).toEqual(
    mistakes.map(([field], at) => expect.stringMatching(`^wrong\\.md:${at + 2}: .{0,150}['"]${field}['"]`)),
  );
});
