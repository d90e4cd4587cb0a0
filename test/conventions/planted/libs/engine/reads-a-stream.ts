export function readUnchecked(log: { range(): readonly string[] }): readonly string[] {
  return log.range();
}
