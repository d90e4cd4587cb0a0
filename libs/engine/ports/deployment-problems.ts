/**
 * Something outside Atoll that an operator has to fix: a setting of Postgres or Kafka, a certificate, an
 * address.
 */
export interface DeploymentProblem {
  /**
   * The part that has the problem, such as `Postgres`, `Kafka of eu` or `region eu`. It is a label of a
   * metric, so it has few values.
   */
  readonly subject: string;
  /** `error`: something does not work, or data is at risk. `warning`: everything works for now. */
  readonly severity: 'error' | 'warning';
  /** The description of the problem, as a sentence without a full stop and without secrets. */
  readonly problem: string;
  /** The action that fixes it, in the same form. */
  readonly remedy: string;
}

/** The subject of the problem that the database commits slowly. */
export const slowCommitsSubject = 'slow commits';

type Log = (
  level: 'info' | 'warn' | 'error',
  message: string,
  details: Readonly<Record<string, unknown>>,
) => void;

/** The problems that a process has now. Each is logged once when it begins, and once when it ends. */
export class DeploymentProblems {
  private readonly byCheck = new Map<string, readonly DeploymentProblem[]>();

  constructor(private readonly log: Log) {}

  /** See `Telemetry.report`. */
  report(check: string, problems: readonly DeploymentProblem[]): void {
    const before = this.byCheck.get(check) ?? [];
    if (problems.length === 0) this.byCheck.delete(check);
    else this.byCheck.set(check, problems);
    for (const { subject, problem } of without(before, problems))
      this.log('info', 'a problem is resolved', { subject, problem });
    for (const { subject, severity, problem, remedy } of without(problems, before))
      this.log(severity === 'error' ? 'error' : 'warn', problem, { subject, remedy });
  }

  get current(): readonly DeploymentProblem[] {
    return [...this.byCheck.values()].flat();
  }
}

/** Each problem once, although several processes have found it. */
export function distinctProblems(problems: readonly DeploymentProblem[]): readonly DeploymentProblem[] {
  // Each process measures its own time for the same database.
  const keyOf = ({ subject, problem }: DeploymentProblem): string =>
    subject === slowCommitsSubject ? subject : `${subject}\n${problem}`;
  return [...new Map(problems.map((problem) => [keyOf(problem), problem])).values()];
}

function without(
  problems: readonly DeploymentProblem[],
  others: readonly DeploymentProblem[],
): readonly DeploymentProblem[] {
  const known = new Set(others.map(identityOf));
  return problems.filter((problem) => !known.has(identityOf(problem)));
}

/** A problem stays the same one while only its numbers change, such as a duration or a count. */
function identityOf({ subject, severity, problem }: DeploymentProblem): string {
  return `${subject}\n${severity}\n${problem.replaceAll(/\d+/g, '')}`;
}
