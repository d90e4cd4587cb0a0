export { RetryCheckFailed, type RetryCheck } from './check-retries.js';
export type { ConnectedAtoll } from './connected-atoll.js';
export { startAtoll, type StartOptions, type TestAtoll, type TokenEntry } from './start-atoll.js';
export {
  startDeployments,
  type DeploymentsOptions,
  type TestDeployment,
  type TestDeployments,
} from './start-deployments.js';
export { StartFailed, type Server, type SlowLink } from './regions.js';
export { drill, DrillRejected, rehearse, type Drill, type DrillPlan, type DrillRun } from './drill/drill.js';
export { drillDeployed, type DeployedDrillPlan } from './drill/drill-deployed.js';
export type { Fault } from './drill/pending-reverts.js';
export type { DrillProgress, ReportProgress, ShowProgress } from './drill/phases.js';
export type { Check, DrillReport, Expectations, PeriodReport, StepReport } from './drill/report/report.js';
export type { LossCause, LostWrite } from './drill/data-loss.js';
export type { WriteAtRisk } from './drill/lost-writes.js';
export type { Measured, RegionTimeline } from './drill/measure.js';
export type { AnyRead, Operation } from './drill/load.js';
export type { MovingUsersPlan } from './drill/moving-users.js';
