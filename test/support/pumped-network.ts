/**
 * The network of a pumped cluster. Each direction between two nodes is a pipe, in which frames wait until they are
 * delivered. A test can hold a pipe, drop its frames, make it refuse frames, or cut it, which notifies the sender.
 */

import assert from 'node:assert/strict';
import type { ByteReader } from '../../src/base/bytes.ts';
import { ByteWriter } from '../../src/base/bytes.ts';
import { ROLES } from '../../src/node/logged/messages.ts';
import type { ClusterCheck } from '../../src/ports/cluster-check.ts';
import type { NodeId, TransportHandler } from '../../src/ports/transport.ts';
import { decodeDetourFrame, encodeDetourFrame, isDetourFrame } from '../../src/wire/detour-frames.ts';
import {
  DISK_RECORD_MARK,
  DISK_RECORD_REPLY,
  readDiskRecord,
  readDiskRecordReply,
} from '../../src/wire/disk-record-messages.ts';
import {
  FRAME_HEADER_BYTES,
  frameBootId,
  frameEpoch,
  frameSequence,
  openFrame,
  PROTOCOL_VERSION,
  sealFrame,
} from '../../src/wire/frame.ts';
import { GOSSIP_DELAYS, readDelays, readGossipTarget } from '../../src/wire/gossip-messages.ts';
import { HINT, readHint } from '../../src/wire/hint-messages.ts';
import {
  decodeMessages,
  FAMILY_DISK_RECORDS,
  FAMILY_GOSSIP,
  FAMILY_GROUPS,
  FAMILY_PUBSUB,
  FAMILY_REPAIR,
  FAMILY_STATE,
  type MessageHandler,
} from '../../src/wire/messages.ts';
import {
  PUBSUB_COUNT,
  PUBSUB_INTEREST,
  PUBSUB_PUBLISH,
  PUBSUB_RECEIVED,
  readInterest,
  readInterestKind,
  readTopicKind,
} from '../../src/wire/pubsub-messages.ts';
import { MISSED, RELAY, readMissed, readRelay } from '../../src/wire/site-messages.ts';
import { TRACKING_ANY, TRACKING_CHANGED } from '../../src/wire/tracking-messages.ts';

interface Pipe {
  up: boolean;
  cut: boolean;
  held: boolean;
  /** If true, `send` returns false. */
  full: boolean;
  frames: Uint8Array[];
  /** Boot id and number of the last frame delivered or forged. */
  bootId: number;
  sequence: number;
  /** The number that the sender gave the last frame. */
  sentSequence: number;
  /** A frame has come on a detour, so frames may be repeated or overtaken. */
  hasDetoured: boolean;
}

function newPipe(): Pipe {
  const numbers = { bootId: 1, sequence: 0, sentSequence: 0, hasDetoured: false };
  return { up: false, cut: false, held: false, full: false, frames: [], ...numbers };
}

/** Background messages, which are not traced. */
const background: ReadonlySet<string> = new Set([
  'ping',
  'pong',
  'past',
  'interest',
  'any-changed',
  'roles',
  'state',
]);

export abstract class PumpedNetwork {
  readonly #ids: NodeId[] = [];
  readonly #pipes: Map<string, Pipe> = new Map();
  /** The peers of each node. A node without an entry accepts all others. */
  readonly #peers: Map<NodeId, ReadonlySet<NodeId>> = new Map();
  /** Called for each frame before it is delivered. */
  watch: ((from: NodeId, to: NodeId, frame: Uint8Array) => void) | undefined = undefined;
  /** Messages delivered, as `n1>n2 write`. Heartbeats and the like are left out. */
  trace: string[] = [];
  /** The number of probes, echoes and envelopes delivered. */
  detourFrames = 0;
  /** The members whose links use the protocol of the previous release. */
  readonly previousMembers: Set<NodeId> = new Set();

  constructor(ids: readonly NodeId[]) {
    for (const id of ids) this.addId(id);
  }

  get ids(): readonly NodeId[] {
    return this.#ids;
  }

  /** Adds the pipes of a node. */
  protected addId(id: NodeId): void {
    for (const other of this.#ids) {
      this.#pipes.set(`${other}>${id}`, newPipe());
      this.#pipes.set(`${id}>${other}`, newPipe());
    }
    this.#ids.push(id);
  }

