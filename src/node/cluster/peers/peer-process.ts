/**
 * Keeps out the frames of a peer's earlier process.
 *
 * The node takes a frame with another boot id as proof of a restart. On direct connections the transport guarantees that.
 * With detours it does not hold: a frame can wait in an intermediate node, or in a blocked connection, until the peer has
 * restarted and been heard on the other path. The old process's acknowledgements would then count for a disk that may have
 * lost them. So once a detour is involved, another process is admitted only after it has echoed a probe that left later
 * than the current process was first heard. A node has one process at a time, so that one is the later of the two.
 */

export class PeerProcess {
  #bootId: number | undefined = undefined;
  /** The transport's guarantee covers the current process. */
  #isKnownToTransport = true;
  /** The first probe round that began after the current process was admitted. */
  #roundMin = 0;
  #provenBootId: number | undefined = undefined;

  /** Returns true if a frame is from the current process. This is the fast path of `admit`. */
  isCurrent(bootId: number, isDirect: boolean): boolean {
    if (bootId !== this.#bootId) return false;
    this.#isKnownToTransport ||= isDirect;
    return true;
  }

  /**
   * Makes another process the current one, unless it may be an earlier one. Returns true if it has.
   * @param nextRound the number of the next probe round
   */
  admit(bootId: number, isDirect: boolean, nextRound: number): boolean {
    const isLater =
      this.#bootId === undefined || bootId === this.#provenBootId || (isDirect && this.#isKnownToTransport);
    if (!isLater) return false;
    this.#bootId = bootId;
    this.#isKnownToTransport = isDirect;
    this.#roundMin = nextRound;
    this.#provenBootId = undefined;
    return true;
  }

  echoed(bootId: number, round: number): void {
    if (round >= this.#roundMin) this.#provenBootId = bootId;
  }
}
