import { count, flag, list, object, optional, text, type TypeOf } from '@atoll/core/encoding/codec.js';
import { OperatingError } from '@atoll/core/errors.js';
import type { RegionLifecycle } from '../lifecycle/region-lifecycle.js';
import {
  causes,
  findingsMax,
  type Finding,
  type VerificationProgress,
  type VerificationRequest,
  type VerificationResults,
  type VerificationStep,
} from '../ports/verification.js';
import type { RegionContext } from '../runtime/region-context.js';
import { typeNamed } from '../shard/committed-entities.js';
import { AskedRegions, type AskedRegionsParts } from './asked-regions.js';
import { isAfter } from './check-chain.js';
import { Comparison, position, type ComparisonRequest } from './comparison.js';
import {
  byStorageKey,
  countDifferences,
  decodeOrNothing,
  decodeResults,
  storageKeyOf,
  storedResults,
  countingKeyOf,
  withFindings,
  type StoredResults,
} from './stored-results.js';

/*
 * A comparison of all regions can take days, so a run is a series of short steps, like the pages of a list.
 * Each step returns the position and the counts so far, to a client as a signed token. The database keeps the
 * findings and the last outcome, for the status and the alerts.
 */

/** A run between two steps. The caller keeps it, so that each step can reach another process. */
export const runCodec = object({
  /** Absent before the first step, and after the last one. */
  position: optional(position),
  entities: count(),
  /**
   * A short hash of each pair of entity and region that has a finding, so that later steps do not count it
   * again.
   */
  named: list(text(8), findingsMax),
  isComplete: flag,
});
type Run = TypeOf<typeof runCodec>;
export const newRun: Run = { entities: 0, named: [], isComplete: true };

interface TakenStep extends Pick<VerificationStep, 'findings' | 'skipped'> {
  readonly run: Run;
  /** Whether the run has ended early, because it has too many findings. */
  readonly isFull: boolean;
  readonly regions: Pick<AskedRegions, 'all' | 'errorOfOwnRegion'>;
}

export interface VerificationRunsParts extends AskedRegionsParts {
  readonly lifecycle: Pick<RegionLifecycle, 'requireServing'>;
}

/** Takes the steps of verifications, and keeps their results. Methods throw `LogUnavailable`. */
export class VerificationRuns {
  constructor(
    private readonly context: RegionContext,
    private readonly parts: VerificationRunsParts,
  ) {}

  /**
   * The next step of a comparison of all regions, for a client (PROTOCOL §18).
   *
   * @throws OperatingError unknown_type, invalid_request
   */
  async step(request: VerificationRequest): Promise<VerificationStep> {
    this.parts.lifecycle.requireServing();
    if (request.type !== undefined) typeNamed(request.type, this.context.userTypes);
    else if (request.id !== undefined) throw new OperatingError('invalid_request', 'an id needs a type');
    const before = this.readToken(request);
    const step = await this.advance(request, before);
    const { run, findings, skipped } = step;
    if (request.type === undefined && !run.position) await this.finish(request, run);
    return {
      entities: run.entities - before.entities,
      findings,
      skipped,
      progress: await this.progressOf(request, step),
      next: run.position && this.tokenOf(request, run),
    };
  }

  /** Takes a step, and stores its findings. A step can be repeated. */
  async advance(request: ComparisonRequest, before: Run): Promise<TakenStep> {
    const { context } = this;
    const regions = await AskedRegions.open(context, this.parts);
    const comparison = new Comparison(context, regions, request, (await this.read()).findings);
    const next = await comparison.step(before.position);
    const skipped = [...regions.failures, ...comparison.skipped];
    const areStored = await this.saveFindings(comparison);
    const { findings, named } = this.addFindings(before, comparison.findings);
    // A background run also ends if the database has no room for its findings. It would otherwise mark the
    // damaged events as checked, and no later run would return to them.
    const isFull = named.length === findingsMax || (request.newEvents !== undefined && !areStored);
    if (isFull) skipped.push(`the verification stopped after ${findingsMax} findings`);
    const run: Run = {
      named,
      ...(next && !isFull && { position: next }),
      entities: before.entities + comparison.entities,
      isComplete: before.isComplete && skipped.length === 0,
    };
    return { run, findings, skipped, isFull, regions };
  }

  /** Stores the outcome of a run of all types. */
  async finish({ isDeep }: VerificationRequest, { isComplete, entities, named }: Run): Promise<void> {
    const endedMillis = Math.round(this.context.clock.wallMillis());
    await this.update((before) => ({
      ...before,
      last: { endedMillis, isDeep, isComplete, entities, findings: named.length },
      ...(isComplete && { completeMillis: endedMillis }),
    }));
  }

