import { useEffect, useRef, type KeyboardEvent } from 'react';
import { EditorState } from '@codemirror/state';
import { EditorView, keymap } from '@codemirror/view';
import { yCollab, yUndoManagerKeymap } from 'y-codemirror.next';
import { liveText } from '@atoll/client/live-text';
import { isDeleted, users, type Card } from '../model.js';
import { dueDays, formatDay, useChoice } from './controls.js';
import { OverwrittenValues } from './overwritten-values.js';
import { live, me, useLive, type Send } from './session.js';

const allLabels: Card['labels'] = ['bug', 'design', 'docs', 'urgent'];

interface Props {
  id: string;
  columnsOf: (board: string) => readonly string[];
  close: () => void;
  send: Send;
}

/** It follows the card and not its row, because a card can leave the list while the user types. */
export function CardDetails({ id, columnsOf, close, send }: Props) {
  const { value } = useLive(live.card(id));
  const isGone = value === null || (value && isDeleted(value));
  useEffect(() => {
    if (isGone) close();
  }, [isGone, close]);
  const { update } = live.card(id);
  const days = value ? dueDays(value) : [];
  const column = useChoice(value?.column ?? '', (name) => update({ column: name }));
  const assignee = useChoice(value?.assignee ?? '', (user) => update({ assignee: user || null }));
  const due = useChoice(days[0] ?? '', (day) => update({ due: day || null }));
  if (!value || isGone) return null;

  const { title, labels, votes } = value;
  const hasVoted = votes.includes(me.id);
  function leave() {
    close();
    document.getElementById(id)?.focus();
  }
  function onKeyDown({ key, keyCode, nativeEvent }: KeyboardEvent) {
    // In an input method, Escape cancels the composition. Safari reports that only with the code 229.
    if (key === 'Escape' && !nativeEvent.isComposing && keyCode !== 229) leave();
  }

  return (
    <section className="details" aria-label="Card" onKeyDown={onKeyDown}>
      <div className="row">
        <input
          className="title"
          aria-label="Title"
          value={title}
          maxLength={100}
          autoFocus
          onChange={({ target }) => update({ title: target.value })}
        />
        <button aria-label="Close" onClick={leave}>
          ✕
        </button>
      </div>
      <div className="row fields">
        <label>
          Column
          <select {...column}>
            {columnsOf(value.board).map((name) => (
              <option key={name}>{name}</option>
            ))}
          </select>
        </label>
        <label>
          Assignee
          <select {...assignee}>
            <option value="">Nobody</option>
            {users.map(({ id, name }) => (
              <option key={id} value={id}>
                {name}
              </option>
            ))}
          </select>
        </label>
        {days.length === 1 ? (
          <label>
            Due date
            <input type="date" max="9999-12-31" {...due} />
          </label>
        ) : (
          <fieldset className="conflict">
            <legend>Due date: choose one</legend>
            {days.map((day) => (
              <button key={day} onClick={() => update({ due: day })}>
                {formatDay(day)}
              </button>
            ))}
          </fieldset>
        )}
      </div>
      <OverwrittenValues id={id} />
      <Description id={id} saved={value.description} />
      <div className="row">
        {allLabels.map((element) => (
          <button
            key={element}
            className={`label ${element}`}
            aria-pressed={labels.includes(element)}
            onClick={() =>
              update({ labels: labels.includes(element) ? { remove: [element] } : { add: [element] } })
            }
          >
            {element}
          </button>
        ))}
        <button
          className="vote"
          aria-pressed={hasVoted}
          onClick={() => update({ votes: hasVoted ? { remove: [me.id] } : { add: [me.id] } })}
        >
          Vote ({votes.length})
        </button>
        <button className="danger" onClick={() => void send(id, 'delete')}>
          Delete
        </button>
      </div>
    </section>
  );
}

/** Left to the browser, Enter can insert two line breaks, and undo misses pasted text. */
const keys = keymap.of([...yUndoManagerKeymap, { key: 'Enter', run: breakLine, shift: breakLine }]);

function breakLine(editor: EditorView): boolean {
  editor.dispatch(editor.state.replaceSelection('\n'), { scrollIntoView: true });
  return true;
}

/**
 * Several users can type at once. Until the browser has the document, as it may not offline, this shows the
 * text of the list.
 */
function Description({ id, saved }: { id: string; saved: string }) {
  const { text, isLoaded, state } = useLive(liveText(live.card(id), 'description'));
  const parent = useRef<HTMLDivElement>(null);
  useEffect(() => {
    if (!isLoaded) return;
    const label = EditorView.contentAttributes.of({ 'aria-label': 'Description' });
    // Otherwise the editor counts \r\n as one character, and its positions differ from those of the text.
    const lineEnds = EditorState.lineSeparator.of('\n');
    const extensions = [yCollab(text, null), lineEnds, keys, EditorView.lineWrapping, label];
    const editor = new EditorView({ doc: text.toString(), extensions, parent: parent.current! });
    return () => editor.destroy();
  }, [text, isLoaded]);
  return (
    <div className="description" ref={parent}>
      {!isLoaded && <p>{saved}</p>}
      {!isLoaded && state === 'offline' && <small>You can edit this text when you are online again.</small>}
    </div>
  );
}
