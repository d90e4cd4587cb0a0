import { isMajority, type Membership } from './membership.js';

/*
 * The problem: each later membership is decided by the one before it, but the first one comes from the
 * settings, and those change. If us elects itself as the only voter, and eu and ap are then added, they must
 * not count two of three as a majority.
 *
 * The idea: each database records the first voters once, before it campaigns or counts a vote. It asks the
 * other regions first, and takes the record of any that has one. Otherwise it records its own settings, if:
 *
 * - Each responding region has the same settings.
 * - The responding regions are a majority of these voters.
 * - No silent voter can have another record.
 *
 * A new database takes the record of each region that responds to its join. So a silent voter can have
 * another record only in two cases, which each database remembers. If a responding region reports one, all
 * voters must respond, except those whose Kafka cluster shows that they have never run:
 *
 * - It has joined without a region, which may be an older deployment to which it is being added.
 * - It has proposed or agreed to other voters, before its settings changed.
 *
 * These rules assume that `ATOLL_VOTERS` does not leave out a region that has a record. The status reports
 * different records.
 */

export type Voters = Pick<Membership, 'voters' | 'witnesses'>;

/** The first voters of a region: its record, or else the voters of its settings. */
export interface FirstVoters extends Voters {
  readonly isRecorded: boolean;
  /** Whether a silent voter may have another record. */
  readonly needsAll?: boolean;
}

/** The responses by region. */
export type FirstVotersReports = ReadonlyMap<string, FirstVoters>;

export type FirstVotersChoice =
  | { readonly kind: 'record'; readonly voters: Voters }
  | {
      readonly kind: 'other-settings' | 'needs-response' | 'no-majority';
      readonly regions: readonly string[];
    };

/**
 * Chooses the record of a region that has none.
 *
 * @param reports includes the report of this region
 * @param neverRun regions that are known never to have run
 */
export function chooseFirstVoters(
  settings: Voters,
  reports: FirstVotersReports,
  neverRun: readonly string[] = [],
): FirstVotersChoice {
  const recorded = findRecord(reports);
  if (recorded) return { kind: 'record', voters: recorded };
  const differing = regionsWithOtherVoters(settings, reports);
  if (differing.length > 0) return { kind: 'other-settings', regions: differing };
  const silent = settings.voters.filter((region) => !reports.has(region));
  const needsAll = [...reports.values()].some((report) => report.needsAll);
  const needed = needsAll ? silent.filter((region) => !neverRun.includes(region)) : [];
  if (needed.length > 0) return { kind: 'needs-response', regions: needed };
  if (!isMajority(settings.voters, (region) => reports.has(region)))
    return { kind: 'no-majority', regions: silent };
  return { kind: 'record', voters: settings };
}

export function findRecord(reports: FirstVotersReports): Voters | undefined {
  return [...reports.values()].find((report) => report.isRecorded);
}

/** Returns the regions sorted by name. */
export function regionsWithOtherVoters(own: Voters, reports: FirstVotersReports): readonly string[] {
  return [...reports]
    .filter(([, report]) => describeVoters(report) !== describeVoters(own))
    .map(([region]) => region)
    .sort();
}

/** Such as `ap (witness), eu, us`. Equal lists have the same text. */
export function describeVoters({ voters, witnesses }: Voters): string {
  return voters
    .toSorted()
    .map((region) => (witnesses.includes(region) ? `${region} (witness)` : region))
    .join(', ');
}
