/** Lint rules for this project's layers and names, used by oxlint.config.ts. */

const injected = 'Pass clocks, timers and random numbers in, as a port or a parameter.';
const noAccess = 'Only libs/adapters and apps may use the process, the network or Node.js modules.';

/** V8 parses some escaped keys wrongly: see `parseJson`. */
const jsonParse = {
  object: 'JSON',
  property: 'parse',
  message: 'Use parseJson: JSON.parse gets some escaped keys wrong.',
};
/** @type {import('oxlint').DummyRuleMap} */
export const noJsonParse = { 'no-restricted-properties': ['error', jsonParse] };

/**
 * For core and engine, which must be deterministic: no clocks, timers, random numbers or process access.
 *
 * @type {import('oxlint').DummyRuleMap}
 */
export const deterministic = {
  'no-console': 'error',
  'no-restricted-globals': [
    'error',
    ...['Date', 'performance', 'setTimeout', 'setInterval', 'setImmediate', 'queueMicrotask', 'crypto'].map(
      (name) => ({
        name,
        message: injected,
      }),
    ),
    ...['process', 'Buffer', 'fetch', 'globalThis', 'require'].map((name) => ({ name, message: noAccess })),
  ],
  'no-restricted-properties': ['error', { object: 'Math', property: 'random', message: injected }, jsonParse],
};

const useClock = 'Use the Clock of the client, so that its simulation runs this code.';

/**
 * For the client, except the code that owns sockets.
 *
 * @type {import('oxlint').DummyRuleMap}
 */
export const noOwnTimers = {
  'no-restricted-globals': [
    'error',
    ...['performance', 'setTimeout', 'setInterval', 'setImmediate'].map((name) => ({
      name,
      message: useClock,
    })),
  ],
  'no-restricted-imports': [
    'error',
    ...['node:timers', 'node:timers/promises', 'node:perf_hooks'].map((name) => ({
      name,
      message: useClock,
    })),
  ],
  'no-restricted-properties': [
    'error',
    { object: 'Date', property: 'now', message: useClock },
    { object: 'AbortSignal', property: 'timeout', message: useClock },
    { object: 'Math', property: 'random', message: useClock },
    jsonParse,
  ],
};

/** For core. */
export const noAsync = [
  { selector: ':function[async=true]', message: 'Core is synchronous: pass data in, return the result.' },
  { selector: 'AwaitExpression', message: 'Core is synchronous: pass data in, return the result.' },
];

/** For messages between regions. */
export const noCasts = [
  {
    selector: 'TSAsExpression:not([typeAnnotation.typeName.name=/^(const|Json)$/])',
    message: 'Declare the form with a codec: a cast accepts whatever another region sends.',
  },
];

const useEntityLog = 'Read the events of an entity with EntityLog, which checks hashes and gaps.';

/** For the engine, except its file entity-log.ts. */
export const noEntityEventReads = [
  {
    selector:
      ':matches(MemberExpression, ObjectPattern > Property) > Identifier[name=/^(entityEventRows|entityHistory)$/]',
    message: useEntityLog,
  },
];

/** For the engine, except the files that read a stream of all entities. */
export const noStreamReads = [
  {
    selector:
      'MemberExpression[property.name="events"]:matches([object.name="log"], [object.property.name="log"])',
    message: useEntityLog,
  },
  {
    selector:
      ':matches([init.name="log"], [init.property.name="log"], Property[key.name="log"]) > ObjectPattern > Property[key.name="events"]',
    message: useEntityLog,
  },
];

/** For the engine. In `includes(true)` and `setDrained(true)`, the method says what the value means. */
export const noBareFlags = [
  {
    selector:
      ':matches(CallExpression, NewExpression):not([callee.property.name=/^(includes$|set[A-Z])/]) > Literal[raw=/^(true|false)$/]',
    message: "Name the flag: pass a string such as 'dry-run', or an object such as { force: true }.",
  },
];

export const noSpreadLiterals = [
  {
    selector: ':matches(ObjectExpression > SpreadElement, JSXSpreadAttribute) > ObjectExpression',
    message: 'Write the properties plainly. There is no limit on the length of a file.',
  },
];

export const noHashMembers = [
  {
    selector: 'ClassBody > * > PrivateIdentifier',
    message:
      'Declare the member with `private`. That also works for constructor parameters and behind a proxy.',
  },
];

export const noIgnoredRejections = [
  {
    selector: 'CallExpression[callee.property.name="catch"] > :function > BlockStatement[body.length=0]',
    message: 'Handle the error, or return the value that replaces the result.',
  },
];

/** For tests. */
export const noSkippedTests = [
  {
    selector:
      'MemberExpression[property.name=/^(skip|only|todo|skipIf|runIf)$/]:has(Identifier[name=/^(it|test|describe|suite)$/])',
    message: 'Every test runs. One that needs a missing program skips itself: see test/required-program.ts.',
  },
  {
    selector: 'Property[key.name="short"] > ArrayExpression[elements.length=0]',
    message: "A table without rows hides its tests from the summary. Give them `{ tags: 'long' }`.",
  },
  // The tests of the examples also run with Jest, which has these.
  { selector: 'CallExpression[callee.name=/^[xf](it|describe)$/]', message: 'Every test runs.' },
];

const vagueNames = '/(Manager|Helper|Helpers|Util|Utils|Impl)$/';
const nameByPurpose = 'Name it after what it does.';

export const noVagueNames = [
  { selector: `ClassDeclaration[id.name=${vagueNames}]`, message: nameByPurpose },
  { selector: `FunctionDeclaration[id.name=${vagueNames}]`, message: nameByPurpose },
  { selector: `TSInterfaceDeclaration[id.name=${vagueNames}]`, message: nameByPurpose },
  { selector: `TSTypeAliasDeclaration[id.name=${vagueNames}]`, message: nameByPurpose },
  { selector: `VariableDeclarator[id.name=${vagueNames}]`, message: nameByPurpose },
];
