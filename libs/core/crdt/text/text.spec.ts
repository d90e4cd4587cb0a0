import { describe, expect, it } from 'vitest';
import { applyUpdate, Doc, encodeStateAsUpdate } from 'yjs';
import { scenario } from '@atoll/test/properties/scenario.js';
import { encodeBase64 } from '../../encoding/base64.js';
import { canonicalText } from '../../encoding/canonical-json.js';
import type { Json } from '../../encoding/json.js';
import { addWinsMap } from '../collections/add-wins-map.js';
import type { Operation } from '../policy.js';
import type { TextState } from './text-state.js';
import { regionClientOf, text } from './text.js';

const splice = (index: number, remove: number, insert: string): Operation => ({
  op: 'splice',
  index,
  delete: remove,
  insert,
});
const update = (bytes: Uint8Array): Operation => ({ op: 'update', update: encodeBase64(bytes) });

/** A client with a yjs document of its own. */
function client(
  id: number,
  from?: Uint8Array,
): { readonly doc: Doc; type(index: number, insert: string): Operation } {
  const doc = new Doc();
  doc.clientID = id;
  if (from) applyUpdate(doc, from);
  return {
    doc,
    type(index, insert) {
      let made = new Uint8Array([0, 0]);
      doc.once('update', (bytes: Uint8Array) => (made = new Uint8Array(bytes)));
      doc.getText('text').insert(index, insert);
      return update(made);
    },
  };
}

/** Decides and applies an operation of the only writer. */
function write(
  policy: ReturnType<typeof text>,
  state: TextState,
  operation: Operation,
  seq: number,
): TextState {
  const dot = { actor: 'eu~1', seq };
  const time = { wallMillis: 1, counter: 0, actor: 'eu~1' };
  const decided = policy.decide(state, operation, { dot, time, hasObserved: true });
  if (decided.kind === 'rejected') throw new Error(decided.detail);
  const change = policy.readChange(policy.writeChange(decided.change));
  if (change === undefined) throw new Error('a change that was written can be read');
  return policy.evolve(state, { change, event: { dot, time, context: new Map() } });
}

