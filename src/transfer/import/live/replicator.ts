/**
 * Replicates one master into Dure, for a live import: loads its RDB, then applies its command stream until the cut-over.
 * A link that cannot be resumed leads to another full synchronization.
 */

import { setTimeout as sleep } from 'node:timers/promises';
import { RdbParser } from '../../../rdb/file-parser.ts';
import { RdbError } from '../../../rdb/rdb.ts';
import { TransferError } from '../../errors.ts';
import type { Endpoint } from '../../resp-connection.ts';
import { addressOf, type ReplicationPosition } from '../replication-link.ts';
import { PipelineSender } from './pipeline-sender.ts';
import { Replica, type Synchronization, SynchronizationLost } from './replica.ts';
import { SourceClient } from './source-client.ts';
import { type ApplierContext, type ApplierOptions, StreamApplier } from './stream-applier.ts';
import { UnknownWrites } from './unknown-writes.ts';

export interface ReplicatorOptions extends ApplierOptions {
  readonly source: Endpoint;
  warn(message: string): void;
  /**
   * Loads an RDB, and settles only when none of its writes is in flight. `chunks` throws if the link breaks; the
   * call is then repeated with a new RDB.
   * @param isAgain if true, it must replace keys, and delete this master's keys that the RDB lacks
   */
  loadRdb(chunks: AsyncIterable<Uint8Array>, isAgain: boolean): Promise<void>;
}

export interface ReplicatorState {
  /** `connecting` also while a broken link is being restored. */
  readonly phase: 'connecting' | 'loading' | 'following';
  /** The bytes of the master's stream whose effects Dure does not have yet. */
  readonly lagBytes: number;
  /** The age of the oldest of these bytes. */
  readonly lagMs: number;
  /** The write commands processed so far. */
  readonly commands: number;
}

const pollMs = 250;
/** How long the cut-over waits for a master that does not answer. */
const finishWaitMsMax = 30_000;
const warningsMax = 100;

export class Replicator {
  readonly #options: ReplicatorOptions;
  readonly #replica: Replica;
  readonly #context: ApplierContext;
  readonly #warnings = new Set<string>();
  #source: Endpoint;
  #running: Promise<void> | undefined;
  #isStopped = false;
  #isLoading = false;
  #current: { readonly synchronization: Synchronization; readonly applier: StreamApplier } | undefined;
  #earlierCommands = 0;
  #isFinishing = false;
  /** The master's first report after `finish` was called, in its present history. */
  #goal: ReplicationPosition | undefined;

