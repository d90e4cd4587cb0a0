export function readUnchecked(log: { events: { range(): readonly string[] } }): readonly string[] {
  const { events } = log;
  return events.range();
}
