export type { ConnectedAtoll } from './connected-atoll.js';
export { startAtoll, type StartOptions, type TestAtoll } from './start-atoll.js';
export { StartFailed, type Server, type SlowLink } from './regions.js';
export { drill, DrillRejected, rehearse, type Drill, type DrillPlan, type DrillRun } from './drill/drill.js';
export { drillDeployed, type DeployedDrillPlan } from './drill/drill-deployed.js';
export type { Fault } from './drill/pending-reverts.js';
export type * from './drill/report.js';
export type { AnyRead, Operation } from './drill/load.js';
