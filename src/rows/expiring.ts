/** The fields of a large hash that expire one day, by when each is to be looked at: a command pays only for those that are due. */

import type { ByteString } from '../base/bytes.ts';
import { Ordered, type Spot } from '../base/ordered.ts';

interface Due {
  readonly at: number;
  readonly name: ByteString;
}

export class Expiring {
  readonly #byName: Map<ByteString, Due> = new Map();
  readonly #byTime: Ordered<Due> = new Ordered();

  /** A field is to be looked at by then, at the latest. @param at wall milliseconds */
  add(name: ByteString, at: number): void {
    const before = this.#byName.get(name);
    if (before !== undefined && before.at <= at) return;
    if (before !== undefined) this.#byTime.remove(this.#spotOf(before));
    const due = { at, name };
    this.#byName.set(name, due);
    this.#byTime.insert(this.#spotOf(due), due);
  }

  /** A field that is here may be gone, or shown with another time: it is due at once. */
  changed(name: ByteString): void {
    if (this.#byName.has(name)) this.add(name, 0);
  }

  /** The first one that is due; it stays until `delete`. */
  firstDue(wall: number): ByteString | undefined {
    const first = this.#byTime.at(0);
    return first !== undefined && first.at <= wall ? first.name : undefined;
  }

  delete(name: ByteString): void {
    this.#byTime.remove(this.#spotOf(this.#byName.get(name)!));
    this.#byName.delete(name);
  }

  #spotOf({ at, name }: Due): Spot {
    return this.#byTime.find((other) => other.at < at || (other.at === at && other.name < name));
  }
}
