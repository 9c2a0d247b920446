/**
 * Applies the command stream of one synchronization to Dure, segment by segment, and copies the keys that become dirty.
 * See `key-ledger.ts` for the states of a key.
 */

import { setTimeout as sleep } from 'node:timers/promises';
import { byteString } from '../../../base/bytes.ts';
import { quotedKey } from '../../../base/quoted-key.ts';
import type { RdbItem } from '../../../rdb/items.ts';
import { ProtocolError } from '../../../resp/parser.ts';
import type { Cluster } from '../../cluster.ts';
import { TransferError } from '../../errors.ts';
import type { DatabaseKey } from '../database-key.ts';
import { droppedBy } from '../dropped-state.ts';
import { type DroppedState, droppedOfSource } from '../findings.ts';
import { simplified } from '../simple-commands.ts';
import { ExpiryProbes } from './expiry-probes.ts';
import type { KeyCopier } from './key-copier.ts';
import { KeyLedger } from './key-ledger.ts';
import type { PipelineSender } from './pipeline-sender.ts';
import { ReplayPlan } from './replay-plan.ts';
import { type Synchronization, SynchronizationLost } from './replica.ts';
import type { SourceClient } from './source-client.ts';
import { type StreamCommand, StreamParser } from './stream-parser.ts';
import { foreignWrite, type Write, writesOf } from './stream-writes.ts';
import { UNKNOWN_WRITE_DELAY_MS, type UnknownWrites } from './unknown-writes.ts';

export interface ApplierOptions {
  readonly cluster: Cluster;
  readonly keys: KeyCopier;
  /** Makes Dure's function libraries those that the source has now. */
  copyLibraries(): Promise<void>;
  onDropped(state: DroppedState): void;
  /** Returns true for a key that Dure could not hold. Replaying a write would create a part of its value. */
  isLeftOut(key: DatabaseKey): boolean;
  /** Sees each key that the stream writes. @throws TransferError to end the import, if the master must not write the key */
  checkWrite(key: DatabaseKey): void;
}

export interface ApplierContext extends ApplierOptions {
  readonly sender: PipelineSender;
  readonly source: SourceClient;
  readonly unknownWrites: UnknownWrites;
  /** Each message is shown once. */
  warnOnce(message: string): void;
}

/** Short enough for the probes of keys that expire in a few seconds to succeed. */
const segmentCommandsMax = 1000;
const copyKeysMax = 2000;
/** Dirty keys collect for this long, so that a hot key is not copied for each command. */
const copyIntervalMs = 100;
const retryMs = 250;
const sourceWaitMsMax = 10 * 60_000;

/** These change no data. The script cache is not imported, because clients resend a script on NOSCRIPT. */
const ignored: ReadonlySet<string> = new Set(['ping', 'replconf', 'publish', 'spublish', 'script']);
/** These end a segment. */
const barriers: ReadonlySet<string> = new Set(['flushdb', 'flushall', 'swapdb', 'function']);
/** Keys that move between masters would be written by two replicators, in no defined order. */
const slotMigrations: ReadonlySet<string> = new Set(['restore-asking', 'trimslots', 'sflush', 'cluster']);
/** The replayed commands that can take a document from one key to another. */
const documentMovers: ReadonlySet<string> = new Set(['rename', 'renamenx', 'copy']);

export class StreamApplier {
  readonly #context: ApplierContext;
  readonly #synchronization: Synchronization;
  readonly #ledger: KeyLedger;
  readonly #expiry = new ExpiryProbes();
  #parser: StreamParser;
  #replicationId: string;
  #isRedis5 = false;
  /**
   * Documents in a binary encoding are read from the master while the RDB is loaded, so they may be ahead of the stream up to this offset.
   * That is harmless for one key: a JSON command makes it dirty, and any other deletes it, replaces it or sets its expiry. But a command
   * that moves it would give another key a value from the future, and a failover may have lost the history that it came from.
   */
  #documentsAheadUntil = -1;
  #copiedAt = 0;
  #commandCount = 0;

  constructor(context: ApplierContext, synchronization: Synchronization) {
    this.#context = context;
    this.#synchronization = synchronization;
    this.#replicationId = synchronization.id;
    this.#ledger = new KeyLedger(synchronization.startOffset);
    this.#parser = new StreamParser(synchronization.startOffset, 0);
  }

  /** The offset up to which the stream has been replayed, skipped or turned into dirty keys. */
  get offset(): number {
    return this.#ledger.offset;
  }

  /** The offset up to which Dure has all effects of the stream. */
  get appliedOffset(): number {
    return this.#ledger.appliedOffset;
  }

