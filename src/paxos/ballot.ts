/**
 * Ballots: totally ordered proposal numbers (Lamport, "Paxos Made Simple", 2001).
 *
 * A higher ballot supersedes a lower one. No two attempts may share a ballot, because a ballot identifies one
 * value. A restarted proposer does not remember its ballots, so each also has a random component that
 * distinguishes attempts of one node in one round.
 */

import { type ByteReader, type ByteWriter, byteString, bytesOf, utf8Bytes, utf8Text } from '../base/bytes.ts';
import { CodedError } from '../base/errors.ts';

export interface Ballot {
  /** Starts at 1; 32 bits. */
  readonly round: number;
  /** The proposer's id: up to 256 bytes of UTF-8. */
  readonly node: string;
  /** 32 random bits. They differ whenever a node may repeat a round. */
  readonly draw: number;
}

export const ROUND_MAX = 0xffff_ffff;
const nodeBytesMax = 256;

/** Returns a negative number, zero or a positive number if `a` is below, equal to or above `b`. */
export function compareBallots(a: Ballot, b: Ballot): number {
  if (a === b) return 0;
  if (a.round !== b.round) return a.round - b.round;
  if (a.node !== b.node) return a.node < b.node ? -1 : 1;
  return a.draw - b.draw;
}

/** Returns true if `ballot` is below `other`, and false if `other` is undefined. */
export function isBelow(ballot: Ballot, other: Ballot | undefined): boolean {
  return other !== undefined && compareBallots(ballot, other) < 0;
}

export function writeBallot(writer: ByteWriter, ballot: Ballot): void {
  writer.u32(ballot.round);
  writer.u32(ballot.draw);
  writer.text(byteString(utf8Bytes(ballot.node)));
}

/** @throws CodedError `protocol` for an invalid ballot */
export function readBallot(reader: ByteReader): Ballot {
  const round = reader.u32();
  const draw = reader.u32();
  const name = reader.text();
  if (round === 0 || name.length > nodeBytesMax) throw new CodedError('protocol', 'none', 'not a ballot');
  return { round, node: utf8Text(bytesOf(name)), draw };
}
