import { describe, expect, it } from 'vitest';
import type { StoredEvent } from './event.js';
import { emptyCursor, checkSequence, isChain } from './sequence.js';

const event = (seq: number, hash = `h${seq}`, prev = seq === 1 ? '' : `h${seq - 1}`) => ({
  dot: { actor: 'us~1', seq },
  hash,
  prev,
});

describe('a received event', () => {
  it('is next if it is the first one, or follows the head', () => {
    expect(checkSequence(emptyCursor, event(1))).toEqual({ kind: 'next' });
    expect(checkSequence({ stored: 4, hash: 'h4' }, event(5))).toEqual({ kind: 'next' });
  });

  it('is a duplicate if it is stored already', () => {
    expect(checkSequence({ stored: 4, hash: 'h4' }, event(4))).toEqual({ kind: 'duplicate' });
    expect(checkSequence({ stored: 4, hash: 'h4' }, event(2))).toEqual({ kind: 'duplicate' });
  });

  it('is early if events before it are missing, and names them', () => {
    expect(checkSequence({ stored: 4, hash: 'h4' }, event(8))).toEqual({
      kind: 'early',
      missing: { from: 5, to: 7 },
    });
  });

  it('is a fork if the head has another hash, or its previous hash differs', () => {
    expect(checkSequence({ stored: 4, hash: 'h4' }, event(4, 'other'))).toMatchObject({ kind: 'fork' });
    expect(checkSequence({ stored: 4, hash: 'h4' }, event(5, 'h5', 'other'))).toMatchObject({ kind: 'fork' });
  });
});

it('takes events for a chain only if both their hashes and their numbers follow each other', () => {
  const chain = (...events: ReturnType<typeof event>[]): boolean =>
    isChain(events.map(({ hash, ...header }) => ({ event: header, hash }) as StoredEvent));
  expect(chain(event(4), event(5))).toBe(true);
  expect(chain(event(4), event(5, 'h5', 'other'))).toBe(false);
  expect(chain(event(4), event(4, 'other', 'h4'))).toBe(false);
});
