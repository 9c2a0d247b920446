/**
 * Quorums of acceptors that may have forgotten their promises and votes.
 *
 * Paxos is safe because any two quorums share an acceptor that remembers the earlier one. An acceptor whose disk was restored from
 * an image breaks that, and it cannot tell such a start from an ordinary one. So a set of acceptors is a quorum only if every
 * majority has a member in it that must remember. One of three acceptors that has restarted thus needs both others, and one of five
 * needs three others.
 *
 * The rule allows for any number of acceptors that are known to have lost their state, and for one that has lost it unnoticed. It is
 * the usual majority while all are `intact`.
 */

/**
 * What an acceptor knows of its earlier answers in an instance. The index is part of the protocol.
 *
 * - `intact`: it has forgotten none.
 * - `restarted`: an earlier process may have answered, and the disk may be an image from before that answer.
 * - `lost`: its disk is new, or is known to have lost data.
 */
export const MEMORIES = ['intact', 'restarted', 'lost'] as const;

export type Memory = (typeof MEMORIES)[number];

export function majorityOf(acceptorCount: number): number {
  return Math.floor(acceptorCount / 2) + 1;
}

/** @param answers one for each acceptor that has answered */
export function isQuorum(acceptorCount: number, answers: readonly Memory[]): boolean {
  const silent = acceptorCount - answers.length;
  // Waiting longer could reveal nothing more. This is also how a new cluster, whose disks are all new, makes its first decision.
  if (silent === 0) return true;
  const majority = majorityOf(acceptorCount);
  const lost = answers.filter((memory) => memory === 'lost').length;
  const unnoticed = answers.includes('restarted') ? 1 : 0;
  return answers.length >= majority && silent + lost + unnoticed < majority;
}
