/**
 * The Paxos round that chooses the next epoch or the next change of the cluster state (`src/node/cluster/agreement/`), and the
 * distribution of chosen epochs (`src/node/cluster/topology/topology-handler.ts`).
 *
 *   PREPARE    u32 the current epoch plus one, ballot; answered by PROMISE or REFUSED
 *   PROMISE    u32 epoch, ballot, u8 1 if a previous vote follows: ballot, value
 *   ACCEPT     u32 epoch, ballot, value; answered by ACCEPTED or REFUSED
 *   ACCEPTED   u32 epoch, ballot
 *   REFUSED    u32 epoch, ballot, promised ballot
 *   TOPOLOGY   value: a chosen epoch; acknowledged by the epoch in later frames
 *   ASK        u32 sender's epoch; answered by TOPOLOGY if there is a later one
 *   ballot     see `src/paxos/ballot.ts`
 *   value      u32 length, a topology (`src/topology/codec.ts`) or a decree (`src/node/cluster/state/cluster-state.ts`)
 *
 * The id of a request is the current revision of the cluster state, and that of an answer is the index of the voter's memory
 * (`src/paxos/quorum.ts`).
 */

import type { ByteReader, ByteWriter } from '../base/bytes.ts';
import { CodedError } from '../base/errors.ts';
import { type AcceptorAnswer, VALUE_BYTES_MAX, type Vote } from '../paxos/acceptor.ts';
import { type Ballot, readBallot, writeBallot } from '../paxos/ballot.ts';
import { MEMORIES, type Memory } from '../paxos/quorum.ts';
import { FAMILY_TOPOLOGY, writeFamilyHeader } from './messages.ts';

export const TOPOLOGY_PREPARE: number = FAMILY_TOPOLOGY * 10;
export const TOPOLOGY_PROMISE: number = FAMILY_TOPOLOGY * 10 + 1;
export const TOPOLOGY_ACCEPT: number = FAMILY_TOPOLOGY * 10 + 2;
export const TOPOLOGY_ACCEPTED: number = FAMILY_TOPOLOGY * 10 + 3;
export const TOPOLOGY_REFUSED: number = FAMILY_TOPOLOGY * 10 + 4;
export const TOPOLOGY_TOPOLOGY: number = FAMILY_TOPOLOGY * 10 + 5;
export const TOPOLOGY_ASK: number = FAMILY_TOPOLOGY * 10 + 6;

export function writePrepare(writer: ByteWriter, epoch: number, ballot: Ballot, revision = 0): void {
  writeFamilyHeader(writer, TOPOLOGY_PREPARE, revision);
  writer.u32(epoch);
  writeBallot(writer, ballot);
}

export interface WirePrepare {
  readonly epoch: number;
  readonly ballot: Ballot;
}

/** Reads the body of a PREPARE or an ACCEPTED. @throws CodedError `protocol` */
export function readPrepare(reader: ByteReader): WirePrepare {
  const epoch = reader.u32();
  return { epoch, ballot: readBallot(reader) };
}

export function writeAccept(
  writer: ByteWriter,
  epoch: number,
  ballot: Ballot,
  value: Uint8Array,
  revision = 0,
): void {
  writeFamilyHeader(writer, TOPOLOGY_ACCEPT, revision);
  writer.u32(epoch);
  writeBallot(writer, ballot);
  writer.blob(value);
}

export interface WireAccept extends WirePrepare {
  readonly value: Uint8Array;
}

/** Reads the body of an ACCEPT, copying the value. @throws CodedError `protocol` */
export function readAccept(reader: ByteReader): WireAccept {
  const epoch = reader.u32();
  const ballot = readBallot(reader);
  return { epoch, ballot, value: readTopology(reader) };
}

/** Writes an acceptor's reply: PROMISE, ACCEPTED or REFUSED. */
export function writeAnswer(
  writer: ByteWriter,
  epoch: number,
  answer: AcceptorAnswer,
  memory: Memory = 'intact',
): void {
  const { kind, ballot } = answer;
  const type = { promised: TOPOLOGY_PROMISE, accepted: TOPOLOGY_ACCEPTED, refused: TOPOLOGY_REFUSED }[kind];
  writeFamilyHeader(writer, type, MEMORIES.indexOf(memory));
  writer.u32(epoch);
  writeBallot(writer, ballot);
  if (kind === 'refused') writeBallot(writer, answer.promised);
  if (kind !== 'promised') return;
  writer.u8(answer.vote === undefined ? 0 : 1);
  if (answer.vote === undefined) return;
  writeBallot(writer, answer.vote.ballot);
  writer.blob(answer.vote.value);
}

export interface WireAnswer {
  readonly epoch: number;
  readonly answer: AcceptorAnswer;
}

/** Reads the body of a PROMISE, ACCEPTED or REFUSED, according to `type`. @throws CodedError `protocol` */
export function readAnswer(type: number, reader: ByteReader): WireAnswer {
  const { epoch, ballot } = readPrepare(reader);
  if (type === TOPOLOGY_ACCEPTED) return { epoch, answer: { kind: 'accepted', ballot } };
  if (type === TOPOLOGY_REFUSED) {
    return { epoch, answer: { kind: 'refused', ballot, promised: readBallot(reader) } };
  }
  return { epoch, answer: { kind: 'promised', ballot, vote: readVote(reader) } };
}

/** @throws CodedError `protocol` */
export function memoryOfIndex(index: number): Memory {
  const memory = MEMORIES[index];
  if (memory === undefined)
    throw new CodedError('protocol', 'none', `a voter with the unknown memory ${index}`);
  return memory;
}

function readVote(reader: ByteReader): Vote | undefined {
  const voted = reader.u8();
  if (voted > 1) throw new CodedError('protocol', 'none', 'invalid vote flag in a promise');
  if (voted === 0) return undefined;
  const ballot = readBallot(reader);
  return { ballot, value: readTopology(reader) };
}

/** Returns a copy of an encoded topology. @throws CodedError `protocol` */
export function readTopology(reader: ByteReader): Uint8Array {
  const value = reader.blob();
  if (value.length > VALUE_BYTES_MAX) {
    throw new CodedError('protocol', 'none', `a topology of ${value.length} bytes`);
  }
  return value.slice();
}

export function writeTopology(writer: ByteWriter, value: Uint8Array): void {
  writeFamilyHeader(writer, TOPOLOGY_TOPOLOGY, 0);
  writer.blob(value);
}

export function writeAsk(writer: ByteWriter, epoch: number): void {
  writeFamilyHeader(writer, TOPOLOGY_ASK, 0);
  writer.u32(epoch);
}

/** Reads the epoch of an ASK. */
export function readAsk(reader: ByteReader): number {
  return reader.u32();
}
