/** The clock port: wall-clock and monotonic time, so that the simulation can control both. */

export interface Clock {
  /** Integer milliseconds since 1970. May jump in either direction. Only for timestamps and TTLs. */
  wall(): number;
  /** Milliseconds since an arbitrary origin; never decreases. For deadlines, timeouts and rates. */
  monotonic(): number;
}
