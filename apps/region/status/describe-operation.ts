import type { ResponseOf } from '@atoll/api/operations.js';
import type { VoterChange } from '@atoll/core/consensus/membership.js';
import { awaitedCorrections } from '@atoll/engine/ports/own-protocol.js';
import type { OperatorStep, UnfinishedOperation } from '@atoll/engine/ports/unfinished-operation.js';

type UnfinishedOperationResponse = ResponseOf<'GetTopology'>['operations'][number];
type Texts = Pick<UnfinishedOperationResponse, 'summary' | 'effect'>;
type Step = UnfinishedOperationResponse['forward'][number];

const awaitedFixes =
  awaitedCorrections.length > 0 ? ` Fixes that wait for the switch: ${awaitedCorrections.join('; ')}.` : '';

const textsOf: Readonly<Record<UnfinishedOperation['operation'], (subject: string) => Texts>> = {
  'remove-region': (region) => ({
    summary: `The removal of ${region} has not finished`,
    effect: `${region} stops when it reaches a region that has removed it, and nothing becomes stable. Finishing the removal discards the writes that only ${region} has.`,
  }),
  'close-region': (region) => ({
    summary: `${region} is removed, and still in the settings`,
    effect: `Reads count as stale, and no type can move to strong. If the database of ${region} has writes that the others do not have, it can return only with an empty database.`,
  }),
  'join-region': (region) => ({
    summary: `${region} has not finished joining`,
    effect: `${region} serves no clients, and nothing becomes stable. It needs all regions.`,
  }),
  'revoke-escrow': (region) => ({
    summary: `${region} is removed, and still has units of bounded counters`,
    effect: `No region can spend them. Leave them if a new database of ${region} will join.`,
  }),
  'change-voters': (region) => ({
    summary: `The change of the voter ${region} has not reached all shards`,
    effect: 'Elections in these shards need a majority of the old voters and of the new ones.',
  }),
  'move-type': (type) => ({
    summary: `The move of the type ${type} has not finished`,
    effect: 'Its consistency differs between shards, and writes wait in shards that are closing.',
  }),
  deploy: (subject) => ({
    summary: `The releases of the regions differ in ${subject}`,
    effect: "The regions do not receive each other's events.",
  }),
  upgrade: (version) => ({
    summary: `The upgrade to ${version} has not finished`,
    effect: `Until its switch, a region writes only what the previous version of Atoll can read.${awaitedFixes}`,
  }),
};

/** Adds the human-readable description, and the commands of the `atoll` CLI. */
export function describeOperation(found: UnfinishedOperation): UnfinishedOperationResponse {
  const { operation, subject, doneIn, pendingIn, pendingShards, isHarmful, forward, back } = found;
  return {
    operation,
    subject,
    ...textsOf[operation](subject),
    harmful: isHarmful,
    doneIn: [...doneIn],
    pendingIn: [...pendingIn],
    pendingShards: [...pendingShards],
    forward: forward.map(describeStep),
    back: back.map(describeStep),
  };
}

function describeStep(step: OperatorStep): Step {
  const { action } = step;
  const byHand = (text: string): Step => ({ action, text, command: null });
  const run = (text: string, words: string): Step => ({ action, text, command: `atoll ${words} --apply` });
  switch (step.action) {
    case 'start':
      return byHand(`start ${step.region}, or find out why it does not respond`);
    case 'stop':
      return byHand(`stop all processes of ${step.region}`);
    case 'take-out':
      return byHand(`take ${step.region} out of the settings of all regions`);
    case 'upgrade':
      return byHand(`replace the processes of ${step.region} that have an earlier version`);
    case 'finish-upgrade':
      return run('switch all regions to the new protocol version', 'upgrade finish');
    case 'roll-back':
      return byHand('install the previous version in all regions');
    case 'resolve':
      return byHand(`end the wait that ${step.region} reports as a warning`);
    case 'join':
      return run(`let ${step.region} join with a new identity`, `region join ${step.region}`);
    case 'remove':
      return run(`remove ${step.region} in all other regions`, `region remove ${step.region}`);
    case 'revoke':
      return run(
        `take over the units of ${step.region}`,
        `escrow revoke --region ${step.successor} --from ${step.region} --database-is-destroyed`,
      );
    case 'change-voters':
      return run('change the voters of strong shards', voterCommand(step.change));
    case 'move':
      return step.isAbort
        ? run('abort the move', `type move ${step.type} --to ${step.to} --abort`)
        : run('retry the move', `type move ${step.type} --to ${step.to}`);
  }
}

function voterCommand(change: VoterChange): string {
  const words = `region ${change.kind} ${change.region} --voter`;
  if (change.kind === 'add') return change.isWitness ? `${words} --witness` : words;
  return change.isStopped ? `${words} --stopped` : words;
}
