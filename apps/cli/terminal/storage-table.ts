import type { Topology } from '@atoll/client/admin';

const units = ['B', 'kB', 'MB', 'GB', 'TB'];

function formatBytes(bytes: number | null | undefined): string {
  if (bytes === null || bytes === undefined) return '?';
  const power = Math.min(units.length - 1, Math.floor(Math.log10(Math.max(1, Math.abs(bytes))) / 3));
  return `${Number((bytes / 1_000 ** power).toPrecision(3))} ${units[power]}`;
}

/** A column per region, and a row per type, the largest first. `?` stands for a size that is not known. */
export function storageTable(topologies: readonly Pick<Topology, 'region' | 'storage'>[]) {
  const types = topologies.flatMap(({ storage }) => storage?.types ?? []);
  const names = new Set(types.toSorted((a, b) => (b.bytes ?? 0) - (a.bytes ?? 0)).map(({ type }) => type));
  const row = (
    label: string,
    of: (storage: NonNullable<Topology['storage']>) => number | null | undefined,
  ) => [label, ...topologies.map(({ storage }) => formatBytes(storage && of(storage)))];
  return {
    columns: ['storage', ...topologies.map(({ region }) => region)],
    rows: [
      row('all tables', ({ bytes }) => bytes),
      row('growth per day', ({ bytesPerDay }) => bytesPerDay),
      ...[...names].map((name) =>
        row(`type ${name}`, (one) => one.types.find(({ type }) => type === name)?.bytes),
      ),
    ],
  };
}
