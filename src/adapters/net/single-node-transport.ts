/** The transport of a single node: it has no peers and opens no port. */

import type { Transport } from '../../ports/transport.ts';

export const SINGLE_NODE_TRANSPORT: Transport = {
  bootId: 0,
  send: () => false,
  isDrained: () => true,
  reset: () => {},
  setPeers: () => {},
};
