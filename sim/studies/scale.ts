/**
 * Counts the traffic of a cluster at default settings, while idle and for each request. Every node gets the same load at
 * every size, so runs of different sizes show whether a request's cost grows with the cluster.
 *
 * `node sim/studies/scale.ts 3 12 100` prints it for so many nodes, and `node sim/studies/scale.ts --sites 9 30` for three sites.
 */

import { ReplicatedLog } from '../../src/log/replicated-log.ts';
import { type Member, NODE_LIMITS_DEFAULT, type NodeOptions } from '../../src/node/api/options.ts';
import { Node } from '../../src/node/node.ts';
import { PolicyTable, policyFor } from '../../src/policy/policy.ts';
import { ErrorReply } from '../../src/resp/value.ts';
import { type PlacementOptions, place } from '../../src/ring/placement.ts';
import { slotOf } from '../../src/ring/slots.ts';
import { drawPlan } from '../plans/plan.ts';
import { simMembers, simOptions } from '../run.ts';
import { Cluster, type NodeFactory } from '../world/cluster.ts';
import { type CommandLine, sendPipeline } from '../world/resp.ts';
import { Schedule } from '../world/schedule.ts';
import { Trace } from '../world/trace.ts';

const siteNames = ['eu', 'us', 'ap'];
const roundTripMs = 80;
const roundMs = 20;

/**
 * In each round, every node receives one pipeline of `depth` commands. The gossip and anti-entropy that follow
 * a start hardly affect the figures of the heavy load, but only those of three sites show the steady idle traffic.
 */
const loads = {
  oneSite: { settleMs: 2000, idleMs: 1000, rounds: 5, depth: 16, drainMs: 100 },
  threeSites: { settleMs: 12_000, idleMs: 6000, rounds: 20, depth: 1, drainMs: 600 },
};

interface Workload {
  readonly commandOf: (key: string) => CommandLine;
  /** True if clients send each command to the leader of its key, as cluster clients do. */
  readonly isRouted?: boolean;
}

const workloads: Readonly<Record<string, Workload>> = {
  SET: { commandOf: (key) => ['SET', key, 'value'] },
  GET: { commandOf: (key) => ['GET', key] },
  INCR: { commandOf: (key) => ['INCR', `count:${key}`] },
  'routed INCR': { commandOf: (key) => ['INCR', `count:${key}`], isRouted: true },
  'linearizable INCR': { commandOf: (key) => ['INCR', `lock:${key}`] },
};

export interface ScaleOptions {
  readonly nodes: number;
  /** True to divide the nodes among three sites. */
  readonly hasSites?: boolean;
  readonly style?: PlacementOptions['style'];
  readonly workloads: readonly string[];
}

const counts = ['messages', 'frames', 'bytes', 'entries'] as const;

/** Messages between nodes, the frames that carry them, their bytes, and the entries that leaders append to their logs. */
export type Traffic = Readonly<Record<(typeof counts)[number], number>>;

export interface ScaleResult {
  /** For each node and second without requests. */
  readonly idle: Traffic;
  /** Of all nodes for one request, beyond the idle traffic. */
  readonly requests: Readonly<Record<string, Traffic>>;
  /** Exceptions of nodes, and error replies. */
  readonly findings: readonly string[];
}

function trafficOf(countOf: (name: keyof Traffic) => number): Traffic {
  return Object.fromEntries(counts.map((name) => [name, countOf(name)])) as Traffic;
}

export function measureScale(options: ScaleOptions): ScaleResult {
  const { nodes, hasSites } = options;
  const { settleMs, idleMs, rounds, depth, drainMs } = hasSites ? loads.threeSites : loads.oneSite;
  const schedule = new Schedule();
  const received = { bytes: 0 };
  const cluster = clusterOf(schedule, options, received);
  const advance = (ms: number): void => schedule.runUntil(schedule.now + Math.round(ms * 1000));
  for (const { index } of cluster.machines) cluster.start(index);
  advance(settleMs);
  const idle = measure(cluster, received, () => advance(idleMs));
  const findings: string[] = [];
  const count = rounds * nodes * depth;
  const requests: Record<string, Traffic> = {};
  for (const name of options.workloads) {
    let answered = 0;
    const done = ([reply]: readonly unknown[]): void => {
      answered++;
      if (reply instanceof ErrorReply) findings.push(`${name}: ${reply.text}`);
    };
    const sendAll = (): void => {
      for (let round = 0; round < rounds; round++) {
        for (const [index, commands] of pipelinesOf(cluster, workloads[name]!, round, depth)) {
          const exchanges = commands.map((command) => ({ commands: [command], done }));
          cluster.input(cluster.machines[index]!, (node) => sendPipeline(node, exchanges));
        }
        advance(roundMs);
      }
      advance(drainMs);
    };
    // In the first pass, the nodes look for the leaders.
    sendAll();
    const total = measure(cluster, received, sendAll);
    const idleShare = (rounds * roundMs + drainMs) / idleMs;
    requests[name] = trafficOf((each) => (total[each] - idleShare * idle[each]) / count);
    if (answered !== 2 * count) findings.push(`${name}: only ${answered} requests were answered`);
  }
  return {
    idle: trafficOf((each) => idle[each] / nodes / (idleMs / 1000)),
    requests,
    findings: [...cluster.faults, ...findings],
  };
}

