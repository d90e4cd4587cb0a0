import { defineConfig, type DummyRuleMap, type OxlintConfig } from 'oxlint';
import {
  deterministic,
  noAsync,
  noBareFlags,
  noCasts,
  noEntityEventReads,
  noHashMembers,
  noIgnoredRejections,
  noJsonParse,
  noOwnTimers,
  noSkippedTests,
  noSpreadLiterals,
  noStreamReads,
  noVagueNames,
} from './scripts/lint-rules.mjs';

const specs = ['**/*.spec.ts'];
/**
 * A later entry replaces the options of an earlier one, so each lists the forms that are forbidden
 * everywhere.
 */
const forbid = (...forms: readonly object[]): DummyRuleMap => ({
  'eslint-js/no-restricted-syntax': [
    'error',
    ...noSpreadLiterals,
    ...noVagueNames,
    ...noHashMembers,
    ...noIgnoredRejections,
    ...forms,
  ],
});

/**
 * test/conventions/planted.gate.spec.ts checks that these rules report the violations in
 * test/conventions/planted.
 */
export default defineConfig<OxlintConfig>({
  ignorePatterns: ['**/dist/**', 'test/conventions/planted/**'],
  options: { typeAware: true, reportUnusedDisableDirectives: 'error' },
  plugins: ['typescript', 'unicorn', 'oxc'],
  jsPlugins: [{ name: 'eslint-js', specifier: 'oxlint-plugin-eslint' }],
  categories: { correctness: 'error' },
  rules: {
    // `then` is a property of the operation `at`, and never a function.
    'unicorn/no-thenable': 'off',
    // We copy a collection that a loop changes, and group the arguments of a command with a spread.
    'unicorn/no-useless-spread': 'off',
    // Our interfaces declare methods, and closures without `this` implement most of them.
    'typescript/unbound-method': 'off',
    // It reports each `String(json)`, and `Y.Text`, whose types omit `toString`.
    'typescript/no-base-to-string': 'off',
    // `void (await work())` drops a result, so that the function returns `Promise<void>`.
    'typescript/no-meaningless-void-operator': 'off',
    // It trusts types that omit `undefined`, such as those of optional groups in a regular expression.
    'typescript/no-useless-default-assignment': 'off',
    // `Actor | 'unknown'` documents a special value, although both are strings.
    'typescript/no-redundant-type-constituents': 'off',
    // Code that escapes or measures text matches control characters on purpose.
    'no-control-regex': 'off',
    // We spread a string to get its code points. The two classes are injection tokens for plain objects.
    'typescript/no-misused-spread': ['error', { allow: ['string', 'PeerService', 'StartSettings'] }],
    // A fixture of Vitest must destructure its first parameter.
    'no-empty-pattern': ['error', { allowObjectPatternsAsParameters: true }],
    'no-unused-vars': [
      'error',
      { argsIgnorePattern: '^_', varsIgnorePattern: '^_', caughtErrorsIgnorePattern: '^_' },
    ],
    'no-empty': ['error', { allowEmptyCatch: false }],
    'no-var': 'error',
    'prefer-const': 'error',
    // The last two terms are for JavaScript, which `ban-ts-comment` does not read.
    'no-warning-comments': [
      'error',
      { terms: ['todo', 'fixme', 'xxx', 'ts-nocheck', 'ts-ignore'], location: 'anywhere' },
    ],
    // Prettier wraps code, but not comments. The pattern ignores each line without a comment.
    'eslint-js/max-len': [
      'error',
      {
        code: 110,
        ignorePattern: String.raw`^(?!\s*(//|\{?/\*|\*)|.*[;,{] // )`,
        ignoreTemplateLiterals: true,
      },
    ],
    eqeqeq: 'error',
    // `process.exit` loses output that is not yet written.
    'unicorn/no-process-exit': 'error',
    ...forbid(),
  },
  overrides: [
    {
      files: ['**/*.{ts,tsx}'],
      rules: {
        'no-array-constructor': 'error',
        'prefer-rest-params': 'error',
        'prefer-spread': 'error',
        'typescript/ban-ts-comment': 'error',
        'typescript/no-empty-object-type': 'error',
        'typescript/no-explicit-any': 'error',
        'typescript/no-misused-promises': 'error',
        'typescript/no-namespace': 'error',
        'typescript/no-require-imports': 'error',
        'typescript/no-unnecessary-type-constraint': 'error',
        'typescript/no-unsafe-function-type': 'error',
        'typescript/consistent-type-imports': ['error', { fixStyle: 'inline-type-imports' }],
        'typescript/switch-exhaustiveness-check': [
          'error',
          { considerDefaultExhaustiveForUnions: true, requireDefaultForNonUnion: false },
        ],
      },
    },
    { files: specs, rules: forbid(...noSkippedTests) },
    {
      files: [...specs, 'test/**'],
      rules: {
        // A test sorts to compare two lists, and any fixed order will do.
        'typescript/require-array-sort-compare': 'off',
        // Tests make ids with `[...'abc']`, and the option `allow` does not apply to literals.
        'typescript/no-misused-spread': 'off',
      },
    },
    // Each `random.chance(0.05)` draws a new number, so equal conditions can have different results.
    { files: ['test/simulation/**'], rules: { 'no-dupe-else-if': 'off' } },
    {
      rules: { 'unicorn/no-process-exit': 'off' },
      files: [
        'apps/region/exit-when-written.ts',
        'libs/devstack/servers/read-topic-process.ts',
        'libs/devstack/stack-process.ts',
        // After an error, a deadline or a signal, a slow reader must not delay the exit.
        'apps/region/main.ts',
        'apps/cli/run-cli.ts',
        'test/bench/contender.ts',
        // They have written nothing, or one short message.
        'apps/region/health-check.ts',
        'apps/region/memory/main.ts',
        'libs/devstack/processes/cleanup-watcher-process.ts',
        'scripts/node.mjs',
        'vitest.config.ts',
      ],
    },
    { files: ['libs/**/*.ts', 'apps/**/*.{ts,tsx}'], excludeFiles: specs, rules: noJsonParse },
    { files: ['libs/core/**/*.ts', 'libs/engine/**/*.ts'], excludeFiles: specs, rules: deterministic },
    {
      files: ['libs/client/**/*.ts'],
      excludeFiles: [
        ...specs,
        'libs/client/base/clock.ts',
        'libs/client/live/**',
        // They own sockets.
        'libs/client/connection/http-connection.ts',
        'libs/client/face/call-service.ts',
      ],
      rules: noOwnTimers,
    },
    { files: ['libs/core/encoding/parse-json.ts'], rules: { 'no-restricted-properties': 'off' } },
    { files: ['libs/core/**/*.ts'], excludeFiles: specs, rules: forbid(...noAsync) },
    {
      files: ['libs/engine/**/*.ts'],
      excludeFiles: specs,
      rules: forbid(...noBareFlags, ...noEntityEventReads, ...noStreamReads),
    },
    { files: ['libs/engine/entity-log/entity-log.ts'], rules: forbid(...noBareFlags) },
    {
      // They read the stream of an actor, and compute no state of an entity from it.
      files: [
        'libs/engine/anti-entropy/anti-entropy-handlers.ts',
        'libs/engine/entity-log/find-changed-ids.ts',
        'libs/engine/entity-log/time-cut.ts',
        'libs/engine/feed/change-feed.ts',
        'libs/engine/lifecycle/forks.ts',
        'libs/engine/lifecycle/lost-commits.ts',
        'libs/engine/replication/publisher.ts',
        'libs/engine/replication/stored-proofs.ts',
        'libs/engine/shard/event-lookups.ts',
        'libs/engine/verification/build-verification.ts',
        'libs/engine/verification/check-chain.ts',
      ],
      rules: forbid(...noBareFlags, ...noEntityEventReads),
    },
    {
      files: ['libs/engine/protocol/**/*.ts'],
      excludeFiles: specs,
      rules: forbid(...noBareFlags, ...noCasts, ...noEntityEventReads, ...noStreamReads),
    },
    {
      // Nest needs the types of constructor parameters at run time, so they cannot be type-only imports.
      files: ['apps/region/**/*.ts'],
      rules: { 'typescript/consistent-type-imports': 'off' },
    },
  ],
});
