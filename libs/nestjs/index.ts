export {
  AtollModule,
  type AtollDeploymentsOptions,
  type AtollModuleAsyncOptions,
  type AtollModuleOptions,
} from './atoll.module.js';
export { AtollDeployments, UnknownDeployment } from './atoll-deployments.js';
export { AtollExceptionFilter } from './atoll-exception.filter.js';
export { AtollHealthIndicator } from './atoll.health.js';
export { callGrpc, type GrpcCallOptions } from './call-grpc.js';
export { OnChange, type OnChangeOptions } from './change-handlers.js';
export { InjectAtoll, ATOLL_CLIENT, type InjectedClient } from './inject-atoll.js';
export type { LiveRules } from './live/live-rules.js';
export { LiveController } from './live/live.controller.js';
export { AtollSession, AtollSessions, type RunOptions } from './atoll-sessions.js';
export { sse } from './sse.js';
