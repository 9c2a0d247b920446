/**
 * The handshake: the first frame in each direction of a connection between nodes.
 *
 * The dialing node sends a hello with its protocol version, cluster, id, and the id that it expects to reach.
 * The other node replies with a welcome, or with a refusal whose reason an operator can act on. Message
 * frames follow only after a welcome.
 *
 *   u32 length | u32 CRC-32 of what follows | 'DURE' | u8 kind | body
 *
 * This layout is independent of the protocol version, so any two releases can report why they are
 * incompatible. The version of the accepted hello becomes that of the connection. The dialing node offers its
 * latest version first, and after each version refusal the previous one, down to its oldest; the prefix of
 * that reason never changes either (`isVersionRefusal`). The boot id is random per process, so a new one
 * means that the peer has restarted.
 *
 * Both ends add a `Greeting`. That of a hello is inside the text field of the expected id, after a zero byte, because a hello with
 * trailing bytes gets no answer, not even a refusal of its version.
 */

import type { NodeAddress } from '../base/address.ts';
import {
  ByteReader,
  type ByteString,
  ByteWriter,
  byteString,
  readU32,
  utf8Bytes,
  utf8Text,
  writeU32,
} from '../base/bytes.ts';
import { crc32 } from '../base/crc32.ts';
import { CodedError } from '../base/errors.ts';
import type { Introduction, PeerRefusal } from '../ports/cluster-check.ts';
import type { NodeId } from '../ports/transport.ts';

/** Maximum size of a handshake frame. */
export const HANDSHAKE_BYTES_MAX = 4096;

const magic = 0x44555245; // 'DURE'
const kindHello = 1;
const kindWelcome = 2;
const kindRefusal = 3;

const introductionKinds = ['empty', 'member', 'unnamed'] as const;
/** Takes the place of `FirstTable.isReleased` in a welcome that has a greeting, but no first table. */
const noFirstTable = 2;

/** Where a node listens, according to its own configuration. */
export interface Announcement {
  readonly address: NodeAddress;
  /** True if its peers may know it at an earlier address. Otherwise they keep theirs, which may be that of a proxy. */
  readonly mayHaveMoved: boolean;
}

/** What a node says about itself. */
export interface Greeting extends Announcement {
  readonly introduction: Introduction;
}

/** Returns the introduction of a peer, which has sent no greeting if it is older than `PROTOCOL_VERSION_MIN`. */
export function introductionOf({ greeting }: Handshake): Introduction {
  return greeting?.introduction ?? { kind: 'unnamed', actor: 0 };
}

/** The dialing node's first message. */
export interface Hello {
  readonly kind: 'hello';
  readonly protocolVersion: number;
  readonly clusterName: ByteString;
  /** The sender. */
  readonly nodeId: NodeId;
  /** The node that the sender expects to have reached. */
  readonly nodeIdExpected: NodeId;
  /** A random u32 that identifies the sender's process. */
  readonly bootId: number;
  readonly greeting?: Greeting | undefined;
}

/** Accepts the connection. */
export interface Welcome {
  readonly kind: 'welcome';
  readonly nodeId: NodeId;
  readonly bootId: number;
  /** See `firstTableInUse`. */
  readonly firstTable?: FirstTable | undefined;
  readonly greeting?: Greeting | undefined;
}

/** A node's table of epoch 1, which it derives from its configuration. */
export interface FirstTable {
  /** True if it is that of releases up to 0.3.0. */
  readonly isReleased: boolean;
  readonly hash: number;
}

/** Rejects the connection, with a reason. */
export interface Refusal {
  readonly kind: 'refusal';
  readonly reason: string;
  /** See `PeerRefusal`. Only a refusal with a greeting can carry it. */
  readonly isPending?: boolean;
  /** Present if the hello had one, and has reached the node that it was meant for. */
  readonly greeting?: Greeting | undefined;
}

export type Handshake = Hello | Welcome | Refusal;

/** Encodes a handshake message as a frame. */
export function encodeHandshake(message: Handshake): Uint8Array {
  const writer = new ByteWriter(128);
  writer.u32(0);
  writer.u32(0);
  writer.u32(magic);
  switch (message.kind) {
    case 'hello':
      writer.u8(kindHello);
      writer.u16(message.protocolVersion);
      writer.text(message.clusterName);
      writer.text(message.nodeId);
      writer.text(message.nodeIdExpected + greetingSuffix(message.greeting));
      writer.u32(message.bootId);
      break;
    case 'welcome':
      writer.u8(kindWelcome);
      writer.text(message.nodeId);
      writer.u32(message.bootId);
      if (message.firstTable === undefined && message.greeting === undefined) break;
      writer.u8(message.firstTable === undefined ? noFirstTable : Number(message.firstTable.isReleased));
      writer.u32(message.firstTable?.hash ?? 0);
      if (message.greeting !== undefined) writeGreeting(writer, message.greeting);
      break;
    case 'refusal':
      writer.u8(kindRefusal);
      writer.blob(utf8Bytes(message.reason).subarray(0, HANDSHAKE_BYTES_MAX / 2));
      if (message.greeting === undefined) break;
      writer.u8(Number(message.isPending === true));
      writeGreeting(writer, message.greeting);
      break;
  }
  const frame = writer.take();
  writeU32(frame, 0, frame.length);
  writeU32(frame, 4, crc32(frame.subarray(8)));
  return frame;
}

