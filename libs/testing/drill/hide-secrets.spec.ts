import { expect, it } from 'vitest';
import { hideSecrets } from './hide-secrets.js';

it.each([
  ['curl -H "Authorization: Bearer t0ken" host', 'curl -H "Authorization: Bearer ***" host'],
  ['psql postgres://admin:p@ss/word@db:5432/atoll -c x', 'psql postgres://admin:***@db:5432/atoll -c x'],
  ['postgres://admin@server:hunter2@db', 'postgres://admin@server:***@db'],
  ['redis://:secret@cache', 'redis://:***@cache'],
  [
    'psql "postgres://db/atoll?user=a&password=secret&x=1"',
    'psql "postgres://db/atoll?user=a&password=***&x=1"',
  ],
])('hides the secret in %s', (text, expected) => {
  expect(hideSecrets(text, 't0ken')).toBe(expected);
});

it.each([
  'psql postgres://admin:$PASSWORD@db postgres://admin:${OTHER}@db?password=$THIRD',
  'ssh admin@host curl http://localhost:7410/kill?who=ops@eu',
])('leaves %s as it is', (text) => {
  expect([hideSecrets(text, undefined), hideSecrets(text, '')]).toEqual([text, text]);
});
