import { describe, expect, it } from 'vitest';
import type { DevStack } from './dev-stack.js';
import { DevStackError } from './errors.js';
import { linksBetween } from './links.js';

const stack = {
  regions: [{ region: 'us' }, { region: 'eu' }],
  link: (from: string, to: string) => ({ from, to }),
} as unknown as DevStack;

describe('the links between two regions', () => {
  it('are two; one way means the requests of one and the responses of the other', () => {
    expect(linksBetween(stack, 'us', 'eu', { oneWay: true })).toMatchObject([
      { link: { from: 'us', to: 'eu' }, direction: 'from-to' },
      { link: { from: 'eu', to: 'us' }, direction: 'to-from' },
    ]);
  });

  it('are those to all other regions if only one region is named', () => {
    const three = { ...stack, regions: [...stack.regions, { region: 'ap' }] } as unknown as DevStack;
    const found = linksBetween(three, 'eu', undefined).map(({ link: { from, to } }) => `${from}->${to}`);
    expect(found.sort()).toEqual(['ap->eu', 'eu->ap', 'eu->us', 'us->eu']);
  });

  it.each([
    ['us', 'zz', 'there is no region zz; the regions are us, eu'],
    ['zz', 'us', 'there is no region zz; the regions are us, eu'],
    ['us', 'us', 'a link needs two different regions'],
  ])('do not exist from %s to %s, which is a usage error', (from, to, message) => {
    const find = (): unknown => linksBetween(stack, from, to);
    expect(find).toThrow(message);
    expect(find).toThrow(DevStackError);
    expect(find).toThrow(expect.objectContaining({ exitCode: 2 }));
  });
});
