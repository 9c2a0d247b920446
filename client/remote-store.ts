/** The client's `Store`: turns each operation into a command and passes it to the `CallRouter`. */

import type { RespValue } from '../src/resp/value.ts';
import type { CallOptions } from './call.ts';
import type { CallRouter } from './call-router.ts';
import { sharedDeadline } from './deadlines.ts';
import { DureError } from './errors.ts';
import type { ClientCounters } from './metrics.ts';
import {
  type BlockingCommand,
  type ConsistencyArgs,
  commandOperation,
  deleteOperation,
  getOperation,
  getVersionsOperation,
  prefixPattern,
  putOperation,
  type RawCommand,
  type RawStep,
  type RawTransactionResult,
  type RawVersions,
  type ScanPage,
  scanOperation,
  transactOperation,
  type WriteParams,
} from './operations.ts';
import type { Store } from './store.ts';

/** A node's refusal of a transaction over several slots. */
const oneSlotOnly = 'must be in one slot';

export class RemoteStore implements Store {
  readonly #router: CallRouter;

  constructor(router: CallRouter) {
    this.#router = router;
  }

  get deadlineMs(): number {
    return this.#router.deadlineMs;
  }

  get counters(): ClientCounters {
    return this.#router.counters;
  }

  isStrict(key: string): boolean {
    return this.#router.isStrict(key);
  }

  async get(
    consistency: ConsistencyArgs,
    key: string,
    options: CallOptions | undefined,
  ): Promise<Uint8Array | null> {
    const limits = sharedDeadline(options, this.deadlineMs);
    try {
      const operation = getOperation(consistency, key);
      const spread = this.#router.spreadOf(consistency, key, operation.slot);
      return await this.#router.call({ ...operation, spread, handledCode: 'WRONGTYPE' }, options);
    } catch (error) {
      if (!(error instanceof DureError) || error.code !== 'WRONGTYPE') throw error;
      // The key holds a collection, which DURE.GET returns as JSON.
      return (await this.getVersions(consistency, key, limits())).values[0] ?? null;
    }
  }

  getVersions(
    consistency: ConsistencyArgs,
    key: string,
    options: CallOptions | undefined,
  ): Promise<RawVersions> {
    const operation = getVersionsOperation(consistency, key);
    const spread = this.#router.spreadOf(consistency, key, operation.slot);
    return this.#router.call(spread === 'replicas' ? { ...operation, spread } : operation, options);
  }

  put(
    consistency: ConsistencyArgs,
    key: string,
    value: Uint8Array,
    params: WriteParams,
    options: CallOptions | undefined,
  ): Promise<void> {
    return this.#router.call(putOperation(consistency, key, value, params), options);
  }

  delete(
    consistency: ConsistencyArgs,
    key: string,
    params: Omit<WriteParams, 'ttlMs'>,
    options: CallOptions | undefined,
  ): Promise<void> {
    return this.#router.call(deleteOperation(consistency, key, params), options);
  }

  transact(
    consistency: ConsistencyArgs,
    steps: readonly RawStep[],
    isRepeatable: boolean,
    options: CallOptions | undefined,
  ): Promise<RawTransactionResult> {
    return this.#router.call(transactOperation(consistency, steps, isRepeatable), options).catch((error) => {
      // Whether keys may span slots depends on the cluster's mode, so only a node can tell.
      const isSplit = error instanceof DureError && error.message.includes(oneSlotOnly);
      throw isSplit ? new DureError('invalid', error.outcome, false, error.message) : error;
    });
  }

  execute(
    consistency: ConsistencyArgs,
    command: RawCommand,
    options: CallOptions | undefined,
  ): Promise<RespValue> {
    return this.#router.call(commandOperation(consistency, command), options);
  }

  wait(
    consistency: ConsistencyArgs,
    command: BlockingCommand,
    waitMs: number,
    signal: AbortSignal | undefined,
  ): Promise<RespValue> {
    return this.#router.wait(consistency, command, waitMs, signal);
  }

  scan(
    cursor: string,
    keyPrefix: string,
    count: number,
    options: CallOptions | undefined,
  ): Promise<ScanPage> {
    return this.#router.call(scanOperation(cursor, prefixPattern(keyPrefix), count), options);
  }
}
