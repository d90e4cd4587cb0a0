import type { JsonObject } from '@atoll/core/encoding/json.js';

/** Bounds the values in one response by their approximate size in bytes. Several shards may share it. */
export class ResponseRoom {
  private isEmpty = true;
  isFull = false;

  constructor(private bytesLeft: number) {}

  /** @returns whether the value may be sent. The first one always may, so that each response makes progress. */
  take(value: JsonObject | undefined): boolean {
    if (this.isFull || this.bytesLeft === Infinity) return !this.isFull;
    const bytes = JSON.stringify(value ?? null).length;
    this.isFull = !this.isEmpty && bytes > this.bytesLeft;
    if (this.isFull) return false;
    this.isEmpty = false;
    this.bytesLeft -= bytes;
    return true;
  }
}
