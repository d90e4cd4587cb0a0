import { useRef, useState, type ComponentProps, type DragEvent, type KeyboardEvent } from 'react';
import { flushSync } from 'react-dom';
import type { Row } from '@atoll/client/live';
import type { Card } from '../model.js';
import { AddForm, Avatar, dueDays, formatDay, Unsaved } from './controls.js';
import { live, newId, requests, useLive, type Send } from './session.js';

interface Props {
  board: string;
  names: readonly string[];
  /** The cards in the order of their ranks. */
  cards: readonly Row<Card>[];
  openId: string | undefined;
  open: (id: string) => void;
  send: Send;
}

export function Columns({ board, names, cards, openId, open, send }: Props) {
  const [dropTarget, setDropTarget] = useState<string>();
  // A card can arrive from another region before its column does.
  const columns = [...new Set([...names, ...cards.map(({ value }) => value.column)])];
  const cardsIn = (column: string) => cards.filter(({ value }) => value.column === column);

  /**
   * A rank between two cards, so that a move changes no other card. The random part keeps concurrent ones
   * apart.
   */
  function rankBefore(column: string, next?: Row<Card>) {
    const ranks = cardsIn(column).map(({ value }) => value.rank);
    const high = next?.value.rank ?? (ranks.at(-1) ?? 0) + 2;
    const low = ranks.findLast((rank) => rank < high) ?? high - 2;
    return low + (high - low) * (0.4 + Math.random() / 5);
  }
  // One change: of two concurrent moves, the later one wins with both fields.
  const move = (id: string, column: string, next?: Row<Card>) =>
    live.card(id).update({ column, rank: rankBefore(column, next) });

  /** The rank of the last card that the user has added. It may not have arrived when the next is typed. */
  const addedRank = useRef(-Infinity);
  function add(column: string, title: string) {
    const rank = (addedRank.current = Math.max(rankBefore(column), addedRank.current + 1));
    return send(newId(), 'add', { board, column, rank, title });
  }

  function moveByKey({ key, shiftKey }: KeyboardEvent, { id, value: { column } }: Row<Card>) {
    const own = cardsIn(column);
    const [x, y] = [columns.indexOf(column), own.findIndex((card) => card.id === id)];
    const to = {
      ArrowLeft: columns[x - 1],
      ArrowRight: columns[x + 1],
      ArrowUp: y > 0 && column,
      ArrowDown: column,
    }[key];
    if (!shiftKey || !to) return;
    flushSync(() => move(id, to, { ArrowUp: own[y - 1], ArrowDown: own[y + 2] }[key]));
    document.getElementById(id)?.focus();
  }
  const dropArea = (column: string, next?: Row<Card>) => ({
    'data-drop': dropTarget === (next?.id ?? column),
    onDragOver(event: DragEvent) {
      if (!event.isDefaultPrevented()) setDropTarget(next?.id ?? column);
      event.preventDefault();
    },
    onDrop(event: DragEvent) {
      const id = event.dataTransfer.getData('card');
      if (id && !event.isDefaultPrevented()) move(id, column, next);
      event.preventDefault();
      setDropTarget(undefined);
    },
  });

  return columns.map((column) => (
    <section key={column} aria-label={column} {...dropArea(column)}>
      <h2>
        {column} <small>{cardsIn(column).length}</small>
      </h2>
      <ul>
        {cardsIn(column).map((card) => (
          <CardTile
            key={card.id}
            card={card}
            isOpen={card.id === openId}
            title="Drag the card, or press Shift and an arrow key"
            draggable
            onDragStart={(event) => event.dataTransfer.setData('card', card.id)}
            onDragEnd={() => setDropTarget(undefined)}
            onKeyDown={(event) => moveByKey(event, card)}
            onClick={() => open(card.id)}
            {...dropArea(column, card)}
          />
        ))}
      </ul>
      <AddForm label="Add a card" onAdd={(title) => add(column, title)} />
    </section>
  ));
}

type TileProps = ComponentProps<'li'> & { card: Row<Card>; isOpen: boolean };

export function CardTile({ card, isOpen, ...props }: TileProps) {
  const { title, labels, votes, assignee } = card.value;
  const days = dueDays(card.value);
  return (
    <li className="card" {...props}>
      <button id={card.id} aria-expanded={isOpen}>
        {title || 'No title'}
      </button>
      <p>
        {labels.map((label) => (
          <span key={label} className={`label ${label}`}>
            {label}
          </span>
        ))}
        {days.length > 1 ? (
          <b className="conflict">{days.map(formatDay).join(' or ')}?</b>
        ) : (
          days[0] && <span>{formatDay(days[0])}</span>
        )}
        <span className="users">
          {votes.length > 0 && (
            <span role="img" aria-label={`Votes: ${votes.length}`}>
              ▲ {votes.length}
            </span>
          )}
          {assignee && <Avatar id={assignee} />}
        </span>
      </p>
      <UnsavedMark card={card} />
    </li>
  );
}

export function UnsavedMark({ card }: { card: Row<Card> }) {
  return (useLive(requests).includes(card.id) || card.pending > 0) && <Unsaved />;
}
