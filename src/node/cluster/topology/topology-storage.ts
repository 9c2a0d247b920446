/**
 * The topology's two metadata records: the latest known epoch, which overrides the bootstrap configuration at
 * startup, and this node's Paxos acceptor state for the next epoch (`topology-votes.ts`). Both are fsynced
 * regardless of the configured durability.
 */

import { ByteReader, type ByteString, ByteWriter } from '../../../base/bytes.ts';
import { verifiedBody, withChecksum } from '../../../base/checksummed-record.ts';
import { CodedError } from '../../../base/errors.ts';
import type { AcceptorState } from '../../../paxos/acceptor.ts';
import { decodeAcceptor, encodeAcceptor } from '../../../paxos/acceptor.ts';
import type { Storage } from '../../../ports/storage.ts';
import { readMetadata } from '../../../replica/stored-bytes.ts';
import { META_PREFIX } from '../../../rows/key.ts';
import { decodeTopology } from '../../../topology/codec.ts';
import { Topology } from '../../../topology/topology.ts';
import type { NodeOptions } from '../../api/options.ts';

export const topologyKey: ByteString = `${META_PREFIX}topology`;
export const votesKey: ByteString = `${META_PREFIX}votes`;

/** The result of loading the stored topology. */
export interface StoredTopology {
  /** Undefined if there is none, or it is damaged. */
  readonly topology: Topology | undefined;
  readonly isDamaged: boolean;
}

/** @throws CodedError if the storage read fails for a reason other than damage. */
export function storedTopology(storage: Pick<Storage, 'get'>): StoredTopology {
  const record = readMetadata(storage, topologyKey);
  if (record === undefined) return { topology: undefined, isDamaged: false };
  const body = verifiedBody(record);
  if (body === undefined) return { topology: undefined, isDamaged: true };
  try {
    return { topology: decodeTopology(body), isDamaged: false };
  } catch (error) {
    if (!(error instanceof CodedError)) throw error;
    return { topology: undefined, isDamaged: true };
  }
}

/** Builds the metadata record for an encoded epoch. */
export function encodeTopologyRecord(value: Uint8Array): Uint8Array {
  return withChecksum(value);
}

/**
 * Returns the later of the stored epoch and the one in the options. If the stored one is damaged, returns the
 * latter; peers that are ahead will send theirs.
 * @throws CodedError if the storage read fails, or `unavailable` if this node is not a member of that epoch.
 */
export function knownTopology(options: NodeOptions, storage: Storage): Topology {
  const configured = options.topology ?? Topology.bootstrap(options.members, options.table);
  const { topology } = storedTopology(storage);
  const known = topology !== undefined && topology.epoch >= configured.epoch ? topology : configured;
  if (known.has(options.id)) return known;
  throw new CodedError(
    'unavailable',
    'none',
    `"${options.id}" is no longer a member of the cluster: it left with epoch ${known.epoch} of the topology; ` +
      'it must join again to become a member',
  );
}

/** A voter's stored state. */
export interface VotesRecord {
  /** The epoch voted on. */
  readonly epoch: number;
  /**
   * The voter abstains on the two epochs after this one, since it may have voted on them and forgotten. 0 for
   * none.
   */
  readonly abstainsAt: number;
  readonly state: AcceptorState;
}

const votesFormat = 1;

/**
 * The value of `VotesRecord.abstainsAt` until that epoch is known. The voter abstains on all epochs
 * meanwhile.
 */
export const ABSTAINS_ALWAYS = 0xffff_ffff;

export function encodeVotes({ epoch, abstainsAt, state }: VotesRecord): Uint8Array {
  const writer = new ByteWriter(256 + (state.vote?.value.length ?? 0));
  writer.u8(votesFormat);
  writer.u32(epoch);
  writer.u32(abstainsAt);
  writer.blob(encodeAcceptor(state));
  return withChecksum(writer.view());
}

/**
 * Returns the stored voter state, or undefined if there is none.
 * @throws CodedError `corrupt` if it is damaged, or the storage error.
 */
export function storedVotes(storage: Storage): VotesRecord | undefined {
  const record = storage.get(votesKey);
  if (record === undefined) return undefined;
  const body = verifiedBody(record);
  if (body === undefined || body[0] !== votesFormat) throw votesDamaged();
  try {
    const reader = new ByteReader(body, 1);
    const head = { epoch: reader.u32(), abstainsAt: reader.u32() };
    return { ...head, state: decodeAcceptor(reader.blob()) };
  } catch (error) {
    throw error instanceof CodedError ? votesDamaged() : error;
  }
}

function votesDamaged(): CodedError {
  return new CodedError('corrupt', 'none', 'the stored votes of this node are damaged');
}
