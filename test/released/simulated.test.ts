/**
 * Simulated clusters of 0.2.0 and 0.3.0 that become present ones, one node after the other, while clients and faults do their worst. All
 * promises of the simulation hold, and no node of the release is sent what it takes for damage.
 */

import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, it } from 'node:test';
import { pathToFileURL } from 'node:url';
import type { Cluster, NodeFactory, SimulatedNode } from '../../sim/cluster.ts';
import { drawPlan, type Plan, type PlanBias, policyOfPlan } from '../../sim/plan.ts';
import { COMMAND_LAYERS, type CommandLayer, SCRIPTS, SERVER_CONTEXT } from '../../sim/resp.ts';
import { NODE_FACTORY, type RunExtension, runPlan, simMembers } from '../../sim/run.ts';
import type { Schedule } from '../../sim/schedule.ts';
import { Prng } from '../../src/base/prng.ts';
import {
  DoubleReply,
  ErrorReply,
  MapReply,
  PackedMapReply,
  type RespValue,
  SetReply,
  SimpleString,
} from '../../src/resp/value.ts';
import { PROTOCOL_VERSION } from '../../src/wire/frame.ts';
import { installReleased, type Release, SECOND_RELEASE, THIRD_RELEASE } from './package.ts';

const directory = mkdtempSync(join(tmpdir(), 'dure-simulated-release-'));
after(() => rmSync(directory, { recursive: true, force: true, maxRetries: 3 }));

interface Released extends Release {
  readonly createNode: (plan: Plan, ...given: Parameters<NodeFactory>) => SimulatedNode;
}

/** Internal members of `Node` that the simulation calls, and that 0.2.0 has under another name. */
const formerMemberNames = { endIteration: 'endTurn', isShutdownAcknowledged: 'isGoodbyeHeard' };

/** Loads the release's node with its own command layer, policies and ring, whose internal names differ. */
async function load(release: Release): Promise<Released> {
  const { root } = installReleased(release, join(directory, release.commit));
  // Both tell errors of the simulated ports by their class, so it has to be one.
  writeFileSync(
    join(root, 'dist/src/base/errors.js'),
    `export * from '${new URL('../../src/base/errors.ts', import.meta.url).href}';\n`,
  );
  const module = (name: string) => import(pathToFileURL(join(root, `dist/src/${name}.js`)).href);
  const { Node } = await module('node/node');
  const isSecond = release === SECOND_RELEASE;
  const { PolicyTable } = await module('coordinator/policy');
  const { place } = await module('ring/placement');
  const { Dispatcher } = await module(isSecond ? 'commands/dispatch' : 'commands/dispatcher');
  const { operationsOf } = await module('commands/operations');
  const { Session } = await module(isSecond ? 'commands/session' : 'commands/core/session');
  const replies = await module('resp/value');
  for (const [present, former] of Object.entries(isSecond ? formerMemberNames : {})) {
    Object.defineProperty(Node.prototype, present, Object.getOwnPropertyDescriptor(Node.prototype, former)!);
  }

  /** Converts a reply of the release's classes, as RESP2 would carry it. */
  const replyOf = (value: RespValue): RespValue => {
    const is = <Reply>(kind: new (...args: never[]) => Reply, given: unknown): given is Reply =>
      given instanceof replies[kind.name];
    if (is(ErrorReply, value)) return new ErrorReply(value.code, value.message);
    if (is(SimpleString, value)) return new SimpleString(value.text);
    if (is(DoubleReply, value)) return new DoubleReply(value.value);
    if (is(SetReply, value)) return value.items.map(replyOf);
    if (is(PackedMapReply, value)) return replyOf(value.unpacked());
    if (is(MapReply, value)) return value.pairs.flatMap((pair) => pair.map(replyOf));
    return Array.isArray(value) ? value.map(replyOf) : value;
  };

  const createNode: Released['createNode'] = (plan, options, ports) => {
    const own = {
      table: place(undefined, options.members, { partitionCount: 32, replicaCount: plan.n }),
      policies: new PolicyTable(policyOfPlan(plan), [], plan.n),
      updates: operationsOf(SCRIPTS),
    };
    const node = new Node({ ...options, ...own }, { ...ports, turn: ports.eventLoop });
    const dispatcher = new Dispatcher(node, SERVER_CONTEXT, SCRIPTS);
    const execute: CommandLayer['dispatcher']['execute'] = (session, args, complete) =>
      dispatcher.execute(session, args, (value: RespValue) => complete(replyOf(value)));
    COMMAND_LAYERS.set(node, { dispatcher: { execute }, Session });
    return node;
  };
  return { ...release, createNode };
}

