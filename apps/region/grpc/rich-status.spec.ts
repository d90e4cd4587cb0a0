import { describe, expect, it } from 'vitest';
import { OperatingError } from '@atoll/core/errors.js';
import { problemOf } from '@atoll/api/problem.js';
import { richStatusOf } from './rich-status.js';

const where = { requestId: 'r-1', region: 'us' };

describe('richStatusOf', () => {
  it('stays below the header limit of gRPC clients with many field errors', () => {
    const fields = Array.from({ length: 500 }, (_, at) => ({
      path: `/operations/${at}/value`,
      code: 'invalid_value' as const,
      detail: 'x'.repeat(200),
    }));
    const { details } = richStatusOf(
      problemOf(new OperatingError('invalid_value', 'Many.', { fields }), where),
    );
    expect(details.length).toBeLessThan(6_000);
  });
});