/** Returns the commands of one round, by the index of the node that receives them. */
function pipelinesOf(
  cluster: Cluster,
  workload: Workload,
  round: number,
  depth: number,
): Map<number, CommandLine[]> {
  const { machines } = cluster;
  const node = machines[0]!.node!;
  const table = node.topology.read;
  const routes = node.routesOf(table);
  const commands = Array.from({ length: machines.length * depth }, (_, at) =>
    workload.commandOf(`${round}:${at}`),
  );
  return Map.groupBy(commands, ([, key], at) => {
    const [leader] = routes[table.partitionOfSlot(slotOf(key!))]!;
    return workload.isRouted ? machines.findIndex(({ id }) => id === leader) : at % machines.length;
  });
}

/** Returns the traffic of the whole cluster during `run`. */
function measure({ machines }: Cluster, received: { bytes: number }, run: () => void): Traffic {
  const sum = (name: 'messagesSent' | 'framesSent'): number =>
    machines.reduce((total, { node }) => total + node!.stats()[name], 0);
  const [messages, frames, bytes] = [sum('messagesSent'), sum('framesSent'), received.bytes];
  const { append } = ReplicatedLog.prototype;
  let entries = 0;
  ReplicatedLog.prototype.append = function (entry) {
    entries++;
    append.call(this, entry);
  };
  try {
    run();
  } finally {
    ReplicatedLog.prototype.append = append;
  }
  return {
    messages: sum('messagesSent') - messages,
    frames: sum('framesSent') - frames,
    bytes: received.bytes - bytes,
    entries,
  };
}

function clusterOf(
  schedule: Schedule,
  { nodes, hasSites, style }: ScaleOptions,
  received: { bytes: number },
): Cluster {
  const plan = drawPlan(1, {
    nodes: [3],
    n: 3,
    r: 2,
    w: 2,
    faultFree: true,
    durability: 'interval',
    split: true,
  });
  const members = simMembers(nodes).map(
    (member, at): Member => ({
      ...member,
      id: `n${at + 1}`,
      ...(hasSites ? { site: siteNames[at % 3]! } : {}),
    }),
  );
  const sites = siteNames.map((name) => ({ name, role: 'full' as const }));
  const table = place(undefined, members, { sites, style });
  const policies = new PolicyTable(
    policyFor('PA/EC', 3),
    [{ prefix: 'lock:', policy: policyFor('PC/EC', 3) }],
    3,
  );
  const options: NodeOptions = {
    ...simOptions(plan, 0),
    members,
    table,
    policies,
    limits: NODE_LIMITS_DEFAULT,
  };
  const interSite = { ofNode: members.map(({ site }) => site!), delayUs: 500 * roundTripMs };
  const config = {
    seed: 1,
    ids: members.map(({ id }) => id),
    clocks: members.map(() => plan.clocks[0]!),
    network: {
      delayMinUs: 100,
      delayMeanUs: 200,
      tailShare: 0,
      delayTailUs: 0,
      queueFramesMax: 10_000,
      ...(hasSites ? { interSite } : {}),
    },
    disk: { ...plan.disk, delayMeanUs: 200, logBytes: 4 * 1024 * 1024 },
    optionsOf: (index: number) => ({ ...options, id: members[index]!.id }),
    tickUs: 20_000,
    iterationUs: 1000,
  };
  const counting: NodeFactory = (nodeOptions, ports) => {
    const node = new Node(nodeOptions, ports);
    const frame = node.frame.bind(node);
    node.frame = (peer, bytes) => {
      received.bytes += bytes.length;
      frame(peer, bytes);
    };
    return node;
  };
  return new Cluster(schedule, new Trace(), config, counting);
}

if (import.meta.main) {
  const hasSites = process.argv.includes('--sites');
  for (const nodes of process.argv.slice(2).map(Number).filter(Boolean)) {
    const { idle, requests, findings } = measureScale({ nodes, hasSites, workloads: Object.keys(workloads) });
    console.log(`${nodes} nodes`);
    for (const [name, traffic] of Object.entries({ 'idle, each node and second': idle, ...requests }))
      console.log(`  ${name}: ${counts.map((each) => `${traffic[each].toFixed(2)} ${each}`).join(', ')}`);
    for (const finding of findings) console.log(`  FAILED ${finding}`);
  }
}
