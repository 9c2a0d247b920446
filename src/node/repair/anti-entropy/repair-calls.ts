/**
 * Anti-entropy's request/reply layer: tracks this node's outstanding calls and dispatches peers' requests to
 * the responder. Bodies are length-prefixed, so that a reply that is no longer awaited can be skipped.
 *
 * A session fails if either node loses rows during it, which raises that node's generation. The session still relies
 * on the node's earlier horizon, and would take the missing rows for deleted.
 */

import type { ByteReader } from '../../../base/bytes.ts';
import { CodedError } from '../../../base/errors.ts';
import type { NodeId } from '../../../ports/transport.ts';
import { writeFamilyHeader } from '../../../wire/messages.ts';
import {
  PROTOCOL_VERSION_REPAIR_RANGES,
  REPAIR_BUSY,
  REPAIR_MISSED,
  REPAIR_OK,
  REPAIR_PUSH,
  REPAIR_PUSHED,
  REPAIR_ROOTS,
  writeRepairHeader,
} from '../../../wire/repair-messages.ts';
import type { Link } from '../../cluster/peers/links.ts';
import type { RepairContext } from './dependencies.ts';
import type { RepairCall } from './ports.ts';
import type { Responder } from './responder.ts';

/** Time allowed for a reply in addition to the peer's scan timeout, in milliseconds. */
const replyGraceMs = 2000;
const rootsMs = 3000;
/** An id that no call uses. It marks REPAIR_MISSED. */
const missedId = 0;
/** Size of the type, id and length that precede a body. */
const headerBytes = 9;

/** The generations of the two nodes of a session. The peer's is known from its first reply on, modulo 256. */
interface Generations {
  readonly ours: number;
  theirs: number | undefined;
}

interface Call {
  readonly generations: Generations;
  readonly link: Link;
  readonly until: number;
  readonly count: (bytes: number) => void;
  readonly done: (error: CodedError | undefined, reader: ByteReader | undefined) => void;
}

export class RepairCalls {
  readonly #context: RepairContext;
  readonly #responder: Responder;
  readonly #scanTimeoutMs: number;
  readonly #calls: Map<number, Call> = new Map();
  #id: number;
  /** Bytes of all messages in both directions since startup. */
  bytes = 0;

  /** @param firstId random, so that a reply to an earlier run matches no call of this one */
  constructor(context: RepairContext, responder: Responder, firstId: number, scanTimeoutMs: number) {
    this.#context = context;
    this.#responder = responder;
    this.#id = firstId;
    this.#scanTimeoutMs = scanTimeoutMs;
  }

