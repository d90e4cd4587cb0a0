import { useState } from 'react';
import { Alert, Rejections } from './alerts.js';
import { Board, myCards } from './board.js';
import { AddForm, Avatar } from './controls.js';
import { live, me, newId, post, requests, signOut, useLive, type Send } from './session.js';

const states = {
  denied: 'Signed out',
  offline: 'Offline',
  loading: 'Loading',
  syncing: 'Syncing',
  fresh: 'Saved',
};

export default function App() {
  const { state: liveState, pending, rejections } = useLive(live);
  const unsaved = pending + useLive(requests).length;
  const state = liveState === 'fresh' && unsaved > 0 ? 'syncing' : liveState;
  const boards = useLive(live.board.list('byTeam', { where: { team: me.team } })).rows;
  useLive(myCards()); // stores the list for offline use
  const [current, choose] = useState<string>();
  const [problem, setProblem] = useState<string>();
  // The first board is chosen only once, because a new board can sort before it.
  if (current === undefined && boards[0]) choose(boards[0].id);

  const send: Send = async (...request) => {
    setProblem(undefined);
    const reason = await post(...request);
    if (reason !== undefined) setProblem(reason);
    return reason === undefined;
  };
  function addBoard(name: string) {
    const id = newId();
    live.board(id).update({ team: me.team, name });
    choose(id);
  }

  return (
    <>
      <header>
        <nav>
          {[...boards, { id: 'mine', value: { name: 'My cards' } }].map(({ id, value }) => (
            <button key={id} aria-current={id === current} onClick={() => choose(id)}>
              {value.name}
            </button>
          ))}
          <AddForm label="Add a board" onAdd={addBoard} />
        </nav>
        <output className={`state ${state}`}>
          {states[state]}
          {unsaved > 0 && ` · ${unsaved} not saved`}
        </output>
        <Avatar id={me.id} /> {me.name}
        <button onClick={() => void signOut().catch(() => setProblem('Sign-out failed. Try again.'))}>
          Sign out
        </button>
      </header>
      {current && <Board key={current} id={current} boards={boards} send={send} />}
      <div className="alerts" role="alert">
        {problem && <Alert reason={problem} dismiss={() => setProblem(undefined)} />}
        <Rejections rejections={rejections} />
      </div>
    </>
  );
}
