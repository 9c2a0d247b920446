/** Node ids in the format of Redis Cluster: 40 hex digits, derived deterministically from the node's name. */

import { murmur3 } from '../../../base/murmur3.ts';
import type { NodeId } from '../../../ports/transport.ts';

/** Concatenates five Murmur3 hashes of the id, with different seeds. */
export function nodeIdHex(id: NodeId): string {
  let hex = '';
  for (let seed = 1; seed <= 5; seed++) hex += murmur3(id, seed).toString(16).padStart(8, '0');
  return hex;
}
