/**
 * A bound can have finer digits than the keys of an index (`finerDigitsOfBound`). The range of keys then
 * includes the millisecond of that bound, and only the entities of that millisecond are read and compared.
 */
import type { KeyRange } from '@atoll/core/entity/index-definition.js';
import type { IndexQuery } from '@atoll/engine/ports/stores/index-store.js';
import { presentValue } from '../entity-columns.js';

/** The condition for a row of `index_entry`. `low` and `last` are the first and the last key of the range. */
export const isWithinFinerDigits = `
  case when key = low or key = last then (
    select (key <> low or (${hasFinerDigits('gt', '>')} and ${hasFinerDigits('gte', '>=')}))
      and (key is distinct from last or (${hasFinerDigits('lt', '<')} and ${hasFinerDigits('lte', '<=')}))
    from atoll.entity, lateral (select $4::text::jsonb as given) as parameter, lateral (
      select coalesce(atoll.parse_value(${presentValue}) ->> (given ->> 'fieldKey'), given ->> 'missing') as time offset 0
    ) as stored, lateral (
      select rtrim(coalesce(substring(time from '[.][0-9]{3}([0-9]+)'), ''), '0') collate "C" as digits
    ) as finer
    where entity.type = $2::text and entity.id = index_entry.id
  ) else true end`;

function hasFinerDigits(side: keyof KeyRange, operator: string): string {
  return `coalesce(digits ${operator} (given -> 'finerDigits' ->> '${side}'), true)`;
}

/** The parameter 4 of the statement for a page. */
export function rangeParameter({ index, range = {}, finerDigits }: IndexQuery): object {
  if (!finerDigits) return range;
  const bounds = Object.entries(range).map(([side, bound]: [string, unknown]) => [
    side in finerDigits ? `${side.slice(0, 2)}e` : side,
    bound,
  ]);
  const { fieldKey, missing } = index.orderBy ?? {};
  return { ...Object.fromEntries(bounds), finerDigits, fieldKey, missing } as object;
}
