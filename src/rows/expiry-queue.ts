/**
 * A priority queue of names, ordered by when each must be checked for its expiry, so that its user pays only for those that
 * are due. The names are the fields of a large hash, or row keys.
 */

import type { ByteString } from '../base/bytes.ts';
import { type ListPosition, SortedList } from '../base/sorted-list.ts';

interface Due {
  readonly at: number;
  readonly name: ByteString;
}

export class ExpiryQueue {
  readonly #byName: Map<ByteString, Due> = new Map();
  readonly #byTime: SortedList<Due> = new SortedList();

  get size(): number {
    return this.#byName.size;
  }

  /** The name that is due last. */
  get last(): Due | undefined {
    return this.#byTime.at(-1);
  }

  /** Schedules a check of the field no later than `at` (wall-clock milliseconds). */
  add(name: ByteString, at: number): void {
    const before = this.#byName.get(name);
    if (before !== undefined && before.at <= at) return;
    if (before !== undefined) this.#byTime.remove(this.#spotOf(before));
    const due = { at, name };
    this.#byName.set(name, due);
    this.#byTime.insert(this.#spotOf(due), due);
  }

  /** Makes a queued field due at once, because it may have been deleted or given another expiry. */
  changed(name: ByteString): void {
    if (this.#byName.has(name)) this.add(name, 0);
  }

  /** Returns the first field that is due. It stays queued until `delete`. */
  firstDue(wall: number): ByteString | undefined {
    const first = this.#byTime.at(0);
    return first !== undefined && first.at <= wall ? first.name : undefined;
  }

  delete(name: ByteString): void {
    this.#byTime.remove(this.#spotOf(this.#byName.get(name)!));
    this.#byName.delete(name);
  }

  #spotOf({ at, name }: Due): ListPosition {
    return this.#byTime.find((other) => other.at < at || (other.at === at && other.name < name));
  }
}
