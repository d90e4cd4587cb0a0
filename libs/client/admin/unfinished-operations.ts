import type { Topology } from './operations.js';

/**
 * An operation of several regions or shards that has begun and not ended, with the steps that finish or undo
 * it.
 */
export type UnfinishedOperation = Topology['operations'][number];

/**
 * Adds the operations that no region knows alone, because they show only when the settings of several are
 * compared.
 */
export function withSettingsCompared(topology: Topology, all: readonly Topology[]): Topology {
  const reported = topology.operations.map((one) =>
    one.operation === 'upgrade' ? withStatedVersions(one, all) : one,
  );
  return { ...topology, operations: [...reported, ...additions(all), ...rotations(all)] };
}

/** Each operation once, as the region reports it that reaches most others and finds most left to do. */
export function unfinishedOperations(all: readonly Topology[]): readonly UnfinishedOperation[] {
  const silent = ({ forward }: UnfinishedOperation): number =>
    forward.filter(({ action }) => action === 'start').length;
  const waits = ({ forward }: UnfinishedOperation): number =>
    forward.filter(({ action }) => action === 'resolve').length;
  // Only the region with the highest version knows all regions whose version is too low.
  const newest = all
    .toSorted((a, b) => (b.protocolVersion ?? 0) - (a.protocolVersion ?? 0))
    .find(({ operations }) => operations.some(({ operation }) => operation === 'deploy'));
  const reports = all
    .flatMap((topology) =>
      withSettingsCompared(topology, all).operations.filter(
        ({ operation }) => operation !== 'deploy' || topology === newest,
      ),
    )
    .toSorted(
      (a, b) =>
        Number(b.harmful) - Number(a.harmful) ||
        silent(a) - silent(b) ||
        b.pendingIn.length - a.pendingIn.length ||
        waits(b) - waits(a),
    );
  return reports.filter((one) => one === reports.find(({ summary }) => summary === one.summary));
}

/**
 * Completes one region's view of an upgrade with the version that each region states for itself. A region
 * that is cut off does not know that the others have switched, and they do not know that it has not.
 */
function withStatedVersions(upgrade: UnfinishedOperation, all: readonly Topology[]): UnfinishedOperation {
  const version = Number(upgrade.subject.split(' ').at(-1));
  const switched = namesOf(all.filter(({ protocolVersion = 0 }) => protocolVersion >= version));
  const doneIn = [...new Set([...upgrade.doneIn, ...switched])].sort();
  const pendingIn = [...new Set([...upgrade.pendingIn, ...namesOf(all)])]
    .filter((region) => !doneIn.includes(region))
    .sort();
  const notAsked = new Set(all.flatMap(({ regions }) => regions));
  for (const { region } of all) notAsked.delete(region);
  // A region that the reporting one cannot reach is only cut off if it has responded here.
  const others = upgrade.forward.filter(({ action }) => action !== 'start');
  const isCutOff = upgrade.forward.length - others.length > notAsked.size;
  const forward = isCutOff
    ? [byHand('resolve', 'let all regions reach each other'), ...others]
    : upgrade.forward;
  const rollBack = byHand('roll-back', 'install the previous version in all regions');
  const back = doneIn.length > 0 ? [] : notAsked.size === 0 ? [rollBack] : upgrade.back;
  return { ...upgrade, doneIn, pendingIn, forward, back };
}

/**
 * Whether an operation, and not the network, is the reason that a region receives no heartbeats from another
 * region.
 */
export function explainsSilence(
  { operation, subject, harmful, pendingIn }: UnfinishedOperation,
  { from, to }: { readonly from: string; readonly to: string },
): boolean {
  if (operation === 'remove-region' || operation === 'close-region') return from === subject;
  // Calls fail in both directions.
  const rejectsCalls = operation === 'add-region' || (operation === 'rotate-signing-key' && harmful);
  return (
    rejectsCalls &&
    ((from === subject && pendingIn.includes(to)) || (to === subject && pendingIn.includes(from)))
  );
}

/** The steps in one sentence, with the commands in place of their descriptions. */
export function describeSteps(steps: UnfinishedOperation['forward']): string {
  return steps.map(({ text, command }) => command ?? text).join(', then ');
}

/** Regions that the settings of some regions name, and those of others do not. */
function additions(all: readonly Topology[]): readonly UnfinishedOperation[] {
  const closing = all.flatMap(({ operations }) =>
    operations.filter(({ operation }) => operation === 'close-region'),
  );
  return [...new Set(all.flatMap(({ regions }) => regions))].flatMap((subject) => {
    const others = all.filter(({ region }) => region !== subject);
    const doneIn = namesOf(others.filter(({ regions }) => regions.includes(subject)));
    const pendingIn = namesOf(others.filter(({ regions }) => !regions.includes(subject)));
    if (pendingIn.length === 0 || closing.some((one) => one.subject === subject)) return [];
    const takeOut = byHand('take-out', `take ${subject} out of the settings of all regions`);
    return {
      operation: 'add-region',
      subject,
      summary: `Only some regions have ${subject} in their settings`,
      effect: `Nothing becomes stable in them, and the others reject calls from ${subject}.`,
      harmful: true,
      doneIn,
      pendingIn,
      pendingShards: [],
      forward: [byHand('deploy', `add ${subject} to the settings of ${pendingIn.join(', ')}, and restart`)],
      back: [byHand('stop', `stop all processes of ${subject}`), takeOut],
    };
  });
}

/** Regions whose keys differ between the settings of the regions. */
function rotations(all: readonly Topology[]): readonly UnfinishedOperation[] {
  const lists = all.flatMap(({ region: at, keys }) => keys.map((list) => ({ at, ...list })));
  return lists.flatMap(({ setting, region: subject, used }) => {
    if (used === null) return [];
    const same = lists.filter((one) => one.setting === setting && one.region === subject);
    const rejecting = same.filter(({ accepted }) => !accepted.includes(used));
    const harmful = rejecting.length > 0;
    const keys = new Set(same.flatMap(({ accepted }) => accepted));
    const pending = harmful ? rejecting : same.filter(({ accepted }) => new Set(accepted).size < keys.size);
    if (pending.length === 0) return [];
    const isSigning = setting === 'ATOLL_PUBLIC_KEYS';
    const pendingIn = pending.map(({ at }) => at).sort();
    const reload = (text: string) => [byHand('deploy', `${text}, and send SIGHUP`)];
    return {
      operation: isSigning ? 'rotate-signing-key' : 'rotate-peer-key',
      subject,
      summary: `The keys of ${subject} in ${setting} differ between the regions`,
      effect: harmful
        ? `Regions without the key in use reject the ${isSigning ? 'calls and events' : 'session tokens'} of ${subject}.`
        : `Every region accepts the key that ${subject} uses.`,
      harmful,
      doneIn: same.flatMap((one) => (pending.includes(one) ? [] : one.at)).sort(),
      pendingIn,
      pendingShards: [],
      forward: reload(
        harmful
          ? `add the key that ${subject} uses to ${setting} of ${pendingIn.join(', ')}`
          : `give all regions the new value of ${setting}`,
      ),
      // Events that it has signed meanwhile need the new public key for ever.
      back: harmful && isSigning ? [] : reload(`give all regions the earlier value of ${setting}`),
    };
  });
}

function byHand(action: UnfinishedOperation['forward'][number]['action'], text: string) {
  return { action, text, command: null };
}

function namesOf(topologies: readonly Topology[]): string[] {
  return topologies.map(({ region }) => region).sort();
}
