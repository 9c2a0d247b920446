/**
 * The topology's metadata record: the latest known epoch, which overrides the bootstrap configuration at startup. It is fsynced
 * regardless of the configured durability.
 */

import type { ByteString } from '../../../base/bytes.ts';
import { verifiedBody, withChecksum } from '../../../base/checksummed-record.ts';
import { CodedError, caughtOr } from '../../../base/errors.ts';
import type { Storage } from '../../../ports/storage.ts';
import { readMetadata } from '../../../replica/stored-bytes.ts';
import { META_PREFIX } from '../../../rows/key.ts';
import { decodeTopology } from '../../../topology/codec.ts';
import { Topology } from '../../../topology/topology.ts';
import type { NodeOptions } from '../../api/options.ts';

export const topologyKey: ByteString = `${META_PREFIX}topology`;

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
  const topology = caughtOr(() => decodeTopology(body), undefined);
  return { topology, isDamaged: topology === undefined };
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
