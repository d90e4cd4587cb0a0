import {
  count,
  flag,
  list,
  object,
  optional,
  text,
  type Codec,
  type TypeOf,
} from '@atoll/core/encoding/codec.js';
import type { Json } from '@atoll/core/encoding/json.js';
import { parseJson } from '@atoll/core/encoding/parse-json.js';
import { OperatingError } from '@atoll/core/errors.js';
import { entityKey } from '@atoll/core/events/event.js';
import type { RegionLifecycle } from '../lifecycle/region-lifecycle.js';
import {
  causes,
  findingsMax,
  type Finding,
  type VerificationRequest,
  type VerificationResults,
  type VerificationStep,
} from '../ports/verification.js';
import type { RegionContext } from '../runtime/region-context.js';
import { typeNamed } from '../shard/committed-entities.js';
import { AskedRegions, type AskedRegionsParts } from './asked-regions.js';
import { Comparison, position } from './comparison.js';

/*
 * A comparison of all regions can take days, so a run is a series of short steps, like the pages of a list. Each step
 * returns a signed token with the position and the counts so far. The database keeps a summary of the results, for the
 * status and the alerts. A deep run also checks and replays the logs, so it finds damage that a normal run does not.
 */

const differences = object({ log: count(), row: count(), order: count(), result: count() });
const noDifferences = { log: 0, row: 0, order: 0, result: 0 };

/** A run between two steps. The caller keeps it, so that each step can reach another process. */
const progress = object({
  position: optional(position),
  beganMillis: count(),
  entities: count(),
  differences,
  /** A short hash of each pair of entity and region that has a finding, so that later steps do not count it again. */
  named: list(text(8), findingsMax),
  isComplete: flag,
});
type Progress = TypeOf<typeof progress>;

const storedResults = object({
  /** The database that the results belong to. A clone has another actor, and ignores them. */
  actor: text(200),
  last: optional(
    object({ endedMillis: count(), isDeep: flag, isComplete: flag, entities: count(), findings: count() }),
  ),
  completeMillis: optional(count()),
  differences,
  /** A deep run has found some of the differences, so only a deep run ends them. */
  needsDeepRun: flag,
  /**
   * The time when the last difference was found. A run that has begun before may have passed the entity while it was
   * correct.
   */
  foundMillis: count(),
});

type Results = TypeOf<typeof storedResults>;

export interface VerificationRunsParts extends AskedRegionsParts {
  readonly lifecycle: Pick<RegionLifecycle, 'requireServing'>;
}

/** Takes the steps of verifications, and keeps the results of those that cover all types. Methods throw `LogUnavailable`. */
export class VerificationRuns {
  constructor(
    private readonly context: RegionContext,
    private readonly parts: VerificationRunsParts,
  ) {}

  /**
   * The next step of a comparison of all regions (PROTOCOL §18).
   *
   * @throws OperatingError unknown_type, invalid_request
   */
  async step(request: VerificationRequest): Promise<VerificationStep> {
    this.parts.lifecycle.requireServing();
    const { context } = this;
    if (request.type !== undefined) typeNamed(request.type, context.userTypes);
    else if (request.id !== undefined) throw new OperatingError('invalid_request', 'an id needs a type');
    const before = this.readToken(request);
    const regions = await AskedRegions.open(context, this.parts);
    const comparison = new Comparison(context, regions, request);
    const next = await comparison.step(before.position);
    const skipped = [...regions.failures, ...comparison.skipped];
    const { findings, ...counted } = this.count(before, comparison.findings);
    const isFull = counted.named.length === findingsMax;
    if (isFull) skipped.push(`the verification has ended after ${findingsMax} findings`);
    const now: Progress = {
      ...counted,
      beganMillis: before.beganMillis,
      ...(next && !isFull && { position: next }),
      entities: before.entities + comparison.entities,
      isComplete: before.isComplete && skipped.length === 0,
    };
    if (request.type === undefined && (!now.position || findings.length > 0))
      await this.save(now, { isDeep: request.isDeep, hasFound: findings.length > 0 });
    return {
      entities: comparison.entities,
      findings,
      skipped,
      next: now.position && this.tokenOf(request, now),
    };
  }

  /** Reads the stored results, and sets their gauges. */
  async results(): Promise<VerificationResults> {
    const { log, telemetry } = this.context;
    const results = this.decodeResults(await log.verification.verificationRecord('results'));
    for (const cause of causes)
      telemetry.gauge('verification_differences', results.differences[cause], { cause });
    telemetry.gauge('verification_complete_timestamp_seconds', (results.completeMillis ?? 0) / 1_000);
    return results;
  }