  /** Reads the stored results, and sets their gauges. */
  async results(): Promise<VerificationResults> {
    const { telemetry } = this.context;
    const results = await this.read();
    const differences = countDifferences(results);
    for (const cause of causes) telemetry.gauge('verification_differences', differences[cause], { cause });
    telemetry.gauge('verification_complete_timestamp_seconds', (results.completeMillis ?? 0) / 1_000);
    return { ...results, differences };
  }

  /**
   * Selects the findings of a step to report, and adds their hashes to `named`. A run reports an entity once
   * per region. It reports the entity again only for a finding that names a damaged event.
   */
  private addFindings(before: Run, found: readonly Finding[]) {
    const named = new Set(before.named);
    const findings = found.filter((finding) => {
      const hash = this.context.hashing.sha256OfText(countingKeyOf(finding)).slice(0, 8);
      if (named.has(hash)) return finding.event !== undefined;
      if (named.size === findingsMax) return false;
      named.add(hash);
      return true;
    });
    return { findings, named: [...named] };
  }

  /**
   * Estimates the progress. It counts events by the cursors of this region, because the logs of the others
   * are about as long.
   */
  private async progressOf(
    { type }: VerificationRequest,
    { run, regions }: TakenStep,
  ): Promise<VerificationProgress> {
    const { log } = this.context;
    const { position: at, entities } = run;
    if (!at) return { unit: 'entities', done: entities, total: entities };
    if (at.kind !== 'log') {
      const estimate = type === undefined ? await log.verification.estimateEntities() : 0;
      return { unit: 'entities', done: entities, total: estimate > entities ? estimate : undefined };
    }
    let perRegion = 0;
    let done = 0;
    for (const [shard, cursors] of await log.shards.cursors())
      for (const { actor, stored } of cursors) {
        perRegion += stored;
        if (isAfter(at.from, { shard, actor, seq: stored })) done += stored;
        else if (isAfter(at.from, { shard, actor, seq: 1 })) done += at.from.seq - 1;
      }
    done += perRegion * regions.all.filter((region) => region < at.region).length;
    return { unit: 'events', done, total: perRegion * regions.all.length };
  }

  /** @returns whether there was room for all findings */
  private async saveFindings({ findings, refuted }: Comparison): Promise<boolean> {
    if (findings.length === 0 && refuted.length === 0) return true;
    const stored = byStorageKey(
      (await this.update((before) => withFindings(before, findings, refuted))).findings,
    );
    return findings.every((finding) => stored.has(storageKeyOf(finding)));
  }

  private async read(): Promise<StoredResults> {
    const { log, identity } = this.context;
    return decodeResults(await log.verification.verificationRecord('results'), identity.actor);
  }

  /** Changes the results by compare-and-set, because another run can save its own at the same time. */
  private async update(change: (before: StoredResults) => StoredResults): Promise<StoredResults> {
    const { log, identity } = this.context;
    for (;;) {
      const before = await log.verification.verificationRecord('results');
      const results = change(decodeResults(before, identity.actor));
      const json = JSON.stringify(storedResults.encode(results));
      if (!(await log.verification.replaceVerificationRecord('results', before, json))) continue;
      // Updates the gauges.
      await this.results();
      return results;
    }
  }

  /**
   * Encodes the run as a token. It is signed, because a caller could otherwise skip to the end, and the run
   * would count as complete.
   */
  private tokenOf(request: VerificationRequest, run: Run): string {
    const { hashing, tokenAuth } = this.context;
    const body = hashing.base64Url(hashing.utf8(JSON.stringify(runCodec.encode(run))));
    return `${body}.${tokenAuth.sign(signedText(request, body))}`;
  }

  private readToken(request: VerificationRequest): Run {
    const { hashing, tokenAuth, identity } = this.context;
    if (request.after === undefined) return newRun;
    const [body = '', mac = ''] = request.after.split('.');
    const isSigned = tokenAuth.verify(identity.region, signedText(request, body), mac);
    const bytes = isSigned ? hashing.fromBase64Url(body) : undefined;
    const run = bytes && decodeOrNothing(runCodec, hashing.fromUtf8(bytes));
    if (run) return run;
    throw new OperatingError(
      'invalid_request',
      '`after` must be the `next` of the same verification in this region',
    );
  }
}

function signedText({ type = '', isDeep }: VerificationRequest, body: string): string {
  return `verification ${isDeep} ${type} ${body}`;
}
