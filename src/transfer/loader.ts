/**
 * Loads keys from RDB pieces into a cluster, for `dure restore` and `dure import`.
 *
 * Each key becomes a sequence of steps (`src/commands/load/step-encoder.ts`), of which one is in transit at a time
 * (`step-sender.ts`). Different keys load concurrently, and two loads of one key in the order of their first pieces.
 */

import { randomInt } from 'node:crypto';
import type { ByteString } from '../base/bytes.ts';
import { OUTCOME_CONFLICT, OUTCOME_EXPIRED, OUTCOME_WRITTEN, STEP_REPLACE } from '../commands/load/step.ts';
import { type EncodedStep, type LoadLimits, StepEncoder } from '../commands/load/step-encoder.ts';
import type { KeyPiece } from '../rdb/items.ts';
import { ErrorReply } from '../resp/value.ts';
import { databasePrefix } from '../ring/databases.ts';
import { slotOf } from '../ring/slots.ts';
import type { DatabaseKey } from './import/database-key.ts';
import {
  type LoadProblem,
  problemOfError,
  problemOfKey,
  readLoadLimits,
  type SkippedKey,
} from './load-limits.ts';
import {
  type LoadClock,
  type LoadTarget,
  REAL_CLOCK,
  type StepRequest,
  StepSender,
  weightOf,
} from './step-sender.ts';

export interface LoaderOptions {
  /** Overwrite existing keys. Otherwise they are skipped, unless they are equal or an unfinished load left them. */
  readonly replace: boolean;
  /** By how much the keys may take a node above `maxmemory`; by default not at all. */
  readonly excessBytesMax?: number;
  onSkipped(key: SkippedKey): void;
  readonly clock?: LoadClock;
}

/** The most steps that are queued or in transit, in the units of `weightOf`. */
const bufferedMax = 4 * 1024 * 1024;
/** An upper bound of what a stored element takes beyond its size in a step. */
const storedElementBytes = 64;
/** The allowance of a restore covers the replacement of a smaller collection. */
const smallBytesMax = 4096;

const problemExists: LoadProblem = { reason: 'exists', detail: 'the key exists with another value' };
const problemChanged: LoadProblem = {
  reason: 'invalid',
  detail: 'another client deleted, replaced or changed the key while it was being loaded',
};

/** One load of one key. */
interface KeyLoad extends DatabaseKey {
  /** The key with its database prefix. */
  readonly storedKey: ByteString;
  readonly encoder: StepEncoder;
  /** The steps without an outcome. */
  readonly steps: EncodedStep[];
  /** True while the first of `steps` is in transit. */
  isSending: boolean;
  hasSent: boolean;
  hasWritten: boolean;
  /** True once the load is counted, skipped or aborted. Later pieces and outcomes are ignored. */
  isDecided: boolean;
  payloadBytes: number;
  /** The size of the steps sent, if they may replace a collection. Its parts count towards `maxmemory` until the last step. */
  replacingBytes: number;
  /** The neighbouring loads of the same key. This one waits while it has an earlier one. */
  earlier: KeyLoad | undefined;
  later: KeyLoad | undefined;
}

interface LoadRequest extends StepRequest {
  readonly load: KeyLoad;
}

/** A caller of `add` or `flush` that waits. */
interface Waiter {
  /** The loads that must run out of steps. If omitted, it waits for room in the buffer. */
  readonly loads: Set<KeyLoad> | undefined;
  resolve(): void;
  reject(error: unknown): void;
}

interface Connected {
  readonly limits: LoadLimits;
  readonly sender: StepSender<LoadRequest>;
}

export class Loader {
  /** The number of keys loaded so far, including those that were already equal. */
  keys = 0;
  /** The size of their payloads. */
  bytes = 0;
  /** The number of keys that were not written because they had expired. */
  expired = 0;
  readonly #cluster: LoadTarget;
  readonly #options: LoaderOptions;
  #connecting: Promise<Connected> | undefined;
  #sender: StepSender<LoadRequest> | undefined;
  /** The latest load of each key, by stored key, until it is decided and has no steps. */
  readonly #loads: Map<ByteString, KeyLoad> = new Map();
  readonly #waiters: Set<Waiter> = new Set();
  #buffered = 0;
  /** The sum of `KeyLoad.replacingBytes`. */
  #replacingBytes = 0;
  #failure: { readonly error: unknown } | undefined;

