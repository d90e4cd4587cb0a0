export function readUnchecked(log: { entityEventRows(): readonly string[] }): readonly string[] {
  return log.entityEventRows();
}
