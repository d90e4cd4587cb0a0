import { describe, expect, it } from 'vitest';
import { createChange, emptyRecord, type EntityRecord } from './record.js';
import {
  needsRequest,
  nextRefreshState,
  type EntityInTab,
  type RefreshFact,
  type RefreshState,
} from './refresh-state.js';

describe('a refresh', () => {
  it.each<[string, RefreshFact[], RefreshState]>([
    ['is not needed because of a request', ['request-begun'], 'none'],
    ['ends with the response to a later request', ['needed', 'request-begun', 'answered'], 'none'],
    ['does not end with the response to an earlier request', ['request-begun', 'needed', 'answered'], 'due'],
    ['is due again after a new reason', ['needed', 'request-begun', 'needed', 'answered'], 'due'],
    ['continues through a retry', ['needed', 'request-begun', 'request-begun'], 'sent'],
  ])('%s', (_name, facts, state) => {
    expect(facts.reduce(nextRefreshState, 'none')).toBe(state);
  });
});

describe('a request', () => {
  const seen = { us: 2 };
  const loaded = { ...emptyRecord({ type: 'item', id: '1' }), value: {}, seen, after: seen };
  const changes = [createChange(loaded, null, { id: 'a', kind: 'delete', operations: [] })];
  const denied = { value: undefined, status: { name: 'denied', reason: 'Not yours.' } } as const;
  const body = { document: '', stateVector: '', seen, differs: false };
  const differing = { texts: { body: { ...body, differs: true } } };
  const withText = { observedTexts: ['body'] };
  const shown: EntityInTab = {
    refresh: 'none',
    watch: { name: 'watched', reported: seen },
    isVisible: true,
    isObserved: true,
    observedTexts: [],
    isRegionFresh: true,
    isHeld: false,
    isHidden: false,
  };
  type Case = [string, Partial<EntityRecord>, Partial<EntityInTab>];

  it.each<Case>([
    ['a pending change, also in a hidden tab', { changes }, { isVisible: false, isObserved: false }],
    ['a refresh, also of a denied entity', denied, { refresh: 'due' }],
    ['a refresh whose request has failed', {}, { refresh: 'sent' }],
    ['the first value', { value: undefined }, {}],
    ['a region that is behind', { status: { name: 'behind' } }, {}],
    ['a value that may have another schema', {}, { isHidden: true }],
    ['a newer version', { seen: { us: 1 } }, {}],
    ['a text that is not loaded', {}, withText],
    ['a text of an older version', { texts: { body: { ...body, seen: { us: 1 } } } }, withText],
    ['a text that differs', differing, withText],
  ])('is needed for %s', (_name, record, inTab) => {
    expect(needsRequest({ ...loaded, ...record }, { ...shown, ...inTab })).toBe(true);
  });

  it.each<Case>([
    ['a value and a text at the reported version', { texts: { body } }, withText],
    ['a refresh in a hidden tab', {}, { refresh: 'due', isVisible: false }],
    ['an entity without a subscription', { value: undefined }, { isObserved: false }],
    ['a denied entity', denied, {}],
    ['a text that differs in a stale region', differing, { ...withText, isRegionFresh: false }],
  ])('is not needed for %s', (_name, record, inTab) => {
    expect(needsRequest({ ...loaded, ...record }, { ...shown, ...inTab })).toBe(false);
  });
});