  constructor(options: ReplicatorOptions) {
    const { source, cluster, keys } = options;
    const warn = (message: string): void => options.warn(message);
    const warnOnce = (message: string): void => {
      if (this.#warnings.has(message)) return;
      if (this.#warnings.size === warningsMax) this.#warnings.clear();
      this.#warnings.add(message);
      warn(message);
    };
    const sender = new PipelineSender(cluster, warnOnce);
    const unknownWrites = new UnknownWrites(cluster, sender);
    this.#options = options;
    this.#source = source;
    this.#replica = new Replica(source, warn);
    this.#context = {
      cluster,
      keys,
      sender,
      unknownWrites,
      source: new SourceClient(source),
      warnOnce,
      onDropped: (state) => options.onDropped(state),
      copyLibraries: () => options.copyLibraries(),
      checkWrite: (key) => options.checkWrite(key),
      isLeftOut: (key) => options.isLeftOut(key),
    };
  }

  get state(): ReplicatorState {
    if (this.#current === undefined) return { phase: 'connecting', lagBytes: 0, lagMs: 0, commands: 0 };
    const { synchronization, applier } = this.#current;
    const { timeline } = synchronization;
    const isLinked = this.#replica.isConnected && !synchronization.isLost;
    const writtenAt = timeline.periodOf(applier.appliedOffset + 1)?.latest;
    return {
      phase: this.#isLoading ? 'loading' : isLinked ? 'following' : 'connecting',
      lagBytes: Math.max(0, timeline.offset - applier.appliedOffset),
      lagMs: writtenAt === undefined ? 0 : Math.max(0, Date.now() - writtenAt),
      commands: this.#earlierCommands + applier.commandCount,
    };
  }

  /** Resolves after `finish`. @throws ReplicationRefused or TransferError */
  run(): Promise<void> {
    this.#running ??= this.#run();
    return this.#running;
  }

  /** Applies everything up to the master's present offset, and stops. It fails as `run` does. */
  finish(): Promise<void> {
    this.#isFinishing = true;
    return this.run();
  }

  /** Follows `source` from now on, if it has replaced the master. Call it before `finish`. */
  moveTo(source: Endpoint): void {
    if (source === this.#source) return;
    this.#options.warn(
      `${addressOf(source)} is the master; following it instead of ${addressOf(this.#source)}`,
    );
    this.#source = source;
    this.#replica.moveTo(source);
    this.#context.source.moveTo(source);
  }

  /** Stops without catching up. `run` then rejects with `reason`, unless it has ended. */
  abort(reason: Error): void {
    this.#replica.stop(reason);
  }

  async #run(): Promise<void> {
    try {
      await this.#context.source.checkOffsetReads();
      this.#replica.start();
      for (let isAgain = false; ; isAgain = true) {
        const synchronization = await this.#replica.synchronization();
        if (!isAgain) this.#pollSource().catch((error: unknown) => this.#replica.stop(error));
        try {
          if (await this.#follow(synchronization, isAgain)) return;
          if (synchronization.isLost) continue;
          this.#options.warn(
            `${addressOf(this.#source)} swapped databases or failed over; loading all its keys again`,
          );
          this.#replica.resynchronize();
        } catch (error) {
          if (!(error instanceof SynchronizationLost)) throw error;
        }
      }
    } finally {
      this.#isStopped = true;
      this.#replica.stop(new Error('the replicator has stopped'));
      this.#context.source.close();
      this.#context.sender.close();
    }
  }

  /** Returns true at the cut-over, and false if another synchronization is needed. */
  async #follow(synchronization: Synchronization, isAgain: boolean): Promise<boolean> {
    const applier = new StreamApplier(this.#context, synchronization);
    this.#earlierCommands += this.#current?.applier.commandCount ?? 0;
    this.#current = { synchronization, applier };
    this.#goal = undefined;
    this.#isLoading = true;
    try {
      await this.#context.unknownWrites.resolveAll();
      await this.#options.loadRdb(observed(synchronization, applier), isAgain);
      await applier.endLoad();
    } finally {
      this.#isLoading = false;
    }
    while (!this.#hasReachedGoal(synchronization, applier)) if (!(await applier.step())) return false;
    return await applier.drain();
  }

  #hasReachedGoal({ id }: Synchronization, applier: StreamApplier): boolean {
    return this.#goal?.id === id && applier.offset >= this.#goal.offset;
  }

  /** Asks the master for its offset, which the link does not show while it is broken or behind. */
  async #pollSource(): Promise<void> {
    for (let answeredAt = Date.now(); !this.#isStopped; await sleep(pollMs)) {
      const synchronization = this.#current?.synchronization;
      const askedAt = Date.now();
      const isFinishing = this.#isFinishing;
      const position = await this.#positionOfSource(isFinishing);
      const now = Date.now();
      if (position !== undefined || !isFinishing) answeredAt = now;
      const isCurrent = synchronization !== undefined && synchronization === this.#current?.synchronization;
      if (isCurrent && position?.id === synchronization.id) {
        synchronization.timeline.reported(position.offset, askedAt, now);
        if (isFinishing && this.#goal?.id !== position.id) this.#goal = position;
      }
      if (this.#goal === undefined && now - answeredAt > finishWaitMsMax) {
        throw new TransferError(
          `${addressOf(this.#source)} does not answer as a master, so Dure may lack its last writes; keep the source running until the import has ended, and import again`,
        );
      }
    }
  }

  async #positionOfSource(needsMaster: boolean): Promise<ReplicationPosition | undefined> {
    const { source, warnOnce } = this.#context;
    const name = addressOf(this.#source);
    const report = await source.position();
    if (report?.countsReplicas) {
      warnOnce(
        `${name} counts this import towards its min-replicas-to-write, so it may accept writes that a failover would lose. Follow one of its replicas instead, or raise that setting by one until you stop the writers`,
      );
    }
    if (!needsMaster || report?.isMaster !== false) return report;
    // A replica's offset does not show what it lacks. Behind a proxy or a DNS name, a new connection may reach the master.
    source.moveTo(this.#source);
    return undefined;
  }
}

/** Yields the RDB, and shows the applier its items: the stream's meaning depends on which keys expire. */
async function* observed(
  synchronization: Synchronization,
  applier: StreamApplier,
): AsyncGenerator<Uint8Array> {
  const parser = new RdbParser();
  for await (const chunk of synchronization.rdb.chunks()) {
    try {
      for (const item of parser.push(chunk)) applier.observe(item);
    } catch (error) {
      if (!(error instanceof RdbError)) throw error;
      throw new TransferError(`cannot read the source's RDB: ${error.message}`);
    }
    yield chunk;
  }
}
