/** `dure node accept-loss`: shows the groups whose majority have lost their disks, and lets them serve what remains. */

import { setTimeout as delay } from 'node:timers/promises';
import type { AcceptedLoss } from '../../http/api/accept-loss.ts';
import { callWithFailover } from '../../http/client/api-call.ts';
import type { NodeReport } from '../../http/client/status-fetch.ts';
import type { StatusResponse } from '../../http/status.ts';
import { describeLost, describeShare, type LostMajority } from '../../node/api/lost-majority.ts';
import { EXIT } from '../exit-codes.ts';
import { type CommonOptions, discoverNodes, type SeedOptions } from './cluster-seeds.ts';
import { isConfirmed } from './confirmation.ts';
import { CommandFailure, fail } from './output.ts';

export interface AcceptLossOptions extends CommonOptions {
  readonly yes: boolean;
}

const command = 'node accept-loss';
const groupsShownMax = 10;
/** How long the command waits for the refusal to end, and how often it asks, in milliseconds. */
const wait = { maxMs: 30_000, everyMs: 200 } as const;

/** Returns the exit code: 0 if no group refuses requests any more. */
export async function runNodeAcceptLoss(options: AcceptLossOptions): Promise<number> {
  const found = await discoverNodes(options, command);
  const reporting = reportingNodes(found.nodes);
  const status = reporting[0]?.answer;
  if (status?.lostMajority === undefined)
    return fail(
      'no group waits for the acceptance of a loss; nothing was done. If nodes have lost their disks, start them first, with empty data directories',
    );
  const { disks } = status.lostMajority;
  const plan = describePlan(status, status.lostMajority);
  if (options.yes) process.stderr.write(plan);
  else if (!(await isConfirmed(plan, 'Accept the loss'))) return EXIT.failed;
  if (disks.length > 0) {
    const request = { path: '/v1/accept-loss', method: 'POST', body: { disks } } as const;
    const reply = await callWithFailover<AcceptedLoss>(reporting, request, found.login);
    if (!('body' in reply)) return fail(reply.problems.join('; '));
  }
  if (!(await hasRefusalEnded(options)))
    return fail('the loss is accepted, but a group still refuses requests: "dure status" says why');
  const text =
    'The loss is accepted. The nodes rebuild from the remaining replicas, and "dure status" shows their progress.\n' +
    'Make a new backup when they have finished.';
  process.stdout.write(`${options.json ? JSON.stringify({ disks }) : text}\n`);
  return 0;
}

/** Returns the nodes that know of a refusing group, those that know of the most disks first. */
function reportingNodes(nodes: readonly NodeReport[]): readonly NodeReport[] {
  const countOf = ({ answer }: NodeReport): number => answer?.lostMajority?.disks.length ?? -1;
  return nodes.filter((node) => countOf(node) >= 0).sort((a, b) => countOf(b) - countOf(a));
}

async function hasRefusalEnded(options: SeedOptions): Promise<boolean> {
  for (
    const deadline = performance.now() + wait.maxMs;
    performance.now() < deadline;
    await delay(wait.everyMs)
  ) {
    try {
      if (reportingNodes((await discoverNodes(options, command)).nodes).length === 0) return true;
    } catch (error) {
      if (!(error instanceof CommandFailure)) throw error;
      fail(error.message);
      return false;
    }
  }
  return false;
}

export function describePlan(
  status: Pick<StatusResponse, 'partitions' | 'changes'>,
  { groups, partitions }: LostMajority,
): string {
  const lines = groups.slice(0, groupsShownMax).map(({ members, lost, partitions: count }) => {
    const remaining = members.filter((id) => !lost.includes(id));
    return `  ${members.join(', ')}: ${count} partitions, ${remaining.length === 0 ? 'NO replica is intact' : `intact at ${remaining.join(', ')}`}`;
  });
  if (groups.length > groupsShownMax) lines.push(`  and ${groups.length - groupsShownMax} more groups`);
  return [
    `${describeLost(groups)}. These groups hold ${describeShare(partitions, status.partitions.count)}, and refuse requests:`,
    ...lines,
    'If you accept the loss, they serve what the remaining replicas hold. Acknowledged writes that only the lost',
    'disks held are gone for good. Recent changes of users and policies may be gone too.',
    ...(status.changes === undefined
      ? []
      : [
          'The change feed begins a new generation: its records are deleted, also those that are not archived, its',
          'cursors become invalid, and Redis replicas copy all keys again.',
        ]),
    'If one of the old disks still exists, start its node on it first.',
    '',
  ].join('\n');
}
