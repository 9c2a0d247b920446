/**
 * Session: what is remembered of one client connection between its commands.
 *
 * Name, language (RESP2 or RESP3), which user it is, what was said last. The server makes one for each
 * connection and owns the socket; commands read and write the session and ask for a close through `link`.
 */

import type { ByteString } from '../../base/bytes.ts';
import type { RequestOptions, WriteProgress } from '../../node/api/api.ts';
import { REQUEST_DEFAULTS } from '../../node/api/api.ts';
import { type Account, OWNER } from '../../users/account.ts';
import type { WatchedKey } from '../transactions/codec.ts';
import { Gate } from './connection-gate.ts';
import { type Footprint, Lane } from './pipeline-order.ts';
import { QueuedCommands } from './queued-commands.ts';
import type { Listener } from './subscriber.ts';
import type { Tracking } from './tracking.ts';

/** What the server does for a session; implemented over its socket. */
export interface SessionLink {
  /**
   * Closes the connection: after the replies due so far were written, or (`at-once`) without them.
   * May be called more than once.
   */
  close(when: 'after-replies' | 'at-once'): void;
  /**
   * Sends a message out of turn: after the replies that were written, not after those that are due.
   * @param message encoded; its bytes are shared, and stay as they are
   */
  push(message: Uint8Array): void;
  /** Does something when the replies that are due now were written: at once if there are none. */
  afterReplies(act: () => void): void;
  /** Bytes received and not yet executed, and bytes of replies not yet taken by the peer. */
  readonly inputBytesQueued: number;
  readonly outputBytesQueued: number;
  /** Bytes received and sent since the connection was made. */
  readonly inputBytes: number;
  readonly outputBytes: number;
  /** The node buffers as much as it allows for all its clients: nothing is to be asked of the data now. */
  readonly overfull: boolean;
  /** A command was refused for that. */
  noteRefused(): void;
}

/** `skip-next` is set by CLIENT REPLY SKIP: it silences the command after it. */
export type ReplyMode = 'on' | 'off' | 'skip-next';

export interface SessionOptions {
  /** Unique within the node, counting from 1, never used again. */
  readonly id: number;
  /** `host:port` of the peer, and of our end. */
  readonly address: ByteString;
  readonly localAddress: ByteString;
  /** Wall time in milliseconds when it was accepted. */
  readonly createdAt: number;
  /** True where the server asks no password. */
  readonly authenticated: boolean;
  /** Who it is before it says otherwise; the owner of the node if left out. */
  readonly account?: Account;
}

/** How many writes are remembered one by one for WAIT before they are summed up. */
const writesKept = 64;

export class Session {
  readonly id: number;
  readonly address: ByteString;
  readonly localAddress: ByteString;
  readonly createdAt: number;
  readonly link: SessionLink;
  authenticated: boolean;
  /** Who it is, and what they may do. */
  account: Account;
  readonly #newcomer: Account;
  protocol: 2 | 3 = 2;
  name: ByteString = '';
  libraryName: ByteString = '';
  libraryVersion: ByteString = '';
  noEvict = false;
  noTouch = false;
  /** READONLY was sent: a cluster client reads from replicas. Noted only, every node serves reads. */
  readOnly = false;
  replyMode: ReplyMode = 'on';
  /** Chosen with SELECT. */
  database = 0;
  /** Shut while the database is being changed. */
  readonly gate: Gate = new Gate();
  /** Monotonic time in milliseconds of the last command, set by the dispatcher; 0 before the first. */
  lastCommandAt = 0;
  /** `get`, `client|list`; empty before the first command. */
  lastCommand = '';
  commandCount = 0;
  /** Set by `end` when the socket is gone: replies are dropped and waiting ends. */
  closed = false;
  /** How its requests are made: the policy override of the connection, if any. */
  requestOptions: RequestOptions = REQUEST_DEFAULTS;
  /** What came since MULTI; undefined while there is no transaction. */
  queued: QueuedCommands | undefined = undefined;
  /** Keys as WATCH saw them, for the next EXEC. */
  readonly watched: Map<ByteString, WatchedKey> = new Map();
  /** Its subscriptions; undefined before the first. */
  listener: Listener | undefined = undefined;
  /** How it is told that values it keeps are old; undefined if it is not. */
  tracking: Tracking | undefined = undefined;
  /** A command waits, and what came after it with it. */
  blocked = false;
  /** Ends the wait of that command as if its time were over, or with an error. Left out for WAIT. */
  unblock: ((isError: boolean) => void) | undefined = undefined;
  /** Which of its commands may run side by side. */
  readonly lane: Lane = new Lane();
  /** More bytes came with the command that is executed: perhaps commands on the same slot, which can be carried out with it. */
  hasMoreInput = false;
  /** Commands whose turn has come, and that wait for the rest of the input. */
  readonly held: Footprint[] = [];

