import type { EntityTypeDescription, ListedEntity } from '@atoll/api/types.js';
import { formatCount } from '../../format.js';
import { missing } from '../../format-value.js';
import { LongText, Text } from '../../text.js';
import { Link, pathTo } from '../../navigation.js';
import { cellOf, holdsNumbers, type FieldCell } from './field-cell.js';

interface EntityTableProps {
  readonly description: EntityTypeDescription;
  readonly entities: readonly ListedEntity[];
}

/** A row per entity, and a column per field. */
export function EntityTable({ description: { name: type, fields }, entities }: EntityTableProps) {
  const columns = Object.entries(fields).map(([field, { policy }]) => ({
    field,
    policy,
    alignment: holdsNumbers(policy) ? 'number' : '',
  }));
  return (
    <table class="entities stacked">
      <thead>
        <tr>
          <th>Id</th>
          {columns.map(({ field, alignment }) => (
            <th key={field} class={alignment}>
              {field}
            </th>
          ))}
        </tr>
      </thead>
      <tbody>
        {entities.map(({ id, value }) => (
          <tr key={id}>
            <th scope="row" title={id}>
              <Link href={pathTo(type, id)}>
                <Text text={id} />
              </Link>
              {value === null && <small> deleted</small>}
            </th>
            {columns.map(({ field, policy, alignment }) => {
              const cell = cellOf(policy, value?.[field]);
              return (
                <td key={field} data-label={field} class={`${cell.kind} ${alignment}`}>
                  <Cell cell={cell} />
                </td>
              );
            })}
          </tr>
        ))}
      </tbody>
    </table>
  );
}

function Cell({ cell }: { readonly cell: FieldCell }) {
  if (cell.kind === 'empty') return missing;
  if ('text' in cell)
    return (
      <div>{cell.kind === 'json' ? <LongText text={cell.text} /> : <Text text={cell.text} isValue />}</div>
    );
  return (
    <div>
      {cell.items.map(({ key, text }, index) => (
        <>
          {index > 0 && cell.kind === 'siblings' && 'or '}
          <span class="item">
            {key !== undefined && (
              <small>
                <Text text={key} isValue />{' '}
              </small>
            )}
            <Text text={text} isValue={key === undefined} />
          </span>{' '}
        </>
      ))}
      {cell.omitted > 0 && <small>+{formatCount(cell.omitted)} more</small>}
    </div>
  );
}
