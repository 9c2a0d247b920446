/** Determines whether transactions over several slots are atomic. See "Modes" in docs/internals/cross-slot.md. */

import { type ByteString, byteString } from '../../../base/bytes.ts';
import { CROSS_SLOT_METADATA_KEY, type CrossSlotMode, type NodeOptions } from '../../api/options.ts';

/** Returns the mode that was set at run time, or else the configured one. */
export function crossSlotModeOf(
  metadata: ReadonlyMap<ByteString, Uint8Array>,
  { crossSlot }: NodeOptions,
): CrossSlotMode {
  const chosen = metadata.get(CROSS_SLOT_METADATA_KEY);
  return (chosen === undefined ? crossSlot : byteString(chosen)) === 'split' ? 'split' : 'atomic';
}
