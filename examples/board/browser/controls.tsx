import { useActionState } from 'react';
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

/** A line that adds something at Enter. It keeps its text if `onAdd` returns false. */
export function AddForm({ label, onAdd }: { label: string; onAdd: (name: string) => unknown }) {
  const [text, action, isPending] = useActionState(async (_: string, form: FormData) => {
    const name = String(form.get('name')).trim();
    return name !== '' && (await onAdd(name)) === false ? name : '';
  }, '');
  return (
    <form
      className="add"
      action={action}
      aria-busy={isPending}
      onSubmit={(event) => isPending && event.preventDefault()}
    >
      <input
        name="name"
        aria-label={label}
        placeholder={`+ ${label}`}
        defaultValue={text}
        readOnly={isPending}
        maxLength={100}
        autoComplete="off"
      />
      {isPending && <Unsaved />}
    </form>
  );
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
