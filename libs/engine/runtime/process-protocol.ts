import type { ProtocolRange } from '../ports/peers.js';

/**
 * The protocol version in which this process writes. During a rolling upgrade, a new build runs beside the
 * previous one, and must write nothing that the previous build would misread. The switch
 * (`ProtocolSwitch`) ends that.
 */
export class ProcessProtocol {
  /** The version in the database, at the last renewal of the leases. */
  inUse = 0;

  constructor(readonly build: ProtocolRange) {}

  /** The versions with which this process works now. */
  get range(): ProtocolRange {
    return { version: this.build.version, oldest: Math.max(this.build.oldest, this.inUse) };
  }

  /**
   * Whether a new event may have a form of this protocol version. Code that reads or merges must not call
   * it: another region can learn of the switch earlier, and send such events first.
   */
  mayWrite(version: number): boolean {
    return this.range.oldest >= version;
  }
}
