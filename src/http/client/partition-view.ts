/**
 * Corrects the nodes' reasons with what only an outside observer knows: which nodes run.
 *
 * A node cannot tell a dead peer from one behind a network partition, so it reports both as down and advises to start them.
 * A peer that answers the observer is running, and the fault is in the network.
 */

import type { ReasonCode, StatusReason } from '../../node/api/status.ts';
import type { StatusResponse } from '../status.ts';

/** A reason for the verdict, with the nodes that report it. */
export interface SharedReason extends Omit<StatusReason, 'code'> {
  readonly code: ReasonCode | 'no-answer' | 'not-serving' | 'policies-differ' | 'partitioned';
  /** IDs of the reporting nodes; empty if the reason is visible only from outside. */
  readonly saidBy: readonly string[];
  /** Set if the reporter's advice to start a node was replaced, because that node runs. */
  readonly isNetworkFault?: true;
}

const networkAction = 'fix the network between the nodes';

/** @param nodeCount the number of nodes that were asked */
export function withPartitions(
  reasons: readonly SharedReason[],
  answers: readonly StatusResponse[],
  nodeCount: number,
): readonly SharedReason[] {
  const running = new Set(answers.map(({ node }) => node));
  const namesRunningNodes = (action: string): boolean => {
    if (action.startsWith('start the nodes that are down')) return running.size === nodeCount;
    const [, ids] = /^start ([^\s,;:]+(?:, [^\s,;:]+)*)/.exec(action) ?? [];
    return ids?.split(', ').every((id) => running.has(id)) === true;
  };
  const isRefuted = ({ code, subject }: SharedReason): boolean =>
    code === 'member-down' && running.has(subject);
  const others = reasons
    .filter((reason) => !isRefuted(reason))
    .map(
      (reason): SharedReason =>
        namesRunningNodes(reason.action)
          ? { ...reason, action: networkAction, isNetworkFault: true }
          : reason,
    );
  // A node that is starting or stopping, or belongs to another cluster, has a reason of its own.
  const isExplained = (id: string): boolean =>
    answers.some(({ node, fault }) => node === id && fault !== '') ||
    reasons.some(({ code, subject }) => code === 'wrong-cluster' && subject === id);
  const cuts = reasons
    .filter(isRefuted)
    .flatMap(({ subject, saidBy }) => saidBy.map((reporter) => [subject, reporter]))
    .filter((ends) => !ends.some(isExplained));
  return [...others, ...partitionReasons(cuts)];
}

/**
 * Describes the broken links in few reasons. Nodes that miss the same peers are one side, and the side that misses the most
 * comes first.
 * @param cuts the two ends of each link
 */
function partitionReasons(cuts: readonly (readonly string[])[]): readonly SharedReason[] {
  const missedBy = (id: string): readonly string[] =>
    [...new Set(cuts.filter((ends) => ends.includes(id)).flat())].filter((other) => other !== id).sort();
  const sides = [...Map.groupBy([...new Set(cuts.flat())].sort(), (id) => missedBy(id).join()).values()]
    .map((side) => ({ side, missed: missedBy(side[0]!) }))
    .sort((a, b) => b.missed.length - a.missed.length);
  const described = new Set<string>();
  const reasons: SharedReason[] = [];
  for (const { side, missed } of sides) {
    if (missed.every((id) => described.has(id))) continue;
    for (const id of side) described.add(id);
    reasons.push({
      code: 'partitioned',
      severity: 'degraded',
      subject: side[0]!,
      what: `${side.join(', ')} ${side.length === 1 ? 'is' : 'are'} running, but cut off from ${missed.join(', ')}`,
      meaning:
        'each side considers the other down; a side without a majority rejects the requests that need one',
      action: `${networkAction}; they catch up automatically`,
      saidBy: [],
    });
  }
  return reasons;
}