  constructor(cluster: LoadTarget, options: LoaderOptions) {
    this.#cluster = cluster;
    this.#options = options;
  }

  /**
   * Queues pieces, and resolves when there is room for more; their memory may then be reused. The pieces of a key
   * must be added in order, but may interleave with other keys. A first piece restarts an unfinished key.
   * @throws TransferError
   */
  async add(pieces: readonly KeyPiece[]): Promise<void> {
    this.#connecting ??= this.#connect();
    const { limits, sender } = await this.#connecting;
    if (this.#failure !== undefined) throw this.#failure.error;
    for (const piece of pieces) {
      const load = piece.index === 0 ? this.#begin(piece, limits) : this.#latest(piece.database, piece.key);
      if (load === undefined || load.isDecided) continue;
      load.payloadBytes += piece.payload.length;
      try {
        for (const step of load.encoder.steps(piece)) {
          this.#queue(load, step);
          if (this.#buffered > bufferedMax) await this.#wait(undefined);
          if (load.isDecided) break;
        }
      } catch (error) {
        this.#skip(load, problemOfError(error));
      }
    }
    sender.dispatch();
  }

  /** Gives up a key whose last piece will not come, and deletes what was written of it. It is not reported. */
  abort(database: number, key: ByteString): void {
    const load = this.#latest(database, key);
    if (load === undefined || load.isDecided || load.steps.at(-1)?.isLast === true) return;
    this.#cancel(load, true);
    this.#sender?.dispatch();
  }

  /**
   * Resolves when every key whose last piece was added is acknowledged or skipped, and every aborted key is deleted.
   * @throws TransferError
   */
  async flush(): Promise<void> {
    await this.#connecting;
    const busy = new Set<KeyLoad>();
    for (const latest of this.#loads.values()) {
      for (let load: KeyLoad | undefined = latest; load !== undefined; load = load.earlier)
        if (load.steps.length > 0) busy.add(load);
    }
    if (busy.size > 0 || this.#failure !== undefined) await this.#wait(busy);
  }

  async #connect(): Promise<Connected> {
    const limits = await readLoadLimits(this.#cluster);
    this.#sender = new StepSender<LoadRequest>(
      this.#cluster,
      this.#options.clock ?? REAL_CLOCK,
      limits.time,
      {
        onOutcome: ({ load }, outcome) => this.#onOutcome(load, outcome),
        excessBytesMax: () => {
          const { excessBytesMax = 0 } = this.#options;
          return excessBytesMax === 0 ? 0 : excessBytesMax + this.#replacingBytes;
        },
        onFailure: (error) => {
          this.#failure ??= { error };
          for (const waiter of this.#waiters) waiter.reject(this.#failure.error);
          this.#waiters.clear();
        },
      },
    );
    return { limits, sender: this.#sender };
  }

  #wait(loads: Set<KeyLoad> | undefined): Promise<void> {
    if (this.#failure !== undefined) return Promise.reject(this.#failure.error);
    this.#sender?.dispatch();
    return new Promise((resolve, reject) => this.#waiters.add({ loads, resolve, reject }));
  }

  #latest(database: number, key: ByteString): KeyLoad | undefined {
    return problemOfKey({ database, key }) === undefined
      ? this.#loads.get(databasePrefix(database) + key)
      : undefined;
  }

  /** Starts the load of a key. Returns undefined if the key is skipped. */
  #begin(piece: KeyPiece, limits: LoadLimits): KeyLoad | undefined {
    const { database, key } = piece;
    const problem = problemOfKey(piece);
    if (problem !== undefined) {
      this.#options.onSkipped({ database, key, ...problem });
      return undefined;
    }
    const storedKey = databasePrefix(database) + key;
    if (this.#loads.has(storedKey)) this.abort(database, key);
    const earlier = this.#loads.get(storedKey);
    const flags = this.#options.replace ? STEP_REPLACE : 0;
    const load: KeyLoad = {
      database,
      key,
      storedKey,
      encoder: new StepEncoder(piece, flags, randomInt(2 ** 32), limits),
      steps: [],
      isSending: false,
      hasSent: false,
      hasWritten: false,
      isDecided: false,
      payloadBytes: 0,
      replacingBytes: 0,
      earlier,
      later: undefined,
    };
    if (earlier !== undefined) earlier.later = load;
    this.#loads.set(storedKey, load);
    return load;
  }

  #queue(load: KeyLoad, step: EncodedStep): void {
    load.steps.push(step);
    this.#buffered += weightOf(step);
    this.#advance(load);
  }

  /** Sends the next step of a load if it may, or forgets the load if it has ended. */
  #advance(load: KeyLoad): void {
    if (load.isSending || load.earlier !== undefined) return;
    const step = load.steps[0];
    if (step === undefined && load.isDecided) this.#countReplacing(load, -load.replacingBytes);
    if (step !== undefined) {
      if (
        this.#options.replace &&
        load.encoder.isCollection &&
        (!step.isLast || load.payloadBytes > smallBytesMax)
      )
        this.#countReplacing(load, step.bytes.length + storedElementBytes * step.count);
      load.isSending = load.hasSent = true;
      this.#sender!.enqueue({ key: load.key, slot: slotOf(load.storedKey), step, load });
    } else if (load.isDecided && load.later === undefined) this.#loads.delete(load.storedKey);
    else if (load.isDecided && load.later !== undefined) {
      load.later.earlier = undefined;
      this.#advance(load.later);
    }
  }

  #countReplacing(load: KeyLoad, bytes: number): void {
    load.replacingBytes += bytes;
    this.#replacingBytes += bytes;
  }

  #onOutcome(load: KeyLoad, outcome: number | ErrorReply): void {
    const step = load.steps[0]!;
    if (!load.isDecided) this.#decide(load, step, outcome);
    load.steps.shift();
    load.isSending = false;
    this.#buffered -= weightOf(step);
    this.#advance(load);
    this.#wake(load);
  }

