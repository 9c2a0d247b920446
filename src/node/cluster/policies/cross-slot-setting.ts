/** Determines whether transactions over several slots are atomic. See "Modes" in docs/internals/wide-requests.md. */

import { BYTES_EMPTY, type ByteString, byteString } from '../../../base/bytes.ts';
import {
  CONFIGURED_CROSS_SLOT_ENTRY,
  CROSS_SLOT_METADATA_KEY,
  type CrossSlotMode,
} from '../../api/options.ts';

/** Returns the mode that was set at run time, or else the configured one. */
export function crossSlotModeOf(metadata: ReadonlyMap<ByteString, Uint8Array>): CrossSlotMode {
  const chosen = metadata.get(CROSS_SLOT_METADATA_KEY) ?? metadata.get(CONFIGURED_CROSS_SLOT_ENTRY);
  return byteString(chosen ?? BYTES_EMPTY) === 'split' ? 'split' : 'atomic';
}
