/** What a cluster can load: its size limits, and the reasons for which the loader skips a key. */

import { CodedError } from '../base/errors.ts';
import { type LoadLimits, StepEncoder } from '../commands/load/step-encoder.ts';
import { KEY_BYTES_MAX } from '../node/api/api.ts';
import { DocumentTooLarge } from '../rdb/documents.ts';
import type { KeyPiece } from '../rdb/items.ts';
import { RdbError } from '../rdb/rdb.ts';
import { ErrorReply } from '../resp/value.ts';
import { DATABASE_COUNT, databaseOf, databasePrefix } from '../ring/databases.ts';
import { isInternalKey } from '../ring/internal-keys.ts';
import type { Cluster } from './cluster.ts';
import { TransferError } from './errors.ts';
import type { DatabaseKey } from './import/database-key.ts';

export interface SkippedKey extends DatabaseKey {
  readonly reason: 'exists' | 'too-large' | 'unsupported' | 'invalid';
  readonly detail: string;
}

export type LoadProblem = Pick<SkippedKey, 'reason' | 'detail'>;

/** Returns the limits of one node, and its time in Unix milliseconds. @throws TransferError */
export async function readLoadLimits(
  cluster: Pick<Cluster, 'call'>,
): Promise<LoadLimits & { readonly time: number }> {
  const reply = await cluster.call(['DURE.LOAD', 'LIMITS']);
  if (!Array.isArray(reply)) {
    const answer = reply instanceof ErrorReply ? reply.text : 'an unexpected reply';
    throw new TransferError(`the cluster cannot load keys (${answer}). Nothing was written`);
  }
  const [time = 0, pairBytesMax = 0, elementBytesMax = 0, , chunkedBytesMax = 0] = reply.map(Number);
  return { time, pairBytesMax, elementBytesMax, chunkedBytesMax };
}

/** Returns why the cluster cannot have this key, whatever its value. */
export function problemOfKey({ database, key }: Pick<KeyPiece, 'database' | 'key'>): LoadProblem | undefined {
  if (database >= DATABASE_COUNT)
    return { reason: 'unsupported', detail: `Dure has only the databases 0 to ${DATABASE_COUNT - 1}` };
  const bytesMax = KEY_BYTES_MAX - databasePrefix(database).length;
  if (key.length > bytesMax)
    return { reason: 'too-large', detail: `the key is ${key.length} bytes, and the limit is ${bytesMax}` };
  if (isInternalKey(key))
    return {
      reason: 'unsupported',
      detail: "keys that begin with the bytes 0xff 0xfe and 'receipt' are reserved",
    };
  if (databaseOf(key) === 0) return undefined;
  return { reason: 'unsupported', detail: 'keys that begin with the byte 0xff and {dbNN} are reserved' };
}

/** Converts an error of `StepEncoder`, and rethrows any other. */
export function problemOfError(error: unknown): LoadProblem {
  if (error instanceof CodedError || error instanceof DocumentTooLarge)
    return { reason: 'too-large', detail: error.message };
  if (!(error instanceof RdbError)) throw error;
  if (error.message === 'too large')
    return { reason: 'too-large', detail: 'the value is too large to decompress' };
  return { reason: 'invalid', detail: `the value is malformed: ${error.message}` };
}

/** Returns why the loader would skip the key of a piece, as far as that piece alone shows. Writes nothing. */
export function problemOfPiece(piece: KeyPiece, limits: LoadLimits): LoadProblem | undefined {
  const problem = problemOfKey(piece);
  if (problem !== undefined) return problem;
  try {
    for (const _ of new StepEncoder(piece, 0, 0, limits).steps(piece));
    return undefined;
  } catch (error) {
    // This depends on the earlier pieces.
    const isIncomplete = error instanceof RdbError && error.message === 'empty';
    return isIncomplete && piece.index > 0 ? undefined : problemOfError(error);
  }
}
