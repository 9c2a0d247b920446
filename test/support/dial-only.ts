/** Lets a client reach only some nodes, as on one side of a network partition. */

import { type Dial, dialTcp } from '../../client/socket.ts';

/** Connects to `ports`, and refuses all others. */
export function dialOnly(ports: readonly number[]): Dial {
  return (host, port, events) => {
    if (ports.includes(port)) return dialTcp(host, port, events);
    setImmediate(() => events.closed('not on this side'));
    return { write: () => true, destroy: () => {} };
  };
}
