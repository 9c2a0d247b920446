/** Looks at all parts of a collection that this replica holds, some each turn. */

import type { ByteString } from '../../base/bytes.ts';
import type { CodedError } from '../../base/errors.ts';
import type { Storage } from '../../ports/storage.ts';
import type { Replica } from '../../replica/replica.ts';
import type { RowKey } from '../../rows/key.ts';
import { elementsOf } from '../../rows/parts.ts';
import type { Row } from '../../rows/row.ts';

/** Stands for one that is not durable yet. */
export const NO_ROW: Row = new Uint8Array(0);

export interface WalkOptions {
  /** Parts that are read in one turn. */
  readonly limit: number;
  readonly headsOnly: boolean;
}

/** Told of some parts by their elements, and once of the end or of an error. */
export type PartsSeen = (
  error: CodedError | undefined,
  entries: readonly [ByteString, Row][] | undefined,
) => void;

export class PartWalk {
  readonly #replica: () => Replica;
  readonly #storage: Storage;
  readonly #wake: () => void;
  #nextTurn: (() => void)[] = [];

  /** @param wake asks for the end of the turn */
  constructor(replica: () => Replica, storage: Storage, wake: () => void) {
    this.#replica = replica;
    this.#storage = storage;
    this.#wake = wake;
  }

  walk(rowKey: RowKey, allSeries: readonly ByteString[], options: WalkOptions, next: PartsSeen): void {
    const [series, ...others] = allSeries;
    if (series === undefined) {
      next(undefined, undefined);
      return;
    }
    const { limit, headsOnly } = options;
    const [first, end] = elementsOf(series);
    const page = (from: RowKey): void => {
      this.#storage.range({ from, to: rowKey + end, limit, headsOnly }, (error, entries) => {
        if (error !== undefined) {
          // Storage may fail at once, and who began the walk is not waiting for its end yet.
          this.later(() => next(error, undefined));
          return;
        }
        next(
          undefined,
          entries.map(({ key, value }) => [key.slice(rowKey.length), value]),
        );
        this.later(() => {
          if (entries.length === limit) page(`${entries.at(-1)!.key}\0`);
          else {
            // What is not handed to storage yet.
            const own = this.#replica().pendingRows(rowKey + series);
            next(
              undefined,
              own.map(([key, row]) => [key.slice(rowKey.length), headsOnly ? NO_ROW : row]),
            );
            this.walk(rowKey, others, options, next);
          }
        });
      });
    };
    page(rowKey + first);
  }

  /** Goes on in the next turn, so that others get theirs. */
  later(step: () => void): void {
    this.#nextTurn.push(step);
    this.#wake();
  }

  endTurn(): void {
    if (this.#nextTurn.length === 0) return;
    const steps = this.#nextTurn;
    this.#nextTurn = [];
    for (const step of steps) step();
  }
}