function greetingSuffix(greeting: Greeting | undefined): ByteString {
  if (greeting === undefined) return '';
  const writer = new ByteWriter(128);
  writer.u8(0);
  writeGreeting(writer, greeting);
  const bytes = writer.take();
  return byteString(bytes, 0, bytes.length);
}

function writeGreeting(writer: ByteWriter, { introduction, address, mayHaveMoved }: Greeting): void {
  writer.u8(introductionKinds.indexOf(introduction.kind));
  if (introduction.kind === 'member') writer.text(introduction.clusterId);
  if (introduction.kind === 'unnamed') writer.f64(introduction.actor);
  writer.blob(utf8Bytes(address.host));
  for (const port of [address.respPort, address.peerPort, address.httpPort]) writer.u16(port);
  writer.u8(Number(mayHaveMoved));
}

function readGreeting(reader: ByteReader): Greeting {
  const introduction = readIntroduction(reader);
  const host = utf8Text(reader.blob());
  const address = { host, respPort: reader.u16(), peerPort: reader.u16(), httpPort: reader.u16() };
  return { introduction, address, mayHaveMoved: reader.u8() === 1 };
}

function readIntroduction(reader: ByteReader): Introduction {
  const kind = introductionKinds[reader.u8()];
  if (kind === undefined) throw new CodedError('protocol', 'none', 'introduction of unknown kind');
  if (kind === 'member') return { kind, clusterId: reader.text() };
  return kind === 'unnamed' ? { kind, actor: reader.f64() } : { kind };
}

/**
 * Decodes a handshake frame.
 *
 * @throws CodedError `protocol` if it is malformed, `corrupt` if its checksum is wrong
 */
export function decodeHandshake(frame: Uint8Array): Handshake {
  const reader = new ByteReader(frame);
  if (reader.u32() !== frame.length || frame.length > HANDSHAKE_BYTES_MAX) {
    throw new CodedError('protocol', 'none', `handshake of ${frame.length} bytes has a wrong length`);
  }
  const checksum = reader.u32();
  if (frame.length < 13 || readU32(frame, 8) !== magic) {
    throw new CodedError('protocol', 'none', 'the first frame is not a Dure handshake');
  }
  if (checksum !== crc32(frame.subarray(8))) {
    throw new CodedError('corrupt', 'none', 'handshake fails its checksum');
  }
  reader.u32();
  const message = readBody(reader);
  if (reader.remaining !== 0) {
    throw new CodedError('protocol', 'none', `handshake has ${reader.remaining} trailing bytes`);
  }
  return message;
}

function readBody(reader: ByteReader): Handshake {
  const kind = reader.u8();
  switch (kind) {
    case kindHello:
      return readHello(reader);
    case kindWelcome: {
      let welcome: Welcome = { kind: 'welcome', nodeId: reader.text(), bootId: reader.u32() };
      if (reader.remaining === 0) return welcome;
      const [style, hash] = [reader.u8(), reader.u32()];
      if (style !== noFirstTable) welcome = { ...welcome, firstTable: { isReleased: style === 1, hash } };
      return reader.remaining === 0 ? welcome : { ...welcome, greeting: readGreeting(reader) };
    }
    case kindRefusal: {
      const refusal: Refusal = { kind: 'refusal', reason: utf8Text(reader.blob()) };
      if (reader.remaining === 0) return refusal;
      return { ...refusal, isPending: reader.u8() === 1, greeting: readGreeting(reader) };
    }
    default:
      throw new CodedError('protocol', 'none', `handshake of unknown kind ${kind}`);
  }
}

function readHello(reader: ByteReader): Hello {
  const hello: Hello = {
    kind: 'hello',
    protocolVersion: reader.u16(),
    clusterName: reader.text(),
    nodeId: reader.text(),
    nodeIdExpected: reader.text(),
    bootId: reader.u32(),
  };
  const end = hello.nodeIdExpected.indexOf('\0');
  if (end < 0) return hello;
  // A later release may append to the greeting, so trailing bytes are ignored.
  const suffix = Uint8Array.from(hello.nodeIdExpected.slice(end + 1), (byte) => byte.charCodeAt(0));
  const greeting = readGreeting(new ByteReader(suffix));
  return { ...hello, nodeIdExpected: hello.nodeIdExpected.slice(0, end), greeting };
}

