/**
 * The timestamp offset: how far the timestamps of a cluster run ahead of the wall clock.
 *
 * Timestamps never go back, but wall clocks do. After the clocks were a day ahead and have been corrected, the cluster adds a day to the
 * wall clock whenever it issues or checks a timestamp. New writes then win over the writes of the wrong day, and timestamps keep
 * advancing in real time. Expiry times stay wall times. The offset only rises, so nodes agree on it by taking the greatest
 * (`docs/internals/clocks.md`).
 */

/** A thousand years. A timestamp has 48 bits of milliseconds, which last for 8,900. */
const timestampOffsetMaxMs: number = 1000 * 365 * 86_400_000;

export class TimestampOffset {
  /** Milliseconds; 0 in a cluster whose clocks were never set back. */
  ms = 0;
  /** The timestamp from which `ms` applies, milliseconds. */
  since = 0;

  /** Adopts a greater offset. Returns true if the offset changed. */
  raise(ms: number, since: number): boolean {
    if (ms <= this.ms || ms > timestampOffsetMaxMs) return false;
    this.ms = ms;
    this.since = since;
    return true;
  }

  /** The wall time at which a timestamp was issued, for display. One from before the last rise is returned unchanged. */
  wallOf(time: number): number {
    return time >= this.since ? time - this.ms : time;
  }
}
