/** Each incident, with all symptoms that it has in the metrics, and the alerts that fire for it. */
import { it } from 'vitest';
import { expectFiring } from '../integration/prometheus.js';
import { requiredProgram } from '../required-program.js';

type Series = Readonly<Record<string, string>>;

/** One value per minute, for more than a day. Each incident begins after 10 minutes. */
const minutes = 1_500;
const always = (value: number): string => `${value}x${minutes}`;
const becomes = (value: number, before = 0): string => `${before}x9 ${value}x${minutes}`;
const [raised, grows, counts] = [becomes(1), `0x9 60+60x${minutes}`, `0+60x${minutes}`];
const stops = `0+60x9 540x${minutes}`;

const of = (job: string, name: string, labels = ''): string =>
  `${name}{job="${job}",instance="${job}-1",${labels}}`;
const metric = (job: string, name: string, labels = ''): string => of(job, `atoll_${name}`, labels);
const otherOf = (job: string): string => (job === 'eu' ? 'us' : 'eu');
const link = (job: string): string => `from="${otherOf(job)}"`;

const healthy = (job: string): Series => ({
  [of(job, 'up')]: always(1),
  [metric(job, 'ready')]: always(1),
  [metric(job, 'owned_shards')]: always(16),
  [metric(job, 'region_silent', link(job))]: always(0),
  [metric(job, 'events_committed_total')]: counts,
  [metric(job, 'events_received_total', link(job))]: counts,
  [metric(job, 'events_in_time_total', link(job))]: counts,
  [metric(job, 'acks_millis_count')]: counts,
  ...Object.fromEntries(
    ['2000', '5000', '+Inf'].map((le) => [
      metric(job, 'staleness_millis_bucket', `${link(job)},le="${le}"`),
      counts,
    ]),
  ),
});

const problem = (job: string, subject: string): Series => ({
  [metric(job, 'deployment_problems', `subject="${subject}",severity="warning"`)]: raised,
});
const late = (job: string): Series => ({ [metric(job, 'events_in_time_total', link(job))]: stops });
const stale = (job: string): Series => ({
  [metric(job, 'staleness_millis_bucket', `${link(job)},le="2000"`)]: stops,
});
const unknownAge = (job: string): Series => ({
  [metric(job, 'staleness_unknown_shards', link(job))]: raised,
});
const noAcks = (job: string): Series => ({ [metric(job, 'acks_incomplete_total')]: grows });
const noReads = (job: string): Series => ({
  [metric(job, 'reads_rejected_total', 'level="quorum",code="no_majority"')]: grows,
});
const outbox = (job: string): Series => ({ [metric(job, 'outbox_age_millis')]: `0x9 0+60000x${minutes}` });
const failedWrites = (job: string): Series => ({
  [metric(job, 'commands_total', 'type="cart",outcome="failed",code="deadline_exceeded"')]: grows,
});
const noLeader = (job: string): Series => ({ [metric(job, 'strong_shards', 'leader="none"')]: becomes(16) });
const notReady = (job: string): Series => ({ [metric(job, 'ready')]: becomes(0, 1) });
const blocked = (job: string): Series => ({
  [metric(job, 'blocked_streams', link(job))]: raised,
  ...stale(job),
});
/** The symptoms in a region that receives nothing from the other one. */
const alone = (job: string): Series => ({
  [metric(job, 'region_silent', link(job))]: raised,
  ...stale(job),
  ...unknownAge(job),
  ...noAcks(job),
  ...noReads(job),
});
const cutOff = (job: string): Series => ({
  ...alone(job),
  ...problem(job, `Kafka of ${otherOf(job)}`),
  ...problem(job, `link from ${otherOf(job)}`),
});
const vanished = (job: string): Series =>
  Object.fromEntries(Object.keys(healthy(job)).map((name) => [name, '1x9 stale']));
const down = (job: string): Series => ({ ...vanished(job), [of(job, 'up')]: becomes(0, 1) });
const verified = (daysAgo: number): Series => ({
  [metric('eu', 'verification_complete_timestamp_seconds')]: always(-daysAgo * 86_400),
});
const progress = metric('eu', 'verification_progress_timestamp_seconds');

const [lag, deploymentProblem] = ['AtollConvergenceSlow', 'AtollDeploymentProblem'];

