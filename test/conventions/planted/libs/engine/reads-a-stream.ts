export function readUnchecked(log: { events: { range(): readonly string[] } }): readonly string[] {
  return log.events.range();
}
