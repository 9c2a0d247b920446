/**
 * Counts the traffic of three sites at default settings, while idle and for each request. Runs of different sizes show
 * whether it grows with the cluster. `node sim/scale.ts 3 10 30` prints it for so many nodes in each site.
 */

import { PolicyTable, policyFor } from '../src/coordinator/policy.ts';
import { type Member, NODE_LIMITS_DEFAULT, type NodeOptions } from '../src/node/api/options.ts';
import { Node } from '../src/node/node.ts';
import { ErrorReply } from '../src/resp/value.ts';
import { place } from '../src/ring/placement.ts';
import { Cluster, type NodeFactory } from './cluster.ts';
import { drawPlan } from './plan.ts';
import { type CommandLine, sendPipeline } from './resp.ts';
import { simMembers, simOptions } from './run.ts';
import { Schedule } from './schedule.ts';
import { Trace } from './trace.ts';

const siteNames = ['eu', 'us', 'ap'];
const roundTripMs = 80;
const partitionCount = 1024;
const settleMs = 12_000;
const idleMs = 6000;
/** Each node gets the same load at every size: so many requests, at this interval. */
const requestsPerNode = 40;
const intervalMs = 20;
const drainMs = 700;

const workloads = {
  SET: (key) => ['SET', key, 'value'],
  GET: (key) => ['GET', key],
  INCR: (key) => ['INCR', `count:${key}`],
  'linearizable INCR': (key) => ['INCR', `lock:${key}`],
} satisfies Record<string, (key: string) => CommandLine>;

export interface Traffic {
  readonly messages: number;
  readonly bytes: number;
}

export interface ScaleResult {
  /** What a node sends each second without requests. */
  readonly idle: Traffic;
  /** What all nodes send for one request, beyond the idle traffic. */
  readonly requests: Readonly<Record<string, Traffic>>;
  /** Exceptions of nodes, and error replies. */
  readonly findings: readonly string[];
}

export function measureScale(nodesPerSite: number): ScaleResult {
  const schedule = new Schedule();
  const received = { bytes: 0 };
  const cluster = clusterOf(schedule, nodesPerSite, received);
  const advance = (ms: number): void => schedule.runUntil(schedule.now + Math.round(ms * 1000));
  const messagesSent = (): number =>
    cluster.machines.reduce((sum, { node }) => sum + node!.figures().messagesSent, 0);
  const measure = (run: () => void): Traffic => {
    const before = messagesSent();
    received.bytes = 0;
    run();
    return { messages: messagesSent() - before, bytes: received.bytes };
  };
  for (const { index } of cluster.machines) cluster.start(index);
  advance(settleMs);
  const idle = measure(() => advance(idleMs));
  const findings: string[] = [];
  const nodes = cluster.machines.length;
  const count = requestsPerNode * nodes;
  const requests: Record<string, Traffic> = {};
  for (const [name, commandOf] of Object.entries(workloads)) {
    let answered = 0;
    const done = ([reply]: readonly unknown[]): void => {
      answered++;
      if (reply instanceof ErrorReply) findings.push(`${name}: ${reply.text}`);
    };
    const sendAll = (): void => {
      for (let at = 0; at < count; at++) {
        const commands = [commandOf(`key${at}`)];
        cluster.input(cluster.machines[at % nodes]!, (node) => sendPipeline(node, [{ commands, done }]));
        advance(intervalMs / nodes);
      }
      advance(drainMs);
    };
    // The first pass elects the leaders.
    sendAll();
    const { messages, bytes } = measure(sendAll);
    const idleShare = (requestsPerNode * intervalMs + drainMs) / idleMs;
    requests[name] = {
      messages: (messages - idleShare * idle.messages) / count,
      bytes: (bytes - idleShare * idle.bytes) / count,
    };
    if (answered !== 2 * count) findings.push(`${name}: only ${answered} requests were answered`);
  }
  const nodeSeconds = (nodes * idleMs) / 1000;
  return {
    idle: { messages: idle.messages / nodeSeconds, bytes: idle.bytes / nodeSeconds },
    requests,
    findings: [...cluster.faults, ...findings],
  };
}

function clusterOf(schedule: Schedule, nodesPerSite: number, received: { bytes: number }): Cluster {
  const plan = drawPlan(1, { nodes: [3], n: 3, r: 2, w: 2, calm: true, durability: 'interval' });
  const members = simMembers(3 * nodesPerSite).map(
    (member, at): Member => ({ ...member, id: `n${at + 1}`, site: siteNames[at % 3]! }),
  );
  const sites = siteNames.map((name) => ({ name, role: 'full' as const }));
  const table = place(undefined, members, { partitionCount, replicaCount: 3, sites });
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
  const wide = { ofNode: members.map(({ site }) => site!), delayUs: 500 * roundTripMs };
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
      wide,
    },
    disk: { ...plan.disk, delayMeanUs: 200, logBytes: 4 * 1024 * 1024 },
    optionsOf: (index: number) => ({ ...options, id: members[index]!.id }),
    tickUs: 10_000,
    iterationUs: 100,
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
  for (const size of process.argv.slice(2).map(Number)) {
    const { idle, requests, findings } = measureScale(size);
    console.log(`${3 * size} nodes`);
    for (const [name, { messages, bytes }] of Object.entries({
      'idle, each node and second': idle,
      ...requests,
    }))
      console.log(`  ${name}: ${messages.toFixed(1)} messages, ${bytes.toFixed(0)} bytes`);
    for (const finding of findings) console.log(`  FAILED ${finding}`);
  }
}
