/**
 * The browser client of the tests in this folder. Its address says who uses it and what it shows:
 * `?user=ada&cart=1&note=2&list=a&list=b`.
 */
import { EditorState } from '@codemirror/state';
import { EditorView } from '@codemirror/view';
import { yCollab } from 'y-codemirror.next';
import { connectLive } from '@atoll/client/live';
import { liveText } from '@atoll/client/live-text';

/** @import { Live, Subscribable } from '@atoll/client/live' */
/** @import schema from './schema.js' */

const parameters = new URLSearchParams(location.search);
/** @param {string} name */
const parameter = (name) => parameters.get(name) ?? '';
/** @type {Live<typeof schema>} */
const live = connectLive({ url: '/live', user: parameter('user') });

/**
 * @template {keyof HTMLElementTagNameMap} Tag
 * @template {object} Properties
 * @param {Tag} tag
 * @param {Properties} properties
 */
function append(tag, properties) {
  return document.body.appendChild(Object.assign(document.createElement(tag), properties));
}

/**
 * Shows what `describe` makes of each snapshot, as JSON. `screens` has all that the tab has shown.
 *
 * @template T
 * @param {string} id
 * @param {Subscribable<T>} source
 * @param {(snapshot: T) => unknown} describe
 */
function show(id, source, describe) {
  const output = append('output', { id, screens: /** @type {unknown[]} */ ([]) });
  const render = () => {
    const screen = describe(source.current());
    output.screens.push(screen);
    output.textContent = JSON.stringify(screen);
  };
  source.subscribe(render);
  render();
}

if (parameters.has('cart')) {
  const cart = live.cart(parameter('cart'));
  /** @type {(textContent: string, operation: Parameters<typeof cart.change>[0]) => void} */
  const button = (textContent, operation) =>
    append('button', { id: textContent, textContent, onclick: () => cart.change(operation) });
  button('Add tea', { field: 'teas', op: 'increment', by: 1 });
  button('Enter coupon', { field: 'coupon', op: 'set', value: 'FREE' });
  show('cart', cart, ({ value, state, pending, rejections }) => ({
    teas: value?.teas ?? 0,
    coupon: value?.coupon ?? null,
    state,
    pending,
    reasons: rejections.map(({ reason }) => reason),
  }));
}

if (parameters.has('account')) {
  const account = live.account(parameter('account'));
  const city = append('input', { id: 'city', value: 'Rome' });
  const onclick = () => account.change({ field: 'city', op: 'set', value: city.value });
  append('button', { id: 'Move', textContent: 'Move', onclick });
  show('account', account, (snapshot) => snapshot);
}

for (const list of parameters.getAll('list')) {
  const onclick = () => live.task('task').change({ field: 'list', op: 'set', value: list });
  append('button', { id: `Move to ${list}`, textContent: `Move to ${list}`, onclick });
  const tasks = live.task.list('byList', { where: { list } });
  show(list, tasks, ({ rows, state }) => ({ ids: rows.map(({ id }) => id), state }));
}

if (parameters.has('note')) {
  /** @type {import('yjs').Text | undefined} */
  let bound;
  /** @type {EditorView} */
  let editor;
  show('note', liveText(live.note(parameter('note')), 'body'), ({ text, state, pending, rejections }) => {
    if (text !== bound) {
      bound = text;
      editor?.destroy();
      editor = new EditorView({
        doc: text.toString(),
        extensions: [yCollab(text, null), EditorState.lineSeparator.of('\n')],
        parent: document.body,
      });
    }
    return { state, pending, rejections: rejections.length };
  });
  Object.assign(window, {
    // The editor has elements only for the visible part of its text.
    editorText: () => editor.state.doc.toString(),
    focusEnd() {
      editor.dispatch({ selection: { anchor: editor.state.doc.length } });
      editor.focus();
    },
  });
}