/** A node's identity and view of its cluster, against which a hello is checked. */
export interface HandshakeIdentity {
  /** The latest and the oldest protocol version that it speaks. */
  readonly protocolVersion: number;
  readonly protocolVersionLeast: number;
  readonly clusterName: ByteString;
  readonly nodeId: NodeId;
  readonly bootId: number;
  /** Every member of the cluster, this node included. */
  readonly memberIds: ReadonlySet<NodeId>;
  /** The topology epoch of `memberIds`. */
  readonly epoch: number;
  readonly firstTable?: FirstTable | undefined;
}

/**
 * Returns a node's first table while a peer with the other one could take it for its own. A node serves while it is one
 * epoch behind, so the released table counts up to epoch 2.
 */
export function firstTableInUse({ firstTable, epoch }: HandshakeIdentity): FirstTable | undefined {
  return epoch <= (firstTable?.isReleased ? 2 : 1) ? firstTable : undefined;
}

/** Returns the reason why the dialing node must send nothing to the peer that welcomed it, or undefined. */
export function checkWelcome(local: HandshakeIdentity, { nodeId, firstTable }: Welcome): string | undefined {
  const own = firstTableInUse(local);
  if (own === undefined || firstTable === undefined) return undefined;
  if (own.isReleased === firstTable.isReleased || own.hash === firstTable.hash) return undefined;
  const [released, other] = own.isReleased ? [local.nodeId, nodeId] : [nodeId, local.nodeId];
  return (
    `different rings: "${released}" has the ring of release 0.3.0 or earlier, and "${other}" that of a new cluster. ` +
    `If "${other}" has no data, it adopts the earlier ring by itself; otherwise empty the data directory that does not belong to this cluster`
  );
}

const versionRefusal = 'wrong protocol version';

/** Returns true if a hello was refused for its version, so an older one may be accepted. */
export function isVersionRefusal(reason: string): boolean {
  return reason.startsWith(versionRefusal);
}

/** Maximum number of members listed in a refusal. */
const namesMax = 8;

/** Of two verdicts on one attempt, returns the one to act on: a final refusal outweighs a pending one. */
export function weightierRefusal(
  first: PeerRefusal | undefined,
  second: PeerRefusal | undefined,
): PeerRefusal | undefined {
  return first?.isPending === false ? first : (second ?? first);
}

/**
 * Checks that a hello has reached the node that it was meant for, in a version that this node speaks. Returns undefined if
 * so, or else the reason for refusing it, which both ends log.
 */
export function checkHello(local: HandshakeIdentity, hello: Hello): string | undefined {
  if (hello.clusterName !== local.clusterName) {
    return `wrong cluster: "${hello.clusterName}" dialled a node of cluster "${local.clusterName}"`;
  }
  const version = checkVersion(local, hello);
  if (version !== undefined) return version;
  if (hello.nodeId === local.nodeId) {
    return hello.bootId === local.bootId
      ? `node "${local.nodeId}" dialled itself: the address of a member is wrong in its configuration`
      : `duplicate id: another process also uses the ID "${local.nodeId}"; give each node its own nodeId`;
  }
  if (hello.nodeIdExpected !== local.nodeId) {
    return (
      `wrong node: "${hello.nodeId}" meant to dial "${hello.nodeIdExpected}" and reached ` +
      `"${local.nodeId}"; check the addresses of the members`
    );
  }
  return undefined;
}

/** Returns the reason for refusing a peer that is not a member, or undefined. */
export function checkMembership(local: HandshakeIdentity, peer: NodeId): string | undefined {
  if (local.memberIds.has(peer)) return undefined;
  return (
    `unknown node: "${peer}" is not among the members that "${local.nodeId}" knows in epoch ` +
    `${local.epoch} (${namesOf(local.memberIds)}); it may have left, or not have joined yet`
  );
}

function checkVersion(local: HandshakeIdentity, hello: Hello): string | undefined {
  const { protocolVersion: latest, protocolVersionLeast: least } = local;
  if (hello.protocolVersion <= latest && hello.protocolVersion >= least) return undefined;
  const theirs = `${versionRefusal}: "${hello.nodeId}" speaks ${hello.protocolVersion}, "${local.nodeId}" speaks`;
  if (least >= latest) return `${theirs} ${latest}; run the same release on both`;
  const older = hello.protocolVersion < least ? hello.nodeId : local.nodeId;
  return (
    `${theirs} ${least} to ${latest}; the release of "${older}" is too old for a rolling upgrade to the other's: upgrade to each ` +
    'release in turn, or stop all nodes and start them with the later release (docs/operating/upgrading.md)'
  );
}

function namesOf(ids: ReadonlySet<NodeId>): string {
  const names = [...ids].sort();
  const more = names.length - namesMax;
  return names.slice(0, namesMax).join(', ') + (more > 0 ? ` and ${more} more` : '');
}