describe('text', () => {
  it('reads as the empty text before the first edit', () => {
    expect(text().value(text().initial())).toBe('');
  });

  it('merges concurrent edits of several regions', () => {
    scenario(text())
      .write('eu', splice(0, 0, 'the cat'))
      .heal()
      .write('eu', splice(4, 3, 'dog'))
      .write('us', splice(7, 0, ' sat'))
      .write('ap', splice(0, 3, 'a'))
      .heal()
      .thenEverywhere('a dog sat')
      .thenConflicts();
  });

  it('applies the splices of one command in their order', () => {
    scenario(text())
      .write('eu', [splice(0, 0, 'ab'), splice(1, 0, 'x'), splice(0, 1, '')])
      .heal()
      .thenEverywhere('xb');
  });

  it('keeps what several regions wrote first, and everything that was written after it', () => {
    scenario(text())
      .write('eu', splice(0, 0, 'rice'))
      .write('eu', splice(4, 0, ', '))
      .write('us', splice(0, 0, 'tea'))
      .write('us', splice(3, 0, ' and milk'))
      .heal()
      .thenEverywhere('rice, tea and milk')
      .thenConflicts();
  });

  it('keeps what one region wrote first after a delete that had seen only the text of another region', () => {
    scenario(text())
      .write('eu', splice(0, 0, 'kept'))
      .write('us', splice(0, 0, 'gone'))
      .delete('us')
      .heal()
      .thenEverywhere('kept');
  });

  it('applies a splice once when it was retried in another region', () => {
    scenario(text())
      .write('eu', splice(0, 0, 'ab'))
      .heal()
      .write('eu', splice(1, 0, '-'), { as: 'retried' })
      .write('us', splice(1, 0, '-'), { as: 'retried' })
      .write('us', splice(2, 0, '+'))
      .heal()
      .thenEverywhere('a-+b');
  });

  it('deletes what any attempt of a retried command deleted', () => {
    scenario(text())
      .write('eu', splice(0, 0, 'ab'))
      .heal()
      .write('eu', splice(0, 0, 'x'))
      .write('eu', splice(0, 1, ''), { as: 'retried' })
      .write('us', splice(0, 1, ''), { as: 'retried' })
      .heal()
      .thenEverywhere('b');
  });

  it('deletes a character in all attempts of the retried command that inserted it, also in other texts', () => {
    scenario(text())
      .write('eu', splice(0, 0, 'ab'))
      .heal()
      .write('us', splice(1, 0, 'Oops'), { as: 'retried' })
      .write('eu', splice(0, 0, 'Now: '))
      .write('eu', splice(2, 0, 'Oops'), { as: 'retried' })
      .thenAt('eu', 'NoOopsw: ab')
      .write('eu', splice(2, 4, 'Hello'))
      .heal()
      .thenEverywhere('NoHellow: ab');
  });

  it('shows a retried insertion where its latest attempt is, without what was deleted in the other attempt', () => {
    scenario(text())
      .write('eu', splice(0, 0, 'ab'))
      .heal()
      .write('us', splice(0, 0, 'xyz'), { as: 'retried' })
      .write('us', splice(1, 1, ''))
      .write('eu', splice(2, 0, 'xyz'), { as: 'retried' })
      .heal()
      .thenEverywhere('abxz');
  });

  it('ignores that a yjs client sends the deletion of a hidden duplicate back', () => {
    const regions = scenario(text())
      .write('eu', splice(0, 0, 'ab'))
      .heal()
      .write('us', splice(0, 0, 'xyz'), { as: 'retried' })
      .write('eu', splice(2, 0, 'xyz'), { as: 'retried' })
      .heal()
      .thenEverywhere('abxyz');
    const { content } = regions.stateAt('ap') as TextState;
    regions.write('ap', update(content.bytes)).heal().thenEverywhere('abxyz');
  });

  it('shows the first characters once if their command was retried', () => {
    scenario(text())
      .write('eu', splice(0, 0, 'ab'), { as: 'retried' })
      .write('us', splice(0, 0, 'ab'), { as: 'retried' })
      .write('us', splice(2, 0, 'c'))
      .heal()
      .thenEverywhere('abc');
  });

  it('keeps characters deleted when an attempt of their command arrives late, also if each region began the text itself', () => {
    const [first, second] = [{ as: 'first' }, { as: 'second' }];
    const regions = scenario(text())
      .write('us', splice(0, 0, 'tea'), first)
      .write('us', splice(3, 0, 'pot'), second)
      .write('us', splice(3, 1, ''))
      .thenAt('us', 'teaot')
      .write('eu', splice(0, 0, 'pot'), second)
      .write('eu', splice(0, 0, 'tea'), first)
      .write('ap', splice(0, 0, 'pot'), second)
      .send('us', 'eu')
      .send('eu', 'us')
      .thenAt('us', 'teaot')
      .thenAt('eu', 'teaot');
    regions.heal().thenEverywhere('teaot');
  });

  it('deletes the text that a delete had seen and keeps concurrent insertions', () => {
    scenario(text())
      .write('eu', splice(0, 0, 'gone'))
      .heal()
      .write('us', splice(2, 0, '-kept-'))
      .delete('eu')
      .heal()
      .thenEverywhere('-kept-')
      .write('eu', splice(6, 0, '!'))
      .heal()
      .thenEverywhere('-kept-!')
      .thenMet('eu', '*: kept us:1, lost eu:2');
  });

  it('drops concurrent insertions under the rule delete-wins', () => {
    scenario(text(), 'delete-wins')
      .write('eu', splice(0, 0, 'gone'))
      .heal()
      .write('us', splice(2, 0, '-too-'))
      .delete('eu')
      .heal()
      .thenEverywhere(undefined)
      .write('us', splice(0, 0, 'new'))
      .heal()
      .thenEverywhere('new');
  });

  it('keeps an edit of a text that delete-wins ignores, also if the text was retried', () => {
    scenario(text(), 'delete-wins')
      .write('ap', splice(0, 0, 'old'))
      .delete('ap')
      .write('eu', splice(0, 0, 'base'), { as: 'retried' })
      .write('us', splice(0, 0, 'base'), { as: 'retried' })
      .send('ap', 'us')
      .write('us', splice(0, 0, ' edit'))
      .heal()
      .thenEverywhere(' edit');
  });

  it('rejects a splice within a surrogate pair or beyond the end', () => {
    scenario(text())
      .write('eu', splice(0, 0, 'a😀b'))
      .write('eu', splice(2, 0, 'x'))
      .thenRejected('invalid_value', '/index')
      .write('eu', splice(1, 1, ''))
      .thenRejected('invalid_value', '/index')
      .write('eu', splice(5, 0, 'x'))
      .thenRejected('out_of_range', '/index')
      .write('eu', splice(3, 2, ''))
      .thenRejected('out_of_range', '/index')
      .write('eu', splice(1, 2, ''))
      .heal()
      .thenEverywhere('ab');
  });

  it('rejects malformed splices', () => {
    scenario(text())
      .write('eu', { op: 'splice', index: 0, insert: 'a' })
      .thenRejected('invalid_value', '/delete')
      .write('eu', splice(-1, 0, 'a'))
      .thenRejected('invalid_value', '/index')
      .write('eu', splice(0, 0.5, 'a'))
      .thenRejected('invalid_value', '/delete')
      .write('eu', splice(0, 0, 'a\ud800'))
      .thenRejected('invalid_value', '/insert')
      .write('eu', splice(0, 0, 'x'.repeat(700_000)))
      .thenRejected('invalid_value', '/insert')
      .write('eu', { op: 'insert' })
      .thenRejected('unknown_operation', '/op');
  });

  it('does not change older states', () => {
    const policy = text();
    let state = policy.initial();
    const older: { readonly state: TextState; readonly value: Json; readonly encoded: string }[] = [];
    for (let seq = 1; seq <= 300; seq += 1) {
      state = write(policy, state, splice(Math.floor((seq - 1) / 2), 0, 'x'), seq);
      if (seq % 50 === 0) {
        older.push({ state, value: policy.value(state), encoded: canonicalText(policy.encode(state)) });
      }
    }
    expect(policy.value(state)).toBe('x'.repeat(300));
    for (const { state: at, value, encoded } of older) {
      expect(policy.value(at)).toBe(value);
      expect(canonicalText(policy.encode(at))).toBe(encoded);
      expect(policy.value(policy.decode(JSON.parse(encoded) as Json))).toBe(value);
    }
  });

  it('gives the same result when operations are decided again from an older state, with or without one of them', () => {
    const policy = text();
    const [ann, bob] = [client(1), client(2)];
    const operations = Array.from({ length: 40 }, (_, at) =>
      (at % 2 === 0 ? ann : bob).type(at >> 2, `${at % 10}`),
    );
    const start = write(policy, policy.initial(), splice(0, 0, '.'), 1);
    const all = (discarded?: number): string => {
      let state = start;
      for (const [at, operation] of operations.entries())
        if (at !== discarded) state = write(policy, state, operation, at + 2);
      return canonicalText(policy.encode(state));
    };
    const first = all();
    expect(all()).toBe(first);
    // Without the last one, because each edit of a client builds on its earlier ones.
    expect(all(39)).not.toBe(first);
    expect(all()).toBe(first);
  });
});

