/**
 * `hintsClosedUpTo`: the time up to which this node holds no full hint and takes none, kept across starts.
 *
 * The other members drop tombstones of before that time on this node's word, so the word must also bind the node after
 * a restart: it is durable before it is sent.
 *
 * So there are two times. Hints from before the *closed* one are refused from the moment its note is in the write
 * batch; the *told* one is what the other members hear: it is durable, and was true of the hints on disk when it became
 * so. The closed one is never below the told one, in this run or the next. To spare the disk both move in steps.
 */

import type { ByteString } from '../../base/bytes.ts';
import { readU48, writeU48 } from '../../base/bytes.ts';
import type { CodedError } from '../../base/errors.ts';
import { sealed, unsealed } from '../../base/sealed-note.ts';
import type { Storage } from '../../ports/storage.ts';
import { META_PREFIX } from '../../rows/key.ts';

/** Lies outside of the stretch of the hints themselves. */
export const hintsClosedKey: ByteString = `${META_PREFIX}no-hints-before`;

const noteBytes = 6;

/** A step is this share of the margin: so much later are hints closed than they could be. */
const stepShare = 1 / 8;

/** What closing hints needs of its node. */
export interface HintsClosedNeeds {
  /** Stores a note with the next batch. */
  readonly note: (
    key: ByteString,
    value: Uint8Array,
    waiter: { stored(error: CodedError | undefined): void },
  ) => void;
  /** Time at or before which no full hint is held, milliseconds; -Infinity while that is not known. */
  readonly emptyTo: () => number;
  /** Whether no change of any hint waits to become durable. */
  readonly isSettled: () => boolean;
}

export class HintsClosed {
  readonly #needs: HintsClosedNeeds;
  readonly #stepMs: number;
  #closed = 0;
  /** What of the closed line is durable. */
  #durable = 0;
  #told = 0;
  #laying = false;

  /**
   * @param marginMs how far behind the clock hints are closed, milliseconds
   */
  constructor(needs: HintsClosedNeeds, marginMs: number) {
    this.#needs = needs;
    this.#stepMs = marginMs * stepShare;
  }

  /**
   * Reads what an earlier run may have told.
   * @returns false if the note of it fails its checksum, and says nothing
   * @throws CodedError when storage cannot say
   */
  open(storage: Storage): boolean {
    const note = storage.get(hintsClosedKey);
    if (note === undefined) return true;
    const body = unsealed(note, noteBytes);
    if (body === undefined) return false;
    this.#closed = readU48(body, 0);
    this.#durable = this.#closed;
    return true;
  }

  /** Milliseconds: no full hint stamped at or before this is held, and none will ever be accepted. */
  get told(): number {
    // After a start, or when a batch that was refused brought an older hint back for a while.
    if (this.#told < this.#durable && this.#needs.isSettled() && this.#needs.emptyTo() >= this.#durable)
      this.#told = this.#durable;
    return this.#told;
  }

  /** Milliseconds: hints stamped at or before this are refused. */
  get closed(): number {
    return this.#closed;
  }

  /** Closes the time up to `time`, milliseconds, if that is a step further; `told` follows when it is durable. */
  raise(time: number): void {
    const to = Math.floor(Math.min(time, this.#needs.emptyTo()));
    if (this.#laying || to <= this.#closed || to - this.#closed < this.#stepMs) return;
    this.#closed = to;
    this.#laying = true;
    const body = new Uint8Array(noteBytes);
    writeU48(body, 0, to);
    this.#needs.note(hintsClosedKey, sealed(body), {
      stored: (error) => {
        this.#laying = false;
        if (error !== undefined) return;
        this.#durable = to;
        // All that was laid down before the note is settled now: was an older hint brought back by that?
        if (this.#needs.emptyTo() >= to) this.#told = to;
      },
    });
  }
}
