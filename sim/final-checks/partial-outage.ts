/**
 * P7, P13 and P14: a request succeeds whenever its own keys have their quorums, even while other keys do not.
 *
 * This is the last phase of a run, so the cluster is healthy and its topology is stable. Some nodes fail for good: enough for
 * some slots to lose their majority, where the cluster has more nodes than replicas. Clients of the other nodes go on using all
 * slots. A request must succeed within the default deadline if:
 *
 * - it was sent at least `graceMs` after the failure;
 * - a majority, R and W of the replicas of each of its keys are live, counted in the site that runs it unless the key is
 *   linearizable. A node is not live for a request during which one of its disk writes is older than `silenceMaxMs`;
 * - in the mode `atomic`, the same holds for slot 0, if the request spans slots or its key is linearizable and so may be lent.
 */

import { Prng } from '../../src/base/prng.ts';
import { NODE_LIMITS_DEFAULT } from '../../src/node/api/options.ts';
import { INTER_SITE_TRIPS } from '../../src/node/execution/admission/admission.ts';
import { slotOf, WIDE_SLOT } from '../../src/ring/slots.ts';
import type { Topology } from '../../src/topology/topology.ts';
import type { Coverage } from '../monitors/coverage.ts';
import type { Finding } from '../oracles/oracle.ts';
import { isLinearizablePlan, type Plan } from '../plans/plan.ts';
import { raceWindowMsOf } from '../plans/plan-types.ts';
import {
  type Call,
  type Client,
  DEFAULT_TIMEOUT_MS,
  describeCall,
  transaction,
} from '../workloads/client.ts';
import type { Machine } from '../world/cluster.ts';
import { groupsOf } from '../world/leaders.ts';
import type { CommandLine } from '../world/resp.ts';

/** The time for which peers wait for a silent node, and half a second to replace it. */
const graceMs = NODE_LIMITS_DEFAULT.silenceMaxMs + 500;
/** Requests are sent from this long before the failure until this long after the grace time, in milliseconds. */
const [beforeMs, afterMs] = [100, 400];
/** The numbers of requests around the failure and during the grace time, each, and after it. */
const [earlyRequests, lateRequests] = [10, 30];
const keys = Array.from({ length: 10 }, (_, at) => `outage ${at}`);

const requestsOn: readonly ((key: string, other: string) => CommandLine[])[] = [
  (key) => [['GET', key]],
  (key) => [['SET', key, '1']],
  (key) => [['APPEND', key, '1']],
  (key, other) => [['MGET', key, other]],
  (key, other) => [['MSET', key, '1', other, '1']],
  (key, other) => transaction(['APPEND', key, '1'], ['APPEND', other, '1']),
];

export function checkPartialOutage(client: Client, plan: Plan, coverage: Coverage): Finding[] {
  const { cluster } = client;
  const random = new Prng(plan.seed ^ 0x0a7a);
  const topology = cluster.topology!;
  const candidates = keys.map((key) => ({
    key,
    failed: nodesToFail(plan, topology, cluster.present, slotOf(key)),
  }));
  const harmOf = (machines: readonly Machine[]): number =>
    machines.filter((one) => isWideReplica(topology, one)).length;
  // Without slot 0, few requests would have to succeed.
  const { key: lostKey, failed } = random.chance(0.8)
    ? candidates.reduce((a, b) => (harmOf(b.failed) < harmOf(a.failed) ? b : a))
    : random.pick(candidates);
  const survivors = cluster.present.filter((machine) => !failed.includes(machine));
  if (failed.length === 0) return [];
  const failsAtMs = client.schedule.now / 1000 + beforeMs;
  const failure = random.pick(['crash', 'losePower', 'freeze'] as const);
  for (const { index } of failed) client.at(failsAtMs, () => cluster[failure](index));
  const hasQuorums = (origin: Machine, slot: number, live = survivors): boolean =>
    replicaSetsOf(plan, topology, origin, slot).every(
      (replicas) => live.filter(({ id }) => replicas.includes(id)).length >= quorumOf(plan, replicas.length),
    );
  // Between sites, a node extends the default deadline by this much, but not a deadline that the client has chosen.
  const timeoutMs = DEFAULT_TIMEOUT_MS + INTER_SITE_TRIPS * (plan.sites?.roundTripMs ?? 0);
  const stalls = watchStalls(client, survivors, failsAtMs + graceMs, afterMs + timeoutMs);
  const required: { readonly call: Call; readonly origin: Machine; readonly slots: number[] }[] = [];
  const send = (isLate: boolean, key = random.chance(0.25) ? lostKey : random.pick(keys)): void => {
    const commands = random.pick(requestsOn)(key, random.pick(keys.filter((other) => other !== key)));
    const origin = random.pick(survivors);
    const call = client.send(origin, commands, timeoutMs);
    if (!isLate) return;
    const slots = keys.filter((each) => commands.flat().includes(each)).map((each) => slotOf(each));
    const isAtomic = slots.length > 1 && plan.isSplit !== true;
    if (isAtomic || (plan.transfers !== undefined && isLinearizablePlan(plan))) slots.push(WIDE_SLOT);
    // The earlier requests across slots may have lent a partition to the wide group.
    else if (slots.some((slot) => survivors.some((machine) => isLentAt(machine, slot))))
      slots.push(WIDE_SLOT);
    const isRequired = slots.every((slot) => hasQuorums(origin, slot));
    coverage.count('availability', isRequired);
    if (isRequired) required.push({ call, origin, slots });
  };
  // Some are in flight when their slot is lost.
  for (let left = earlyRequests; left > 0; left--)
    client.at(failsAtMs - random.unit() * Math.min(beforeMs, 3 * raceWindowMsOf(plan)), () =>
      send(false, lostKey),
    );
  for (let left = earlyRequests; left > 0; left--)
    client.at(failsAtMs - beforeMs + random.unit() * (beforeMs + graceMs), () => send(false));
  for (let left = lateRequests; left > 0; left--)
    client.at(failsAtMs + graceMs + random.unit() * afterMs, () => send(true));
  client.advance(beforeMs + graceMs + afterMs + 1);
  client.settle(required.map(({ call }) => call));
  const findings: Finding[] = [];
  for (const { call, origin, slots } of required) {
    // Each blind write adds a sibling, and their limit applies without faults too. An MSET may meet it with one key.
    const isFull = call.error?.code === 'SIBLINGS' || call.error?.text.includes('the key is full') === true;
    if (call.outcome === 'ok' || isFull) continue;
    const stalled = stalls.filter(({ at }) => at >= call.sentAt && at <= call.answeredAt);
    const live = survivors.filter((survivor) => !stalled.some(({ machine }) => machine === survivor));
    if (!slots.every((slot) => hasQuorums(origin, slot, live))) continue;
    const without = failed.map(({ id }) => id).join(', ');
    const result = call.error === undefined ? 'no reply' : `${call.error.code} ${call.error.text}`;
    findings.push({
      oracle: 'availability',
      text: `without ${without} (${failure}), ${describeCall(call)} had its quorums, and got ${result}`,
    });
  }
  return findings;
}

