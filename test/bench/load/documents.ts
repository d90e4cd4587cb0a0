/** Number of documents that a load writes to by default. */
export const documentsDefault = 100_000;

/**
 * The document of rank r is chosen with weight 1 / r^zipfExponent: 8% of the writes go to the first of
 * 100,000, 42% to the first hundred.
 */
const zipfExponent = 0.99;
const bodyBytes = 256;

/** For the titles and notes of benchmarks. */
export const loadText = `${bodyBytes}-byte bodies, ${documentsDefault} documents, Zipf ${zipfExponent}`;

export interface DocumentLoad {
  /** Rank of the next document to write; 0 is the most popular one. */
  nextRank(): number;
  nextBody(): string;
}

/** Bodies are reused, because creating each of them would cost the generator too much. */
const bodyCount = 1024;
const letters = 'abcdefghijklmnopqrstuvwxyz0123456789 ';

/**
 * Writes to documents of very different popularity.
 *
 * @param isIncluded leaves out other documents, without changing the ratios
 */
export function documentLoad(
  documents = documentsDefault,
  isIncluded: (rank: number) => boolean = () => true,
): DocumentLoad {
  const cumulated = new Float64Array(documents);
  let sum = 0;
  for (let rank = 0; rank < documents; rank += 1) {
    if (isIncluded(rank)) sum += 1 / (rank + 1) ** zipfExponent;
    cumulated[rank] = sum;
  }
  const randomBody = (): string =>
    Array.from({ length: bodyBytes }, () => letters[Math.floor(Math.random() * letters.length)]).join('');
  const bodies = Array.from({ length: bodyCount }, randomBody);
  return {
    nextRank: () => firstAbove(cumulated, Math.random() * sum),
    nextBody: () => bodies[Math.floor(Math.random() * bodyCount)] ?? '',
  };
}

export function documentId(rank: number): string {
  return `document-${rank}`;
}

function firstAbove(ascending: Float64Array, value: number): number {
  let low = 0;
  let high = ascending.length - 1;
  while (low < high) {
    const middle = (low + high) >> 1;
    if ((ascending[middle] ?? 0) > value) high = middle;
    else low = middle + 1;
  }
  return low;
}