/** The last column is the hour at which the alerts are compared. Default: 1. */
const incidents: readonly (readonly [string, Series, readonly string[], number?])[] = [
  ['nothing is wrong', {}, []],
  ['one process is down', { 'up{job="eu",instance="eu-2"}': becomes(0, 1) }, ['AtollDown']],
  ['a region is down', { ...down('eu'), ...cutOff('us') }, ['AtollDown']],
  [
    'a region is down, and strong writes fail',
    { ...down('eu'), ...cutOff('us'), ...noLeader('us'), ...failedWrites('us') },
    ['AtollDown', 'AtollNoLeader'],
  ],
  ['all regions are down', { ...down('eu'), ...down('us') }, ['AtollDown']],
  ['the pods of a region are gone', { ...vanished('eu'), ...cutOff('us') }, ['AtollRegionSilent']],
  ['Prometheus has no targets', { ...vanished('eu'), ...vanished('us') }, ['AtollAbsent']],
  ['the network is partitioned', { ...cutOff('eu'), ...cutOff('us') }, ['AtollRegionSilent']],
  [
    'the network is partitioned, and strong writes fail',
    { ...cutOff('eu'), ...cutOff('us'), ...noLeader('eu'), ...failedWrites('eu') },
    ['AtollRegionSilent', 'AtollNoLeader'],
  ],
  [
    'the voters elect no leader',
    { ...noLeader('eu'), ...failedWrites('eu'), ...noReads('eu') },
    ['AtollNoLeader'],
  ],
  [
    'Postgres is down, or was restored',
    { [metric('eu', 'writes_failing')]: raised, ...notReady('eu'), ...failedWrites('eu'), ...alone('us') },
    ['AtollWritesFailed'],
  ],
  [
    'the disk of Postgres is full',
    { [metric('eu', 'writes_failing')]: raised, ...notReady('eu'), ...stale('eu'), ...late('eu') },
    ['AtollWritesFailed'],
  ],
  ['writes fail in a region that is ready', failedWrites('eu'), ['AtollWritesFailed']],
  [
    'a clock is wrong',
    { [metric('eu', 'clock_out_of_bounds')]: raised, ...notReady('eu'), ...late('us') },
    ['AtollWritesFailed'],
  ],
  ['a process is not ready', notReady('eu'), ['AtollNotReady']],
  [
    'a region waits for the check of its database',
    { ...notReady('eu'), ...alone('us') },
    ['AtollRegionSilent'],
  ],
  [
    'Postgres commits slowly',
    { ...problem('eu', 'slow commits'), ...late('eu'), ...late('us') },
    ['AtollSlowCommits'],
  ],
  [
    'Kafka is down',
    {
      [metric('eu', 'isolated')]: raised,
      ...late('eu'),
      ...outbox('eu'),
      ...problem('eu', 'link from us'),
      ...problem('eu', 'Kafka of eu'),
      ...problem('us', 'Kafka of eu'),
    },
    ['AtollIsolated'],
  ],
  ['a stream is blocked', blocked('eu'), ['AtollStreamBlocked']],
  [
    'the regions have forked',
    { [metric('eu', 'forks_total', 'actor="us~1"')]: raised, ...blocked('eu') },
    ['AtollFork'],
  ],
  ['events arrive late', late('eu'), [lag]],
  ['reads are stale', stale('eu'), [lag]],
  ['the age of the data is unknown', unknownAge('eu'), [lag]],
  ['acks are missing', noAcks('eu'), [lag]],
  ['reads that need other regions fail', noReads('eu'), [lag]],
  ['events bypass Kafka', problem('eu', 'link from us'), [lag]],
  ['a public topic is behind', outbox('eu'), [lag]],
  ['a setting is wrong', problem('eu', 'Postgres'), [deploymentProblem]],
  ['the Kafka of another region rejects this one', problem('us', 'Kafka of eu'), [deploymentProblem]],
  ['a background job fails', problem('eu', 'background jobs'), [deploymentProblem]],
  [
    'a snapshot stays open',
    { [metric('eu', 'open_snapshot_seconds', 'pid="7"')]: grows, ...problem('eu', 'open snapshot') },
    [deploymentProblem],
  ],
  [
    'the log cannot be compacted',
    { [metric('eu', 'log_held_bytes', 'cause="region"')]: raised },
    [deploymentProblem],
    2,
  ],
  ['no verification has ended for a week', verified(8), [deploymentProblem], 24],
  ['a verification stands still', { ...verified(8), [progress]: always(-7_200) }, [deploymentProblem], 24],
  ['a verification takes long, and advances', { ...verified(8), [progress]: counts }, [], 24],
  ['the last verification is six days old', verified(5), [], 24],
  [
    'a region is overloaded',
    { [metric('eu', 'requests_rejected_total', 'reason="commands"')]: grows },
    ['AtollOverloaded'],
  ],
  ['events are quarantined', { [metric('eu', 'quarantined_events')]: raised }, ['AtollEventsQuarantined']],
  [
    'a bug rejects commands',
    { [metric('eu', 'unexpected_errors_total', 'during="command"')]: grows },
    ['AtollUnexpectedErrors'],
  ],
  [
    'entities differ',
    { [metric('eu', 'verification_differences', 'cause="row"')]: raised },
    ['AtollRegionsDiffer'],
  ],
  [
    'records are rejected',
    { [metric('eu', 'records_rejected_total', 'reason="unproven"')]: grows },
    ['AtollRecordsRejected'],
  ],
  [
    'many writes conflict',
    { [metric('eu', 'conflicts_total', 'type="cart"')]: grows },
    ['AtollConflictRateHigh'],
  ],
  [
    'a partition does not hide a Kafka that is down',
    { ...cutOff('eu'), ...cutOff('us'), [metric('us', 'isolated')]: raised },
    ['AtollRegionSilent', 'AtollIsolated'],
  ],
  [
    'one of two processes gets no heartbeats',
    { ...stale('us'), 'atoll_region_silent{job="us",instance="us-2",from="eu"}': raised },
    [lag],
  ],
  [
    'a partition does not hide a public topic that is behind',
    { ...cutOff('eu'), ...cutOff('us'), ...outbox('us') },
    ['AtollRegionSilent', lag],
  ],
  [
    'a partition does not hide writes that fail with a bug',
    {
      ...cutOff('eu'),
      ...cutOff('us'),
      [metric('us', 'commands_total', 'type="cart",outcome="failed",code="internal"')]: grows,
    },
    ['AtollRegionSilent', 'AtollWritesFailed'],
  ],
  [
    'a region crashes again and again',
    { [of('eu', 'up')]: '1 0 '.repeat(100), ...alone('us') },
    ['AtollRegionSilent'],
  ],
  [
    'two regions report a silent one, and one of them is not ready',
    { ...vanished('eu'), ...alone('us'), ...healthy('ap'), ...alone('ap'), ...notReady('ap') },
    ['AtollNotReady', 'AtollRegionSilent'],
  ],
];

it.for(incidents)('%s', async ([, symptoms, alerts, hours], context) => {
  const series = { ...healthy('eu'), ...healthy('us'), ...symptoms };
  await expectFiring(await requiredProgram(context, 'promtool'), alerts, series, hours);
});
