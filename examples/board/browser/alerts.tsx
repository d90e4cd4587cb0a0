import type { ChangeRejection } from '@atoll/client/live';
import { findUser } from '../model.js';
import { formatDay } from './controls.js';

interface Props {
  title?: string;
  reason: string;
  lost?: string;
  dismiss: () => void;
}

export function Alert({ title = 'Not saved.', reason, lost, dismiss }: Props) {
  return (
    <div>
      <p>
        <b>{title}</b> {reason} {lost && <q tabIndex={0}>{lost}</q>}
      </p>
      <button onClick={dismiss}>OK</button>
    </div>
  );
}

/** One alert for each card or board. */
export function Rejections({ rejections }: { rejections: readonly ChangeRejection[] }) {
  return [...Map.groupBy(rejections, ({ entity }) => `${entity.type} ${entity.id}`)].map(([key, group]) => (
    <Alert
      key={key}
      title={group.some(({ isUndecided }) => isUndecided) ? 'Possibly not saved.' : undefined}
      reason={[...new Set(group.map(({ reason }) => reason))].join(' ')}
      lost={describeLost(group)}
      dismiss={() => group.forEach(({ dismiss }) => dismiss())}
    />
  ));
}

/** The last value of each field, for the user to copy. */
function describeLost(rejections: readonly ChangeRejection[]): string {
  const values = new Map<string, string>();
  for (const operation of rejections.flatMap(({ operations }) => operations)) {
    const { field, op, value, element, key } = operation as Record<string, string>;
    if (field === 'title' || field === 'column' || field === 'name') values.set(field, `${field}: ${value}`);
    if (field === 'assignee') values.set(field, `assignee: ${findUser(value)?.name ?? 'Nobody'}`);
    if (field === 'due') values.set(field, `due: ${formatDay(value)}`);
    if (field === 'labels' || field === 'votes')
      values.set(`${field} ${element}`, `${field}: ${op} ${findUser(element)?.name ?? element}`);
    if (field === 'columns') values.set(`${field} ${key}`, `columns: add ${key}`);
  }
  const texts = new Set(rejections.flatMap(({ text }) => (text === undefined ? [] : `description: ${text}`)));
  return [[...values.values()].join(' · '), ...texts].join('\n').trim();
}
