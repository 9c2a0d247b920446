/** Reads the change feed: every committed write of the covered keys, once and in order. See docs/coding/change-feed.md. */

import { byteString, bytesOf } from '../src/base/bytes.ts';
import type { RespValue } from '../src/resp/value.ts';
import { databaseOf, keyInDatabase } from '../src/ring/databases.ts';
import type { CallOptions } from './call.ts';
import { listOf, nameOf, numberOf, textOf, untilAborted } from './collection.ts';
import { invalid } from './errors.ts';
import { CALL_NAMES, CHANGES_NAMES, checkOptionNames } from './option-names.ts';
import type { Store } from './store.ts';

/** A Redis command on at most one key, with a fixed effect. */
export interface ChangeCommand {
  readonly db: number;
  /** In upper case, such as `SET`. */
  readonly name: string;
  /** Decoded as UTF-8, or else as one character per byte. Undefined for `FLUSHDB` and `FLUSHALL`. */
  readonly key: string | undefined;
  /** All arguments after the name, including the key. */
  readonly args: readonly Uint8Array[];
}

/** The effects of one command, transaction or script. */
export interface ChangeRecord {
  /** Pass it as `after` to continue with the next record, at any node. */
  readonly id: string;
  /** In Unix milliseconds. */
  readonly time: number;
  /** Empty if the record only advances the id; see `idleMs`. */
  readonly commands: readonly ChangeCommand[];
}

export interface FollowChangesOptions {
  /** The id of a record, a result of `cursor`, `oldest` or `latest`. Default `latest`, as of the first iteration. */
  readonly after?: string | undefined;
  /** Ends the iteration. */
  readonly signal?: AbortSignal | undefined;
  /**
   * After this many milliseconds without a record, one without commands is yielded, so that an id that you have stored does not
   * expire. Default 60,000.
   */
  readonly idleMs?: number | undefined;
}

export interface FeedInfo {
  /** The oldest valid cursor, or undefined while the feed starts. */
  readonly floor: string | undefined;
  readonly retentionMs: number;
  /** The limit on the feed's size on each node. */
  readonly bytesMax: number;
  /** Empty if the feed has all keys. */
  readonly prefixes: readonly string[];
  /** The prefixes whose policies keep their writes out of the feed. */
  readonly uncovered: readonly { readonly db: number; readonly prefix: string }[];
}

function commandOf(reply: RespValue): ChangeCommand {
  const [db, word, ...views] = listOf(reply);
  const name = textOf(word);
  const args = views.map((view) => new Uint8Array(view as Uint8Array));
  const key = args[name === 'XGROUP' ? 1 : 0];
  return { db: numberOf(db), name, key: key && nameOf(key), args };
}

function recordOf(reply: RespValue): ChangeRecord {
  const [id, time, commands] = listOf(reply);
  return { id: textOf(id), time: numberOf(time), commands: listOf(commands).map(commandOf) };
}

/** The change feed of the cluster, for all databases. It shows only the keys that the user may read. */
export class ChangeFeed {
  readonly #store: Store;
  /** Any node serves the feed. Calls are routed by key, so a random one spreads the readers over the nodes. */
  readonly #routingKey = String(Math.random());

  /** Use `client.changes`. */
  constructor(store: Store) {
    this.#store = store;
  }

  #execute(args: readonly string[], options: CallOptions | undefined): Promise<RespValue> {
    checkOptionNames(options, CALL_NAMES);
    const command = { key: this.#routingKey, isWrite: false, isRepeatable: true };
    return this.#store.execute([], { ...command, args: ['DURE.CHANGES', ...args] }, options);
  }

  /** Describes the feed. Returns undefined if it is off. */
  async info(options?: CallOptions): Promise<FeedInfo | undefined> {
    const reply = await this.#execute(['INFO'], options);
    if (reply === null) return undefined;
    const fields = new Map(
      listOf(reply)
        .map(listOf)
        .map(([name, value]) => [textOf(name), value]),
    );
    const floor = fields.get('floor');
    return {
      floor: floor === null ? undefined : textOf(floor),
      retentionMs: numberOf(fields.get('retention-ms')),
      bytesMax: numberOf(fields.get('max-bytes')),
      prefixes: listOf(fields.get('prefixes')).map(nameOf),
      uncovered: listOf(fields.get('uncovered')).map((each) => {
        const stored = byteString(each as Uint8Array);
        return { db: databaseOf(stored), prefix: nameOf(bytesOf(keyInDatabase(stored))) };
      }),
    };
  }

  /**
   * Returns a cursor that follows every write that has been acknowledged, and precedes every write that begins later.
   * @throws DureError `FEEDOFF`
   */
  async cursor(options?: CallOptions): Promise<string> {
    return textOf(listOf(await this.#execute(['READ', 'LATEST'], options))[0]);
  }

  /**
   * Yields the records in order, until `signal` is aborted or the loop exits. If a node fails, it continues at another one, with no
   * record lost or repeated, and it waits for as long as none can serve it.
   *
   * ```ts
   * for await (const { id, commands } of client.changes.follow({ after: savedId })) apply(commands, id);
   * ```
   *
   * @throws DureError `CURSOREXPIRED` if records that it has yet to yield have been dropped; `FEEDOFF`; `NOPERM`
   */
  async *follow(options: FollowChangesOptions = {}): AsyncGenerator<ChangeRecord, void, undefined> {
    checkOptionNames(options, CHANGES_NAMES);
    const { after = 'latest', signal, idleMs = 60_000 } = options;
    if (typeof after !== 'string') throw invalid('after must be an id, `oldest` or `latest`');
    if (!(idleMs > 0)) throw invalid('idleMs must be a positive number');
    let cursor = after;
    let yieldedAt = performance.now();
    const page = async (): Promise<readonly ChangeRecord[]> => {
      // A wait at `latest` would skip records if it had to be repeated, so the first read only takes the cursor.
      const argsFor = (ms: number): readonly string[] => {
        const block = cursor === 'latest' ? [] : ['BLOCK', String(Math.ceil(Math.min(ms, idleMs)))];
        return ['DURE.CHANGES', 'READ', cursor, ...block];
      };
      const command = { key: this.#routingKey, isWrite: false, isRepeatable: true, argsFor };
      const [next, records] = listOf(await this.#store.wait([], command, Infinity, signal));
      cursor = textOf(next);
      return listOf(records).map(recordOf);
    };
    for await (const records of untilAborted(signal, page)) {
      if (records.length === 0 && performance.now() - yieldedAt < idleMs) continue;
      const progress = { id: cursor, time: Number.parseInt(cursor, 10), commands: [] };
      for (const record of records.length === 0 ? [progress] : records) {
        if (signal?.aborted === true) return;
        yield record;
      }
      yieldedAt = performance.now();
    }
  }
}
