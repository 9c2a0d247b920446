/**
 * The node's incarnation number. Every start increments it and stores it before using it, so that gossip
 * about an earlier process is never mistaken for the current one.
 *
 * A node that lost its disk starts again at 1. Its peers report the higher number that they remember, and it
 * moves past that (`src/membership/gossip-list.ts`).
 */

import { type ByteString, readU48, writeU48 } from '../../../base/bytes.ts';
import type { CodedError } from '../../../base/errors.ts';
import { bootNumberOfStart } from '../../../membership/entry.ts';
import type { Storage } from '../../../ports/storage.ts';
import type { Replica } from '../../../replica/replica.ts';
import { readMetadata } from '../../../replica/stored-bytes.ts';
import { META_PREFIX } from '../../../rows/key.ts';

export const bootNumberKey: ByteString = `${META_PREFIX}incarnation`;

/**
 * Increments the stored incarnation. Calls `done` once it is durable, or with the storage error.
 * @throws CodedError if storage cannot be read
 */
export function raiseBootNumber(
  storage: Storage,
  replica: Replica,
  done: (error: CodedError | undefined, incarnation: number) => void,
): void {
  const stored = readMetadata(storage, bootNumberKey);
  // A record of another length is corrupt. The peers will report the right number.
  const last = stored?.length === 6 ? readU48(stored, 0) : 0;
  const incarnation = bootNumberOfStart(last);
  const encoded = new Uint8Array(6);
  writeU48(encoded, 0, incarnation);
  replica.writeMetadata(bootNumberKey, encoded, { stored: (error) => done(error, incarnation) });
}
