/**
 * Typed Redis streams: append-only logs whose entries remain after they are read. Readers follow a stream
 * independently, or share its entries in a consumer group (`stream-group.ts`).
 */

import type { RespValue } from '../src/resp/value.ts';
import {
  type ChangeOptions,
  Collection,
  formatInteger,
  listOf,
  nameOf,
  numberOf,
  type ReadOptions,
  textOf,
  untilAborted,
} from './collection.ts';
import type { Argument } from './connection.ts';
import { invalid } from './errors.ts';
import type { FieldOf } from './hash.ts';
import { ADD_NAMES, checkOptionNames, FOLLOW_NAMES, RANGE_NAMES } from './option-names.ts';
import { type StreamEntry, StreamGroup } from './stream-group.ts';

export interface AddOptions extends ChangeOptions {
  /** Trims the oldest entries so that at most this many remain (MAXLEN). */
  readonly maxLength?: number | undefined;
}

export interface EntryRange extends ReadOptions {
  /**
   * `from` and `to` are inclusive bounds on the entry ID; a millisecond timestamp alone is accepted. Default:
   * unbounded.
   */
  readonly from?: string | undefined;
  readonly to?: string | undefined;
  /** Which entries come first. Default `oldest`. */
  readonly order?: 'oldest' | 'newest' | undefined;
  /** Maximum number of entries to return. Default: all. */
  readonly limit?: number | undefined;
}

export interface FollowOptions {
  /**
   * Starts after the entry with this ID, or at the first entry for `start`. Default: only entries added from
   * now on.
   */
  readonly after?: string | undefined;
  /** Ends the iteration. */
  readonly signal?: AbortSignal | undefined;
  readonly consistency?: ReadOptions['consistency'];
}

const pageMax = 100;

/** A handle to a Redis stream whose entries have the fields of `F`. Created by `stream`. */
export class Stream<F extends object> extends Collection<F[FieldOf<F>]> {
  protected override readonly kind = 'stream';

  async size(options?: ReadOptions): Promise<number> {
    return numberOf(await this.read(['XLEN', this.key], options));
  }

  /**
   * Appends an entry, which must have at least one field (XADD).
   * @returns the ID of the entry
   */
  async add(fields: F, options: AddOptions = {}): Promise<string> {
    checkOptionNames(options, ADD_NAMES);
    const { maxLength, ...rest } = options;
    const trim = maxLength === undefined ? [] : ['MAXLEN', formatInteger('maxLength', maxLength)];
    const pairs = Object.entries(fields).flatMap(([name, value]) => [name, this.encode(value)]);
    if (pairs.length === 0) throw invalid('an entry must have at least one field');
    return textOf(await this.change(['XADD', this.key, ...trim, '*', ...pairs], false, rest));
  }

  /** Returns the entries in a range of IDs, by default all of them (XRANGE, XREVRANGE). */
  async entries(range: EntryRange = {}): Promise<StreamEntry<F>[]> {
    checkOptionNames(range, RANGE_NAMES);
    const { from = '-', to = '+', order = 'oldest', limit, ...options } = range;
    if (order !== 'oldest' && order !== 'newest') throw invalid('order must be `oldest` or `newest`');
    const rangeArgs = order === 'oldest' ? ['XRANGE', this.key, from, to] : ['XREVRANGE', this.key, to, from];
    const count = limit === undefined ? [] : ['COUNT', formatInteger('limit', limit)];
    return this.#entriesOf(await this.read([...rangeArgs, ...count], options));
  }

  /**
   * Removes entries by ID (XDEL).
   * @returns the number of entries that existed
   */
  async deleteMany(ids: readonly string[], options?: ChangeOptions): Promise<number> {
    if (ids.length === 0) return 0;
    return numberOf(await this.change(['XDEL', this.key, ...ids], true, options));
  }

  /**
   * Yields entries as they are added, until `signal` is aborted or the loop exits (XREAD). Every caller
   * receives every entry.
   */
  async *follow(options: FollowOptions = {}): AsyncGenerator<StreamEntry<F>, void, undefined> {
    checkOptionNames(options, FOLLOW_NAMES);
    const { after, signal, consistency } = options;
    let last = after === 'start' ? '0-0' : after;
    if (last === undefined) {
      const [newest] = await this.entries({ order: 'newest', limit: 1, signal, consistency });
      last = newest?.id ?? '0-0';
    }
    const page = async (): Promise<readonly StreamEntry<F>[]> => {
      const argsFor = (ms: number): readonly Argument[] => [
        'XREAD',
        'COUNT',
        String(pageMax),
        'BLOCK',
        String(ms),
        'STREAMS',
        this.key,
        last!,
      ];
      const reply = await this.wait(
        { isWrite: false, isRepeatable: true, argsFor },
        { waitMs: Infinity, signal, consistency },
      );
      return this.#entriesRead(reply);
    };
    for await (const entries of untilAborted(signal, page)) {
      for (const entry of entries) {
        last = entry.id;
        yield entry;
      }
    }
  }

  /**
   * Returns a handle to a consumer group, in which each entry goes to one consumer. The first `consume`
   * creates the group.
   */
  group(name: string): StreamGroup<F> {
    return new StreamGroup(
      {
        key: this.key,
        read: (args, options) => this.read(args, options),
        change: (args, isIdempotent, options) => this.change(args, isIdempotent, options),
        wait: (command, options) => this.wait(command, options),
        entriesOf: (reply) => this.#entriesOf(reply),
        entriesRead: (reply) => this.#entriesRead(reply),
      },
      name,
    );
  }

  /** Parses a list of entries, as returned by XRANGE. Skips deleted entries, which have no fields. */
  #entriesOf(reply: RespValue | undefined): StreamEntry<F>[] {
    return listOf(reply).flatMap((each) => {
      const [id, flat] = listOf(each);
      if (!Array.isArray(flat)) return [];
      const pairs = Array.from({ length: flat.length / 2 }, (_, at): [string, unknown] => [
        nameOf(flat[2 * at]),
        this.decode(flat[2 * at + 1]),
      ]);
      return [{ id: textOf(id), fields: Object.fromEntries(pairs) as F }];
    });
  }

  /** Parses the reply of XREAD or XREADGROUP for one stream. */
  #entriesRead(reply: RespValue): StreamEntry<F>[] {
    const [stream] = listOf(reply);
    return stream === undefined ? [] : this.#entriesOf(listOf(stream)[1]);
  }
}
