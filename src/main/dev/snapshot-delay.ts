/**
 * Applies `dure dev --delay` to backups and exports. They reach each node through its Redis port, and not through the
 * delayed links between nodes. The command counts as running in the first site.
 */

import type { FaultInjectingTransport } from '../../adapters/net/link-faults.ts';
import type { Node } from '../../node/node.ts';

/** Delays the node's snapshot requests and their replies. */
export function delaySnapshots(
  node: Pick<Node, 'snapshotRequest'>,
  links: Pick<FaultInjectingTransport, 'delayToFirstSiteMs'>,
): void {
  const serve = node.snapshotRequest.bind(node);
  node.snapshotRequest = (id, request, done) => {
    const delayMs = links.delayToFirstSiteMs;
    if (delayMs === 0) return serve(id, request, done);
    // The connection reuses the request's buffer.
    const copy = new Uint8Array(request);
    setTimeout(() => serve(id, copy, (error, reply) => setTimeout(done, delayMs, error, reply)), delayMs);
  };
}
