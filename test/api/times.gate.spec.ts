import { describe } from 'vitest';
import { timesContract, timesSchemas } from '../contracts/times.contract.js';
import { MemoryApiServers } from './memory-api-servers.js';

describe('a query on times in memory', { timeout: 60_000 }, () => {
  timesContract(async () => ({ servers: await MemoryApiServers.started([], timesSchemas) }));
});
