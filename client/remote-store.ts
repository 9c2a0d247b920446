/** The client's `Store`: turns each operation into a command and passes it to the `Dispatcher`. */

import type { RespValue } from '../src/resp/value.ts';
import type { CallOptions } from './call.ts';
import type { Engine } from './engine.ts';
import { DureError } from './errors.ts';
import type { Tally } from './metrics.ts';
import {
  commandOperation,
  deleteOperation,
  getOperation,
  getVersionsOperation,
  type Prefix,
  prefixPattern,
  putOperation,
  type RawCommand,
  type RawStep,
  type RawTransacted,
  type RawVersions,
  type ScanPage,
  scanOperation,
  transactOperation,
  type WaitingCommand,
  type WriteWords,
} from './operations.ts';
import type { Store } from './store.ts';
import { shared } from './within.ts';

export class RemoteStore implements Store {
  readonly #engine: Engine;

  constructor(engine: Engine) {
    this.#engine = engine;
  }

  get deadlineMs(): number {
    return this.#engine.deadlineMs;
  }

  get isOneSlot(): boolean {
    return this.#engine.isOneSlot;
  }

  get tally(): Tally {
    return this.#engine.tally;
  }

  isStrict(key: string): boolean {
    return this.#engine.isStrict(key);
  }

  async get(prefix: Prefix, key: string, options: CallOptions | undefined): Promise<Uint8Array | null> {
    const limits = shared(options, this.deadlineMs);
    try {
      return await this.#engine.call(getOperation(prefix, key), options);
    } catch (error) {
      if (!(error instanceof DureError) || error.code !== 'WRONGTYPE') throw error;
      // The key holds a collection, which DURE.GET returns as JSON.
      return (await this.getVersions(prefix, key, limits())).values[0] ?? null;
    }
  }

  getVersions(prefix: Prefix, key: string, options: CallOptions | undefined): Promise<RawVersions> {
    return this.#engine.call(getVersionsOperation(prefix, key), options);
  }

  put(
    prefix: Prefix,
    key: string,
    value: Uint8Array,
    words: WriteWords,
    options: CallOptions | undefined,
  ): Promise<void> {
    return this.#engine.call(putOperation(prefix, key, value, words), options);
  }

  delete(
    prefix: Prefix,
    key: string,
    words: Omit<WriteWords, 'ttlMs'>,
    options: CallOptions | undefined,
  ): Promise<void> {
    return this.#engine.call(deleteOperation(prefix, key, words), options);
  }

  transact(
    prefix: Prefix,
    steps: readonly RawStep[],
    isRepeatable: boolean,
    options: CallOptions | undefined,
  ): Promise<RawTransacted> {
    return this.#engine.call(transactOperation(prefix, steps, isRepeatable), options);
  }

  ask(prefix: Prefix, command: RawCommand, options: CallOptions | undefined): Promise<RespValue> {
    return this.#engine.call(commandOperation(prefix, command), options);
  }

  wait(
    prefix: Prefix,
    command: WaitingCommand,
    waitMs: number,
    signal: AbortSignal | undefined,
  ): Promise<RespValue> {
    return this.#engine.wait(prefix, command, waitMs, signal);
  }

  scan(
    cursor: string,
    keyPrefix: string,
    count: number,
    options: CallOptions | undefined,
  ): Promise<ScanPage> {
    return this.#engine.call(scanOperation(cursor, prefixPattern(keyPrefix), count), options);
  }
}
