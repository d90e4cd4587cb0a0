import { missing } from '../format-value.js';
import { namesOf } from './region-names.js';
import type { Row } from './situation.js';
import { Text } from '../text.js';
import type { Outcome, PlaySession } from './play-session.js';

interface CardProps {
  readonly session: PlaySession;
  readonly region: string;
  readonly index: number;
}

/** The entity as a client of this region gets it, and what that client can do. */
export function RegionCard({ session, region, index }: CardProps) {
  const { situation, phase, rowsAtCut, rowsAtConnect } = session;
  const rows = session.rowsOf(region);
  const isApart = phase.value === 'apart';
  const before = (phase.value === 'equal' ? rowsAtConnect : rowsAtCut).value.get(region);
  return (
    <section class={`card region-${index}`} aria-label={`${region}, ${situation.clients[index] ?? ''}`}>
      <header>
        <h2>{region}</h2>
        <span>{situation.clients[index]}</span>
      </header>
      <ul>
        {rows.map((row, place) => {
          const old = before?.[place]?.text ?? row.text;
          const first = rowsAtCut.value.get(region)?.[place]?.text;
          const hint = phase.value === 'equal' && old !== row.text ? describeOld(old, first) : row.hint;
          return (
            <li key={row.label}>
              <span class="label">
                {row.label} {hint && <small>{hint}</small>}
              </span>
              <output class={isApart && old !== row.text ? 'differs' : ''}>
                <Text text={row.text} />
              </output>
              <Actions session={session} region={region} row={row} />
            </li>
          );
        })}
      </ul>
      <footer>
        <State session={session} region={region} />
      </footer>
    </section>
  );
}

/** @param first the text before the links were cut */
function describeOld(old: string, first: string | undefined): string {
  if (old !== missing) return `was ${old}`;
  return first === missing ? 'new' : 'is back';
}

interface ActionsProps {
  readonly session: PlaySession;
  readonly region: string;
  readonly row: Row;
}

function Actions({ session, region, row }: ActionsProps) {
  return (
    <span class="actions">
      {row.actions.map((action) => (
        <button
          key={action.name}
          type="button"
          aria-label={`${action.description} in ${region}`}
          disabled={session.phase.value === 'starting' || action.isDisabled === true}
          onClick={() => void session.change(region, action)}
        >
          {action.name}
        </button>
      ))}
    </span>
  );
}

function State({ session, region }: Pick<CardProps, 'session' | 'region'>) {
  const missingCount = session.missing.value.get(region) ?? 0;
  if (!session.followed.value.has(region)) return <Mark kind="broken">No answer</Mark>;
  const outcome = session.outcomes.value.get(region);
  if (outcome !== undefined && session.phase.value === 'apart')
    return <OutcomeMark session={session} isAlone={session.alone.value.includes(region)} {...outcome} />;
  if (missingCount === 0) return <Mark kind="fine">Has all changes</Mark>;
  return <Mark kind="waits">Missing {missingCount === 1 ? '1 change' : `${missingCount} changes`}</Mark>;
}

function OutcomeMark({
  session: { situation, regions },
  text,
  code,
  message,
  isPending = false,
  isAlone,
}: Outcome & Pick<CardProps, 'session'> & { readonly isAlone: boolean }) {
  if (isPending) return <Mark kind="waits">{text}</Mark>;
  if (code === undefined) return <Mark kind="fine">{text}</Mark>;
  const isCausedByCut = isAlone && code !== 'precondition_failed' && code !== 'unavailable';
  return (
    <Mark kind="broken">
      <span title={message}>
        {text}: {(isCausedByCut && situation.rejection?.(namesOf(regions))) || code.replaceAll('_', ' ')}
      </span>
    </Mark>
  );
}

const marks = { fine: '✓', waits: '◌', broken: '✕' };

function Mark({
  kind,
  children,
}: {
  readonly kind: keyof typeof marks;
  readonly children: preact.ComponentChildren;
}) {
  return (
    <span class={`state ${kind}`}>
      <i aria-hidden="true">{marks[kind]}</i> <span>{children}</span>
    </span>
  );
}
