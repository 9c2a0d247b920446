/**
 * How long a request waits for a slow member that it would go without if the member were down. The member still gets the
 * message. One whose only fault is its disk answers most messages in time.
 */

import type { NodeId } from '../../../ports/transport.ts';
import type { Links } from './links.ts';

export const SLOW_WAIT_MS = {
  /** The answer only refines the result. */
  brief: 10,
  /** The member's own clients could miss the effect of the request until the message has arrived, or only it may know the answer. */
  patient: 1000,
} as const;

/** Returns true if a request has waited long enough for the members that are left, because all of them are slow. */
export function hasWaitedForSlow(
  links: Pick<Links, 'isSlow'>,
  left: Iterable<NodeId>,
  waitedMs: number,
  patience: keyof typeof SLOW_WAIT_MS,
): boolean {
  if (waitedMs < SLOW_WAIT_MS[patience]) return false;
  for (const id of left) if (!links.isSlow(id)) return false;
  return true;
}
