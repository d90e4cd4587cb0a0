import { canonicalText } from '@atoll/core/encoding/canonical-json.js';
import type { EntityTypes } from '@atoll/core/entity/entity-type.js';
import { describeType, type TypeDescription } from '@atoll/core/entity/type-compatibility.js';
import type { RequestHandlers } from '../protocol/request-router.js';
import { mapStorageErrors } from '../runtime/errors.js';
import type { RegionContext } from '../runtime/region-context.js';
import type { KnownTypes } from './known-types.js';

/** Length of the descriptions in one response, as JSON. */
const responseLengthMax = 1024 * 1024;

/** The request for the descriptions of types. */
export function schemaHandlers({ userTypes }: RegionContext, knownTypes: Pick<KnownTypes, 'readStored'>) {
  return {
    types: {
      async serve({ names }) {
        // The hashes may come from a process of this region with a later release.
        await mapStorageErrors(() => knownTypes.readStored());
        return { kind: 'types', types: describeTypes(userTypes, names, responseLengthMax) };
      },
    },
  } satisfies RequestHandlers;
}

/** The descriptions of the first types that `lengthMax` characters of JSON can hold, but at least one. */
export function describeTypes(
  types: EntityTypes,
  names: readonly string[],
  lengthMax: number,
): readonly TypeDescription[] {
  const described: TypeDescription[] = [];
  let length = 0;
  for (const name of names) {
    const type = types.get(name);
    if (!type) continue;
    const description = describeType(type);
    length += canonicalText(description).length;
    if (length > lengthMax && described.length > 0) break;
    described.push(description);
  }
  return described;
}
