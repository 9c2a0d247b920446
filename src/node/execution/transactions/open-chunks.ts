/** Decides whether a string that a transaction writes is stored in chunks, and opens or creates them. */

import { BYTES_EMPTY, type ByteString } from '../../../base/bytes.ts';
import { CHUNKED_BYTES_MAX, ChunkedString, isWorthChunking } from '../../../rows/chunked-string.ts';
import { isLoadMark } from '../../../rows/load-mark.ts';
import { KIND_CHUNKED } from '../../../rows/names.ts';
import { PART_LIMITS } from '../../../rows/parts.ts';
import { BODY_TOMBSTONE } from '../../../rows/row.ts';
import type { KeysView } from '../../api/api.ts';
import type { ExecutionLane } from '../dependencies.ts';
import type { EffectRecorder } from '../effects/effect-recorder.ts';

/** Implements `KeysView.chunksToChange` for a transaction that is the only writer of the key's chunks. */
export function openChunks(
  { node: { limits } }: ExecutionLane,
  view: Pick<KeysView, 'peek' | 'put' | 'chunks' | 'collection'> & { effects: EffectRecorder | undefined },
  key: ByteString,
  length: number,
  isReplaced: boolean,
): ChunkedString | undefined {
  const { parts = PART_LIMITS } = limits;
  if (!isWorthChunking(length, parts) || length > CHUNKED_BYTES_MAX) return undefined;
  const current = view.peek(key);
  const kept = isReplaced ? undefined : current;
  const value = kept?.value ?? BYTES_EMPTY;
  // The changes of a collection may take half of `indexBytesMax`, and each chunk needs memory beside its bytes.
  if (4 * value.length > (parts.indexBytesMax ?? Infinity)) return undefined;
  if (kept?.kind === KIND_CHUNKED) return view.chunks(key).extendedTo(length);
  if (kept !== undefined && isLoadMark(kept.expireAt)) return undefined;
  // The change feed would record a delete and the whole string, although its bytes stay.
  const { effects } = view;
  if (kept !== undefined) view.effects = undefined;
  try {
    if (current !== undefined) view.put(key, BODY_TOMBSTONE, false);
    const collection = view.collection(key);
    const chunks = ChunkedString.create(collection, value, length, parts);
    if (kept === undefined) return chunks;
    collection.expireAt = kept.expireAt;
    effects?.chunked(key, collection, length > value.length ? length : undefined);
    return chunks;
  } finally {
    view.effects = effects;
  }
}
