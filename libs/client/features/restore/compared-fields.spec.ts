import { expect, it } from 'vitest';
import { unchangedFieldsInBrowser } from './compared-fields.js';
import { unchangedFields } from './unchanged-fields.js';

it('gives a browser the same condition as a service', async () => {
  for (let votes = 0; votes < 50; votes += 1) {
    const read = [{ title: '日', votes, other: 1 }, ['votes', 'title'], {}] as const;
    expect(await unchangedFieldsInBrowser(...read)).toEqual(unchangedFields(...read));
  }
});
