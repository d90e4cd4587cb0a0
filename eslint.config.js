import tseslint from 'typescript-eslint';
import {
  deterministic,
  noAsync,
  noCasts,
  noEntityEventReads,
  noHashMembers,
  noIgnoredRejections,
  noJsonParse,
  noSkippedTests,
  noSpreadLiterals,
  noStreamReads,
  noVagueNames,
} from './scripts/lint-rules.mjs';

const specs = ['**/*.spec.ts'];
/** A later entry replaces the options of an earlier one, so each lists the forms that are forbidden everywhere. */
const forbid = (...forms) => ({
  'no-restricted-syntax': [
    'error',
    ...noSpreadLiterals,
    ...noVagueNames,
    ...noHashMembers,
    ...noIgnoredRejections,
    ...forms,
  ],
});
const scriptFiles = ['**/*.js', '**/*.mjs', '**/*.cjs'];

/** test/conventions/planted.spec.ts checks that these rules report the violations in test/conventions/planted. */
export default tseslint.config(
  {
    ignores: ['**/node_modules/**', '**/dist/**', '.cache/**', 'coverage/**', 'test/conventions/planted/**'],
  },
  { linterOptions: { reportUnusedDisableDirectives: 'error' } },
  ...tseslint.configs.recommended.map((config) => ({ ...config, files: ['**/*.{ts,tsx}'] })),
  {
    rules: {
      'no-empty': ['error', { allowEmptyCatch: false }],
      'no-var': 'error',
      'prefer-const': 'error',
      'no-warning-comments': ['error', { terms: ['todo', 'fixme', 'xxx'], location: 'anywhere' }],
      eqeqeq: 'error',
      ...forbid(),
    },
  },
  {
    files: ['**/*.{ts,tsx}'],
    languageOptions: { parserOptions: { projectService: true, tsconfigRootDir: import.meta.dirname } },
    rules: {
      '@typescript-eslint/await-thenable': 'error',
      '@typescript-eslint/consistent-type-imports': ['error', { fixStyle: 'inline-type-imports' }],
      '@typescript-eslint/no-explicit-any': 'error',
      '@typescript-eslint/no-floating-promises': 'error',
      '@typescript-eslint/no-misused-promises': 'error',
      '@typescript-eslint/no-unused-vars': [
        'error',
        { argsIgnorePattern: '^_', varsIgnorePattern: '^_', caughtErrorsIgnorePattern: '^_' },
      ],
      '@typescript-eslint/switch-exhaustiveness-check': [
        'error',
        { considerDefaultExhaustiveForUnions: true, requireDefaultForNonUnion: false },
      ],
    },
  },
  { files: specs, rules: forbid(...noSkippedTests) },
  {
    // `process.exit` loses output that is not yet written.
    rules: { 'no-process-exit': 'error' },
    ignores: [
      'apps/region/exit-when-written.ts',
      // After an error, a deadline or a signal, a slow reader must not delay the exit.
      'apps/region/main.ts',
      'apps/cli/run-cli.ts',
      'test/bench/contender.ts',
      // They have written nothing, or one short message.
      'apps/region/health-check.ts',
      'libs/devstack/processes/cleanup-watcher-process.ts',
      'scripts/node.mjs',
      'vitest.config.ts',
    ],
  },
  { files: ['libs/**/*.ts', 'apps/**/*.{ts,tsx}'], ignores: specs, rules: noJsonParse },
  { files: ['libs/core/**/*.ts', 'libs/engine/**/*.ts'], ignores: specs, rules: deterministic },
  { files: ['libs/core/encoding/parse-json.ts'], rules: { 'no-restricted-properties': 'off' } },
  { files: ['libs/core/**/*.ts'], ignores: specs, rules: forbid(...noAsync) },
  {
    files: ['libs/engine/**/*.ts'],
    ignores: [...specs, 'libs/engine/entity-log/entity-log.ts'],
    rules: forbid(...noEntityEventReads, ...noStreamReads),
  },
  {
    // They read the stream of an actor, and compute no state of an entity from it.
    files: [
      'libs/engine/anti-entropy/anti-entropy-handlers.ts',
      'libs/engine/feed/change-feed.ts',
      'libs/engine/lifecycle/forks.ts',
      'libs/engine/lifecycle/lost-commits.ts',
      'libs/engine/reads/time-cut.ts',
      'libs/engine/replication/publisher.ts',
      'libs/engine/shard/event-lookups.ts',
      'libs/engine/verification/build-verification.ts',
      'libs/engine/verification/check-chain.ts',
    ],
    rules: forbid(...noEntityEventReads),
  },
  {
    files: ['libs/engine/protocol/**/*.ts'],
    ignores: specs,
    rules: forbid(...noCasts, ...noEntityEventReads, ...noStreamReads),
  },
  {
    // Nest needs the types of constructor parameters at run time, so they cannot be type-only imports.
    files: ['apps/region/**/*.ts'],
    rules: { '@typescript-eslint/consistent-type-imports': 'off' },
  },
  { files: scriptFiles, languageOptions: { ecmaVersion: 'latest', sourceType: 'module' } },
);