/** A moment at which a machine had been waiting for one disk write for longer than `silenceMaxMs`, in microseconds. */
interface Stall {
  readonly machine: Machine;
  readonly at: number;
}

/** Returns a list that receives the stalls during the requests which are sent from `fromMs` on. */
function watchStalls(
  client: Client,
  machines: readonly Machine[],
  fromMs: number,
  forMs: number,
): readonly Stall[] {
  const stalls: Stall[] = [];
  const poll = (): void => {
    const at = client.schedule.now;
    for (const machine of machines)
      if (at - (machine.writingSince ?? at) > NODE_LIMITS_DEFAULT.silenceMaxMs * 1000)
        stalls.push({ machine, at });
  };
  for (let ms = 0; ms < forMs; ms += 100) client.at(fromMs + ms, poll);
  return stalls;
}

function isLentAt({ node }: Machine, slot: number): boolean {
  return node !== undefined && groupsOf(node).bypass.isLent(groupsOf(node).environment.lane('cluster'), slot);
}

function quorumOf({ r, w }: Plan, replicas: number): number {
  return Math.min(replicas, Math.max(r, w, (replicas >> 1) + 1));
}

function isWideReplica({ read }: Topology, { id }: Machine): boolean {
  return read.preferenceList(WIDE_SLOT).includes(id);
}

/**
 * Returns just enough replicas of a slot to take its quorum away, sparing those of slot 0 if possible. If every node replicates
 * every slot, it returns as many as a quorum tolerates.
 */
function nodesToFail(plan: Plan, topology: Topology, machines: readonly Machine[], slot: number): Machine[] {
  const replicas = replicaSetsOf(plan, topology, machines[0]!, slot)[0]!;
  const tolerated = replicas.length - quorumOf(plan, replicas.length);
  return machines
    .filter(({ id }) => replicas.includes(id))
    .sort((a, b) => Number(isWideReplica(topology, a)) - Number(isWideReplica(topology, b)))
    .slice(0, replicas.length < machines.length ? tolerated + 1 : tolerated);
}

/** Returns the replica sets of a slot in which a node's requests may need a quorum. */
function replicaSetsOf(plan: Plan, topology: Topology, origin: Machine, slot: number): (readonly string[])[] {
  const replicas = topology.read.preferenceList(slot);
  if (!topology.hasSites || isLinearizablePlan(plan)) return [replicas];
  const { servingSites } = topology;
  const preferred = servingSites.filter((site) => site === (plan.sites!.home ?? topology.siteOf(origin.id)));
  // A node outside the full sites passes its requests to any of them.
  return (preferred.length > 0 ? preferred : servingSites).map((site) =>
    replicas.filter((id) => topology.siteOf(id) === site),
  );
}
