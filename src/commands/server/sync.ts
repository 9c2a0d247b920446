/**
 * REPLCONF and SYNC as `redis-cli --rdb` and `--functions-rdb` use them: the whole cluster as one RDB file. There
 * is no command stream after the file, so a real replica is refused.
 *
 * ```
 * > REPLCONF capa eof     > REPLCONF rdb-only 1     [> REPLCONF rdb-filter-only functions]     > SYNC
 * < $EOF:<40 random characters> CRLF, the file, the same 40 characters
 * ```
 *
 * The file is encoded when a page of keys arrives and on the server's tick, for a few milliseconds at a time, and only
 * while the client keeps up.
 */

import { bytesOf } from '../../base/bytes.ts';
import type { SnapshotReader } from '../../node/api/snapshot.ts';
import {
  COMMON_FORMAT,
  describeMismatch,
  ExportEncoder,
  type ExportOptions,
} from '../../rdb/export-encoder.ts';
import { type ErrorReply, OK } from '../../resp/value.ts';
import { replyOfDenial } from '../../users/permissions.ts';
import { recordDenial } from '../acl/authorization.ts';
import { refuse, syntaxError } from '../arguments.ts';
import { errorReply, replyOfError, replyOfThrown } from '../error-replies.ts';
import type { Session } from '../session/session.ts';
import type { Call, HandlerTable } from '../table/command.ts';
import { REPLICA_REFUSAL } from './unsupported-metadata.ts';

/** Encoding pauses while the client has this much output unread. */
const outputBytesMax = 1024 * 1024;
/** The encoding time per server tick. */
const stepMs = 2;
/** A client that keeps encoding paused for this long is disconnected, because it pins a snapshot on every node. */
const stallMs = 60_000;

const errorReplica = errorReply(`ERR ${REPLICA_REFUSAL}`);
const errorPushes = errorReply('ERR SYNC needs a connection without subscriptions or tracking');
const errorGone = errorReply('ERR the client closed the connection');
const errorStalled = errorReply(`ERR the client read too little for ${stallMs / 1000} s`);

const exportOptions: ExportOptions = {
  // The client cannot name its server. One that lacks Redis 7.4's type for field expiry rejects the file.
  format: { ...COMMON_FORMAT, target: { ...COMMON_FORMAT.target, fieldExpiry: 'redis' } },
  onMismatch: (mismatch, key) =>
    refuse(errorReply(`ERR ${describeMismatch(mismatch, key)}; use "dure export FILE --for SERVER-VERSION"`)),
};

/** What a connection has requested with REPLCONF. */
interface SyncRequest {
  acceptsEndMark: boolean;
  isFileOnly: boolean;
  withKeys: boolean;
  withFunctions: boolean;
}

const requests: WeakMap<Session, SyncRequest> = new WeakMap();

function replconf(call: Call): void {
  const { args, session } = call;
  if (args.length % 2 === 0) syntaxError();
  const request: SyncRequest = {
    acceptsEndMark: false,
    isFileOnly: false,
    withKeys: true,
    withFunctions: true,
    ...requests.get(session),
  };
  for (let at = 1; at < args.length; at += 2) {
    const value = call.text(at + 1).toLowerCase();
    switch (call.text(at).toLowerCase()) {
      case 'capa':
        request.acceptsEndMark ||= value === 'eof';
        break;
      case 'rdb-only':
        if (value !== '0' && value !== '1') syntaxError();
        request.isFileOnly = value === '1';
        break;
      case 'rdb-filter-only':
        if (value !== 'functions' && value !== '') syntaxError();
        request.withKeys = false;
        request.withFunctions = value === 'functions';
        break;
      default:
        refuse(errorReplica);
    }
  }
  requests.set(session, request);
  call.reply(OK);
}

/** Requires the permission of DURE.SNAPSHOT, which reads the same data. @throws CommandError */
function checkPermission(call: Call): void {
  const { name, permissions } = call.session.account;
  if (permissions === undefined) return;
  const request = { command: call.context.table.findFull('dure.snapshot')!, args: [], keys: [] };
  const denial =
    permissions.denialOf(request) ??
    (permissions.canReadAllKeys(request) ? undefined : ({ reason: 'key', object: '*' } as const));
  if (denial === undefined) return;
  recordDenial(call, denial, 'toplevel');
  refuse(replyOfDenial(denial, name));
}

