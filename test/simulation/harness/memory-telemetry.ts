import { DeploymentProblems, type DeploymentProblem } from '@atoll/engine/ports/deployment-problems.js';
import type { CounterName, HistogramName, Telemetry } from '@atoll/engine/ports/telemetry.js';

/** Keeps what the service reports, for tests to check. */
export class MemoryTelemetry implements Telemetry {
  readonly counts = new Map<CounterName, number>();
  /** How often each message was logged, at any level. */
  readonly messages = new Map<string, number>();
  readonly histograms = new Map<HistogramName, { readonly count: number; readonly sum: number }>();
  /** Warnings and errors. */
  readonly lines: {
    readonly level: string;
    readonly message: string;
    readonly details: Readonly<Record<string, unknown>> | undefined;
  }[] = [];

  readonly audit: (Readonly<Record<string, unknown>> | undefined)[] = [];

  private readonly reported = new DeploymentProblems((...line) => this.log(...line));

  report(check: string, problems: readonly DeploymentProblem[]): void {
    this.reported.report(check, problems);
  }

  problems(): readonly DeploymentProblem[] {
    return this.reported.current;
  }

  count(name: CounterName, _labels?: Readonly<Record<string, string>>, by = 1): void {
    this.counts.set(name, (this.counts.get(name) ?? 0) + by);
  }

  gauge(): void {
    // A test that reads gauges spies on this method.
  }

  observe(name: HistogramName, value: number): void {
    const { count, sum } = this.histograms.get(name) ?? { count: 0, sum: 0 };
    this.histograms.set(name, { count: count + 1, sum: sum + value });
  }

  log(level: string, message: string, details?: Readonly<Record<string, unknown>>): void {
    this.messages.set(message, (this.messages.get(message) ?? 0) + 1);
    if (level === 'audit') this.audit.push(details);
    if (level === 'error' || level === 'warn') this.lines.push({ level, message, details });
  }
}
