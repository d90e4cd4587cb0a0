import type { Command } from 'commander';
import { NoResponse, RequestRejected } from '@atoll/client';
import {
  repair,
  verify,
  type RegionClient,
  type RepairOutcome,
  type VerificationFinding,
  type VerificationResult,
} from '@atoll/client/admin';
import {
  addEndpointOptions,
  chooseRegion,
  connectRegions,
  type EndpointFlags,
} from '../commands/endpoints.js';
import { requireWritten } from '../commands/entities.js';
import type { Invocation } from '../commands/invocation.js';
import { exitCodes, usage } from '../terminal/exit.js';
import { dryRunNote, type Output } from '../terminal/output.js';
import { formatEntity, oneLine } from '../terminal/printable.js';
import { withProgress, type Progress } from '../terminal/progress.js';

interface VerifyFlags extends EndpointFlags {
  readonly deep?: true;
  readonly repair?: true;
  readonly apply?: true;
  readonly from?: string;
}

type Repaired = VerificationFinding & Pick<RepairOutcome, 'state' | 'reason'>;

const meaningOf: Readonly<Record<VerificationFinding['cause'], string>> = {
  log: 'an event is missing or damaged',
  row: 'the row is not the result of its events',
  order: 'the merge depends on the order of events',
  result: 'its base snapshot is unreadable, or other regions get a different result from its events',
};

const exitCodeOfOutcome = {
  equal: exitCodes.ok,
  different: exitCodes.failedCheck,
  incomplete: exitCodes.notConverged,
};

export function addVerifyCommand(cli: Command, invocation: Invocation): void {
  addEndpointOptions(
    cli
      .command('verify')
      .description(
        'compare the entities of all regions; exits with 1 if they differ, with 5 if it is incomplete',
      )
      .argument('[type]', 'only entities of this type')
      .argument('[id]', 'only this entity'),
  )
    .option('--deep', 'also check every event, and replay every entity')
    .option('--repair', 'fetch damaged events, and rebuild the entities that differ; needs the role admin')
    .option(
      '--apply',
      'with --repair: make the change, and verify again; without it, only show what would change',
    )
    .option(
      '--from <region>',
      'with --repair: trust this region where no hash proves an event or a base snapshot',
    )
    .action((type: string | undefined, id: string | undefined, flags: VerifyFlags) =>
      invocation.run(async (output) => {
        if (!flags.repair && (flags.apply || flags.from !== undefined))
          throw usage('--apply and --from need --repair');
        const regions = await connectRegions(flags);
        const asked = flags.region === undefined ? regions : [chooseRegion(regions, flags.region)];
        const compare = () => verifyInFirst(asked, { type, id, deep: flags.deep === true }, output);
        const found = await compare();
        if (type !== undefined && id !== undefined && found.outcome === 'equal')
          await requireWritten(regions, { type, id }, output);
        const repairs = flags.repair ? await repairAll(regions, found.findings, flags, output) : [];
        const result = flags.apply && repairs.length > 0 ? await compare() : found;
        output.answer({ ...result, ...(flags.repair && { repairs }) }, () => {
          for (const one of repairs)
            output.hint(
              `${describe(one)}: ${one.state}${one.reason === null ? '' : `, because ${oneLine(one.reason)}`}`,
            );
          show(output, repairs.length > 0 && !flags.apply ? { ...result, findings: [] } : result);
          if (repairs.length > 0 && !flags.apply) output.say(dryRunNote);
        });
        return exitCodeOfOutcome[result.outcome];
      }),
    );
}

/** Asks the first region that serves. It reports the ones before as not compared, if they are down. */
async function verifyInFirst(
  regions: readonly RegionClient[],
  request: Parameters<typeof verify>[1],
  output: Output,
): Promise<VerificationResult> {
  const region = chooseRegion(regions, undefined);
  let progress: string | Progress = 'comparing the regions';
  try {
    return await withProgress(
      output,
      () => progress,
      () =>
        verify(region, request, ({ unit, done, total }) => {
          const text =
            unit === 'events' ? `step 1 of 2: ${done} events checked` : `${done} entities compared`;
          progress = { text, done, total: total ?? undefined };
        }),
    );
  } catch (error) {
    const isDown =
      error instanceof NoResponse ||
      (error instanceof RequestRejected && (error.retryable || error.code === 'database_replaced'));
    if (!isDown || regions.length === 1) throw error;
    output.warn(`${region.region} cannot verify: ${oneLine(error.message)}`);
    return verifyInFirst(regions.slice(1), request, output);
  }
}

function repairAll(
  regions: readonly RegionClient[],
  findings: readonly VerificationFinding[],
  flags: VerifyFlags,
  output: Output,
): Promise<readonly Repaired[]> {
  const repairs: Repaired[] = [];
  const total = findings.length;
  return withProgress(
    output,
    () => ({ text: `repair ${repairs.length + 1} of ${total}`, done: repairs.length, total }),
    async () => {
      for (const finding of findings) {
        const { state, reason } = await repairIn(regions, finding, flags);
        repairs.push({ ...finding, state, reason });
      }
      return repairs;
    },
  );
}

/**
 * Whether only `--from` can say which region is correct. A finding does not tell a disputed replay from an
 * unreadable base snapshot.
 */
const isReplayInDoubt = ({ cause }: VerificationFinding): boolean => cause === 'result';

/**
 * Each region repairs itself, and only for its own operator. One that cannot does not keep the others from
 * it.
 */
async function repairIn(
  regions: readonly RegionClient[],
  finding: VerificationFinding,
  { from, apply }: VerifyFlags,
): Promise<Pick<RepairOutcome, 'state' | 'reason'>> {
  const region = regions.find((one) => one.region === finding.region);
  if (!region) return { state: 'rejected', reason: `the command has no endpoint for ${finding.region}` };
  if (from === finding.region && isReplayInDoubt(finding))
    return { state: 'sound', reason: '--from trusts this region; if the finding stays, trust another one' };
  try {
    return await repair(region, finding, {
      from: from === finding.region ? undefined : from,
      dryRun: apply !== true,
    });
  } catch (error) {
    const isOfEntity =
      error instanceof RequestRejected &&
      error.code !== 'permission_denied' &&
      error.code !== 'invalid_request';
    if (isOfEntity || error instanceof NoResponse) return { state: 'rejected', reason: error.message };
    throw error;
  }
}

function describe({ region, type, id, cause, events }: VerificationFinding): string {
  const name = type === null ? 'an unknown entity' : formatEntity({ type, id: id ?? '' });
  return `${name} in ${region}: ${cause} (${[meaningOf[cause], ...events.slice(0, 3)].join(', ')})`;
}

function show(output: Output, { outcome, entities, findings, skipped }: VerificationResult): void {
  for (const finding of findings) output.say(describe(finding));
  for (const reason of skipped) output.hint(oneLine(reason));
  output.say(`${outcome}: ${entities} ${entities === 1 ? 'entity' : 'entities'} compared`);
}
