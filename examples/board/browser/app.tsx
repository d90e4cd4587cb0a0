import { useEffect, useState } from 'react';
import { Alert, Rejections } from './alerts.js';
import { Board, listCards, OfflineDescriptions } from './board.js';
import { AddForm, Avatar } from './controls.js';
import { live, me, newId, post, requests, signOut, useLive, type Send } from './session.js';

const states = {
  denied: 'Signed out',
  offline: 'Offline',
  loading: 'Loading',
  syncing: 'Syncing',
  fresh: 'Saved',
};

const boardKey = `board of ${me.id}`;

/** Why the last request failed, and the titles of the cards that were not added. */
interface Problem {
  readonly reason: string;
  readonly titles?: readonly string[];
}

export default function App() {
  const { state: liveState, pending, rejections } = useLive(live);
  const unsaved = pending + useLive(requests).length;
  const state = liveState === 'fresh' && unsaved > 0 ? 'syncing' : liveState;
  const boardList = live.board.list('byTeam', { where: { team: me.team } });
  const { rows: boards, hasMore, isLoaded, state: listState } = useLive(boardList);
  const mine = useLive(listCards('mine', 'present')).rows; // stored for offline use
  const [current, choose] = useState(sessionStorage.getItem(boardKey) ?? undefined);
  useEffect(() => void (current && sessionStorage.setItem(boardKey, current)), [current]);
  const [problem, setProblem] = useState<Problem>();
  // The first board is chosen only once, because a new board can sort before it.
  const isGone =
    listState === 'fresh' && !hasMore && current !== 'mine' && !boards.some(({ id }) => id === current);
  if ((current === undefined || isGone) && boards[0]) choose(boards[0].id);

  const send: Send = async (id, action, values) => {
    const title = values?.title;
    // Each title stays until it is added, or the user dismisses it.
    const others = (earlier?: Problem) => earlier?.titles?.filter((one) => one !== title) ?? [];
    setProblem((earlier) =>
      earlier && others(earlier).length > 0 ? { ...earlier, titles: others(earlier) } : undefined,
    );
    const reason = await post(id, action, values);
    if (reason !== undefined)
      setProblem((earlier) => ({ reason, titles: others(earlier).concat(title ?? []) }));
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
          {hasMore && <button onClick={boardList.loadMore}>More boards</button>}
          {!isLoaded && state === 'offline' && <small className="missing">Boards may be missing.</small>}
          <AddForm label="Add a board" onAdd={addBoard} />
        </nav>
        <output className={`state ${state}`}>
          {states[state]}
          {unsaved > 0 && ` · ${unsaved} not saved`}
        </output>
        <Avatar id={me.id} /> {me.name}
        <button
          onClick={() => void signOut().catch(() => setProblem({ reason: 'Sign-out failed. Try again.' }))}
        >
          Sign out
        </button>
      </header>
      {current && <Board key={current} id={current} boards={boards} send={send} />}
      <OfflineDescriptions cards={mine} />
      <div className="alerts" role="alert">
        {problem && (
          <Alert
            reason={problem.reason}
            lost={problem.titles?.map((title) => `card: ${title}`).join('\n')}
            dismiss={() => setProblem(undefined)}
          />
        )}
        <Rejections rejections={rejections} />
      </div>
    </>
  );
}
