import { z } from 'zod';
import type { OperationTable } from './definition.js';

const live = z
  .strictObject({ status: z.literal('live'), region: z.string(), process: z.string() })
  .meta({ id: 'Live' });

const ready = z.strictObject({ status: z.literal('ready'), region: z.string() }).meta({ id: 'Ready' });

/** Probes and scrapers may add parameters. */
const anyQuery = z.object({});

/** The operations for probes, load balancers and Prometheus. */
export const healthOperations = {
  IsLive: {
    route: 'GET /livez',
    tag: 'health',
    summary: 'The process responds',
    role: 'none',
    permission: 'none',
    query: anyQuery,
    response: live,
  },
  IsReady: {
    route: 'GET /readyz',
    tag: 'health',
    summary: 'The process serves clients, and is not about to stop',
    role: 'none',
    permission: 'none',
    query: anyQuery,
    response: ready,
  },
  GetMetrics: {
    route: 'GET /metrics',
    tag: 'health',
    summary: "Metrics in Prometheus' text format",
    role: 'metrics',
    permission: 'none',
    query: anyQuery,
    response: z.string(),
    mediaType: 'text/plain',
  },
} satisfies OperationTable;
