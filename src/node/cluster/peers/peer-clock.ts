/**
 * Measures a peer's wall clock and the uncertainty of the measurement.
 *
 * The peer reads its clock between the ping and the reply, so the reading is accurate to half the round-trip
 * time, however asymmetric the delays (Cristian 1989). A slow reply is less precise, but still exposes a
 * clock that is minutes off.
 *
 * Only one heartbeat is timed at a time, so that replies slower than the heartbeat interval also count. A
 * reply to a later heartbeat means that the timed reply was lost, as happens to the first one while the
 * peer's connection is not yet open. The most precise sample is kept for a while, but a contradicting one
 * replaces it immediately, since the peer's clock must have been set. Samples are relative to the local
 * monotonic clock, so `offsetMs` reflects a local wall-clock step immediately.
 */

/** Timeout for the timed heartbeat, in milliseconds. */
const replyTimeoutMs = 5000;

/** How long a precise sample is preferred to newer, less precise ones, in milliseconds. */
const preciseSampleMs = 5000;

export class PeerClock {
  /** The peer's clock at local monotonic time 0, in milliseconds. */
  #baseMs = 0;
  /** The error bound of the sample, in milliseconds. */
  uncertaintyMs: number = Number.POSITIVE_INFINITY;
  /** Monotonic time of the current sample. */
  knownAt: number = Number.NEGATIVE_INFINITY;
  /** The shortest round trip on the current connection, which excludes queueing. Milliseconds. */
  roundTripMinMs: number | undefined = undefined;
  #timed = 0;
  #timedAt: number = Number.NEGATIVE_INFINITY;
  #waiting = false;

  /** Records that a heartbeat was sent. @param now monotonic milliseconds */
  pingSent(sequence: number, now: number): void {
    if (this.#waiting && now - this.#timedAt < replyTimeoutMs) return;
    this.#waiting = true;
    this.#timed = sequence;
    this.#timedAt = now;
  }

  /** Abandons the timed heartbeat because the connection broke. */
  connectionLost(): void {
    this.#waiting = false;
    this.roundTripMinMs = undefined;
  }

  /**
   * Records a heartbeat reply.
   * @param peerWall the peer's wall clock, in milliseconds
   */
  pongReceived(sequence: number, peerWall: number, now: number): void {
    if (!this.#waiting || !isSameOrLater(sequence, this.#timed)) return;
    this.#waiting = false;
    if (sequence !== this.#timed) return;
    const roundTripMs = Math.max(0, now - this.#timedAt);
    this.roundTripMinMs = Math.min(this.roundTripMinMs ?? roundTripMs, roundTripMs);
    const uncertaintyMs = roundTripMs / 2;
    const baseMs = peerWall + uncertaintyMs - now;
    const contradicts = Math.abs(baseMs - this.#baseMs) > uncertaintyMs + this.uncertaintyMs;
    const isBetter = uncertaintyMs <= this.uncertaintyMs || now - this.knownAt > preciseSampleMs;
    if (!isBetter && !contradicts) return;
    this.#baseMs = baseMs;
    this.uncertaintyMs = uncertaintyMs;
    this.knownAt = now;
  }

  /** True once there is a sample. */
  get isKnown(): boolean {
    return this.knownAt > Number.NEGATIVE_INFINITY;
  }

  /**
   * Returns its clock minus ours, within `uncertaintyMs`. @param now monotonic time @param wall the local
   * wall clock
   */
  offsetMs(now: number, wall: number): number {
    return this.#baseMs + now - wall;
  }

  /** Returns true if the offset exceeds `limitMs` despite the uncertainty. */
  isCertainlySkewed(limitMs: number, now: number, wall: number): boolean {
    return this.isKnown && Math.abs(this.offsetMs(now, wall)) - this.uncertaintyMs > limitMs;
  }

  /** Returns true if the offset is within `limitMs` despite the uncertainty. */
  isCertainlyInSync(limitMs: number, now: number, wall: number): boolean {
    return this.isKnown && Math.abs(this.offsetMs(now, wall)) + this.uncertaintyMs <= limitMs;
  }
}

/** Compares 32-bit sequence numbers, which wrap around. */
function isSameOrLater(sequence: number, timed: number): boolean {
  return (sequence - timed) >>> 0 < 0x8000_0000;
}
