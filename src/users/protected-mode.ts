/**
 * Protected mode, as in Redis: while the default user needs no password, a node serves only clients on loopback.
 *
 * The node's other addresses do not count as local. Some container runtimes forward published ports from the container's own
 * address, so that any host would pass.
 */

import { isLoopback } from '../base/loopback.ts';
import type { Account } from './account.ts';

/** Why a client was refused, and the remedies. One line, so that it fits in a Redis error. */
export const PROTECTED_MODE_ADVICE: string =
  'Dure is running in protected mode: the default user has no password, so only clients on the loopback interface are served. ' +
  'Set "password" (DURE_PASSWORD) on all nodes and restart them, or run "ACL SETUSER default >PASSWORD" on the machine of a node. ' +
  'To serve anyone who can reach a node, set "protectedMode: false" (DURE_PROTECTED_MODE=false)';

/** Returns true if a node in protected mode refuses a client at this address now. */
export function isDeniedByProtectedMode(defaultUser: Account, remoteAddress: string | undefined): boolean {
  return defaultUser.isOpen && !isLoopback(remoteAddress);
}
