/** The place of this process in the deployment. */
export abstract class ProcessIdentity {
  abstract readonly deployment: string;
  abstract readonly region: string;
  /** All regions, including this region. */
  abstract readonly allRegions: readonly string[];
  abstract readonly processId: string;
  /** The number of shards of the region. */
  abstract readonly shards: number;
}