describe('text, edited by clients with yjs', () => {
  it('applies updates that arrive more than once and in several regions', () => {
    const ann = client(1);
    const first = ann.type(0, 'hello');
    const history = scenario(text()).write('eu', first).write('eu', first).heal();
    const bob = client(2, encodeStateAsUpdate(ann.doc));
    const second = bob.type(5, ' world');
    history.write('us', second).write('eu', ann.type(5, '!')).write('ap', second).heal();
    applyUpdate(ann.doc, encodeStateAsUpdate(bob.doc));
    history.thenEverywhere(ann.doc.getText('text').toString());
  });

  it('recognizes the items of a retried update', () => {
    const first = client(1).type(0, 'hello');
    scenario(text())
      .write('eu', splice(0, 0, '> '))
      .heal()
      .write('eu', first, { as: 'retried' })
      .write('us', first, { as: 'retried' })
      .heal()
      .thenEverywhere('hello> ');
  });

  it('lets a yjs client edit text that was spliced', () => {
    const policy = text();
    const history = scenario(policy)
      .write('eu', splice(0, 0, 'abc'))
      .heal();
    const ann = client(1, (history.stateAt('us') as TextState).content.bytes);
    expect(ann.doc.getText('text').toString()).toBe('abc');
    history
      .write('us', ann.type(1, '-'))
      .write('us', update(encodeStateAsUpdate(ann.doc)))
      .heal()
      .thenEverywhere('a-bc');
  });

  it('rejects an update that refers to unknown items', () => {
    const ann = client(1);
    ann.type(0, 'hello');
    scenario(text())
      .write('eu', ann.type(5, ' world'))
      .thenRejected('precondition_failed', '/update')
      .write('eu', client(2).type(0, 'x'))
      .write('eu', ann.type(0, '> '))
      .thenRejected('precondition_failed', '/update')
      .heal()
      .thenEverywhere('x');
  });

  it('rejects an update with other characters for a known id', () => {
    scenario(text())
      .write('eu', client(1).type(0, 'hello'))
      .write('eu', client(1).type(0, 'jelly'))
      .thenRejected('invalid_value', '/update')
      .heal()
      .thenEverywhere('hello');
  });

  it('converges when two writers use one client id in two regions at once', () => {
    scenario(text())
      .write('ap', splice(0, 0, '> '))
      .heal()
      .write('eu', client(1).type(0, 'hello'))
      .write('us', client(1).type(0, 'jelly!'))
      .write('us', splice(8, 0, '.'))
      .heal()
      .thenEverywhere('\ufffdell\ufffd!> .');
  });

  it('deletes the items that an update carries as deleted, without an entry in its delete set', () => {
    const beforeX = [0x40 | 1, ...countOf(regionClientOf('eu~1')), 0];
    scenario(text())
      .write('eu', splice(0, 0, 'x'))
      .heal()
      .write('us', update(Uint8Array.from([1, 1, 1, 0, ...beforeX, 2, 0])))
      .write('eu', update(Uint8Array.from([1, 1, 1, 0, 0x40 | 4, ...beforeX.slice(1), 2, 0x61, 0x62, 0])))
      .thenAt('eu', 'abx')
      .heal()
      .thenEverywhere('x');
  });

  it('rejects an update with the client id of a region', () => {
    scenario(text())
      .write('eu', client(regionClientOf('us~1')).type(0, 'hello'))
      .thenRejected('invalid_value', '/update')
      .write('eu', client(regionClientOf('other~1')).type(0, 'hello'))
      .thenRejected('invalid_value', '/update');
  });

  it('keeps the edits of clients that began the text in two regions', () => {
    const ann = client(1);
    scenario(text())
      .write('eu', ann.type(0, 'tea'))
      .write('us', client(2).type(0, 'rice'))
      .heal()
      .thenEverywhere('tearice')
      .write('eu', ann.type(3, ', '))
      .heal()
      .thenEverywhere('tea, rice');
  });

  it('shows a template once if two regions begin the text with the same update of it', () => {
    const template = client(1).type(0, 'Agenda: ');
    scenario(text())
      .write('eu', template)
      .write('eu', splice(8, 0, 'rice, '))
      .write('us', template)
      .write('us', splice(8, 0, 'tea'))
      .heal()
      .thenEverywhere('Agenda: rice, tea');
  });

  it.each([
    ['invalid base64', 'not base64'],
    ['bytes that are no yjs update', encodeBase64(Uint8Array.of(1, 2, 3))],
    ['an update that is too large', encodeBase64(new Uint8Array(700_000))],
  ])('rejects %s', (_name, sent) => {
    scenario(text()).write('eu', { op: 'update', update: sent }).thenRejected('invalid_value', '/update');
    expect(text().readChange({ update: sent })).toBeUndefined();
  });

  it('rejects anything but plain text under the one root', () => {
    const map = new Doc();
    map.getMap('text').set('key', 1);
    const elsewhere = new Doc();
    elsewhere.getText('body').insert(0, 'hello');
    const rich = new Doc();
    rich.getText('text').insert(0, 'hello', { bold: true });
    for (const doc of [map, elsewhere, rich]) {
      scenario(text())
        .write('eu', update(encodeStateAsUpdate(doc)))
        .thenRejected('invalid_value', '/update');
    }
  });
});

