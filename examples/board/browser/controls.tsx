import { useActionState } from 'react';
import { findUser } from '../model.js';

export function Avatar({ id }: { id: string }) {
  const name = findUser(id)?.name ?? id;
  return (
    <span className={`avatar ${id}`} role="img" aria-label={name} title={name}>
      {name[0]}
    </span>
  );
}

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
    </form>
  );
}

export const formatDay = (day: string | null) =>
  day ? new Date(day).toLocaleDateString('en', { month: 'short', day: 'numeric', timeZone: 'UTC' }) : 'None';
