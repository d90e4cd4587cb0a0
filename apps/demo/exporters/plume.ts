import type { OperationLine } from '../history/history-line.js';
import { registerSessions, type SessionRule } from './register-sessions.js';
import type { Exported } from './exported.js';

/**
 * Plume's text format (its class TextHistoryLoader): one operation per line, `r(register,value,session,transaction)` or `w(…)`, all integers.
 * Value 0 is the initial value; transaction -1 marks a failed write.
 */
export function toPlume(operations: readonly OperationLine[], rule: SessionRule): Exported {
  const { sessions, discarded } = registerSessions(operations, rule);
  let transaction = -1;
  const lines = sessions.flatMap((session, number) =>
    session.flatMap(({ steps, committed }) => {
      if (committed) transaction += 1;
      const id = committed ? transaction : -1;
      return steps.map(
        ({ kind, register, value }) => `${kind === 'read' ? 'r' : 'w'}(${register},${value},${number},${id})`,
      );
    }),
  );
  return {
    text: lines.map((line) => `${line}\n`).join(''),
    operations: operations.length - discarded,
    discarded,
  };
}
