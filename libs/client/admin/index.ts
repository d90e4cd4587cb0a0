/**
 * `@atoll/client/admin`: the client of one region, and what operators do with it. Applications use sessions
 * instead.
 */
export * from './browser.js';
export { awaitConvergence, NotConverged, type QuarantinedEvents } from '../failover/convergence.js';
export type { Feed } from '../region/open-feed.js';
export type { ExpectedDeployment } from '../connection/http-connection.js';
export { createRegionClient, type RegionClient, type RegionClientOptions } from '../region/region-client.js';
export type * from '@atoll/api/types.js';
