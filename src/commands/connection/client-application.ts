/** Groups connections by the application that opened them, as far as a server can tell. */

import type { Session } from '../session/session.ts';

/** Returns an id that is equal for connections from the same host with the same client library name. */
export function applicationOf({ address, libraryName }: Session): string {
  return `${address.slice(0, address.lastIndexOf(':'))} ${libraryName}`;
}
