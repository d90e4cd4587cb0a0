import { OperatingError } from '@atoll/core/errors.js';

/** The region that has received a request. */
export interface Addressee {
  readonly system: string;
  readonly region: string;
}

/**
 * Refuses a request that names another region or system. An address can lead to any of them, and each would accept the token.
 *
 * @throws OperatingError wrong_region
 */
export function checkAddressee(
  { system, region }: Addressee,
  header: (name: string) => string | undefined,
): void {
  const expectedRegion = header('atoll-expect-region') ?? region;
  const expectedSystem = header('atoll-expect-system') ?? system;
  if (expectedRegion === region && expectedSystem === system) return;
  const expected = `region '${expectedRegion}'${expectedSystem === system ? '' : ` of system '${expectedSystem}'`}`;
  throw new OperatingError(
    'wrong_region',
    `The request is for ${expected}, but its address leads to region '${region}' of system '${system}'. Correct the address.`,
  );
}
