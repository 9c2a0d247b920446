/** Lets the readers of `GET /status` recognize the key prefixes that a node has redacted. */

import { HIDDEN_PREFIX } from '../commands/acl/hidden-prefixes.ts';
import type { NodeStatus } from '../node/api/status.ts';

export { HIDDEN_PREFIX };

/** Returns true if the status has redacted key names, which an administrator would see. */
export function hasHiddenKeyNames({ unsafeUpdates = [], siblings, withoutMajority }: NodeStatus): boolean {
  const ofUpdates = [...unsafeUpdates, ...(withoutMajority?.prefixes ?? [])].map(({ prefix }) => prefix);
  const ofSiblings = [siblings?.refusedPrefix, siblings?.valuesMostPrefix, siblings?.actorsMostPrefix];
  return [...ofUpdates, ...ofSiblings].includes(HIDDEN_PREFIX);
}
