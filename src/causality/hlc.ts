/**
 * A hybrid logical clock (Kulkarni, Demirbas et al. 2014): follows wall time, but never goes back or repeats,
 * so that events can be ordered across nodes with small clock skew.
 *
 * A reading is a 48-bit time in milliseconds and a 16-bit logical counter; a timestamp adds a 48-bit actor id
 * to break ties. If the counter overflows, the time advances by one millisecond.
 */

const logicalMax = 0xffff;

/** A time and a logical counter, without the actor. */
export interface HlcReading {
  readonly time: number;
  readonly logical: number;
}

export class Hlc {
  /** Highest time issued or observed, milliseconds. */
  time = 0;
  /** Counter within `time`. */
  logical = 0;

  /** Returns a reading above all those issued or observed so far, and not behind `wall`. */
  next(wall: number): HlcReading {
    if (wall > this.time) {
      this.time = wall;
      this.logical = 0;
    } else if (this.logical < logicalMax) {
      this.logical++;
    } else {
      this.time++;
      this.logical = 0;
    }
    return { time: this.time, logical: this.logical };
  }

  /** Observes a remote reading, so that `next` exceeds it. */
  observe(time: number, logical: number): void {
    if (time > this.time) {
      this.time = time;
      this.logical = logical;
    } else if (time === this.time && logical > this.logical) {
      this.logical = logical;
    }
  }
}

/** Orders clock readings, the earlier first. */
export function compareReadings(a: HlcReading, b: HlcReading): number {
  return a.time - b.time || a.logical - b.logical;
}
