import { execFileSync } from 'node:child_process';
import { expect, it } from 'vitest';
import { commandToShow } from './shell-commands.js';

it.each(['42', "'; echo other; '", '--endpoint=us=http://example.org', '$(echo other) `echo other` "'])(
  'passes the id %s to the CLI as it is',
  (id) => {
    const command = commandToShow({ type: 'cart', id }).replace('npx', 'printf "%s\\n"');
    const printed = execFileSync('sh', ['-c', command], { encoding: 'utf8' });
    expect(printed.split('\n')).toEqual(['--no', '--', 'atoll', 'get', '--everywhere', '--', 'cart', id, '']);
  },
);