  /**
   * Adds the findings of a step to the counts of its run. An entity counts once in each region, with its first cause.
   * Its further damaged events are listed too.
   */
  private count(before: Progress, found: readonly Finding[]) {
    const named = new Set(before.named);
    const counts = { ...before.differences };
    const findings = found.filter(({ region, entity, event, cause }) => {
      const name = this.context.hashing
        .sha256OfText(`${region} ${entity ? entityKey(entity) : event}`)
        .slice(0, 8);
      if (named.has(name)) return event !== undefined;
      if (named.size === findingsMax) return false;
      named.add(name);
      counts[cause] += 1;
      return true;
    });
    return { findings, named: [...named], differences: counts };
  }

  private decodeResults(text: string | undefined): Results {
    const { actor } = this.context.identity;
    const stored = decodeOrNothing(storedResults, text);
    return stored?.actor === actor
      ? stored
      : { actor, differences: noDifferences, needsDeepRun: false, foundMillis: 0 };
  }

  private async save(
    run: Progress,
    step: { readonly isDeep: boolean; readonly hasFound: boolean },
  ): Promise<void> {
    const { log, clock } = this.context;
    // Compare-and-set, because another run can save its results at the same time.
    for (let isSaved = false; !isSaved;) {
      const before = await log.verification.verificationRecord('results');
      const results = resultsAfter(this.decodeResults(before), run, {
        ...step,
        nowMillis: Math.round(clock.wallMillis()),
      });
      isSaved = await log.verification.replaceVerificationRecord(
        'results',
        before,
        JSON.stringify(storedResults.encode(results)),
      );
    }
    await this.results();
  }

  /**
   * Encodes the progress as a token. It is signed, because a caller could otherwise skip to the end, and the run would
   * count as complete.
   */
  private tokenOf(request: VerificationRequest, run: Progress): string {
    const { hashing, tokenAuth } = this.context;
    const body = hashing.base64Url(hashing.utf8(JSON.stringify(progress.encode(run))));
    return `${body}.${tokenAuth.sign(signedText(request, body))}`;
  }

  private readToken(request: VerificationRequest): Progress {
    const { hashing, tokenAuth, identity, clock } = this.context;
    const beganMillis = Math.round(clock.wallMillis());
    if (request.after === undefined)
      return { beganMillis, entities: 0, differences: noDifferences, named: [], isComplete: true };
    const [body = '', mac = ''] = request.after.split('.');
    const bytes =
      tokenAuth.verify(identity.region, signedText(request, body), mac) && hashing.fromBase64Url(body);
    const run = bytes && decodeOrNothing(progress, hashing.fromUtf8(bytes));
    if (run) return run;
    throw new OperatingError(
      'invalid_request',
      '`after` must be the `next` of the same verification in this region',
    );
  }
}

/**
 * The stored results after a step. Differences count as soon as they are found, and until a later complete run no
 * longer finds them.
 */
function resultsAfter(
  before: Results,
  run: Progress,
  {
    isDeep,
    hasFound,
    nowMillis,
  }: { readonly isDeep: boolean; readonly hasFound: boolean; readonly nowMillis: number },
): Results {
  const findings = run.named.length;
  const isComplete = !run.position && run.isComplete;
  // A run that began before the last finding may have passed that entity while it was correct, so it must not clear the
  // counts. A run with findings has moved `foundMillis` past its own start, so it is exempt. It may drop the findings
  // of a concurrent run, but its own keep the total above 0.
  const isLater = findings > 0 || run.beganMillis >= before.foundMillis;
  // Only a complete run may lower the counts, and only a deep one if a deep run has found differences.
  const isReplacing = isComplete && isLater && (isDeep || !before.needsDeepRun);
  const counts = { ...run.differences };
  if (!isReplacing)
    for (const cause of causes) counts[cause] = Math.max(counts[cause], before.differences[cause]);
  const last = { endedMillis: nowMillis, isDeep, isComplete, entities: run.entities, findings };
  return {
    ...before,
    ...(!run.position && { last }),
    ...(isComplete && { completeMillis: nowMillis }),
    ...(hasFound && { foundMillis: nowMillis }),
    differences: counts,
    needsDeepRun: (isDeep && findings > 0) || (!isReplacing && before.needsDeepRun),
  };
}

function signedText({ type = '', isDeep }: VerificationRequest, body: string): string {
  return `verification ${isDeep} ${type} ${body}`;
}

/**
 * Decodes stored JSON.
 *
 * @returns `undefined` if there is no text, or another release has written it
 */
function decodeOrNothing<T>(codec: Codec<T>, json: string | undefined): T | undefined {
  try {
    return json === undefined ? undefined : codec.decode(parseJson(json) as Json);
  } catch {
    return undefined;
  }
}
