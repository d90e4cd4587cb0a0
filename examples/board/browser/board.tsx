import { useState } from 'react';
import type { Row } from '@atoll/client/live';
import { liveText } from '@atoll/client/live-text';
import type { EntityValue } from '@atoll/schema';
import { togglesOf, type Boards, type Card } from '../model.js';
import { CardDetails } from './card-details.js';
import { CardTile, Columns, UnsavedMark } from './columns.js';
import { AddForm } from './controls.js';
import { live, me, useLive, type Send } from './session.js';

type BoardRow = Row<EntityValue<Boards['entities']['board']>>;

/** One list serves all columns of a board. */
export function listCards(board: string, which: keyof typeof togglesOf) {
  const toggles = togglesOf[which];
  return board === 'mine'
    ? live.card.list('ofAssignee', { where: { assignee: me.id }, in: { toggles } })
    : live.card.list('ofBoard', { where: { board }, in: { toggles } });
}

/** A row has only the string of a text. This keeps the documents current, for edits without a network. */
export function OfflineDescriptions({ cards }: { cards: readonly Row<Card>[] }) {
  return cards.map(({ id }) => <OfflineDescription key={id} id={id} />);
}

function OfflineDescription({ id }: { id: string }) {
  useLive(liveText(live.card(id), 'description'));
  return null;
}

/** A board, or with the id `mine` the user's cards of all boards. */
export function Board({ id, boards, send }: { id: string; boards: readonly BoardRow[]; send: Send }) {
  const isMine = id === 'mine';
  const present = useLive(listCards(id, 'present'));
  const deleted = useLive(listCards(id, 'deleted'));
  const team = useLive(live.team(me.team)).value;
  const [openId, open] = useState<string>();
  const [showsDeleted, setShowsDeleted] = useState(false);

  const { hasMore, isLoaded, state } = showsDeleted ? deleted : present;
  const { loadMore } = listCards(id, showsDeleted ? 'deleted' : 'present');
  const cards = present.rows.toSorted((a, b) => a.value.rank - b.value.rank);
  const boardOf = (id: string) => boards.find((board) => board.id === id)?.value;
  const columnsOf = (id: string) =>
    Object.entries(boardOf(id)?.columns ?? {})
      .sort(([, a], [, b]) => Number(a) - Number(b))
      .map(([name]) => name);
  const addColumn = (key: string) =>
    live.board(id).update({ columns: { at: { [key]: { lower: Date.now() } } } });
  const tileOf = (card: Row<Card>) => (
    <CardTile key={card.id} card={card} isOpen={card.id === openId} onClick={() => open(card.id)} />
  );

  return (
    <main>
      <div className="toolbar">
        <h1>{isMine ? 'My cards' : (boardOf(id)?.name ?? 'New board')}</h1>
        {team && (
          <small className="quota">{`Team: ${team.quota - team.cardsLeft.value} of ${team.quota} cards`}</small>
        )}
        {!isLoaded && state === 'offline' && (
          <small className="missing">Cards may be missing: they were never loaded on this device.</small>
        )}
        {hasMore && <button onClick={loadMore}>Load more</button>}
        {!isMine && <AddForm label="Add a column" onAdd={addColumn} />}
        <button aria-pressed={showsDeleted} onClick={() => setShowsDeleted(!showsDeleted)}>
          Deleted{deleted.isLoaded && ` (${deleted.rows.length}${deleted.hasMore ? '+' : ''})`}
        </button>
      </div>
      <div className="columns">
        {showsDeleted ? (
          <DeletedCards cards={deleted.rows} isLoaded={isLoaded} send={send} />
        ) : isMine ? (
          boards.map(({ id, value: { name } }) => (
            <section key={id} aria-label={name}>
              <h2>{name}</h2>
              <ul>{cards.filter(({ value }) => value.board === id).map(tileOf)}</ul>
            </section>
          ))
        ) : (
          <Columns board={id} names={columnsOf(id)} cards={cards} openId={openId} open={open} send={send} />
        )}
      </div>
      <OfflineDescriptions cards={cards} />
      {openId && (
        <CardDetails
          key={openId}
          id={openId}
          columnsOf={columnsOf}
          close={() => open(undefined)}
          send={send}
        />
      )}
    </main>
  );
}

function DeletedCards({
  cards,
  isLoaded,
  send,
}: {
  cards: readonly Row<Card>[];
  isLoaded: boolean;
  send: Send;
}) {
  const erase = ({ id, value }: Row<Card>) =>
    confirm(`Erase “${value.title}” and its history permanently?`) && void send(id, 'erase');
  return (
    <section className="deleted" aria-label="Deleted cards">
      <h2>
        {isLoaded && cards.length === 0 ? 'No deleted cards' : 'Deleted cards do not count against the quota'}
      </h2>
      <ul>
        {cards.map((card) => (
          <li key={card.id}>
            <span>{card.value.title}</span>
            <button onClick={() => void send(card.id, 'restore')}>Restore</button>
            <button className="danger" onClick={() => erase(card)}>
              Erase
            </button>
            <UnsavedMark card={card} />
          </li>
        ))}
      </ul>
    </section>
  );
}
