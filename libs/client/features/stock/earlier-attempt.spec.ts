import { expect, it } from 'vitest';
import { apiSchema } from '@atoll/test/api/schema.js';
import { useTwoRegions } from '@atoll/test/api/two-regions.js';
import { contextOf } from '../../face/connect-atoll.js';
import { newMutationId } from '../../request/mutation-id.js';
import { findWrite } from './earlier-attempt.js';

const { client, doors } = useTwoRegions(apiSchema);

it('does not count a region as silent whose old connection is reset', async () => {
  const { failover } = contextOf(client('us'));
  await findWrite(failover, newMutationId('us'));
  for (const door of Object.values(doors)) door.resetOpenConnectionsOnUse();
  expect(await findWrite(failover, newMutationId('us'))).toEqual({ earlier: undefined, silent: [] });
});