function sync(call: Call): void {
  const { session } = call;
  const request = requests.get(session);
  if (request === undefined || !request.acceptsEndMark || !request.isFileOnly) refuse(errorReplica);
  if (session.link.disconnect === undefined) refuse(errorReplica);
  if ((session.subscriptions?.size ?? 0) > 0 || session.tracking !== undefined) refuse(errorPushes);
  checkPermission(call);
  new FileTransfer(call, request).start();
}

/** Sends one file to one client. */
class FileTransfer {
  readonly #call: Call;
  readonly #request: SyncRequest;
  readonly #endMark: string;
  #reader: SnapshotReader | undefined;
  /** Set once the reply has begun. From then on a failure can only close the connection. */
  #encoder: ExportEncoder | undefined;
  /** The rest of the current page. */
  #chunks: Iterator<Uint8Array> | undefined;
  /** True while a request to the node is in flight. */
  #isWaiting = false;
  #isOver = false;
  /** When the client last had room for more output, in monotonic milliseconds. */
  #hadRoomAt: number;

  constructor(call: Call, request: SyncRequest) {
    const { random } = call.context.server;
    this.#call = call;
    this.#request = request;
    this.#endMark = Array.from({ length: 5 }, () => random.u32().toString(16).padStart(8, '0')).join('');
    this.#hadRoomAt = call.node.monotonic();
  }

  start(): void {
    const { session, context, node } = this.#call;
    context.audit?.logAction(session.requester, 'sync', '', 'started');
    if (!this.#request.withKeys) {
      this.#begin(node.wall());
      this.#complete();
      return;
    }
    session.blocked = true;
    this.#isWaiting = true;
    node.readSnapshot((error, reader) => {
      this.#isWaiting = false;
      if (this.#isOver) reader?.close();
      else if (error !== undefined) this.#fail(replyOfError(error));
      else {
        this.#reader = reader;
        this.#begin(reader!.time);
      }
    });
    context.server.poll(() => {
      this.#step();
      return this.#isOver;
    });
  }

  #begin(time: number): void {
    const { session, context, node } = this.#call;
    const libraries = this.#request.withFunctions
      ? context.scripts.libraries.of(node.metadata).all.values()
      : [];
    this.#encoder = new ExportEncoder(
      exportOptions,
      time,
      Array.from(libraries, ({ source }) => source),
    );
    session.link.push(bytesOf(`$EOF:${this.#endMark}\r\n`));
  }

  #step(): void {
    const { session, node } = this.#call;
    const deadline = node.monotonic() + stepMs;
    try {
      while (!this.#isOver) {
        const now = node.monotonic();
        if (session.closed) refuse(errorGone);
        if (session.link.outputBytesQueued >= outputBytesMax) {
          if (now - this.#hadRoomAt > stallMs) refuse(errorStalled);
          return;
        }
        this.#hadRoomAt = now;
        if (this.#isWaiting || now >= deadline) return;
        const next = this.#chunks?.next();
        if (next === undefined || next.done === true) this.#readPage();
        else if (next.value.length > 0) session.link.push(next.value);
      }
    } catch (error) {
      this.#fail(replyOfThrown(error));
    }
  }

  #readPage(): void {
    this.#chunks = undefined;
    this.#isWaiting = true;
    let isLate = false;
    this.#reader!.next((error, keys) => {
      this.#isWaiting = false;
      if (this.#isOver) return;
      if (error !== undefined) this.#fail(replyOfError(error));
      else if (keys === undefined) this.#complete();
      else this.#chunks = this.#encoder!.encode(keys);
      // Waiting for the next tick would add its interval to every page.
      if (isLate) this.#step();
    });
    isLate = true;
  }

  #complete(): void {
    const { link } = this.#call.session;
    for (const chunk of this.#encoder!.end()) link.push(chunk);
    link.push(bytesOf(this.#endMark));
    link.close('after-replies');
    this.#release();
    this.#call.silent();
  }

  #fail(error: ErrorReply): void {
    if (this.#encoder !== undefined) {
      this.#call.session.link.disconnect!('sync-failed', {
        error: error.text,
        meaning: 'the RDB file that the client received is incomplete; the data in the cluster is unaffected',
      });
    }
    this.#release();
    this.#call.reply(error);
  }

  #release(): void {
    const call = this.#call;
    this.#isOver = true;
    this.#chunks = undefined;
    this.#reader?.close();
    call.session.blocked = false;
    // The duration is that of a download, so it is kept out of the slow log and the latency statistics.
    call.startedAt = 0;
    call.waitingSince = 0;
  }
}

export const SYNC_HANDLERS: HandlerTable = { replconf, sync };