  #decide(load: KeyLoad, { isLast }: EncodedStep, outcome: number | ErrorReply): void {
    if (outcome instanceof ErrorReply)
      this.#skip(load, {
        reason: outcome.code === 'TOOLARGE' ? 'too-large' : 'invalid',
        detail: outcome.message,
      });
    else if (outcome === OUTCOME_CONFLICT) this.#skip(load, load.hasWritten ? problemChanged : problemExists);
    else if (outcome === OUTCOME_EXPIRED) {
      this.expired++;
      this.#cancel(load, false);
    } else if (isLast) {
      this.keys++;
      this.bytes += load.payloadBytes;
      load.isDecided = true;
    } else load.hasWritten ||= outcome === OUTCOME_WRITTEN;
  }

  #skip(load: KeyLoad, problem: LoadProblem): void {
    if (load.isDecided) return;
    this.#cancel(load, problem !== problemExists);
    this.#options.onSkipped({ database: load.database, key: load.key, ...problem });
  }

  /** Drops the steps that are not in transit. @param mayBeUnfinished also delete what the load has written */
  #cancel(load: KeyLoad, mayBeUnfinished: boolean): void {
    load.isDecided = true;
    for (const step of load.steps.splice(load.isSending ? 1 : 0)) this.#buffered -= weightOf(step);
    if (mayBeUnfinished && load.hasSent) this.#queue(load, load.encoder.abortStep());
    else this.#advance(load);
    this.#wake(load);
  }

  /** Resumes the callers for which a load has made enough progress. */
  #wake(load: KeyLoad): void {
    for (const waiter of this.#waiters) {
      const { loads } = waiter;
      if (load.steps.length === 0) loads?.delete(load);
      if (loads === undefined ? this.#buffered > bufferedMax * 0.9 : loads.size > 0) continue;
      this.#waiters.delete(waiter);
      waiter.resolve();
    }
  }
}
