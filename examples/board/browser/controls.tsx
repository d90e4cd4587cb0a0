import { useEffect, useRef, useState, type ChangeEvent, type KeyboardEvent, type SubmitEvent } from 'react';
import { findUser, type Card } from '../model.js';

export function Avatar({ id }: { id: string }) {
  const name = findUser(id)?.name ?? id;
  return (
    <span className={`avatar ${id}`} role="img" aria-label={name} title={name}>
      {name[0]}
    </span>
  );
}

export const Unsaved = () => <small className="unsaved">Not saved</small>;

/** A line that adds something at Enter. The user can type the next one while `onAdd` runs. */
export function AddForm({ label, onAdd }: { label: string; onAdd: (name: string) => unknown }) {
  const [pending, setPending] = useState(0);
  const field = useRef<HTMLInputElement>(null);
  async function add(event: SubmitEvent) {
    event.preventDefault();
    const input = field.current!;
    const name = input.value.trim();
    input.value = '';
    if (name === '') return;
    setPending((count) => count + 1);
    const result = await onAdd(name);
    setPending((count) => count - 1);
    if (result !== false || input.value !== '') return;
    // A name that has failed returns selected, so that the next key replaces it.
    input.value = name;
    input.setSelectionRange(0, name.length);
  }
  return (
    <form className="add" aria-busy={pending > 0} onSubmit={(event) => void add(event)}>
      <input ref={field} aria-label={label} placeholder={`+ ${label}`} maxLength={100} autoComplete="off" />
      {pending > 0 && <Unsaved />}
    </form>
  );
}

/**
 * The properties of a select or a date input. Each key changes their value, so a choice by keyboard is saved
 * only at Enter, or when the focus leaves. Escape cancels it.
 */
export function useChoice(saved: string, save: (value: string) => void) {
  const [draft, setDraft] = useState<string>();
  const keyMillis = useRef(-Infinity);
  function finish(value = draft) {
    setDraft(undefined);
    if (value !== undefined && value !== saved) save(value);
  }
  useEffect(() => {
    const leave = () => finish();
    addEventListener('beforeunload', leave);
    return () => removeEventListener('beforeunload', leave);
  });
  return {
    value: draft ?? saved,
    className: draft === undefined ? undefined : 'draft',
    // An open menu takes the keys itself, and reports only the final choice.
    onChange: ({ target, timeStamp }: ChangeEvent<HTMLSelectElement | HTMLInputElement>) =>
      timeStamp - keyMillis.current < 200 ? setDraft(target.value) : finish(target.value),
    onKeyDown(event: KeyboardEvent) {
      keyMillis.current = performance.now();
      if (draft === undefined || (event.key !== 'Enter' && event.key !== 'Escape')) return;
      finish(event.key === 'Enter' ? draft : saved);
      event.preventDefault();
      event.stopPropagation();
    },
    onBlur: () => finish(),
  };
}

/** Leaves out the year only if it is the current one. */
export function formatDay(day: string | null) {
  if (!day) return 'None';
  const year = day.startsWith(`${new Date().getFullYear()}-`) ? undefined : 'numeric';
  return new Date(day).toLocaleDateString('en', { year, month: 'short', day: 'numeric', timeZone: 'UTC' });
}

/** More than one day is a conflict. Two users may have chosen the same day. */
export const dueDays = ({ due }: Card) =>
  due === null || typeof due === 'string' ? [due] : [...new Set(due.siblings)];

/**
 * The first click of a double click can remove its button. Without this, the second click would press the
 * button that has taken its place.
 */
export function ignoreStrayClicks() {
  let last: MouseEvent | undefined;
  let lastButton: Element | null | undefined;
  function onClick(click: MouseEvent) {
    if (click.detail === 0) return; // the keyboard
    const button = (click.target as Element).closest('button');
    const isSecond =
      last && click.timeStamp - last.timeStamp < 500 && Math.hypot(click.x - last.x, click.y - last.y) < 8;
    if (isSecond && button !== lastButton) click.stopPropagation();
    else [last, lastButton] = [click, button];
  }
  addEventListener('click', onClick, { capture: true });
}