  #writes: WriteProgress[] = [];
  #writesSettledMin = Infinity;
  #writesAnswered = false;

  constructor(options: SessionOptions, link: SessionLink) {
    this.id = options.id;
    this.address = options.address;
    this.localAddress = options.localAddress;
    this.createdAt = options.createdAt;
    this.authenticated = options.authenticated;
    this.#newcomer = options.account ?? OWNER;
    this.account = this.#newcomer;
    this.link = link;
  }

  /** Who it is, for the audit log. */
  get asker(): { readonly user: ByteString; readonly from: string } {
    return { user: this.account.name, from: this.address };
  }

  /** The connection is gone. */
  end(): void {
    this.closed = true;
    this.#stopListening();
    this.stopTracking();
  }

  stopTracking(): void {
    this.tracking?.end();
    this.tracking = undefined;
  }

  #stopListening(): void {
    this.listener?.end();
    this.listener = undefined;
  }

  /** All input that is there was executed. */
  inputEnded(): void {
    this.hasMoreInput = false;
    for (let call = this.held.shift(); call !== undefined; call = this.held.shift()) call.start();
  }

  /** Remembers a write for WAIT. */
  noteWrite(progress: WriteProgress): void {
    if (this.#writesAnswered) {
      this.#writesAnswered = false;
      this.#writesSettledMin = Infinity;
    }
    // A write holds its row: what it will ever tell is known once it is settled.
    for (let first = this.#writes[0]; first?.settled; first = this.#writes[0]) {
      this.#writesSettledMin = Math.min(this.#writesSettledMin, first.acknowledgements);
      this.#writes.shift();
    }
    if (progress.settled) {
      this.#writesSettledMin = Math.min(this.#writesSettledMin, progress.acknowledgements);
      return;
    }
    this.#writes.push(progress);
    if (this.#writes.length > writesKept) this.#foldWrites(writesKept / 2);
  }

  /**
   * The least number of acknowledgements (coordinator included) among the writes since the last WAIT
   * that was answered, or undefined if there was no write yet.
   */
  writeAcknowledgements(): number | undefined {
    let least = this.#writesSettledMin;
    for (const progress of this.#writes) least = Math.min(least, progress.acknowledgements);
    return least === Infinity ? undefined : least;
  }

  /** Whether every remembered write has heard from all replicas it will ever hear from. */
  writesSettled(): boolean {
    return this.#writes.every((progress) => progress.settled);
  }

  /** A WAIT was answered: the next write starts a new count. */
  writesAnswered(): void {
    this.#foldWrites(0);
    this.#writesAnswered = true;
  }

  /** Sums up the writes that are settled, and the oldest ones beyond `keep` as they stand now. */
  #foldWrites(keep: number): void {
    const kept: WriteProgress[] = [];
    const surplus = this.#writes.length - keep;
    for (const [index, progress] of this.#writes.entries()) {
      if (!progress.settled && index >= surplus) kept.push(progress);
      else this.#writesSettledMin = Math.min(this.#writesSettledMin, progress.acknowledgements);
    }
    this.#writes = kept;
  }

  /** Back to the state of a new connection, as RESET does. */
  reset(authenticated: boolean): void {
    this.authenticated = authenticated;
    this.account = this.#newcomer;
    this.protocol = 2;
    this.name = '';
    this.noEvict = false;
    this.noTouch = false;
    this.readOnly = false;
    this.replyMode = 'on';
    this.database = 0;
    this.requestOptions = REQUEST_DEFAULTS;
    this.endTransaction();
    this.#stopListening();
    this.stopTracking();
  }

  beginTransaction(): void {
    this.queued = new QueuedCommands();
  }

  /** Nothing is queued any more, nor watched. */
  endTransaction(): void {
    this.queued = undefined;
    this.watched.clear();
  }
}
