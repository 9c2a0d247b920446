/** Exit codes of `dure`, for process supervisors and scripts. */

export const EXIT = {
  /** Could not start or continue, for example because of a port, a directory or a peer. See the message. */
  failed: 1,
  /** The configuration is invalid; nothing was started. */
  config: 2,
  /** `dure status --check`: the cluster is degraded or critical. Also without the flag, if it meets another cluster. */
  notWell: 2,
  /**
   * Storage lost acknowledged data that no other replica can restore. The operator must decide how to
   * proceed.
   */
  storageLost: 3,
  /** Start the node again: its storage failed at run time (an I/O or fsync error), or it has adopted its peers' ring. */
  restart: 4,
  /** The node was decommissioned or removed from its cluster. Restarting it does not help. */
  notMember: 5,
  /** `dure backup`: the backup is stored, but has shrunk sharply. Repeating it does not help. */
  shrunk: 6,
  /** A bug in Dure. */
  bug: 70,
} as const;
