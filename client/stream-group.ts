/**
 * Stream consumer groups. Each entry is delivered to one consumer and stays pending until it is acknowledged.
 * If the consumer dies or a reply is lost, another consumer claims the entry.
 */

import type { RespValue } from '../src/resp/value.ts';
import type { ChangeOptions, ReadOptions, WaitOptions } from './collection.ts';
import { listOf, numberOf } from './collection.ts';
import type { Argument } from './connection.ts';
import type { Consistency } from './consistency.ts';
import { DureError, invalid } from './errors.ts';
import type { BlockingCommand } from './operations.ts';
import { CONSUME_NAMES, checkOptionNames } from './option-names.ts';

/** An entry of a stream. */
export interface StreamEntry<F> {
  /**
   * The entry ID: a millisecond timestamp and a sequence number, such as `1735000000000-0`. IDs increase
   * within a stream.
   */
  readonly id: string;
  readonly fields: F;
}

export interface ConsumeOptions {
  /**
   * Time after which an unacknowledged entry is redelivered to another consumer, in milliseconds. Set it
   * above the longest time that processing an entry may take. Default 60,000.
   */
  readonly claimAfterMs?: number | undefined;
  /**
   * Where a newly created group starts: `start` delivers all existing entries, `new` only those added later.
   * Default `start`.
   */
  readonly begin?: 'start' | 'new' | undefined;
  /** Ends the iteration. */
  readonly signal?: AbortSignal | undefined;
  /** Overrides the consistency for this call. */
  readonly consistency?: Consistency | undefined;
}

/** The stream operations that a group uses. */
export interface StreamCalls<F> {
  readonly key: string;
  read(args: readonly Argument[], options: ReadOptions | undefined): Promise<RespValue>;
  change(
    args: readonly Argument[],
    isIdempotent: boolean,
    options: ChangeOptions | undefined,
  ): Promise<RespValue>;
  wait(command: Omit<BlockingCommand, 'key'>, options: WaitOptions): Promise<RespValue>;
  entriesOf(reply: RespValue | undefined): StreamEntry<F>[];
  entriesRead(reply: RespValue): StreamEntry<F>[];
}

/** Delay before retrying after a transient failure. */
const retryDelayMs = 100;

/**
 * A consumer group, which delivers each entry of a stream to one consumer, at least once. Created by
 * `Stream.group`.
 */
export class StreamGroup<F> {
  readonly name: string;
  readonly #stream: StreamCalls<F>;

  /** @internal */
  constructor(stream: StreamCalls<F>, name: string) {
    this.#stream = stream;
    this.name = name;
  }

  /**
   * Yields entries for one consumer until `signal` is aborted, creating the group if needed.
   *
   * Delivery is at least once. An entry is acknowledged when the loop requests the next one. If the loop
   * exits before that, another consumer claims the entry after `claimAfterMs`.
   * @param consumer the consumer name; unique among the loops that run concurrently
   */
  async *consume(
    consumer: string,
    options: ConsumeOptions = {},
  ): AsyncGenerator<StreamEntry<F>, void, undefined> {
    checkOptionNames(options, CONSUME_NAMES);
    const { claimAfterMs = 60_000, begin = 'start', signal, consistency } = options;
    if (!Number.isSafeInteger(claimAfterMs) || claimAfterMs < 1) {
      throw invalid('claimAfterMs must be a positive integer of milliseconds');
    }
    const callOptions = { consistency };
    await this.#create(begin, callOptions);
    /** When to next look for entries abandoned by other consumers. */
    let claimAt = 0;
    while (signal?.aborted !== true) {
      let entry: StreamEntry<F> | undefined;
      try {
        if (performance.now() >= claimAt) {
          entry = await this.#claim(consumer, claimAfterMs, callOptions);
          if (entry === undefined) claimAt = performance.now() + claimAfterMs / 4;
        }
        const waitMs = Math.max(1, claimAt - performance.now());
        entry ??= await this.#next(consumer, { ...callOptions, signal, waitMs });
      } catch (error) {
        if (!(error instanceof DureError)) throw error;
        if (error.code === 'aborted') return;
        // NOGROUP: the stream was deleted with its groups, so recreate the group.
        if (error.code !== 'NOGROUP') throw error;
        await this.#create('start', callOptions);
      }
      if (entry === undefined) continue;
      yield entry;
      await retryUntilDone(() => this.acknowledge([entry.id], callOptions));
    }
  }

  /**
   * Acknowledges entries, so that they are not redelivered (XACK).
   * @returns the number of entries that were pending
   */
  async acknowledge(ids: readonly string[], options?: ChangeOptions): Promise<number> {
    if (ids.length === 0) return 0;
    return numberOf(await this.#stream.change(['XACK', this.#stream.key, this.name, ...ids], true, options));
  }

  /** Returns the number of entries that were delivered but not yet acknowledged (XPENDING). */
  async pending(options?: ReadOptions): Promise<number> {
    const reply = await this.#stream.read(['XPENDING', this.#stream.key, this.name], options);
    return numberOf(listOf(reply)[0]);
  }

  async #create(begin: 'start' | 'new', callOptions: ReadOptions): Promise<void> {
    if (begin !== 'start' && begin !== 'new') throw invalid('begin must be `start` or `new`');
    const from = begin === 'start' ? '0' : '$';
    const args = ['XGROUP', 'CREATE', this.#stream.key, this.name, from, 'MKSTREAM'];
    await retryUntilDone(async () => {
      try {
        await this.#stream.change(args, true, callOptions);
      } catch (error) {
        if (!(error instanceof DureError) || error.code !== 'BUSYGROUP') throw error;
      }
    });
  }

  /** Claims one entry that has been pending for at least `claimAfterMs`. */
  async #claim(
    consumer: string,
    claimAfterMs: number,
    callOptions: ReadOptions,
  ): Promise<StreamEntry<F> | undefined> {
    const args = [
      'XAUTOCLAIM',
      this.#stream.key,
      this.name,
      consumer,
      String(claimAfterMs),
      '0',
      'COUNT',
      '1',
    ];
    return retryUntilDone(async () => {
      const [, claimed] = listOf(await this.#stream.change(args, false, callOptions));
      return this.#stream.entriesOf(claimed)[0];
    });
  }

  async #next(consumer: string, options: WaitOptions): Promise<StreamEntry<F> | undefined> {
    const argsFor = (ms: number): readonly Argument[] => [
      'XREADGROUP',
      'GROUP',
      this.name,
      consumer,
      'COUNT',
      '1',
      'BLOCK',
      String(ms),
      'STREAMS',
      this.#stream.key,
      '>',
    ];
    // If the reply is lost, the entry stays pending and is claimed later.
    return this.#stream.entriesRead(
      await this.#stream.wait({ isWrite: true, isRepeatable: true, argsFor }, options),
    )[0];
  }
}

/** Retries a call indefinitely while it fails with a retryable error or an unknown outcome. */
async function retryUntilDone<T>(call: () => Promise<T>): Promise<T> {
  for (;;) {
    try {
      return await call();
    } catch (error) {
      const isTransient = error instanceof DureError && (error.retryable || error.outcome === 'unknown');
      if (!isTransient) throw error;
      await new Promise((resolve) => setTimeout(resolve, retryDelayMs));
    }
  }
}
