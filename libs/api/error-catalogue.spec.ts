import { describe, expect, it } from 'vitest';
import { errorCatalogue, grpcStatusNumbers } from './error-catalogue.js';
import { renderErrorsReference } from './errors-reference.js';

describe('the error catalogue', () => {
  it('generates docs/reference/errors.md', async () => {
    await expect(renderErrorsReference()).toMatchFileSnapshot('../../docs/reference/errors.md');
  });

  it('gives every code an HTTP error status and a valid gRPC status', () => {
    for (const [code, entry] of Object.entries(errorCatalogue)) {
      expect(entry.httpStatus, code).toBeGreaterThanOrEqual(400);
      expect(entry.httpStatus, code).toBeLessThan(600);
      expect(grpcStatusNumbers[entry.grpcStatus], code).toBeGreaterThan(0);
    }
  });

  it('has titles without a full stop, and full sentences elsewhere', () => {
    for (const [code, entry] of Object.entries(errorCatalogue)) {
      expect(entry.title, code).not.toMatch(/\.$/);
      expect(entry.meaning, code).toMatch(/\.$/);
      expect(entry.whatToDo, code).toMatch(/\.$/);
    }
  });
});
