/** Tracks callbacks, each of which must be called exactly once. */

import assert from 'node:assert/strict';
import type { CodedError } from '../../src/base/errors.ts';
import type { UpdateReply, WriteProgress } from '../../src/node/api/api.ts';

/** The callback of a request, and its result. */
export interface Call<T> {
  readonly done: T;
  readonly isDone: boolean;
  /** Its position among the completed calls, from 1. */
  readonly order: number;
  readonly error: CodedError | undefined;
  /** The callback's second argument: a row, a page, a count or a write's progress. */
  readonly value: unknown;
  readonly progress: WriteProgress | undefined;
  readonly reply: UpdateReply;
}

class WatchedCall {
  readonly name: string;
  times = 0;
  order = 0;
  error: CodedError | undefined = undefined;
  value: unknown = undefined;
  progress: WriteProgress | undefined = undefined;
  readonly done: (error?: CodedError, value?: unknown, progress?: unknown) => void;

  constructor(name: string, nextOrder: () => number, then?: () => void) {
    this.name = name;
    this.done = (error, value, progress) => {
      this.times++;
      assert.equal(this.times, 1, `${name}: done was called ${this.times} times`);
      this.order = nextOrder();
      this.error = error;
      this.value = value;
      this.progress = (progress ?? value) as WriteProgress | undefined;
      then?.();
    };
  }

  get isDone(): boolean {
    return this.times > 0;
  }

  get reply(): UpdateReply {
    return this.value as UpdateReply;
  }
}

export class WatchedCalls {
  readonly #calls: WatchedCall[] = [];
  #orders = 0;

  /** Returns a callback that must be called exactly once, unless it is abandoned. */
  call<T>(name: string, then?: () => void): Call<T> {
    const call = new WatchedCall(name, () => ++this.#orders, then);
    this.#calls.push(call);
    return call as unknown as Call<T>;
  }

  /** Stops expecting the callbacks of a killed node. */
  abandon(...calls: readonly Call<unknown>[]): void {
    for (const call of calls) {
      const at = this.#calls.indexOf(call as unknown as WatchedCall);
      if (at >= 0) this.#calls.splice(at, 1);
    }
  }

  finish(): void {
    const open = this.#calls.filter((call) => call.times !== 1).map(({ name }) => name);
    assert.deepEqual(open, [], 'every call was answered exactly once');
  }
}
