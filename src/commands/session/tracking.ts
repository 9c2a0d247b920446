/**
 * Client-side caching for one connection: tracks the keys that it reads, and sends invalidations when they
 * change.
 *
 * CLIENT TRACKING is in `src/commands/connection/client-tracking.ts`, and the node's table of tracked keys in
 * `src/node/services/tracking/`.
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
  readonly link: { push(message: Uint8Array): void; afterReplies(callback: () => void): void };
  readonly subscriptions: { readonly size: number } | undefined;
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
  onCommandStart(call: TrackedCall): void {
    const { fullName, spec } = call.command;
    // These commands must not consume the CLIENT CACHING flag.
    if (fullName.startsWith('client|') || fullName === 'multi') return;
    const { isOptIn } = this.options;
    const isTracked = this.isExcepted === isOptIn;
    this.isExcepted = false;
    if (!isTracked) return;
    if (fullName === 'exec') this.#trackQueued(call);
    else if (spec.family === 'scripting' || call.command.flags.has('readonly')) {
      for (const key of call.keys) this.#track(key);
    }
  }

  #trackQueued({ context }: TrackedCall): void {
    const { table } = context;
    for (const { index, keys } of this.#session.queued?.list ?? []) {
      const { flags, spec } = table.all[index]!;
      if (flags.has('readonly') || spec.family === 'scripting') for (const key of keys) this.#track(key);
    }
  }

  #track(key: ByteString): void {
    this.#recent.record(key);
    this.#node.tracking.track(this, key);
  }

  /** Records a completed command for NOLOOP. */
  onCommandEnd(call: TrackedCall, reply: RespValue | undefined): void {
    if (this.options.isNoLoop && call.mode !== 'read') this.#own.record(call, reply);
  }

  // Sending invalidations.

  invalidate(key: ByteString | undefined): void {
    this.#session.link.afterReplies(() => {
      const own = key === undefined ? undefined : this.#own.get(key);
      if (key === undefined) this.#invalidateAll();
      else if (own === undefined) this.#invalidateKey(key);
      else this.#invalidateUnlessOwn(key, own);
    });
  }

  /** Repeats the invalidations that the client may have ignored. Called about once a second. */
  sweep(): void {
    const keys = this.#recent.sweep();
    // With REDIRECT, replies and invalidations do not share a socket.
    if (keys.length > 0 && this.options.redirect === undefined) this.#sendInvalidation(keys);
  }

  #invalidateKey(key: ByteString): void {
    this.#recent.invalidated(key);
    this.#sendInvalidation([key]);
  }

  #invalidateAll(): void {
    this.#own.clear();
    const recent = this.#recent.beforeFullInvalidation();
    if (recent.length > 0) this.#sendInvalidation(recent);
    this.#sendInvalidation(undefined);
  }

  /** Invalidates a key unless it still holds the value that this connection wrote. */
  #invalidateUnlessOwn(key: ByteString, own: Uint8Array | null): void {
    const node = this.#node;
    node.tracking.track(this, key);
    node.read(key, this.#session.requestOptions, (error, row) => {
      const isOwn =
        row === undefined
          ? own === null
          : own !== null && rowKind(row) === KIND_STRING && equalBytes(rowValue(row), own);
      if (error === undefined && isOwn) return;
      this.#own.forget(key);
      this.#invalidateKey(key);
    });
  }

  /**
   * Sends an invalidation.
   * @param changed undefined for all keys
   */
  #sendInvalidation(changed: readonly ByteString[] | undefined): void {
    const { redirect } = this.options;
    const target = redirect ?? this.#session;
    if (target.closed) {
      this.isRedirectBroken = true;
      if (this.#session.protocol === 3) send(this.#session, ['tracking-redir-broken', target.id]);
      return;
    }
    const visible = changed?.filter((key) => target.account.canSeeKey(key)).map(keyInDatabase);
    if (visible?.length === 0) return;
    const keys = visible?.map(bytesOf) ?? null;
    if (target.protocol === 3) send(target, ['invalidate', keys]);
    // A RESP2 client can interpret a push only while it is subscribed.
    else if (redirect !== undefined && (target.subscriptions?.size ?? 0) > 0)
      send(target, ['message', channel, keys]);
  }
}

function send({ link, protocol }: TrackedSession, items: readonly RespValue[]): void {
  const writer = new ByteWriter(128);
  encodeReply(writer, new PushReply(items), protocol);
  link.push(writer.view());
}
