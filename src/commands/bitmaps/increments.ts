/**
 * Refuses `BITFIELD … INCRBY` on a key that several sites write. Bit fields are no counters, so the latest string would
 * silently replace the increments of the other sites.
 */

import { type ByteString, byteString } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import type { KeysView } from '../../node/api/api.ts';

/** @throws CodedError `invalid` */
export function checkBitfield(
  view: Pick<KeysView, 'isWrittenBySeveralSites'>,
  key: ByteString,
  args: readonly Uint8Array[],
): void {
  if (!view.isWrittenBySeveralSites(key)) return;
  if (!args.slice(2).some((arg) => byteString(arg).toLowerCase() === 'incrby')) return;
  const message =
    'increments of bit fields at different sites would overwrite each other: use INCRBY or HINCRBY, or give the prefix HOME=site or PC/EC (DURE.POLICY SET); nothing was written';
  throw new CodedError('invalid', 'fail', message);
}
