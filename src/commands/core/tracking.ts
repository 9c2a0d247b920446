/**
 * Client-side caching for one connection: tracks the keys that it reads, and sends invalidations when they
 * change.
 *
 * CLIENT TRACKING is in `src/commands/connection/client-tracking.ts`, and the node's table of tracked keys in
 * `src/node/tracking/`.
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

/** The channel on which a RESP2 client receives redirected invalidations. */
const channel = bytesOf('__redis__:invalidate');

/** The part of `Session` that tracking needs, for the tracked connection and for its redirect target. */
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
  /** The connection that receives the invalidations instead of this one. */
  readonly redirect: TrackedSession | undefined;
  readonly isBroadcast: boolean;
  readonly isOptIn: boolean;
  readonly isOptOut: boolean;
  readonly isNoLoop: boolean;
}

export class Tracking implements CachingClient {
  options: TrackingOptions;
  /** The BCAST prefixes. Matching keys are invalidated whether or not the client read them. */
  readonly prefixes: Set<ByteString> = new Set();
  /** Set by CLIENT CACHING: inverts the OPTIN or OPTOUT default for the next command. */
  isExcepted = false;
  /** True if the redirect target has disconnected. */
  isRedirectBroken = false;
  readonly #node: NodeApi;
  readonly #session: TrackedSession;
  /** The connection's own writes, for NOLOOP. */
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

  // Tracking reads.

  /** Tracks the keys of a starting command, before they are read. */
  begins(call: TrackedCall): void {
    const { fullName, spec } = call.command;
    // These commands must not consume the CLIENT CACHING flag.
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
   * Tracks the keys that a transaction or script reads at the coordinator. It does not report their expiry
   * times, so each key is read once more to learn them.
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

  /** Records a completed command for NOLOOP. */
  ended(call: TrackedCall, reply: RespValue | undefined): void {
    if (this.options.isNoLoop && call.mode !== 'read') this.#own.note(call, reply);
  }

  // Sending invalidations.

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

  /** Invalidates a key unless it still holds the value that this connection wrote. */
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

  /**
   * Sends an invalidation.
   * @param changed undefined for all keys
   */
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
    // A RESP2 client can interpret a push only while it is subscribed.
    else if (redirect !== undefined && (target.listener?.size ?? 0) > 0)
      send(target, ['message', channel, keys]);
  }
}

function send({ link, protocol }: TrackedSession, items: readonly RespValue[]): void {
  const writer = new ByteWriter(128);
  encodeReply(writer, new PushReply(items), protocol);
  link.push(writer.view());
}
