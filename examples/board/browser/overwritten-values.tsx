import { useEffect, useState } from 'react';
import { findUser, type Overwritten } from '../model.js';
import { live, me, token, useLive } from './session.js';

/** A user who types causes no request per keystroke. */
const pauseMillis = 500;
/** The elements of `settled`. A restore ends the notice for all users, and a dismissal for one. */
const restored = ({ dot, field }: Overwritten) => `${dot} ${field}`;
const dismissed = (lost: Overwritten) => `${restored(lost)} ${me.id}`;

/** Shows the values of a card that a later write has replaced unseen, and lets the user restore them. */
export function OverwrittenValues({ id }: { id: string }) {
  const { value: card, state } = useLive(live.card(id));
  const [values, setValues] = useState<Overwritten[]>([]);
  // A losing write of another region changes no value, but the state is `syncing` while it arrives.
  useEffect(() => {
    if (state !== 'fresh') return;
    const request = new AbortController();
    let timer = setTimeout(() => void load(), pauseMillis);
    async function load() {
      const loaded = await readOverwritten(id, request.signal).catch(() => undefined);
      if (loaded) setValues(loaded);
      else if (!request.signal.aborted) timer = setTimeout(() => void load(), 10 * pauseMillis);
    }
    return () => {
      clearTimeout(timer);
      request.abort();
    };
  }, [id, card, state]);
  const { update } = live.card(id);
  const dismiss = (lost: Overwritten) => update({ settled: { add: [dismissed(lost)] } });
  const restore = (lost: Overwritten) =>
    update({ [lost.field]: lost.value, settled: { add: [restored(lost)] } });

  return values
    .filter(({ field, value }) => card?.[field] !== value)
    .filter((lost) => !card?.settled.some((key) => key === restored(lost) || key === dismissed(lost)))
    .map((lost) => {
      const { field, value } = lost;
      const text = field === 'assignee' ? (findUser(value)?.name ?? 'Nobody') : value;
      return (
        <div key={field} className="row conflict overwritten">
          <span>{`The ${field} “${text}” was overwritten.`}</span>
          <button onClick={() => restore(lost)}>Restore {field}</button>
          <button onClick={() => dismiss(lost)}>Dismiss</button>
        </div>
      );
    });
}

async function readOverwritten(id: string, signal: AbortSignal): Promise<Overwritten[] | undefined> {
  const { session = '' } = await live.card(id).saved();
  const headers = { ...token, 'Atoll-Session': session };
  const response = await fetch(`/cards/${id}/overwritten`, { headers, signal });
  return response.ok ? response.json() : undefined;
}
