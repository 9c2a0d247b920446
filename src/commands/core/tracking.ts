/**
 * Tracking of one connection: which of the keys it reads it is told of when they change, and how.
 *
 * The commands that turn it on and off are in `src/commands/connection/client-tracking.ts`, the table of keys in the node (`src/node/tracking/`).
 */

import { type ByteString, ByteWriter, bytesOf, equalBytes } from '../../base/bytes.ts';
import type { NodeApi, RequestOptions } from '../../node/api/api.ts';
import type { CachingClient } from '../../node/api/tracking.ts';
import { encodeReply } from '../../resp/encoder.ts';
import { PushReply, type RespValue } from '../../resp/value.ts';
import { keyInDatabase } from '../../ring/databases.ts';
import { KIND_STRING, rowKind, rowValue } from '../../rows/row.ts';
import type { Account } from '../../users/account.ts';
import { OwnWrites, type TrackedCall } from './own-writes.ts';
import type { QueuedCommands } from './queued-commands.ts';
import { RecentReads } from './recent-reads.ts';

/** What a RESP2 client subscribes to, to be told for another. */
const channel = bytesOf('__redis__:invalidate');

/** What it needs of its connection, and of another that is told instead: a `Session` has it. */
export interface TrackedSession {
  readonly id: number;
  readonly closed: boolean;
  readonly account: Account;
  readonly protocol: 2 | 3;
  readonly link: { push(message: Uint8Array): void; afterReplies(act: () => void): void };
  readonly listener: { readonly size: number } | undefined;
  readonly queued: QueuedCommands | undefined;
  readonly requestOptions: RequestOptions;
}

export interface TrackingOptions {
  /** The connection that is told instead of this one. */
  readonly redirect: TrackedSession | undefined;
  readonly isBroadcast: boolean;
  readonly isOptIn: boolean;
  readonly isOptOut: boolean;
  readonly isNoLoop: boolean;
}

export class Tracking implements CachingClient {
  options: TrackingOptions;
  /** What it is told of whether it read it or not. */
  readonly prefixes: Set<ByteString> = new Set();
  /** CLIENT CACHING was said: the next command is treated otherwise than all. */
  isExcepted = false;
  /** The connection that is told instead is gone. */
  isRedirectBroken = false;
  readonly #node: NodeApi;
  readonly #session: TrackedSession;
  /** With NOLOOP: what it knows since it wrote it itself. */
  readonly #own: OwnWrites = new OwnWrites();
  readonly #recent: RecentReads = new RecentReads();

  constructor(node: NodeApi, session: TrackedSession, options: TrackingOptions) {
    this.#node = node;
    this.#session = session;
    this.options = options;
  }

  end(): void {
    this.#node.tracking.end(this);
  }

  // What it reads.

  /** A command begins. What it reads is remembered before that is asked for. */
  begins(call: TrackedCall): void {
    const { fullName, spec } = call.command;
    // These say how the next is treated, or belong to it.
    if (fullName.startsWith('client|') || fullName === 'multi') return;
    const { isOptIn } = this.options;
    const isTracked = this.isExcepted === isOptIn;
    this.isExcepted = false;
    if (!isTracked) return;
    if (fullName === 'exec') this.#beginsAll(call);
    else if (spec.group === 'scripting') this.#ofProgram(call.keys, call.requestOptions);
    else if (call.command.flags.has('readonly')) {
      for (const key of call.keys) this.#track(key);
    }
  }

  #beginsAll({ context, requestOptions }: TrackedCall): void {
    const { table } = context;
    for (const { index, keys } of this.#session.queued?.list ?? []) {
      const { flags, spec } = table.all[index]!;
      if (flags.has('readonly') || spec.group === 'scripting') this.#ofProgram(keys, requestOptions);
    }
  }

  #track(key: ByteString): void {
    this.#recent.note(key, this.#node.monotonic());
    this.#node.tracking.track(this, key);
  }

  /**
   * Keys that a program reads, where they are. It does not tell when their values expire, so they are read once more, for
   * that alone.
   */
  #ofProgram(keys: readonly ByteString[], options: RequestOptions): void {
    const node = this.#node;
    for (const key of keys) {
      this.#track(key);
      node.read(key, options, (error) => {
        if (error !== undefined) this.invalidate(key);
      });
    }
  }

  /** A command was answered. */
  ended(call: TrackedCall, reply: RespValue | undefined): void {
    if (this.options.isNoLoop && call.mode !== 'read') this.#own.note(call, reply);
  }

  // What it is told.

  invalidate(key: ByteString | undefined): void {
    this.#session.link.afterReplies(() => {
      const own = key === undefined ? undefined : this.#own.get(key);
      if (key === undefined) this.#dropAll();
      else if (own === undefined) this.#tell([key]);
      else this.#unlessOwn(key, own);
    });
  }

  #dropAll(): void {
    this.#own.clear();
    const recent = this.#recent.take(this.#node.monotonic());
    if (recent.length > 0) this.#tell(recent);
    this.#tell(undefined);
  }

  /** It is not told of what it wrote itself: of a change after which there is another value, it is. */
  #unlessOwn(key: ByteString, own: Uint8Array | null): void {
    const node = this.#node;
    node.tracking.track(this, key);
    node.read(key, this.#session.requestOptions, (error, row) => {
      const isOwn =
        row === undefined
          ? own === null
          : own !== null && rowKind(row) === KIND_STRING && equalBytes(rowValue(row), own);
      if (error === undefined && isOwn) return;
      this.#own.forget(key);
      this.#tell([key]);
    });
  }

  /** @param changed undefined for all keys */
  #tell(changed: readonly ByteString[] | undefined): void {
    const { redirect } = this.options;
    const target = redirect ?? this.#session;
    if (target.closed) {
      this.isRedirectBroken = true;
      if (this.#session.protocol === 3) send(this.#session, ['tracking-redir-broken', target.id]);
      return;
    }
    const shown = changed?.map(keyInDatabase).filter((key) => target.account.showsKey(key));
    if (shown?.length === 0) return;
    const keys = shown?.map(bytesOf) ?? null;
    if (target.protocol === 3) send(target, ['invalidate', keys]);
    // Only who listens takes what it is sent for a message.
    else if (redirect !== undefined && (target.listener?.size ?? 0) > 0)
      send(target, ['message', channel, keys]);
  }
}

function send({ link, protocol }: TrackedSession, items: readonly RespValue[]): void {
  const writer = new ByteWriter(128);
  encodeReply(writer, new PushReply(items), protocol);
  link.push(writer.view());
}
