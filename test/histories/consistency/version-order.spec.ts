import { describe, expect, it } from 'vitest';
import { historyBuilder, type HistoryBuilder } from '../history-builder.js';
import { checkCausalityByVersion, checkContexts, checkSessionsByVersion } from './version-order.js';

const [a, b] = [{ session: 'a' }, { session: 'b' }];
const sessions = ({ operations }: HistoryBuilder): string[] =>
  checkSessionsByVersion(operations).map(({ rule }) => rule);

describe('the session guarantees, checked by version vectors', () => {
  it('accept responses that cover what the session knew', () => {
    const history = historyBuilder();
    history.write('one', { ...a, dot: 'us~1:0:1', seen: { 'us~1': 1 } });
    history.read('one', { ...a, seen: { 'us~1': 1 } });
    history.read('two', { ...a, seen: { 'us~1': 1, 'eu~1': 4 } });
    history.write('three', { ...a, dot: 'ap~1:0:2', seen: { 'us~1': 1, 'eu~1': 4, 'ap~1': 2 } });
    history.read(null, { ...b, seen: {} });
    history.read(null, { ...a, id: '2', seen: {} });
    expect(sessions(history)).toEqual([]);
  });

  it('report a read that misses the own write', () => {
    const history = historyBuilder();
    history.write('one', { ...a, dot: 'us~1:0:3', seen: { 'us~1': 3 } });
    history.read(null, { ...a, seen: { 'us~1': 2 } });
    expect(sessions(history)).toEqual(['read-your-writes']);
  });

  it('report a read that covers less than an earlier one', () => {
    const history = historyBuilder();
    history.read('one', { ...a, seen: { 'us~1': 3 } });
    history.read('one', { ...a, seen: { 'eu~1': 3 } });
    expect(sessions(history)).toEqual(['monotonic-reads']);
  });

  it('report a write that was decided without the previous write or read', () => {
    const history = historyBuilder();
    history.write('one', { ...a, dot: 'us~1:0:3', seen: { 'us~1': 3 } });
    history.write('two', { ...a, dot: 'eu~1:0:1', seen: { 'eu~1': 1 } });
    expect(sessions(history)).toEqual(['monotonic-writes']);
    const other = historyBuilder();
    other.read('one', { ...a, seen: { 'us~1': 3 } });
    other.write('two', { ...a, dot: 'eu~1:0:1', seen: { 'eu~1': 1 } });
    expect(sessions(other)).toEqual(['writes-follow-reads']);
  });
});

describe('the context of a write', () => {
  it('is contained in every response that contains the write', () => {
    const history = historyBuilder();
    history.write('two', { dot: 'eu~1:0:1', seen: { 'us~1': 3, 'eu~1': 1 } });
    history.read('two', { seen: { 'us~1': 4, 'eu~1': 2 } });
    history.read(null, { seen: { 'us~1': 1 } });
    expect(checkContexts(history.operations)).toEqual([]);
    history.read('two', { seen: { 'us~1': 2, 'eu~1': 2 } });
    expect(checkContexts(history.operations).map(({ rule }) => rule)).toEqual(['writes-follow-reads']);
  });

  it('also applies to the writes before the latest one', () => {
    const history = historyBuilder();
    history.write('one', { dot: 'eu~1:0:1', seen: { 'us~1': 3, 'eu~1': 1 } });
    history.write('two', { dot: 'eu~1:0:2', seen: { 'eu~1': 2 } });
    expect(checkContexts(history.operations)).toHaveLength(1);
  });
});

describe('causality, checked by version vectors', () => {
  const causal = ({ operations }: HistoryBuilder): string[] =>
    checkCausalityByVersion(operations).map(({ rule }) => rule);

  const story = (): HistoryBuilder => {
    const history = historyBuilder();
    history.write('cause', { ...a, dot: 'us~1:0:1', seen: { 'us~1': 1 } });
    history.read('cause', { ...b, seen: { 'us~1': 1 } });
    history.write('effect', { ...b, id: '2', dot: 'eu~1:3:1', seen: { 'eu~1': 1 } });
    history.read('effect', { session: 'c', id: '2', seen: { 'eu~1': 1 } });
    return history;
  };

  it('accepts a reader of the effect that sees the cause', () => {
    const history = story();
    history.read('cause', { session: 'c', seen: { 'us~1': 1 } });
    history.read(null, { session: 'd', seen: {} });
    expect(causal(history)).toEqual([]);
  });

  it('reports a reader that sees the effect without the cause', () => {
    const history = story();
    history.read(null, { session: 'c', seen: { 'eu~1': 7 } });
    expect(causal(history)).toEqual(['causal']);
  });

  it('reports it also if the reader only overwrote the effect', () => {
    const history = story();
    history.write('on top', { session: 'd', id: '2', dot: 'ap~1:3:1', seen: { 'eu~1': 1, 'ap~1': 1 } });
    history.read(null, { session: 'd', seen: {} });
    expect(causal(history)).toEqual(['causal']);
  });
});
