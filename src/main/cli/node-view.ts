/**
 * Formats the output of `dure node`: a change's progress line, its plan and outcome, and the member table.
 */

import { formatAddress } from '../../base/address.ts';
import { formatBytes, formatCount, formatDuration, plural } from '../../base/format.ts';
import type {
  TopologyChangeJson,
  TopologyMemberJson,
  TopologyResponse,
} from '../../http/api/topology-json.ts';
import type { TopologyPlan } from '../../http/api/topology-plan.ts';
import type { RebalanceProgress } from '../../http/client/topology-fetch.ts';
import { machineCountOf, machineOf } from '../../ring/machines.ts';
import { alignedLines } from './output.ts';
import { bar } from './progress-line.ts';

/** Names a change: `join of n4`, `replacement of n2 by n5`. */
export function changeName({
  kind,
  nodes,
  gone,
}: Pick<TopologyChangeJson, 'kind' | 'nodes' | 'gone'>): string {
  const ids = namesOf(nodes);
  switch (kind) {
    case 'replace':
      // `gone` is empty once the replacement has been cancelled.
      return gone.length === 0 ? `replacement by ${ids}` : `replacement of ${namesOf(gone)} by ${ids}`;
    case 'remove':
      return `removal of ${namesOf(gone) || ids}`;
    case 'weight':
      return `weight change of ${ids}`;
    case 'site':
      return ids === '' ? 'naming of the first site' : `change of the site of ${ids}`;
    case 'rebalance':
      return kind;
    default:
      return `${kind} of ${ids}`;
  }
}

/** A machine stands for all its processes. */
function namesOf(ids: readonly string[]): string {
  return ids.filter((id) => id === machineOf(id) || !ids.includes(machineOf(id))).join(', ');
}

/** Formats a change's progress: `join of n4 [████────] 42 % · 210 of 500 partitions · 12 MiB · …`. */
export function changeLine(answer: TopologyResponse, progress: RebalanceProgress): string {
  const { phase, change } = answer;
  const name = change === undefined ? 'no change' : changeName(change);
  if (phase === 'steady') return `${name}: ${change?.cancelled ? 'cancelled' : 'done'}`;
  if (phase === 'enrol') {
    const { nodes } = change!;
    const isNotStarted = progress.waitsFor.some((id) => nodes.includes(id));
    const others = { ...progress, waitsFor: progress.waitsFor.filter((id) => !nodes.includes(id)) };
    const state = isNotStarted ? `waits for ${nodes.join(', ')} to start` : `registering ${nodes.join(', ')}`;
    return `${name} ${bar(0)} · ${state}${formatWait(others)}`;
  }
  if (phase === 'switch')
    return `${name} ${bar(1)} · all data copied, switching replica sets${formatWait(progress)}`;
  const { partitions, partitionsDone, bytes, bytesLeft, bytesPerSecond } = progress;
  if (partitions === 0) return `${name} ${bar(0)} · nothing fetched yet${formatWait(progress)}`;
  const share = partitionsDone / partitions;
  const parts = [
    `${Math.floor(share * 100)} %`,
    `${formatCount(partitionsDone)} of ${plural(partitions, 'partition')}`,
    formatBytes(bytes),
  ];
  if (bytesPerSecond > 0) parts.push(`${formatBytes(bytesPerSecond)}/s`);
  if (bytesPerSecond > 0 && bytesLeft > 0)
    parts.push(`${formatDuration((bytesLeft / bytesPerSecond) * 1000)} left`);
  if (progress.fetching.length > 1) {
    const each = progress.fetching.map(
      ({ node, partitions: all, done }) => `${node} ${Math.floor((done / all) * 100)} %`,
    );
    parts.push(each.join(', '));
  }
  return `${name} ${bar(share)} ${parts.join(' · ')}${formatWait(progress)}`;
}

/** Formats the output of `--plan`. */
export function formatPlan(plan: TopologyPlan): string {
  const { copies, bytes, msLeast, partitions, sets, setsNext, members, warnings } = plan;
  const share = (replicas: number): string => `${Math.round((replicas / partitions) * 100)} %`;
  const lines = members
    .filter(({ replicas, next }) => share(replicas) !== share(next.replicas))
    .map(
      ({ id, replicas, next }) => `  ${id} holds ${share(next.replicas)} of the keys, not ${share(replicas)}`,
    );
  const moved =
    copies === 0
      ? 'Nothing would be copied.'
      : `${plural(copies, 'copy', 'copies')} of partitions would move, about ${formatBytes(bytes)}: ${formatDuration(msLeast)} at least.`;
  if (sets !== setsNext) lines.push(`There would be ${plural(setsNext, 'replica set')}, not ${sets}.`);
  return `${[moved, ...lines, ...warnings, 'Nothing was changed.'].join('\n')}\n`;
}

function formatWait({ waitsFor }: RebalanceProgress): string {
  return waitsFor.length === 0 ? '' : ` · waits for ${waitsFor.join(', ')}`;
}

