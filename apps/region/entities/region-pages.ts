import { OperatingError } from '@atoll/core/errors.js';

/**
 * The `next` of a page whose order differs between regions. It names its region, so that another region
 * rejects it instead of returning other entries.
 */
export function nextInRegion(region: string, place: string): string {
  return `${region}.${place}`;
}

/**
 * The place in this region's list.
 *
 * @throws OperatingError invalid_request, page_of_other_region
 */
export function readArrival(region: string, after: string): number {
  const [, from, arrival] = /^([^.]+)\.(\d{1,15})$/.exec(after) ?? [];
  if (from === undefined) throw rejection('invalid_request', 'It must be the `next` of a page.');
  if (from === region) return Number(arrival);
  const detail = `This page comes from the list in region ${from}. Region ${region} uses a different order.`;
  throw rejection('page_of_other_region', detail, { regions: [from] });
}

function rejection(
  code: 'invalid_request' | 'page_of_other_region',
  detail: string,
  properties: { readonly regions?: readonly string[] } = {},
): OperatingError {
  return new OperatingError(code, detail, { fields: [{ path: '/query/after', code, detail }], properties });
}
