import { signal } from '@preact/signals';
import type { TypesChange } from '@atoll/cli/console/console-api.js';
import { parseJson } from '@atoll/core/encoding/parse-json.js';

/** Increases when a development stack takes a changed schema. */
export const typesRevision = signal(0);

/** Connects to the events of the CLI that serves the console. */
export function openChanges(query = new URLSearchParams()): EventSource {
  const source = new EventSource(`/api/changes?${query.toString()}`);
  source.addEventListener('types', ({ data }: MessageEvent<string>) => {
    typesRevision.value = (parseJson(data) as TypesChange).revision;
  });
  return source;
}