/** Returns advice about the members that block the change, or '' if there are none. */
export function waitAdvice(
  { waitsFor }: RebalanceProgress,
  { phase, change }: Pick<TopologyResponse, 'phase' | 'change'>,
): string {
  if (waitsFor.length === 0 || phase === 'steady') return '';
  if (phase === 'enrol' && waitsFor.every((id) => change?.nodes.includes(id))) {
    const names = waitsFor.join(', ');
    return `Rebalancing begins when ${names} is running. Start it, or cancel with "dure node cancel".`;
  }
  const [subject, are, it, addsNodes] =
    waitsFor.length === 1 ? [waitsFor[0]!, 'is', 'it', 'it'] : [waitsFor.join(', '), 'are', 'them', 'they'];
  const cancel = phase === 'switch' ? '' : ', or cancel the change with "dure node cancel"';
  return (
    `${subject} ${are} blocking the change, which every member must acknowledge. Start ${it} again; or, if ` +
    `${addsNodes} will never come back, "dure node remove ${waitsFor.join(' ')}"${cancel}. Clients are ` +
    'served meanwhile.'
  );
}

/** The outcome of a watched change. */
export type ChangeOutcome = 'done' | 'cancelled' | 'unknown';

/**
 * Determines the outcome of the watched change from a later epoch. If another change has followed, the
 * outcome is inferred from the members' states.
 *
 * @param watched the change, if known
 */
export function changeOutcome(
  watched: TopologyChangeJson | undefined,
  { change, members }: Pick<TopologyResponse, 'change' | 'members'>,
): ChangeOutcome {
  if (watched === undefined || change?.id === watched.id) return change?.cancelled ? 'cancelled' : 'done';
  if (['weight', 'site', 'rebalance'].includes(watched.kind)) return 'unknown';
  const isIn = (id: string): boolean => {
    const state = members.find((member) => member.id === id)?.state;
    return state === 'owning' || state === 'leaving';
  };
  const addsNodes = watched.kind === 'join' || watched.kind === 'replace';
  return watched.nodes.every((id) => isIn(id) === addsNodes) && !watched.gone.some(isIn)
    ? 'done'
    : 'cancelled';
}

/** Formats the final line of a change. */
export function formatOutcome(
  watched: TopologyChangeJson | undefined,
  answer: TopologyResponse,
  bytes: number,
  elapsedMs: number,
): string {
  const { change, epoch, members, zones } = answer;
  const seen = watched ?? change;
  const name = seen === undefined ? 'The change' : changeName(seen);
  const size = `${plural(members.length, 'member')} in ${plural(zones.length, 'zone')}`;
  const where = `Epoch ${epoch}, ${size}.`;
  switch (changeOutcome(watched, answer)) {
    case 'cancelled':
      return `${name}: cancelled; the replica sets are unchanged. ${where}`;
    case 'unknown':
      return `${name}: ended, and another change followed: "dure node list" shows the weights. ${where}`;
    default: {
      const moved = bytes > 0 ? `, ${formatBytes(bytes)} fetched` : '';
      return `${name}: done after ${formatDuration(elapsedMs)}${moved}. ${where}`;
    }
  }
}

/** Formats the replication factor N, and the actual number of copies if there are fewer than N nodes. */
export function formatReplicas(replicas: number, nodes: number): string {
  return `N=${replicas}${nodes < replicas ? ` (only ${nodes}: too few nodes)` : ''}`;
}

/** Counts the machines that currently hold data. */
function ownerCount({ members }: TopologyResponse): number {
  return machineCountOf(members.filter(({ replicas }) => replicas > 0));
}

const titles = ['NODE', 'STATE', 'ZONE', 'WEIGHT', 'FIRST FOR', 'REPLICAS', 'ADDRESS', ''] as const;
const rightAligned: ReadonlySet<string> = new Set(['WEIGHT', 'FIRST FOR', 'REPLICAS']);

/** Formats the members as a table. */
export function membersTable(answer: TopologyResponse): string {
  const table = alignedLines([titles, ...answer.members.map(cellsOf)], (at) => rightAligned.has(titles[at]!));
  const header =
    `Cluster ${answer.cluster}: ${plural(answer.members.length, 'member')}, ` +
    `${plural(answer.partitions, 'partition')}, ${formatReplicas(answer.replicas, ownerCount(answer))}, ` +
    `epoch ${answer.epoch}`;
  return `${[header, '', ...table].join('\n')}\n`;
}

function cellsOf(member: TopologyMemberJson): string[] {
  const { id, state, zone, weight, primaries, replicas, host, respPort, httpPort, live, next } = member;
  const change = (now: number, then: number | undefined): string =>
    then === undefined || then === now ? `${now}` : `${now} → ${then}`;
  const address = host === undefined ? '-' : `${formatAddress(host, respPort!)}, HTTP ${httpPort}`;
  return [
    id,
    state,
    zone,
    `${weight}`,
    change(primaries, next?.primaries),
    change(replicas, next?.replicas),
    address,
    live === false ? 'unreachable' : '',
  ];
}
