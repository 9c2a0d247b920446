/** Makes single keys in Dure equal to those of a master, by DUMP. A live import uses it where it cannot apply a command. */

import type { KeyPiece } from '../../../rdb/items.ts';
import type { SkippedKey } from '../../load-limits.ts';
import { Loader } from '../../loader.ts';
import { type DatabaseKey, idOf } from '../database-key.ts';
import { droppedOfPiece } from '../dropped-state.ts';
import { type DumpedKey, piecesOfKeys, readDumps } from '../dump-reader.ts';
import type { DroppedState } from '../findings.ts';
import { CommandRefused, isRedirect } from '../session.ts';
import { type Master, ownsKey } from '../source.ts';
import type { Target } from '../target.ts';

export interface KeyCopier {
  /**
   * Copies the keys, and deletes those that the source no longer has or that Dure cannot hold. Returns for each key
   * the replication offset at which it was read, or -1 if the source does not permit MULTI and INFO.
   * Returns undefined if the master has handed its slots over meanwhile; the copy must then be repeated.
   */
  copy(keys: readonly DatabaseKey[]): Promise<readonly number[] | undefined>;
  /** Deletes this master's keys from one database of Dure, or from all. */
  deleteAll(database: number | undefined): Promise<void>;
}

export interface DumpCopierOptions {
  readonly master: Master;
  readonly target: Target;
  /** The databases that mirror the source. `deleteAll` leaves the others alone. */
  readonly mirrored: readonly number[];
  onSkipped(key: SkippedKey): void;
  onDropped(state: DroppedState): void;
}

export class DumpCopier implements KeyCopier {
  readonly #options: DumpCopierOptions;
  readonly #loader: Loader;
  /** Keys whose old value in Dure must be deleted, because no new one replaces it. */
  readonly #stale: DatabaseKey[] = [];

  constructor(options: DumpCopierOptions) {
    this.#options = options;
    this.#loader = new Loader(options.target.cluster, { replace: true, onSkipped: (key) => this.#skip(key) });
  }

  async copy(keys: readonly DatabaseKey[]): Promise<readonly number[] | undefined> {
    const { master } = this.#options;
    const { endpoint } = master;
    const offsets: Map<string, number> = new Map();
    try {
      for (const [database, own] of Map.groupBy(keys, ({ database }) => database)) {
        const names = [...new Set(own.map(({ key }) => key))];
        for await (const page of readDumps(master, database, names, true)) {
          for (const dumped of page) offsets.set(idOf(dumped), dumped.offset);
          await this.write(page);
        }
      }
    } catch (error) {
      if (error instanceof CommandRefused && isRedirect(error.reply)) return undefined;
      throw error;
    }
    return master.endpoint === endpoint ? keys.map((key) => offsets.get(idOf(key))!) : undefined;
  }

  /** Writes keys that have been read, and waits until Dure has acknowledged them. */
  async write(keys: readonly DumpedKey[]): Promise<void> {
    for (const items of piecesOfKeys(keys)) {
      await this.#loader.add(items.filter((item): item is KeyPiece => item.type === 'key'));
      for (const item of items) {
        if (item.type === 'key') {
          for (const state of droppedOfPiece(item)) this.#options.onDropped(state);
          continue;
        }
        this.#loader.abort(item.database, item.key);
        this.#skip(item);
      }
    }
    await this.#loader.flush();
    const now = Date.now();
    const gone = keys.filter(
      ({ dump, expireAt }) => dump === undefined || (expireAt !== 0 && expireAt <= now),
    );
    for (const [database, own] of Map.groupBy(
      [...this.#stale.splice(0), ...gone],
      ({ database }) => database,
    )) {
      await this.#options.target.delete(
        database,
        own.map(({ key }) => key),
      );
    }
  }

  async deleteAll(database: number | undefined): Promise<void> {
    const { master, target, mirrored } = this.#options;
    await target.deleteAll(
      mirrored.filter((one) => database === undefined || database === one),
      master.slots && ((key) => ownsKey(master, key)),
    );
  }

  #skip(key: SkippedKey): void {
    this.#stale.push(key);
    this.#options.onSkipped(key);
  }
}
