/** A hint registry on a real replica, whose storage completes writes at once. */

import { HintRegistry } from '../../../../../src/node/leaderless/handoff/hint-registry.ts';
import { LOG_SILENT } from '../../../../../src/ports/log.ts';
import { Replica } from '../../../../../src/replica/replica.ts';
import { rowKeyOf } from '../../../../../src/rows/key.ts';
import { encodeRow, KIND_STRING, type Row } from '../../../../../src/rows/row.ts';
import { ManualStorage } from '../../../../support/manual-storage.ts';

export const WALL_MS = 1_700_000_000_000;

export class HintFixture {
  readonly storage: ManualStorage;
  readonly replica: Replica;
  readonly registry: HintRegistry;
  /** The result of each `accept`, in order: an error code, or `ok` once the hint is durable. */
  readonly answers: string[] = [];
  #counter = 0;

  /** The names of the logged events. */
  readonly events: string[] = [];

  constructor(bytesMax = 1_000_000, storage: ManualStorage = new ManualStorage(true)) {
    this.storage = storage;
    this.replica = new Replica({
      storage: this.storage,
      durability: 'always',
      log: LOG_SILENT,
      wake: () => {},
      commitMetadata: () => undefined,
    });
    this.replica.start();
    this.registry = new HintRegistry({
      storage: this.storage,
      replica: this.replica,
      log: { write: (_level, event) => void this.events.push(event) },
      bytesMax,
      marginMs: 10_000,
    });
    this.registry.open();
    this.registry.load();
  }

  /** Returns a new fixture on the stored data. */
  restart(): HintFixture {
    return new HintFixture(1_000_000, new ManualStorage(true, new Map(this.storage.entries)));
  }

  row(key: string, time: number, valueBytes = 10): Row {
    const timestamp = { time, logical: 0, actor: 7, counter: ++this.#counter };
    return encodeRow(
      rowKeyOf(key),
      { kind: KIND_STRING, value: new Uint8Array(valueBytes), expireAt: 0 },
      timestamp,
    );
  }

  accept(target: string, key: string, row: Row): void {
    this.registry.accept(target, rowKeyOf(key), row, {
      stored: (error) => this.answers.push(error?.code ?? 'ok'),
    });
    this.replica.commit();
  }

  /** Raises the watermark as far as possible, and returns the time that is announced once that is durable. */
  raise(wall: number): number {
    this.registry.raiseWatermark(wall);
    this.replica.commit();
    return this.registry.hintsClosedUpTo;
  }

  /** Stores a row in the node's own replica. */
  hold(key: string, row: Row): void {
    this.replica.merge(rowKeyOf(key), row, undefined);
    this.replica.commit();
  }

  /** Returns the time of the row that the registry serves for a key, 0 if there is none, or an error code. */
  read(key: string): number | string {
    let read: number | string = 'no reply';
    this.registry.read(rowKeyOf(key), [], {
      local: (error, timestamp) => {
        read =
          error?.code ??
          new DataView(timestamp.buffer, timestamp.byteOffset).getUint32(0) * 65536 +
            ((timestamp[4]! << 8) | timestamp[5]!);
      },
    });
    return read;
  }
}