/** Nodes are of the release when they first start, and each is stopped once to be started as a present one. */
class Upgrade implements RunExtension {
  readonly #released: Released;
  readonly #plan: Plan;
  readonly #isReleased: Map<string, boolean>;
  /** Milliseconds, by machine. */
  readonly #times: readonly number[];
  #now = (): number => 0;

  constructor(released: Released, plan: Plan) {
    this.#released = released;
    this.#plan = plan;
    const prng = new Prng(plan.seed ^ 0xbeef);
    const lastMs = Math.max(...plan.ops.map(({ atMs }) => atMs));
    this.#times = plan.clocks.map(() => 300 + prng.below(Math.floor(lastMs)));
    this.#isReleased = new Map(simMembers(plan.nodes).map(({ id }) => [id, true]));
  }

  begin(cluster: Cluster, schedule: Schedule): void {
    this.#now = () => schedule.now / 1000;
    for (const { id, index } of cluster.machines) {
      const startAgain = (): void => {
        if (this.#isReleased.get(id) !== true) return;
        // It was frozen, or its disk takes long to close.
        if (cluster.machines[index]!.up) cluster.crash(index);
        cluster.start(index);
      };
      schedule.at(this.#times[index]! * 1000, () => {
        cluster.stop(index);
        schedule.after(70_000, startAgain);
      });
    }
  }

  check(): readonly string[] {
    return [...this.#isReleased].flatMap(([id, isReleased]) => (isReleased ? `${id} was not upgraded` : []));
  }

  readonly nodes: NodeFactory = (options, ports) => {
    const released = this.#released;
    const { nodes } = this.#plan;
    const isReleased = this.#now() < this.#times[simMembers(nodes).findIndex(({ id }) => id === options.id)]!;
    this.#isReleased.set(options.id, isReleased);
    if (!isReleased) {
      const node = NODE_FACTORY(options, ports);
      const up = node.peerUp.bind(node);
      node.peerUp = (peer) => up(peer, this.#isReleased.get(peer) ? released.protocol : PROTOCOL_VERSION);
      return node;
    }
    const node = released.createNode(this.#plan, options, ports);
    const up = node.peerUp.bind(node);
    node.peerUp = (peer) => up(peer, released.protocol);
    return node;
  };
}

function biasOf(seed: number): PlanBias {
  const strict = seed % 2 === 0;
  return {
    nodes: [3, 3, 4, 5],
    strict,
    siblings: seed % 5 === 0,
    ops: 200,
    durationMs: 3000,
    opKinds: strict ? { read: 2, write: 2 } : { read: 2, write: 2, delete: 0.5, expire: 0.2 },
    collections: { ops: 10 },
    faultKinds: ['crash', 'power', 'cut', 'isolate', 'drop', 'reorder', 'slow', 'clock-jump', 'break'],
    faults: [0, 5],
  };
}

async function upgradeSeeds(release: Release): Promise<void> {
  const released = await load(release);
  for (let seed = 1; seed <= 25; seed++) {
    const plan = drawPlan(seed, biasOf(seed));
    const extension = new Upgrade(released, plan);
    const damaged: string[] = [];
    const sink = (line: string): void => {
      if (line.includes('frame-damaged')) damaged.push(line);
    };
    const { findings } = runPlan(plan, { extension, nodes: extension.nodes, sink });
    // Nodes that stop are a fault that the plan does not know of.
    const broken = findings.filter(({ oracle }) => oracle !== 'calm');
    assert.deepEqual([broken, damaged], [[], []], `seed ${seed}`);
  }
}

for (const release of [SECOND_RELEASE, THIRD_RELEASE]) {
  it(`simulated clusters of ${release.version} are upgraded under faults, and keep what they promise`, () =>
    upgradeSeeds(release));
}
