/** Groups connections by the program that opened them, as far as a server can tell. */

import type { Session } from '../core/session.ts';

/** Equal for connections from the same host that name the same client library. */
export function programOf({ address, libraryName }: Session): string {
  return `${address.slice(0, address.lastIndexOf(':'))} ${libraryName}`;
}
