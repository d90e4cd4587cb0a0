import { join } from 'node:path';

export const path = join('shards', 1);
