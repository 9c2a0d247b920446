/**
 * Stays a replica of one master or its successor, and spools what it sends. After a broken link it asks for the byte after the last
 * one received, so the spooled stream has no gap and no repetition, even in the middle of a command.
 */

import { TransferError } from '../../errors.ts';
import type { Endpoint } from '../../resp-connection.ts';
import {
  addressOf,
  LinkBroken,
  Reconnection,
  ReplicationLink,
  type ReplicationPosition,
} from '../replication-link.ts';
import { Spool } from '../spool.ts';
import { SourceTimeline } from './source-timeline.ts';

const brokenTransfersMax = 5;

/** The synchronization cannot be continued, and another must replace it. */
export class SynchronizationLost extends TransferError {
  constructor() {
    super('the synchronization with the source was interrupted');
  }
}

/** One full synchronization: an RDB, and the stream that continues it. */
export class Synchronization {
  readonly rdb: Spool = new Spool();
  readonly stream: Spool = new Spool();
  readonly timeline: SourceTimeline;
  /** The master's offset when it made the RDB. */
  readonly startOffset: number;
  /** The master's replication id, which changes at a failover or restart. */
  id: string;
  /** The offset of the last byte received. */
  offset: number;
  /** True once it cannot be continued. Reading its spools then throws. */
  isLost = false;

  constructor({ id, offset }: ReplicationPosition, askedAt: number) {
    this.id = id;
    this.startOffset = offset;
    this.offset = offset;
    this.timeline = new SourceTimeline(offset, askedAt);
  }

  receive(chunk: Uint8Array): void {
    this.stream.write(chunk);
    this.offset += chunk.length;
    this.timeline.reached(this.offset, Date.now());
  }

  abandon(): void {
    this.isLost = true;
    const reason = new SynchronizationLost();
    this.rdb.destroy(reason);
    this.stream.destroy(reason);
  }
}

export class Replica {
  #source: Endpoint;
  readonly #warn: (message: string) => void;
  readonly #stopped = new AbortController();
  #link: ReplicationLink | undefined;
  #current: Synchronization | undefined;
  #failure: unknown;
  #wake: (() => void) | undefined;
  #isConnected = false;
  #brokenTransfers = 0;

  constructor(source: Endpoint, warn: (message: string) => void) {
    this.#source = source;
    this.#warn = warn;
  }

  get isConnected(): boolean {
    return this.#isConnected;
  }

  start(): void {
    this.#run().catch((error: unknown) => this.stop(error));
  }

  /**
   * Returns the present synchronization, or waits for the next.
   * @throws ReplicationRefused or TransferError once replication has failed for good
   */
  async synchronization(): Promise<Synchronization> {
    for (;;) {
      if (this.#failure !== undefined) throw this.#failure;
      if (this.#current?.isLost === false) return this.#current;
      await new Promise<void>((resolve) => (this.#wake = resolve));
    }
  }

  /** Continues at another master. That resumes the stream if the master has all that was received so far. */
  moveTo(source: Endpoint): void {
    this.#source = source;
    this.#link?.close();
  }

  /** Abandons the present synchronization, and asks for a full one. */
  resynchronize(): void {
    this.#current?.abandon();
    this.#link?.close();
  }

  /** Closes the link and releases the spools. `synchronization` then throws `reason`. */
  stop(reason: unknown): void {
    this.#failure ??= reason;
    this.#stopped.abort();
    this.resynchronize();
    this.#wake?.();
  }

  async #run(): Promise<void> {
    const { signal } = this.#stopped;
    const reconnection = new Reconnection();
    for (;;) {
      try {
        const source = this.#source;
        this.#link = await ReplicationLink.open(source);
        signal.throwIfAborted();
        if (source !== this.#source) throw new LinkBroken('the master has been replaced');
        await this.#replicate(this.#link, reconnection);
      } catch (error) {
        this.#link?.close();
        this.#isConnected = false;
        await reconnection.pauseAfter(error, this.#source, signal);
      }
    }
  }

  async #replicate(link: ReplicationLink, reconnection: Reconnection): Promise<void> {
    const previous = this.#current?.isLost === false ? this.#current : undefined;
    const askedAt = Date.now();
    const reply = await link.psync(previous ?? 'full');
    reconnection.reset();
    this.#isConnected = true;
    if (previous !== undefined && !reply.isFull) {
      if (reply.id !== previous.id) previous.timeline.truncate(previous.offset);
      previous.id = reply.id;
      await link.receiveStream((chunk) => previous.receive(chunk));
    }
    if (previous !== undefined) {
      this.#warn(
        `${addressOf(this.#source)} cannot resume the broken link, because its repl-backlog-size is too small, or it lost writes in a failover or restart; loading all its keys again`,
      );
      previous.abandon();
    }
    const current = await this.#receiveRdb(link, reply, askedAt);
    await link.receiveStream((chunk) => current.receive(chunk));
  }

  async #receiveRdb(
    link: ReplicationLink,
    at: ReplicationPosition,
    askedAt: number,
  ): Promise<Synchronization> {
    try {
      await link.awaitRdb();
      this.#stopped.signal.throwIfAborted();
      const current = new Synchronization(at, askedAt);
      this.#current = current;
      this.#wake?.();
      await link.receiveRdb(current.rdb);
      this.#brokenTransfers = 0;
      return current;
    } catch (error) {
      this.#current?.abandon();
      if (++this.#brokenTransfers < brokenTransfersMax) throw error;
      throw new TransferError(
        `the RDB transfer from ${addressOf(this.#source)} failed ${brokenTransfersMax} times (${(error as Error).message}), so the import is incomplete; see the source's log and its client-output-buffer-limit for replicas, and import again`,
      );
    }
  }
}