describe('text within a map', () => {
  it('starts empty when its key is added again after a removal', () => {
    const at = (then: Operation): Operation => ({ op: 'at', key: 'a', then: then as unknown as Json });
    scenario(addWinsMap(text()))
      .write('eu', at(splice(0, 0, 'old')))
      .heal()
      .write('eu', { op: 'remove', key: 'a' })
      .heal()
      .thenEverywhere({})
      .write('us', at(splice(0, 0, 'new')))
      .heal()
      .thenEverywhere({ a: 'new' });
  });
});

/** An unsigned LEB128 integer, as yjs writes it. */
function countOf(value: number): readonly number[] {
  return value < 128 ? [value] : [128 + (value % 128), ...countOf(Math.floor(value / 128))];
}

describe('a splice that is based on an earlier version', () => {
  const at = (key: string, then: Operation): Operation => ({ op: 'at', key, then });

  it('is rejected after a change that only deleted characters', () => {
    const story = scenario(text()).write('eu', splice(0, 0, 'no tea'));
    const observed = story.versionAt('eu');
    story
      .send('eu', 'us')
      .write('us', splice(0, 3, ''))
      .heal();
    story.write('eu', splice(3, 0, 'green '), { observed }).thenRejected('precondition_failed', '/index');
  });

  it('is rejected after a delete of the entity that left a concurrent part of the text', () => {
    const story = scenario(text())
      .write('eu', splice(0, 0, 'one '))
      .send('eu', 'us')
      .send('eu', 'ap');
    const observed = story.write('us', splice(4, 0, 'two three')).versionAt('us');
    story.delete('ap').heal().thenEverywhere('two three');
    story.write('us', splice(4, 3, '2'), { observed }).thenRejected('precondition_failed', '/index');
  });

  it('is rejected after the removal of its map key that left a concurrent part of the text', () => {
    const story = scenario(addWinsMap(text()))
      .write('eu', at('a', splice(0, 0, 'one ')))
      .heal();
    const observed = story.write('us', at('a', splice(4, 0, 'two three'))).versionAt('us');
    story.write('ap', { op: 'remove', key: 'a' }).heal().thenEverywhere({ a: 'two three' });
    story
      .write('us', at('a', splice(4, 3, '2')), { observed })
      .thenRejected('precondition_failed', '/then/index');
  });

  it('is rejected after a later attempt of a command has moved its characters', () => {
    const story = scenario(text())
      .write('eu', splice(0, 0, 'cd'))
      .heal();
    story.write('us', splice(0, 0, 'ab')).write('ap', splice(2, 0, '!'), { as: 'retried' });
    const observed = story.send('us', 'eu').send('ap', 'eu').thenAt('eu', 'abcd!').versionAt('eu');
    story
      .write('us', splice(2, 0, '!'), { as: 'retried' })
      .heal()
      .thenEverywhere('ab!cd');
    story.write('eu', splice(2, 2, ''), { observed }).thenRejected('precondition_failed', '/index');
  });

  it('is accepted after a change of another key, and may follow a splice of its own command', () => {
    const story = scenario(addWinsMap(text())).write('eu', at('a', splice(0, 0, 'tea')));
    const observed = story.versionAt('eu');
    story.write('eu', at('b', splice(0, 0, 'milk')));
    story.write('eu', [at('a', splice(0, 0, 'green ')), at('a', splice(9, 0, '!'))], { observed });
    story.thenAt('eu', { a: 'green tea!', b: 'milk' });
  });
});
