/**
 * Collects the messages of an event-loop iteration into one frame per peer, which is sealed and passed to the transport when the
 * iteration ends. A frame that holds only deferred messages waits for a later iteration.
 */

import type { ByteWriter } from '../../../base/bytes.ts';
import type { Transport } from '../../../ports/transport.ts';
import { isFrameEmpty, openFrame, sealFrameInPlace } from '../../../wire/frame.ts';
import type { Link } from './link.ts';

/** A frame larger than this is sent before the iteration ends. */
const frameBytesFull = 1024 * 1024;
/** The same limit within a transaction. It leaves room for the largest row below the maximum frame size. */
const atomicFrameBytesFull = 48 * 1024 * 1024;
/** The largest buffer that a link keeps after the transport has queued it. */
const lentBytesMax = 20 * 1024 * 1024;

/** If a peer was heard within this time, in ms, this node is likely to send it an urgent message before the next tick. */
const activeMs = 3;

export class OutgoingFrames {
  readonly #transport: Transport;
  readonly #now: () => number;
  readonly #wake: () => void;
  /** The links whose frames are sent at the end of this iteration. */
  #dirty: Link[] = [];
  framesSent = 0;
  messagesSent = 0;
  /** When a send queue was last full, in monotonic milliseconds. */
  overflowedAt: number = Number.NEGATIVE_INFINITY;
  /** This node's topology epoch, sent in every frame. It is set shortly before the epoch is installed. */
  epoch = 0;

  constructor(transport: Transport, now: () => number, wake: () => void) {
    this.#transport = transport;
    this.#now = now;
    this.#wake = wake;
  }

  /** Returns the writer for the next message to a peer, or undefined if its connection is down. See `Links.writerTo`. */
  writer(link: Link, isDeferred = false, staysWithPrevious = false): ByteWriter | undefined {
    if (!link.up) return undefined;
    const writer = link.writer;
    const isNew = writer.length === 0;
    if (isNew) link.isDeferred = isDeferred;
    if (!isDeferred && (isNew || link.isDeferred)) this.#scheduleSend(link);
    if (isNew) {
      if (link.lentBuffer !== undefined && this.#transport.isDrained?.(link.member.id)) {
        writer.bytes = link.lentBuffer;
        link.lentBuffer = undefined;
      }
      openFrame(writer, link.version);
    } else if (writer.length > (staysWithPrevious ? atomicFrameBytesFull : frameBytesFull)) {
      this.send(link);
      // A full send queue resets the connection, possibly synchronously.
      if (!link.up) return undefined;
      // `#send` may have called handlers synchronously, and one of them may have written a message to this peer. The
      // next frame is then open already, and must not be opened a second time.
      if (writer.length === 0) openFrame(writer, link.version);
    }
    this.messagesSent++;
    return writer;
  }

  /** Schedules a peer's frame for the end of this iteration. */
  #scheduleSend(link: Link): void {
    link.isDeferred = link.hasSkippedTick = false;
    this.#dirty.push(link);
    this.#wake();
  }

  /** Sends the frames of this iteration. */
  flush(): void {
    if (this.#dirty.length === 0) return;
    const dirty = this.#dirty;
    this.#dirty = [];
    for (const link of dirty) if (link.writer.length > 0) this.send(link);
  }

  /** Sends a peer's frame now. */
  send(link: Link): void {
    if (!link.up || isFrameEmpty(link.writer)) {
      link.writer.length = 0;
      return;
    }
    this.framesSent++;
    const { id } = link.member;
    const frame = sealFrameInPlace(link.writer, this.#transport.bootId, ++link.frameSequence, this.epoch);
    const sent = this.#transport.send(id, frame);
    // Frames are a busy node's largest source of garbage, so the buffer is reused when the transport no
    // longer needs it.
    if (this.#transport.isDrained?.(id)) link.writer.clear();
    else {
      // Fresh memory costs several times a copy, and its allocation triggers major collections.
      const { bytes } = link.writer;
      if (bytes.length > frameBytesFull && bytes.length <= lentBytesMax) link.lentBuffer = bytes;
      link.writer.take();
    }
    // The queue is full or the connection is closed. The frame is lost, so reconnect.
    if (sent) return;
    this.overflowedAt = this.#now();
    this.#transport.reset(id, 'send queue full');
  }

  /** Schedules a deferred frame, unless an urgent message is likely to take it along before the next tick. */
  tick(link: Link, now: number): void {
    if (!link.isDeferred) return;
    if (link.hasSkippedTick || now - link.heardAt >= activeMs) this.#scheduleSend(link);
    else link.hasSkippedTick = true;
  }

  /** Drops the pending frame of a connection that has closed. */
  discard(link: Link): void {
    link.writer.length = 0;
    link.isDeferred = false;
    // Replies are dropped from now on. The gap in frame numbers tells the peer.
    link.frameSequence++;
  }
}
