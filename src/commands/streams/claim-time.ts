/** Finds out when a blocked XREADGROUP with CLAIM must run again. No write announces that a pending entry has become idle. */

import type { ByteString } from '../../base/bytes.ts';
import type { Steps } from '../../base/steps.ts';
import type { KeysView } from '../../node/api/api.ts';
import { isInternalKey } from '../../ring/internal-keys.ts';
import { oldestDeliveryOf } from './consumer-groups.ts';

export interface Claim {
  readonly group: ByteString;
  readonly minIdleMs: number;
}

/** Returns the wall-clock time at which the first pending entry of these streams can be claimed, if they have one. */
export function* claimableAt(
  view: KeysView,
  keys: readonly ByteString[],
  { group, minIdleMs }: Claim,
): Steps<number | undefined> {
  let oldest: number | undefined;
  for (const key of keys.filter((each) => !isInternalKey(each))) {
    const deliveredAt = yield* oldestDeliveryOf(view.collection(key), group);
    if (deliveredAt !== undefined) oldest = Math.min(oldest ?? deliveredAt, deliveredAt);
  }
  return oldest === undefined ? undefined : oldest + minIdleMs;
}
