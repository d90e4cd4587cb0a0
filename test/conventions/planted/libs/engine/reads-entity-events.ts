export function readUnchecked(store: { entityEventRows(): readonly string[] }): readonly string[] {
  return store.entityEventRows();
}