  /** Breaks and removes the pipes of a node. */
  protected dropId(id: NodeId): void {
    this.breakAll(id);
    this.#ids.splice(this.#ids.indexOf(id), 1);
    this.#peers.delete(id);
    for (const other of this.#ids) {
      this.#pipes.delete(`${other}>${id}`);
      this.#pipes.delete(`${id}>${other}`);
    }
  }

  /** A pipe opens only between nodes that consider each other members. */
  #areLinked(a: NodeId, b: NodeId): boolean {
    return this.#peers.get(a)?.has(b) !== false && this.#peers.get(b)?.has(a) !== false;
  }

  /**
   * Like `Transport.setPeers`. Pipes to former peers close without notifying this node, and those peers see theirs break.
   * Frames in flight still arrive.
   */
  protected setPeers(id: NodeId, peers: readonly NodeId[]): void {
    this.#peers.set(id, new Set(peers));
    for (const other of this.#ids) {
      if (other === id || this.#areLinked(id, other)) continue;
      this.#pipe(id, other).up = false;
      const inward = this.#pipe(other, id);
      if (!inward.up) continue;
      inward.up = false;
      this.handlerOf(other)?.peerDown(id, 'the peer closed the connection');
    }
  }

  /** Returns the receiver of a node's frames, or undefined while the node is down. */
  protected abstract handlerOf(
    id: NodeId,
  ): (TransportHandler & { readonly clusterCheck: ClusterCheck }) | undefined;

  #pipe(from: NodeId, to: NodeId): Pipe {
    return this.#pipes.get(`${from}>${to}`)!;
  }

  protected send(from: NodeId, to: NodeId, frame: Uint8Array): boolean {
    const pipe = this.#pipes.get(`${from}>${to}`);
    if (pipe === undefined || !pipe.up || pipe.full) return false;
    pipe.frames.push(new Uint8Array(frame));
    return true;
  }

  /** Breaks a pipe, which `connect` reopens. The sender is notified synchronously, which is the hardest case for it. */
  protected break(from: NodeId, to: NodeId, reason: string): void {
    const pipe = this.#pipes.get(`${from}>${to}`);
    if (pipe === undefined) return;
    pipe.frames = [];
    if (!pipe.up) return;
    pipe.up = false;
    this.handlerOf(from)?.peerDown(to, reason);
  }

  /** Breaks the pipes of a node that has died. Its undelivered frames are lost, and its peers are notified. */
  protected breakAll(id: NodeId): void {
    for (const other of this.ids) {
      if (other === id) continue;
      const outgoing = this.#pipe(id, other);
      outgoing.up = false;
      outgoing.frames = [];
      this.break(other, id, 'the peer died');
    }
  }

  protected connect(): boolean {
    let connected = false;
    for (const [name, pipe] of this.#pipes) {
      const [from, to] = name.split('>') as [NodeId, NodeId];
      if (!this.#areLinked(from, to)) continue;
      const handler = this.handlerOf(from);
      if (pipe.up || pipe.cut || handler === undefined || !this.#shakeHands(from, to)) continue;
      pipe.up = true;
      connected = true;
      handler.peerUp(to, this.#versionOf(from, to));
    }
    return connected;
  }

  #versionOf(a: NodeId, b: NodeId): number {
    const isPrevious = this.previousMembers.has(a) || this.previousMembers.has(b);
    return isPrevious ? PROTOCOL_VERSION - 1 : PROTOCOL_VERSION;
  }

  /** Returns true if the two nodes run, and admit each other. */
  #shakeHands(a: NodeId, b: NodeId): boolean {
    const [one, other] = [a, b].map((id) => this.handlerOf(id)?.clusterCheck);
    if (one?.introduction === undefined || other?.introduction === undefined) return false;
    const refusals = [other.admit(a, one.introduction), one.admit(b, other.introduction)];
    return refusals.every((refusal) => refusal === undefined);
  }

  /** Delivers one frame in each direction that is not held. Returns false if there was none. */
  protected deliverOneEach(): boolean {
    let moved = false;
    for (const [name, pipe] of this.#pipes) {
      if (pipe.held || pipe.frames.length === 0) continue;
      const [from, to] = name.split('>') as [NodeId, NodeId];
      this.#receive(from, to, pipe.frames.shift()!);
      moved = true;
    }
    return moved;
  }

  /** Builds a frame from `from` to `to` with the next sequence number, for a test that injects a message. */
  forge(from: NodeId, to: NodeId, write: (writer: ByteWriter) => void): Uint8Array {
    const pipe = this.#pipe(from, to);
    const writer = new ByteWriter();
    openFrame(writer);
    write(writer);
    return sealFrame(writer, pipe.bootId, ++pipe.sequence);
  }

  /** Stops automatic delivery in this direction. */
  hold(from: NodeId, to: NodeId): void {
    this.#pipe(from, to).held = true;
  }

  isHeld(from: NodeId, to: NodeId): boolean {
    return this.#pipe(from, to).held;
  }

  release(from: NodeId, to: NodeId): void {
    this.#pipe(from, to).held = false;
  }

  releaseAll(): void {
    for (const pipe of this.#pipes.values()) pipe.held = false;
  }

  /** Discards the waiting frames. */
  drop(from: NodeId, to: NodeId): void {
    this.#pipe(from, to).frames = [];
  }

  /** Like `drop`, but the receiver sees a gap in the frame numbers. */
  dropWithGap(from: NodeId, to: NodeId): void {
    const pipe = this.#pipe(from, to);
    assert.ok(pipe.frames.length > 0, `a frame waits from ${from} to ${to}`);
    pipe.sequence += pipe.frames.splice(0).length;
  }

  /** Replaces the frames that wait. */
  refill(from: NodeId, to: NodeId, frames: readonly Uint8Array[]): void {
    this.#pipe(from, to).frames = [...frames];
  }

  /** Sets whether `send` refuses frames. */
  full(from: NodeId, to: NodeId, full: boolean): void {
    this.#pipe(from, to).full = full;
  }

  cut(from: NodeId, to: NodeId): void {
    this.#pipe(from, to).cut = true;
    this.break(from, to, 'cut');
  }

  heal(from: NodeId, to: NodeId): void {
    this.#pipe(from, to).cut = false;
  }

  /** Cuts both directions between a node and all others. */
  isolate(id: NodeId): void {
    for (const other of this.ids) {
      if (other === id) continue;
      this.cut(id, other);
      this.cut(other, id);
    }
  }

  healAll(): void {
    for (const pipe of this.#pipes.values()) pipe.cut = false;
  }

  /** The frames that wait in a direction. */
  waiting(from: NodeId, to: NodeId): readonly Uint8Array[] {
    return this.#pipe(from, to).frames;
  }

  /** Delivers the oldest frame of a direction, held or not. */
  deliver(from: NodeId, to: NodeId): void {
    const frame = this.#pipe(from, to).frames.shift();
    assert.ok(frame !== undefined, `a frame waits from ${from} to ${to}`);
    this.#receive(from, to, frame);
  }

  #receive(from: NodeId, to: NodeId, frame: Uint8Array): void {
    if (!isDetourFrame(frame)) {
      if (!this.#isOvertaken(from, to, from, frame))
        this.handlerOf(to)?.frame(from, this.#arrive(from, to, frame));
      return;
    }
    this.detourFrames++;
    // A frame on a detour is watched, traced and numbered like one that came directly.
    const message = decodeDetourFrame(frame);
    const isArriving = message.type === 'envelope' && message.target === to;
    if (isArriving && this.#isOvertaken(message.source, to, from, message.body)) return;
    const body = isArriving ? this.#arrive(message.source, to, message.body) : message.body;
    this.handlerOf(to)?.frame(from, encodeDetourFrame({ ...message, body }, frameBootId(frame)));
  }

  /** Renumbering must not hide that a change of path repeats or reorders frames: the receiver drops those, and sees any gap. */
  #isOvertaken(from: NodeId, to: NodeId, hop: NodeId, frame: Uint8Array): boolean {
    const pipe = this.#pipes.get(`${from}>${to}`);
    if (pipe === undefined) return false;
    const sent = frameSequence(frame);
    pipe.hasDetoured ||= hop !== from;
    if (pipe.hasDetoured && pipe.bootId === frameBootId(frame)) {
      if (sent <= pipe.sentSequence) return true;
      if (sent > pipe.sentSequence + 1) pipe.sequence++;
    }
    pipe.sentSequence = sent;
    return false;
  }

  /** Returns the frame with the next number of its pipe, so that forged frames fit into the sequence. */
  #arrive(from: NodeId, to: NodeId, frame: Uint8Array): Uint8Array {
    this.watch?.(from, to, frame);
    for (const name of messageNames(frame)) {
      if (!background.has(name)) this.trace.push(`${from}>${to} ${name}`);
    }
    const pipe = this.#pipes.get(`${from}>${to}`);
    if (pipe === undefined) return frame;
    if (pipe.bootId !== frameBootId(frame)) pipe.sequence = 0;
    pipe.bootId = frameBootId(frame);
    const writer = new ByteWriter(frame.length);
    openFrame(writer, frame[8]);
    writer.raw(frame.subarray(FRAME_HEADER_BYTES));
    return sealFrame(writer, pipe.bootId, ++pipe.sequence, frameEpoch(frame));
  }

  /** Afterwards no pipe is held, full or cut. */
  protected clearFaults(): void {
    this.releaseAll();
    this.healAll();
    for (const pipe of this.#pipes.values()) pipe.full = false;
  }
}

/** Returns the names of a frame's messages, in order. Most messages of a family get the family's name. */
export function messageNames(frame: Uint8Array): string[] {
  if (isDetourFrame(frame)) return ['detour'];
  const names: string[] = [];
  const handler: MessageHandler<undefined> = new Proxy({} as MessageHandler<undefined>, {
    get:
      (_target, name) =>
      (...args: unknown[]) => {
        if (name === 'inSite') return handler;
        names.push(name === 'family' ? skipFamily(args[1] as number, args[3] as ByteReader) : String(name));
        return undefined;
      },
  });
  decodeMessages(frame, undefined, handler);
  return names;
}

function skipPubSub(type: number, reader: ByteReader): string {
  if (type === PUBSUB_PUBLISH) {
    readInterestKind(reader);
    reader.text();
    reader.blob();
    return 'publish';
  }
  if (type === PUBSUB_RECEIVED) {
    reader.u32();
    return 'received';
  }
  if (type === PUBSUB_COUNT) {
    readTopicKind(reader);
    reader.text();
    return 'count-subscribers';
  }
  const skip = (): void => {};
  if (type === PUBSUB_INTEREST) readInterest(reader, skip, skip);
  return 'interest';
}

/** Skips the body of a message, and returns its name. A body has no length field, so an unknown one ends the frame. */
function skipFamily(type: number, reader: ByteReader): string {
  if (type === HINT) {
    readHint(reader);
    return 'hint';
  }
  if (Math.floor(type / 10) === FAMILY_GOSSIP) {
    if (type === GOSSIP_DELAYS) readDelays(reader);
    else readGossipTarget(reader);
    return 'ping';
  }
  if (Math.floor(type / 10) === FAMILY_REPAIR) {
    reader.blobReader();
    return 'repair';
  }
  if (Math.floor(type / 10) === FAMILY_PUBSUB) return skipPubSub(type, reader);
  if (Math.floor(type / 10) === FAMILY_GROUPS) {
    reader.u48();
    reader.blobReader();
    return type === ROLES ? 'roles' : 'log';
  }
  if (Math.floor(type / 10) === FAMILY_STATE) {
    reader.blobReader();
    return 'state';
  }
  if (type === RELAY) {
    readRelay(reader);
    return 'relay';
  }
  if (type === MISSED) {
    readMissed(reader);
    return 'missed';
  }
  if (type === TRACKING_ANY) return 'any-changed';
  if (type === TRACKING_CHANGED) {
    reader.text();
    return 'changed';
  }
  if (Math.floor(type / 10) !== FAMILY_DISK_RECORDS) {
    reader.offset = reader.end;
    return 'family';
  }
  if (type === DISK_RECORD_REPLY) readDiskRecordReply(reader);
  else if (type === DISK_RECORD_MARK) readDiskRecord(reader);
  return 'past';
}
