/**
 * The options KEEPREF, DELREF and ACKED, which say how a deletion treats the consumer groups that still refer to
 * an entry. A consumer group refers to the entries that it has not delivered yet, and to its pending entries.
 */

import type { ByteString } from '../../base/bytes.ts';
import {
  type Entry,
  type Group,
  ID_MAX,
  isDelivered,
  type Stream,
  type StreamId,
} from '../../rows/stream.ts';
import { isWord } from '../arguments.ts';

const referenceOptions = ['KEEPREF', 'DELREF', 'ACKED'] as const;

export type ReferenceOption = (typeof referenceOptions)[number];

export function referenceOptionOf(arg: Uint8Array): ReferenceOption | undefined {
  return referenceOptions.find((option) => isWord(arg, option));
}

/** Applies an option to the entries that one command deletes. The consumer groups must not advance meanwhile. */
export class References {
  readonly #stream: Stream;
  readonly #option: ReferenceOption;
  /** Empty under KEEPREF, which ignores the consumer groups. */
  readonly #groups: Map<ByteString, Required<Group>> = new Map();
  #lastIdMin: StreamId = ID_MAX;

  constructor(stream: Stream, option: ReferenceOption) {
    this.#stream = stream;
    this.#option = option;
    if (option === 'KEEPREF') return;
    for (const name of stream.groups()) {
      const group = stream.group(name)!;
      this.#groups.set(name, group);
      if (group.lastId < this.#lastIdMin) this.#lastIdMin = group.lastId;
    }
  }

  /** Returns true if ACKED keeps every entry from this ID on, because a consumer group has not reached it. */
  keepsAllFrom(id: StreamId): boolean {
    return this.#option === 'ACKED' && id > this.#lastIdMin;
  }

  /** Returns true if ACKED keeps the entries with this ID, because it is pending in a consumer group. */
  keepsPending(id: StreamId): boolean {
    if (this.#option !== 'ACKED') return false;
    for (const name of this.#groups.keys()) if (this.#stream.isPending(name, id)) return true;
    return false;
  }

  /**
   * Returns false if ACKED keeps an entry. Under DELREF, removes its ID from every consumer group's pending
   * entries.
   *
   * After a network partition, an entry may lie below a consumer group's last ID although the consumer group has not delivered it.
   * ACKED keeps such an entry too; otherwise no consumer would ever receive it.
   * @param entry undefined if the stream has no entry with the ID
   */
  release(id: StreamId, entry: Entry | undefined): boolean {
    if (this.keepsAllFrom(id) || this.keepsPending(id)) return false;
    for (const [name, { progress }] of this.#groups) {
      if (this.#option === 'DELREF') this.#stream.acknowledge(name, id);
      else if (entry !== undefined && !isDelivered(progress, entry)) return false;
    }
    return true;
  }
}
