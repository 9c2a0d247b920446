/**
 * Which clients of this node may keep a value of which keys, in bounded memory: the oldest keys make room for new ones.
 */

import type { ByteString } from '../../base/bytes.ts';
import type { CachingClient } from '../api/tracking.ts';

/** A client in the table. It leaves by `client` alone: its keys go when they change, or as the oldest. */
export interface Holder {
  client: CachingClient | undefined;
}

interface TrackedKey {
  holders: Holder | Set<Holder>;
  /** When its value expires, in spans since 1970; 0 never. */
  span: number;
}

/** What a key and each further holder take beside the name, bytes. Estimated. */
const keyBytes = 160;
const holderBytes = 40;

/** Times of expiry are told apart by so many milliseconds. */
const spanMs = 100;

export class TrackedKeys {
  readonly #keys: Map<ByteString, TrackedKey> = new Map();
  /** Meets each key once, the oldest first: a new iterator would have to pass by all that were deleted. */
  #oldest: IterableIterator<ByteString> = this.#keys.keys();
  /** Keys whose value expires, by the span in which it does. */
  readonly #expiring: Map<number, Set<ByteString>> = new Map();
  /** Of the spans before this one nothing is left. */
  #span = 0;
  /** Holders of all keys, added up. */
  items = 0;
  /** Memory that it takes, about. */
  bytes = 0;

  get size(): number {
    return this.#keys.size;
  }

  add(key: ByteString, holder: Holder): void {
    const known = this.#keys.get(key);
    if (known === undefined) {
      this.#keys.set(key, { holders: holder, span: 0 });
      this.bytes += key.length + keyBytes;
    } else {
      const { holders } = known;
      if (holders === holder || (holders instanceof Set && holders.has(holder))) return;
      if (holders instanceof Set) holders.add(holder);
      else known.holders = new Set([holders, holder]);
      this.bytes += holderBytes;
    }
    this.items++;
  }

  /** Takes a key out. @returns who may keep a value of it */
  take(key: ByteString): Iterable<Holder> {
    const known = this.#keys.get(key);
    if (known === undefined) return [];
    const { holders, span } = known;
    this.#keys.delete(key);
    this.#lasts(key, span);
    const count = holders instanceof Set ? holders.size : 1;
    this.items -= count;
    this.bytes -= key.length + keyBytes + (count - 1) * holderBytes;
    return holders instanceof Set ? holders : [holders];
  }

  /** The key that is there longest. It is to be taken out. */
  oldest(): ByteString | undefined {
    let next = this.#oldest.next();
    if (next.done === true) {
      this.#oldest = this.#keys.keys();
      next = this.#oldest.next();
    }
    return next.done === true ? undefined : next.value;
  }

  /** A value of the key was read that expires at this wall time, milliseconds. */
  expires(key: ByteString, at: number): void {
    const known = this.#keys.get(key);
    const span = Math.max(Math.floor(at / spanMs), this.#span);
    if (known === undefined || known.span === span) return;
    this.#lasts(key, known.span);
    known.span = span;
    const keys = this.#expiring.get(span);
    if (keys === undefined) this.#expiring.set(span, new Set([key]));
    else keys.add(key);
  }

  #lasts(key: ByteString, span: number): void {
    const keys = span === 0 ? undefined : this.#expiring.get(span);
    if (keys?.delete(key) === true && keys.size === 0) this.#expiring.delete(span);
  }

  /** The keys whose value has expired by now. They are to be taken out. */
  expired(wall: number): readonly ByteString[] {
    const end = Math.floor(wall / spanMs);
    const begin = this.#span;
    this.#span = end;
    if (end <= begin || this.#expiring.size === 0) return [];
    const keys: ByteString[] = [];
    if (end - begin <= this.#expiring.size) {
      for (let span = begin; span < end; span++)
        for (const key of this.#expiring.get(span) ?? []) keys.push(key);
    } else {
      for (const [span, expiring] of this.#expiring)
        if (span < end) for (const key of expiring) keys.push(key);
    }
    return keys;
  }

  clear(): void {
    this.#keys.clear();
    this.#oldest = this.#keys.keys();
    this.#expiring.clear();
    this.items = 0;
    this.bytes = 0;
  }
}
