/**
 * Request ids (`DURE.ONCE`), with which the cluster executes a write at most once however often it is sent.
 *
 * An id carries one request at a time, and the request's time orders its uses. The cluster keeps one row for
 * each id in each slot. Ids are therefore numbered by slot and reused, so that the number of rows follows the
 * client's concurrency and not its throughput.
 */

import type { ErrorReply } from '../src/resp/value.ts';
import type { Argument } from './connection.ts';

export interface RequestId {
  readonly slot: number;
  readonly index: number;
  readonly name: string;
  /** Unix microseconds, in decimal. */
  readonly time: string;
}

interface SlotIndexes {
  /** Indexes below this number are in use or in `free`. */
  count: number;
  readonly free: number[];
}

/** After the clock is set back by more than this, the client takes a new name and follows the clock again. */
const aheadMicrosecondsMax = 10_000_000;

function randomName(): string {
  return btoa(String.fromCharCode(...crypto.getRandomValues(new Uint8Array(12))));
}

export class RequestIds {
  readonly #suspensionMs: number;
  /** Only slots with a request in flight. */
  readonly #slots: Map<number, SlotIndexes> = new Map();
  #name = randomName();
  #time = 0;
  /** Monotonic milliseconds; 0 if ids are not suspended. */
  #suspendedUntil = 0;

  /** @param suspensionMs how long writes are sent without ids after the cluster has rejected one */
  constructor(suspensionMs: number) {
    this.#suspensionMs = suspensionMs;
  }

  /** Returns an id for a write to the slot, or undefined while ids are suspended. */
  acquire(slot: number): RequestId | undefined {
    if (this.#suspendedUntil > 0) {
      if (performance.now() < this.#suspendedUntil) return undefined;
      this.#suspendedUntil = 0;
    }
    const wall = Date.now() * 1000;
    if (this.#time > wall + aheadMicrosecondsMax) {
      this.#name = randomName();
      this.#time = 0;
    }
    this.#time = Math.max(this.#time + 1, wall);
    let indexes = this.#slots.get(slot);
    if (indexes === undefined) {
      indexes = { count: 0, free: [] };
      this.#slots.set(slot, indexes);
    }
    const index = indexes.free.pop() ?? indexes.count++;
    return { slot, index, name: `${this.#name}${index}`, time: String(this.#time) };
  }

  /** Frees the id. The request must not be sent again. */
  release({ slot, index }: RequestId): void {
    const indexes = this.#slots.get(slot)!;
    if (indexes.free.push(index) === indexes.count) this.#slots.delete(slot);
  }

  suspend(): void {
    this.#suspendedUntil = performance.now() + this.#suspensionMs;
  }
}

/** @param isRetry an earlier attempt may have been executed */
export function withRequestId(
  id: RequestId | undefined,
  isRetry: boolean,
  args: readonly Argument[],
): readonly Argument[] {
  return id === undefined ? args : ['DURE.ONCE', id.name, id.time, isRetry ? 'RETRY' : 'FIRST', ...args];
}

/**
 * Returns true if an attempt was not executed, and might have been without its id. A node with full storage
 * cannot record the reply, but may still delete.
 */
export function isIdRejection({ code, text }: Pick<ErrorReply, 'code' | 'text'>): boolean {
  if (code === 'NOID') return text.endsWith('this attempt was not executed');
  return code === 'OOM' && text.includes('nothing was written');
}
