/** The hint registry's interface to the replica, in whose storage the hints live. */

import type { ByteString } from '../../base/bytes.ts';
import type { CodedError } from '../../base/errors.ts';
import type { RowKey } from '../../rows/key.ts';
import type { Row } from '../../rows/row.ts';
import type { HintReader, HintWaiter } from '../interfaces/hints.ts';

/** The parts of the replica (`src/replica/`) that hints need: its metadata records, flush marks and rows. */
export interface HintStore {
  readonly metadata: {
    get(key: ByteString): Uint8Array | undefined;
    isInOpenBatch(key: ByteString): boolean;
    pendingKeys(): Iterable<ByteString>;
    readonly areDurable: boolean;
    put(
      key: ByteString,
      value: Uint8Array | undefined,
      waiter: HintWaiter | undefined,
      slot?: number,
    ): CodedError | undefined;
    whenDurable(key: ByteString, waiter: HintWaiter): void;
    onLost: ((lost: ReadonlyMap<ByteString, Uint8Array | undefined>) => void) | undefined;
  };
  writeMetadata(key: ByteString, value: Uint8Array, waiter: HintWaiter): void;
  readonly isFlushDurable: boolean;
  isFlushed(rowKey: RowKey, row: Row): boolean;
  merge(rowKey: RowKey, row: Row, waiter: HintWaiter | undefined): void;
  answer(rowKey: RowKey, row: Row | undefined, out: HintReader): void;
  peek(rowKey: RowKey): Row | undefined;
  isInFlight(rowKey: RowKey): boolean;
}
