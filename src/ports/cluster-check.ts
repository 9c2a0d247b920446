/**
 * The part of the handshake that keeps clusters apart. Both ends of a new connection introduce themselves, and each asks its node
 * whether to admit the other. No frame passes unless both do. `src/node/cluster/state/affiliation.ts` implements the check.
 */

import type { NodeId } from './transport.ts';

/** 32 random hexadecimal digits, drawn when a cluster is founded. */
export type ClusterId = string;

/** The cluster to which a node's data belongs. */
export type Introduction =
  | { readonly kind: 'member'; readonly clusterId: ClusterId }
  /** The node has no data, and belongs to no cluster yet. */
  | { readonly kind: 'empty' }
  /** The node's cluster was created before release 0.6.0, and has no id yet. `actor` identifies its data directory. */
  | { readonly kind: 'unnamed'; readonly actor: number };

export interface PeerRefusal {
  /** For the log of both nodes. */
  readonly reason: string;
  /** True if this node has yet to learn its own cluster. The dialing node then retries soon, and neither logs a warning. */
  readonly isPending: boolean;
}

export interface ClusterCheck {
  /** This node's introduction. It changes, so do not cache it. Undefined until the node has started; no peer is admitted then. */
  readonly introduction: Introduction | undefined;
  /**
   * Call it for each introduction of an authenticated peer, whether or not that is a member, and whether or not it admits this node.
   *
   * @returns undefined to admit the peer
   */
  admit(peer: NodeId, introduction: Introduction): PeerRefusal | undefined;
}
