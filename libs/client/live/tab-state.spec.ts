import { describe, expect, it } from 'vitest';
import { nextTabState, type TabFact, type TabState } from './tab-state.js';

type Name = TabState['name'];

describe('a tab', () => {
  it.each<[Name, TabFact, Name]>([
    ['starting', 'records-read', 'running'],
    ['starting', 'used', 'starting'],
    ['cleared', 'records-read', 'cleared'],
    ['cleared', 'used', 'running'],
    ['running', 'closed', 'closed'],
    ['closed', 'records-read', 'closed'],
    ['closed', 'used', 'closed'],
  ])('that is %s keeps its generation at "%s", and is %s', (name, fact, next) => {
    expect(nextTabState({ name, generation: 1 }, fact)).toEqual({ name: next, generation: 1 });
  });

  it.each<[Name, Name]>([
    ['starting', 'cleared'],
    ['running', 'cleared'],
    ['cleared', 'cleared'],
    ['closed', 'closed'],
  ])('that is %s begins a generation when it drops its memory, and is %s', (name, next) => {
    expect(nextTabState({ name, generation: 1 }, 'memory-dropped')).toEqual({ name: next, generation: 2 });
  });
});
