import type { ServerResponse } from 'node:http';
import { linesMediaType, queuedHeader } from '@atoll/api/shared-calls.js';
import type { AdmittedRequest } from '@atoll/engine/writes/admission.js';
import { reportedQueueMillisMin, type ApiReply } from '../http/pipeline/request.js';

/**
 * Writes the response of a shared request. The calls that end in one turn of the event loop share a write to
 * the socket. A call keeps its place in admission control until its line is sent, as a single request does.
 */
export class LineWriter {
  private readonly response: ServerResponse;
  /** The tickets of the calls whose lines are not sent, by index. */
  private readonly tickets = new Map<number, AdmittedRequest>();
  private lines = '';
  private ended: number[] = [];

  /** @param left the number of calls */
  constructor(
    reply: ApiReply,
    private left: number,
  ) {
    // Without the second header, nginx would hold the lines until the slowest call is done.
    const headers = { ...reply.getHeaders(), 'content-type': linesMediaType, 'x-accel-buffering': 'no' };
    this.response = reply.hijack().raw;
    for (const [name, value] of Object.entries(headers))
      if (value !== undefined) this.response.setHeader(name, value);
    this.response.once('close', () => this.release([...this.tickets.keys()]));
  }

  hold(index: number, ticket: AdmittedRequest): void {
    this.tickets.set(index, ticket);
  }

  noteQueued(millis: number): void {
    if (millis >= reportedQueueMillisMin && !this.response.headersSent)
      this.response.setHeader(queuedHeader, Math.round(millis));
  }

  /** Call it once per call. */
  write(index: number, status: number, body: unknown): void {
    this.lines += `[${index},${status},${JSON.stringify(body)}]\n`;
    this.left -= 1;
    if (this.ended.push(index) === 1) setImmediate(() => this.flush());
  }

  private flush(): void {
    const { response, lines, ended } = this;
    this.lines = '';
    this.ended = [];
    if (response.destroyed) return;
    if (this.left === 0) response.end(lines);
    else response.write(lines, () => this.release(ended));
  }

  private release(indexes: readonly number[]): void {
    for (const index of indexes) {
      this.tickets.get(index)?.end();
      this.tickets.delete(index);
    }
  }
}