  /**
   * Returns the function with which a session calls its peer. @param count receives the size of each request
   * and reply
   */
  caller(peer: NodeId, count: (bytes: number) => void): RepairCall {
    const { identity } = this.#context;
    const generations: Generations = { ours: identity.generation, theirs: undefined };
    return (type, head, write, done) => {
      if (identity.generation !== generations.ours) {
        done(rowsLostError(), undefined);
        return;
      }
      const link = this.#context.links.get(peer);
      // The peer may have restarted with an earlier release since the session began.
      const isSpoken = head.range === undefined || (link?.version ?? 0) >= PROTOCOL_VERSION_REPAIR_RANGES;
      const writer = link?.live === true && isSpoken ? this.#context.links.writer(link) : undefined;
      if (link === undefined || writer === undefined) {
        done(peerUnavailableError(peer), undefined);
        return;
      }
      do {
        this.#id = (this.#id + 1) >>> 0;
      } while (this.#id === missedId || this.#calls.has(this.#id));
      const before = writer.length;
      writeFamilyHeader(writer, type, this.#id);
      const at = writer.blobBegin();
      writeRepairHeader(writer, head);
      write(writer);
      writer.blobEnd(at);
      const bytes = writer.length - before;
      this.bytes += bytes;
      count(bytes);
      const quick = type === REPAIR_ROOTS || type === REPAIR_PUSH;
      const withinMs = quick ? Math.min(rootsMs, this.#scanTimeoutMs) : this.#scanTimeoutMs;
      const until = this.#context.now() + withinMs + replyGraceMs;
      this.#calls.set(this.#id, { generations, link, until, count, done });
    };
  }

  /** Fails calls that have timed out. */
  tick(now: number): void {
    for (const [id, call] of this.#calls) {
      if (now < call.until) continue;
      this.#calls.delete(id);
      call.done(new CodedError('deadline-exceeded', 'none', 'the peer did not answer in time'), undefined);
    }
  }

  /**
   * Handles lost frames from a peer. They may have held replies, so all calls to it fail. They may also have
   * held its requests, which only this node can detect, so it is notified.
   */
  framesLost(link: Link): void {
    this.peerLost(link);
    const writer = this.#context.links.writer(link);
    if (writer === undefined) return;
    writeFamilyHeader(writer, REPAIR_PUSHED, missedId);
    const at = writer.blobBegin();
    writer.u8(REPAIR_MISSED);
    writer.blobEnd(at);
  }

  /** Fails all outstanding calls to a peer. @param error defaults to the error for lost messages */
  peerLost(link: Link, error?: CodedError): void {
    for (const [id, call] of this.#calls) {
      if (call.link !== link) continue;
      this.#calls.delete(id);
      call.done(error ?? lostError(), undefined);
    }
  }

  /** Handles a request or a reply. @throws CodedError `protocol` if it is malformed */
  message(link: Link, type: number, id: number, reader: ByteReader): void {
    const body = reader.blobReader();
    this.bytes += body.remaining + headerBytes;
    if (type % 2 === 1) {
      this.#onReply(link, id, body);
      return;
    }
    const { generation } = link;
    this.#responder.handle(link.member.id, type, body, (replyType, status, write) => {
      const writer = link.generation === generation ? this.#context.links.oneWayWriter(link) : undefined;
      if (writer === undefined) return;
      const before = writer.length;
      writeFamilyHeader(writer, replyType, id);
      const at = writer.blobBegin();
      writer.u8(status);
      if (status === REPAIR_OK) writer.u8(this.#context.identity.generation & 0xff);
      write?.(writer);
      writer.blobEnd(at);
      this.bytes += writer.length - before;
    });
  }

  #onReply(link: Link, id: number, body: ByteReader): void {
    if (id === missedId) {
      if (body.u8() === REPAIR_MISSED) this.peerLost(link);
      return;
    }
    const call = this.#calls.get(id);
    // The call has already ended.
    if (call === undefined || call.link !== link) return;
    this.#calls.delete(id);
    call.count(body.remaining + headerBytes);
    const status = body.u8();
    const { generations } = call;
    const theirs = status === REPAIR_OK ? body.u8() : generations.theirs;
    generations.theirs ??= theirs;
    if (theirs !== generations.theirs || this.#context.identity.generation !== generations.ours)
      call.done(rowsLostError(), undefined);
    else if (status === REPAIR_OK) call.done(undefined, body);
    else if (status === REPAIR_BUSY) call.done(busyError(), undefined);
    else {
      call.done(new CodedError('unavailable', 'none', 'the storage of the peer does not answer'), undefined);
    }
  }
}

export function peerUnavailableError(peer: NodeId): CodedError {
  return new CodedError('unavailable', 'none', `${peer} is unavailable`);
}

function rowsLostError(): CodedError {
  return new CodedError('unavailable', 'none', 'one of the replicas lost rows during the comparison');
}

function lostError(): CodedError {
  return new CodedError('unavailable', 'none', 'a request or its reply may have been lost');
}

/** The error for a partition that the two nodes do not share, or no longer share. */
export function notSharedError(partition: number, peer: NodeId): CodedError {
  return new CodedError('invalid', 'none', `partition ${partition} is not shared with ${peer}`);
}

export function replicasChangedError(): CodedError {
  return new CodedError('unavailable', 'none', 'the replica set of the partition changed');
}

export function busyError(): CodedError {
  return new CodedError('overloaded', 'none', 'too many anti-entropy sessions are in progress');
}
