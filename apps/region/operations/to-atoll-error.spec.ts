import { expect, it } from 'vitest';
import { CommitUnknown, LogUnavailable, ServerUnchecked } from '@atoll/engine/ports/event-log.js';
import { audited, type AuditLine } from '@atoll/engine/runtime/audited.js';
import { ManualClock } from '@atoll/test/simulation/harness/manual-clock.js';
import { toAtollError } from './to-atoll-error.js';

const storageErrors = [
  new LogUnavailable('db.internal is down'),
  new CommitUnknown('db.internal is down'),
  new ServerUnchecked(),
];

it.each(storageErrors)('reports $name as unavailable, without the details of the database', (thrown) => {
  const reported: unknown[] = [];
  const { code, message } = toAtollError(thrown, (error) => reported.push(error));
  expect({ code, reported }).toEqual({ code: 'unavailable', reported: [] });
  expect(message).not.toContain('db.internal');
});

it.each(storageErrors)('audits $name with the code that the operator receives', async (thrown) => {
  const lines: AuditLine[] = [];
  const result = audited(
    { audit: (line) => lines.push(line), clock: new ManualClock() },
    { caller: 'operator', role: 'admin' },
    { action: 'MoveType', target: {}, dryRun: true },
    () => Promise.reject(thrown),
  );
  await expect(result).rejects.toMatchObject({ code: 'unavailable' });
  expect(lines).toMatchObject([{ outcome: 'unknown', code: 'unavailable' }]);
});
