/**
 * `@atoll/client/admin`: the client of one region, and what operators do with it. Applications use sessions
 * instead.
 */
export * from './browser.js';
export { awaitConvergence, NotConverged, type QuarantinedEvents } from '../convergence.js';
export type { Feed } from '../feeds/open-feed.js';
export type { ExpectedDeployment } from '../http/http-connection.js';
export { createRegionClient, type RegionClient, type RegionClientOptions } from '../region-client.js';
export type * from '@atoll/api/types.js';