  get commandCount(): number {
    return this.#commandCount;
  }

  /** Must see every item of the RDB. */
  observe(item: RdbItem): void {
    if (item.type === 'key') this.#expiry.observePiece(item);
    if (item.type === 'unsupported' && item.isBinaryDocument) {
      this.#expiry.observeKey(item.key);
      this.#documentsAheadUntil = Infinity;
    }
    if (item.type !== 'aux') return;
    const value = byteString(item.value);
    if (item.name === 'redis-ver') this.#isRedis5 = Number.parseInt(value, 10) < 6;
    // A source that is itself a replica passes its master's stream on, which then begins without SELECT.
    if (item.name === 'repl-stream-db') this.#parser = new StreamParser(this.offset, Number(value));
  }

  /** Call it once the RDB has been loaded. */
  async endLoad(): Promise<void> {
    if (this.#documentsAheadUntil < 0) return;
    const position = await this.#context.source.position();
    if (position?.id === this.#replicationId) this.#documentsAheadUntil = position.offset;
  }

  /**
   * Applies the next part of the stream, waiting briefly if there is none, and copies the keys that are due.
   * Returns false if only a full synchronization can continue.
   */
  async step(): Promise<boolean> {
    const ledger = this.#ledger;
    if (ledger.isFull) await sleep(copyIntervalMs / 10);
    const chunk = ledger.isFull ? undefined : await this.#synchronization.stream.read(copyIntervalMs);
    if (!this.#checkHistory()) return false;
    if (chunk !== undefined && !(await this.#apply(this.#parse(chunk)))) return false;
    this.#synchronization.timeline.forget(ledger.appliedOffset);
    if (ledger.isFull || performance.now() - this.#copiedAt >= copyIntervalMs) await this.#copyDueKeys();
    return true;
  }

  /** Copies all dirty keys, and once more those of writes that may have taken effect after their copy. */
  async drain(): Promise<boolean> {
    if (!this.#checkHistory()) return false;
    for (const key of this.#context.unknownWrites.take()) this.#ledger.markDirty(key);
    while (this.#ledger.hasDirtyKeys && !this.#synchronization.isLost) {
      if ((await this.#copyDueKeys()) === 0) await sleep(copyIntervalMs);
    }
    return !this.#synchronization.isLost;
  }

  #checkHistory(): boolean {
    if (this.#replicationId === this.#synchronization.id) return true;
    this.#replicationId = this.#synchronization.id;
    return this.offset >= this.#documentsAheadUntil && this.#ledger.distrustCopies();
  }

  #parse(chunk: Uint8Array): StreamCommand[] {
    try {
      const commands = this.#parser.push(chunk);
      for (const state of commands.flatMap(droppedBy)) this.#context.onDropped(state);
      return commands.flatMap(simplified);
    } catch (error) {
      if (!(error instanceof ProtocolError)) throw error;
      throw new TransferError(
        `the source's replication stream is invalid after offset ${this.#parser.offset} (${error.message}), so the import is incomplete; import again, or without --follow`,
      );
    }
  }

  async #apply(commands: readonly StreamCommand[]): Promise<boolean> {
    let segment: StreamCommand[] = [];
    for (const command of commands) {
      if (ignored.has(command.name)) continue;
      if (slotMigrations.has(command.name)) {
        throw new TransferError(
          `the source is moving slots (${command.name.toUpperCase()}), which cannot be followed, so the import is incomplete; import again after the resharding`,
        );
      }
      const isBarrier = barriers.has(command.name);
      const isFull =
        segment.length >= segmentCommandsMax && segment.at(-1)!.transaction !== command.transaction;
      if (isBarrier || isFull) {
        await this.#applySegment(segment);
        segment = [];
      }
      if (!isBarrier) segment.push(command);
      else if (!(await this.#applyBarrier(command))) return false;
    }
    await this.#applySegment(segment);
    this.#ledger.advance(this.#parser.offset);
    return true;
  }

  async #applyBarrier({ name, database }: StreamCommand): Promise<boolean> {
    const { keys, copyLibraries } = this.#context;
    this.#commandCount++;
    if (name === 'swapdb') return false;
    if (name === 'function') {
      await copyLibraries();
    } else {
      const flushed = name === 'flushdb' ? database : undefined;
      await keys.deleteAll(flushed);
      this.#ledger.flush(flushed);
    }
    return true;
  }

  async #applySegment(commands: readonly StreamCommand[]): Promise<void> {
    if (commands.length === 0) return;
    const { cluster, sender, unknownWrites, checkWrite, isLeftOut } = this.#context;
    const known = commands.map((command) => writesOf(command, this.#synchronization.timeline));
    const foreign = await this.#foreignWrites(commands.filter((_, at) => known[at] === undefined));

    const plan = new ReplayPlan(this.#ledger, this.#expiry, (slot) => cluster.nodeOfSlot(slot));
    for (const [at, command] of commands.entries()) {
      if (command.name === 'eval' || command.name === 'evalsha') this.#warnOfScript();
      for (const write of known[at] ?? [foreign.get(command)!]) {
        for (const key of write.written) checkWrite(key);
        const mayMoveDocument =
          command.offset <= this.#documentsAheadUntil && documentMovers.has(command.name);
        const needsCopy = mayMoveDocument || write.keys.some(isLeftOut) || this.#mayHideExpiry(write);
        plan.add(needsCopy ? { ...write, replay: undefined } : write);
        this.#expiry.observeWrite(write);
      }
    }
    const startedAt = performance.now();
    const results = await Promise.all(plan.pipelines().map((pipeline) => sender.send(pipeline)));
    const now = performance.now();
    for (const key of plan.settle(results, now - startedAt)) {
      this.#ledger.markDirty(key, now + UNKNOWN_WRITE_DELAY_MS);
      for (const old of unknownWrites.add(key, now)) this.#ledger.markDirty(old);
    }
    this.#commandCount += commands.length;
    this.#ledger.advance(commands.at(-1)!.offset);
  }

  /** Redis 5 replicates INCRBYFLOAT as a plain SET, although the key keeps its expiry. */
  #mayHideExpiry({ command: { name, args }, keys }: Write): boolean {
    if (!this.#isRedis5 || name !== 'set' || args.length !== 3 || args[2]!.length > 5120) return false;
    return this.#expiry.mayExpire(keys[0]!.key) && /^-?\d+(\.\d+)?$/.test(byteString(args[2]!));
  }

  #warnOfScript(): void {
    this.#context.warnOnce(
      'the source replicates scripts verbatim, so only the keys that they declare are followed, and others may differ; run CONFIG SET lua-replicate-commands yes on it, and import again',
    );
    this.#context.onDropped(droppedOfSource('any writes of scripts to keys that they did not declare'));
  }

  /** Asks the source for the keys of commands that Dure lacks. */
  async #foreignWrites(commands: readonly StreamCommand[]): Promise<Map<StreamCommand, Write>> {
    const writes = new Map<StreamCommand, Write>();
    const deadline = performance.now() + sourceWaitMsMax;
    while (writes.size < commands.length) {
      const keys = await this.#context.source.keysOf(commands.map(({ args }) => args));
      if (keys === undefined) {
        if (this.#synchronization.isLost) throw new SynchronizationLost();
        if (performance.now() > deadline) {
          throw new TransferError('the source stopped answering, so the import is incomplete; import again');
        }
        await sleep(retryMs);
        continue;
      }
      for (const [at, command] of commands.entries()) {
        writes.set(command, foreignWrite(command, keys[at]!));
        if (keys[at]!.length > 0) continue;
        const name = JSON.stringify(command.name.slice(0, 64).toUpperCase());
        this.#context.onDropped(
          droppedOfSource(`the effect of ${name}, which Dure lacks and which names no key`),
        );
      }
    }
    return writes;
  }

  /** Returns the number of keys that are no longer dirty. */
  async #copyDueKeys(): Promise<number> {
    const ledger = this.#ledger;
    const { keys, unknownWrites } = this.#context;
    const due = ledger.dueKeys(performance.now(), copyKeysMax);
    if (due.length === 0) return 0;
    await unknownWrites.resolve();
    const offsets = await keys.copy(due);
    let count = 0;
    for (const [at, key] of due.entries()) {
      const offset = offsets?.[at];
      if (offset === -1) throw offsetMissing(key);
      if (offset === undefined || offset < ledger.offset) {
        // The source restarted or failed over, and the link has not noticed yet.
        ledger.markDirty(key, performance.now() + retryMs);
      } else {
        ledger.markCopied(key, offset);
        count++;
      }
    }
    if (due.length < copyKeysMax) this.#copiedAt = performance.now();
    return count;
  }
}

function offsetMissing({ database, key }: DatabaseKey): TransferError {
  return new TransferError(
    `cannot read key ${quotedKey(key)} of database ${database} together with the source's offset, so the import is incomplete; permit MULTI, EXEC and INFO at the source, or import without --follow`,
  );
}
