/**
 * Scenarios are short, readable scripts of requests, faults and expectations, modelled on the interaction
 * tests of etcd-io/raft. They run on the simulated cluster, so they are deterministic.
 *
 * ```
 * nodes 3                         # settings come first: nodes, n, r, w,
 * w 2                             # strict, sloppy (the only kind of quorum that the scenario is for),
 *                                 # ring released (the placement of 0.3.0, instead of the compact one),
 *                                 # durability interval, timeout 500, clock b -200, hints off,
 *                                 # repair 500ms, horizon 300ms (both hourly by default),
 *                                 # tolerance 10s (maximum clock offset; default 500ms),
 *                                 # spares 2 (machines that may join), zones 3 (round-robin),
 *                                 # fetch-topology (a starting process fetches the topology from peers),
 *                                 # sites 80ms (node a is site a, and so on, with this round trip),
 *                                 # queue 8 (frames in the send queue of a connection)
 *                                 # path log, path leaderless (the only path that the scenario is for),
 *                                 # retention off (a replica that was away needs a checkpoint),
 *                                 # detours (by default, a faulty link separates its two nodes)
 * write k v1 at a -> ok           # a request and its expected result: ok, fail, unknown, error
 * read k at b r=1 -> v1           # the value, nothing or error
 * send SET k 1 ; GET k at a -> OK 1 # a pipeline of Redis commands; incr k and setnx k v need no send
 * put k v1 at a                   # with policy siblings; also get k at b -> v1+v2, remove k at c
 *                                 # get … keep c1 saves the context; put or remove … with c1 uses it
 * begin write k v2 at a as second # starts a request without waiting
 * await second -> unknown         # waits for it; expect second waiting, expect second answered
 * repeat 9 5ms incr k* at a as all # starts a request every 5 ms, on k0 to k8; await all -> ok if none fails
 * join d at a -> ok               # starts a topology change; also leave c at a, weight b 2 at a,
 *                                 # cancel at a, rebalance at a, remove b c at a, replace c by d at a,
 *                                 # site eu at a (names the first site)
 *                                 # (remove and replace first power off the lost nodes)
 * elect d k                       # transfers the leadership of the group of k to d, unless d has it
 * lose c                          # powers c off permanently
 * refresh c                       # c fetches the topology from its peers
 * accept-loss a                   # accepts at a the loss for which a group waits
 * cut a b                         # a network partition; cut a > b, reconnect a b, isolate c, heal
 * drop a > b 30                   # percentage of frames (0 ends it); also duplicate, reorder,
 *                                 # delay a b 200 (milliseconds), corrupt a > b 3 (frames),
 *                                 # break a > b, half-open a > b
 * crash c                         # power c, torn c, wipe c, stop c, freeze c; start c, thaw c
 * copy c                          # snapshots the disk of c; restore c restores it
 * rot c k 77                      # flips bit 77 of the row of k; rot d k 77 for c: of d's hint for c
 * busy c 5ms                      # CPU time per input; busy c 0ms ends it
 * disk c full                     # full, ok, slow 50, error, hung
 * comparisons off                 # an incomplete replica fetches no rows, until comparisons on
 * advance 2s                      # advances virtual time: ms or s
 * expect c holds k v1             # on disk: a value, v1+v2, nothing, tombstone, damaged
 * expect c lacks k                # no row on disk, not even a tombstone
 * expect a hedges 1               # a counter of the node is at least this value
 * expect replicas equal           # all replicas of every key are equal (also: roots equal)
 * expect hints 0                  # hints on all disks; expect a hints 2 for one node
 * expect a sees b                 # a considers b alive; the opposite is expect a misses b
 * expect a ready                  # a has started, and has the cluster state
 * expect steady                   # all members run at the latest epoch; no change or orphaned row
 * expect epoch 4                  # at all processes; expect phase copy, expect members a+b+d
 * expect a learned 4              # a knows that this epoch is decided
 * expect a owns k                 # in the latest epoch; expect a disowns k, expect c gone
 * within 3s c holds k v1          # waits up to 3 s for an expectation to hold
 * ```
 */

import { byteString, bytesOf, equalBytes } from '../../src/base/bytes.ts';
import { CodedError } from '../../src/base/errors.ts';
import { versionsOf } from '../../src/causality/version-set.ts';
import { oldPlacement } from '../../src/migrate/old-placement.ts';
import type { RequestOptions } from '../../src/node/api/api.ts';
import { type Member, NODE_LIMITS_DEFAULT } from '../../src/node/api/options.ts';
import { hintKey } from '../../src/node/leaderless/handoff/hint-keys.ts';
import { Node } from '../../src/node/node.ts';
import { PolicyTable } from '../../src/policy/policy.ts';
import type { PlacementOptions } from '../../src/ring/placement.ts';
import { slotOf } from '../../src/ring/slots.ts';
import type { Table } from '../../src/ring/table.ts';
import { rowKeyOf } from '../../src/rows/key.ts';
import { BODY_TOMBSTONE, isRowIntact, isTombstone, KIND_STRING, rowValue } from '../../src/rows/row.ts';
import { isSiblingsRow, versionsOfRow } from '../../src/rows/siblings.ts';
import { simMembers, simTable } from '../run.ts';
import { Cluster, type ClusterConfig, type Machine, type SimulatedNode } from '../world/cluster.ts';
import { DISK_PROFILE_IDLE, type DiskSnapshot } from '../world/disk.ts';
import { flushMarkOn, inspectHints, inspectHorizon, inspectOffset, isGone } from '../world/inspection.ts';
import { OPERATIONS, sendPipeline } from '../world/resp.ts';
import { Schedule } from '../world/schedule.ts';
import { Trace, type TraceSink } from '../world/trace.ts';
import { ScenarioMembers } from './scenario-members.ts';
import {
  answerOnce,
  countMismatch,
  durationMs,
  formatReply,
  LINK_ACTIONS,
  ScenarioError,
  type ScenarioRequest,
  takeAfter,
} from './scenario-syntax.ts';

export { ScenarioError } from './scenario-syntax.ts';

/** The policy of one run of a scenario. */
export interface ScenarioVariant {
  /** Whether requests use the log where their policy allows it, or all have the word `LEADERLESS`. */
  readonly path: 'log' | 'leaderless';
  readonly quorum: 'strict' | 'sloppy';
}

/**
 * Returns the variants in which a scenario must hold: both paths and both kinds of quorum, unless it names one. The first is the
 * product's default policy, unless the scenario excludes that.
 */
export function variantsOf(text: string): readonly ScenarioVariant[] {
  const allowed = <T extends string>(prefix: string, all: readonly T[]): readonly T[] => {
    const named = all.filter((word) => new RegExp(`^${prefix}${word}\\b`, 'm').test(text));
    return named.length === 0 ? all : named;
  };
  return allowed('path ', ['log', 'leaderless']).flatMap((path) =>
    allowed('', ['strict', 'sloppy']).map((quorum) => ({ path, quorum })),
  );
}

/**
 * Runs a scenario.
 * @throws ScenarioError that names the failing line
 */
export function runScenario(
  text: string,
  variant: ScenarioVariant = variantsOf(text)[0]!,
  sink?: TraceSink,
): void {
  const scenario = new Scenario(variant, sink);
  text.split('\n').forEach((raw, index) => {
    const line = raw.replace(/#.*$/, '').trim();
    if (line === '') return;
    try {
      scenario.executeLine(line);
    } catch (error) {
      throw new ScenarioError(
        `line ${index + 1}: ${line}\n${error instanceof Error ? error.message : error}`,
      );
    }
  });
}

/** Verbs of requests under policy `siblings`. */
const SIBLING_VERBS: ReadonlySet<string> = new Set(['put', 'get', 'remove']);

/** How long to wait for a reply, in virtual milliseconds. */
const replyTimeoutMs = 10_000;

interface Layout {
  /** With the spares. */
  readonly members: readonly Member[];
  readonly table: Table;
}

function inZones(
  nodes: number,
  spares: number,
  n: number,
  zones: number,
  style: PlacementOptions['style'],
): Layout {
  return {
    members: simMembers(nodes + spares, zones),
    table: simTable(simMembers(nodes, zones), { replicaCount: n, style }),
  };
}

/** Each node is a site with N=1. */
function inSites(nodes: number): Layout {
  const members = simMembers(nodes).map((member) => ({ ...member, site: member.id }));
  const sites = members.map(({ id }) => ({ name: id, role: 'full' as const }));
  return { members, table: simTable(members, { replicaCount: 1, sites }) };
}

class Scenario {
  readonly #variant: ScenarioVariant;
  readonly #sink: TraceSink | undefined;
  readonly #schedule = new Schedule();
  #mayCompare = true;
  readonly #settings = {
    nodes: 3,
    spares: 0,
    zones: 1,
    fetchesTopology: false,
    n: 0,
    r: 0,
    w: 0,
    style: undefined as PlacementOptions['style'],
    durability: 'always',
    timeout: 1000,
    queue: 10_000,
    /** The round trip between sites; 0 without sites. */
    roundTripMs: 0,
  };
  readonly #limits = {
    hasDetours: false,
    repairIntervalMs: 3_600_000,
    horizonIntervalMs: 3_600_000,
    horizonMarginMs: 1000,
    clockOffsetMaxMs: NODE_LIMITS_DEFAULT.clockOffsetMaxMs,
    hintBytesMax: 1_000_000,
    logBytesMax: undefined as number | undefined,
  };
  readonly #skews = new Map<string, number>();
  readonly #requests = new Map<string, ScenarioRequest>();
  readonly #contexts = new Map<string, Uint8Array>();
  readonly #copies = new Map<Machine, DiskSnapshot>();
  readonly #keys = new Set<string>();
  #cluster: Cluster | undefined;
  #members: ScenarioMembers | undefined;

  constructor(variant: ScenarioVariant, sink: TraceSink | undefined) {
    this.#variant = variant;
    this.#sink = sink;
  }

  executeLine(line: string): void {
    if (this.#cluster === undefined && this.#setUp(line)) return;
    this.#cluster ??= this.#bootstrap();
    const [action, expected] = line.split('->').map((part) => part.trim());
    const tokens = action!.split(/\s+/);
    if (tokens[0] === 'begin') {
      const at = tokens.lastIndexOf('as');
      this.#requests.set(tokens[at + 1]!, this.#request(tokens.slice(1, at)));
    } else if (tokens[0] === 'repeat') {
      const at = tokens.lastIndexOf('as');
      this.#requests.set(tokens[at + 1]!, this.#repeat(tokens.slice(1, at)));
    } else if (tokens[0] === 'await') {
      this.#check(this.#requestNamed(tokens[1]), expected);
    } else if (expected !== undefined) {
      this.#check(this.#request(tokens), expected);
    } else {
      this.#act(tokens);
    }
    this.#checkFaults();
  }

  /** Applies a cluster setting. Returns false if the line is not a setting. */
  #setUp(line: string): boolean {
    const [name, value, more] = line.split(/\s+/);
    if (name === 'path') return value === this.#variant.path;
    if (name === 'strict' || name === 'sloppy') return name === this.#variant.quorum;
    if (line === 'retention off') this.#limits.logBytesMax = 0;
    else if (line === 'detours') this.#limits.hasDetours = true;
    else if (line === 'ring released') this.#settings.style = oldPlacement;
    else if (name === 'fetch-topology') this.#settings.fetchesTopology = true;
    else if (name === 'durability') this.#settings.durability = value!;
    else if (name === 'hints') this.#limits.hintBytesMax = value === 'off' ? 1 : Number(value);
    else if (name === 'repair') this.#limits.repairIntervalMs = durationMs(value);
    else if (name === 'horizon') this.#limits.horizonIntervalMs = durationMs(value);
    else if (name === 'tolerance') this.#limits.clockOffsetMaxMs = durationMs(value);
    else if (name === 'sites') this.#settings.roundTripMs = durationMs(value);
    else if (name === 'clock') this.#skews.set(value!, Number(more));
    else {
      const numbers = ['nodes', 'spares', 'zones', 'n', 'r', 'w', 'timeout', 'queue'] as const;
      const known = numbers.find((one) => one === name);
      if (known === undefined) return false;
      this.#settings[known] = Number(value);
    }
    return true;
  }

  #bootstrap(): Cluster {
    const { nodes, spares, zones, fetchesTopology, style, timeout, durability, queue, roundTripMs } =
      this.#settings;
    const n = roundTripMs > 0 ? 1 : this.#settings.n || Math.min(nodes, 3);
    const majority = Math.floor(n / 2) + 1;
    const policy = {
      r: this.#settings.r || majority,
      w: this.#settings.w || majority,
      strict: this.#variant.quorum === 'strict',
      leaderless: this.#variant.path === 'leaderless',
    };
    const { members, table } = roundTripMs > 0 ? inSites(nodes) : inZones(nodes, spares, n, zones, style);
    const interSite = { ofNode: members.map(({ site }) => site ?? ''), delayUs: 500 * roundTripMs };
    const config: ClusterConfig = {
      seed: 1,
      bootstrapNodes: nodes,
      ids: members.map((member) => member.id),
      clocks: members.map(({ id }) => ({ skewMs: this.#skews.get(id) ?? 0, driftPpm: 0 })),
      network: {
        delayMinUs: 200,
        delayMeanUs: 100,
        tailShare: 0,
        delayTailUs: 0,
        queueFramesMax: queue,
        ...(roundTripMs > 0 ? { interSite } : {}),
      },
      disk: DISK_PROFILE_IDLE,
      optionsOf: (index: number) => ({
        id: members[index]!.id,
        clusterName: 'scenario',
        members: members.slice(0, nodes),
        table,
        policies: new PolicyTable(policy, [], n),
        durability: durability === 'always' ? ('always' as const) : ('interval' as const),
        limits: { ...NODE_LIMITS_DEFAULT, ...this.#limits, requestTimeoutMs: timeout },
        updates: OPERATIONS,
        crossSlot: 'atomic' as const,
      }),
      tickUs: 5000,
      iterationUs: 0,
    };
    const cluster = new Cluster(this.#schedule, new Trace(this.#sink), config, (options, ports) =>
      this.#withComparisonSwitch(new Node(options, ports)),
    );
    this.#members = new ScenarioMembers(this.#schedule, cluster, members, table, fetchesTopology);
    for (const machine of cluster.present) cluster.start(machine.index);
    this.#advance(500 + 6 * roundTripMs);
    return cluster;
  }

  #withComparisonSwitch(node: Node): Node {
    const original = node.groups.environment.compare;
    const compare: typeof original = (partition, peer, done) => {
      if (this.#mayCompare) original(partition, peer, done);
      else done(new CodedError('unavailable', 'none', 'comparisons are off'));
    };
    node.groups.environment.compare = compare;
    return node;
  }

  #advance(ms: number): void {
    this.#schedule.runUntil(this.#schedule.now + ms * 1000);
  }

  #machine(id: string | undefined): Machine {
    const machine = this.#cluster!.machines.find((one) => one.id === id);
    if (machine === undefined) throw new ScenarioError(`there is no node ${id}`);
    return machine;
  }

  /** Sends a request: `write k v at a`, `read k at b r=1`, `flush at c`, … */
  #request(tokens: readonly string[]): ScenarioRequest {
    const at = tokens.indexOf('at');
    if (at < 0) throw new ScenarioError('a request needs "at NODE"');
    const machine = this.#machine(tokens[at + 1]);
    if (!machine.up) throw new ScenarioError(`${machine.id} is down`);
    if (this.#members!.isRequest(tokens)) return this.#members!.send(tokens, machine);
    const request: ScenarioRequest = { answer: undefined };
    const rest = tokens.slice(at + 2);
    const keep = takeAfter(rest, 'keep');
    const context = takeAfter(rest, 'with');
    const options = this.#optionsOf(rest, context);
    if (SIBLING_VERBS.has(tokens[0]!)) {
      this.#cluster!.input(machine, (node) =>
        this.#sendSiblings(node, tokens.slice(0, at), options, keep, request),
      );
    } else {
      this.#cluster!.input(machine, (node) => this.#send(node, tokens.slice(0, at), options, request));
    }
    return request;
  }

  /** Sends `50 5ms incr k at a`. The answer is that of the first request to fail, or else `ok`. */
  #repeat([count, interval, ...tokens]: readonly string[]): ScenarioRequest {
    const requests: ScenarioRequest[] = [];
    for (let at = 0; at < Number(count); at++)
      this.#schedule.after(at * durationMs(interval) * 1000, () =>
        requests.push(this.#request(tokens.map((token) => token.replace('*', String(at))))),
      );
    return {
      get answer() {
        const answers = requests.flatMap(({ answer }) => answer ?? []);
        const failure = answers.find((answer) => ['fail', 'unknown', 'error'].includes(answer));
        return failure ?? (answers.length === Number(count) ? 'ok' : undefined);
      },
    };
  }

  /** Sends a request under policy `siblings`. */
  #sendSiblings(
    node: SimulatedNode,
    [verb, key = '', value = '']: readonly string[],
    given: RequestOptions,
    keep: string | undefined,
    request: ScenarioRequest,
  ): void {
    this.#keys.add(key);
    const policy = { ...(given.policy ?? node.policyOf(key)), conflicts: 'siblings' as const };
    const options: RequestOptions = { ...given, policy };
    const wrote = (error: CodedError | undefined): void => answerOnce(request, error, 'ok');
    if (verb === 'put') {
      node.write(key, { kind: KIND_STRING, value: bytesOf(value), expireAt: 0 }, options, wrote);
    } else if (verb === 'remove') node.write(key, BODY_TOMBSTONE, options, wrote);
    else {
      node.readVersions(key, options, (error, read) => {
        const values = (read?.versions ?? []).map((version) => byteString(version.value)).sort();
        if (read !== undefined && keep !== undefined) this.#contexts.set(keep, read.context);
        answerOnce(request, error, values.join('+') || 'nothing');
      });
    }
  }

  #send(
    node: SimulatedNode,
    tokens: readonly string[],
    options: RequestOptions,
    request: ScenarioRequest,
  ): void {
    const [verb, key = '', value = ''] = tokens;
    if (key !== '' && verb !== 'send') this.#keys.add(key);
    const done = (error: CodedError | undefined, answer: string) => answerOnce(request, error, answer);
    const wrote = (error: CodedError | undefined) => done(error, 'ok');
    switch (verb) {
      case 'write':
        node.write(key, { kind: KIND_STRING, value: bytesOf(value), expireAt: 0 }, options, wrote);
        break;
      case 'delete':
        node.write(key, BODY_TOMBSTONE, options, wrote);
        break;
      case 'read':
        node.read(key, options, (error, row) => done(error, row ? byteString(rowValue(row)) : 'nothing'));
        break;
      case 'setnx':
      case 'incr':
      case 'send': {
        const pipeline = tokens.slice(verb === 'send' ? 1 : 0).join(' ');
        const commands = pipeline.split(' ; ').map((command) => command.split(' '));
        sendPipeline(node, [{ commands, done: (replies) => done(undefined, formatReply(replies)) }], options);
        break;
      }
      case 'flush':
        node.flush(options, wrote);
        break;
      case 'count':
        node.count(0, 16_384, options, (error, count) => done(error, String(count)));
        break;
      default:
        throw new ScenarioError(`there is no request ${verb}`);
    }
  }

  /** Parses the options after the node (`r=1`, `w=3`, `timeout=200`), which apply to this request only. */
  #optionsOf(tokens: readonly string[], named: string | undefined): RequestOptions {
    const context = named === undefined ? undefined : this.#contexts.get(named);
    if (named !== undefined && context === undefined)
      throw new ScenarioError(`no context was saved as ${named}`);
    const given = new Map(tokens.map((token) => token.split('=') as [string, string]));
    const defaultPolicy = this.#cluster!.machines.find((machine) => machine.node)!.node!.policyOf('');
    const policy = {
      ...defaultPolicy,
      r: Number(given.get('r') ?? defaultPolicy.r),
      w: Number(given.get('w') ?? defaultPolicy.w),
    };
    const timeout = given.get('timeout');
    return {
      ...(given.has('r') || given.has('w') ? { policy } : {}),
      ...(timeout === undefined ? {} : { timeoutMs: Number(timeout) }),
      ...(context === undefined ? {} : { context }),
    };
  }

  #requestNamed(name: string | undefined): ScenarioRequest {
    const request = this.#requests.get(name ?? '');
    if (request === undefined) throw new ScenarioError('no request of that name was started');
    return request;
  }

  #check(request: ScenarioRequest, expected: string | undefined): void {
    const deadline = this.#schedule.now + replyTimeoutMs * 1000;
    while (request.answer === undefined && this.#schedule.now < deadline) this.#advance(1);
    if (request.answer !== expected) {
      throw new ScenarioError(`expected ${expected}, got ${request.answer ?? 'no reply'}`);
    }
  }

  #act(tokens: readonly string[]): void {
    const [verb, first, second, third] = tokens;
    if (verb === 'advance') this.#advance(durationMs(first));
    else if (verb === 'heal') this.#heal();
    else if (verb === 'comparisons') this.#mayCompare = first === 'on';
    else if (verb === 'expect') this.#expect(tokens.slice(1));
    else if (verb === 'within') this.#within(durationMs(first), tokens.slice(2));
    else if (verb === 'disk') this.#disk(this.#machine(first), second, third);
    else if (verb === 'clock') this.#machine(first).clock.setSkew(Number(second));
    else if (verb === 'elect') this.#elect(this.#machine(first), second!);
    else if (verb === 'lose') this.#members!.lose(first);
    else if (verb === 'refresh') this.#members!.refreshTopology(this.#machine(first));
    else if (verb === 'accept-loss') this.#members!.acceptLoss(this.#machine(first));
    else if (verb === 'isolate') this.#isolate(this.#machine(first));
    else if (verb === 'rot') this.#rot(this.#machine(first), tokens);
    else if (verb === 'busy') this.#cluster!.slowCpu(this.#machine(first).index, durationMs(second) * 1000);
    else if (LINK_ACTIONS.has(verb!)) this.#link(verb!, tokens.slice(1));
    else this.#process(verb, this.#machine(first));
  }

  /** The first election of a group is a race, which any change of the product may decide differently. */
  #elect(successor: Machine, key: string): void {
    const memberAt = ({ node }: Machine) => {
      const groups = (node as Node | undefined)?.groups;
      const group = groups?.layout.ownerOf(groups.environment.lane('cluster').plans.of(slotOf(key)));
      return group && groups!.members.get(group.id);
    };
    const leader = this.#cluster!.machines.find((machine) => memberAt(machine)?.leader !== undefined);
    if (leader !== undefined && leader !== successor) {
      const { log, group } = memberAt(leader)!.replica;
      this.#cluster!.input(leader, () => log.transferTo(group.members.indexOf(successor.id)));
      this.#advance(50);
    }
    if (memberAt(successor)?.leader === undefined)
      throw new ScenarioError(`${successor.id} does not lead ${key}`);
  }

  #process(verb: string | undefined, machine: Machine): void {
    const cluster = this.#cluster!;
    const { index } = machine;
    const actions: Record<string, () => void> = {
      start: () => cluster.start(index),
      crash: () => cluster.crash(index),
      power: () => cluster.losePower(index),
      torn: () => cluster.losePower(index, true),
      wipe: () => cluster.wipe(index),
      copy: () => void this.#copies.set(machine, machine.disk.snapshot()),
      restore: () => {
        const copy = this.#copies.get(machine);
        if (copy === undefined) throw new ScenarioError(`no copy of the disk of ${machine.id} was made`);
        cluster.restore(index, copy);
      },
      stop: () => cluster.stop(index),
      freeze: () => cluster.freeze(index),
      thaw: () => cluster.thaw(index),
    };
    const act = actions[verb ?? ''];
    if (act === undefined) throw new ScenarioError(`there is no action ${verb}`);
    act();
  }

  /**
   * Applies a link action: `cut a b` in both directions, `cut a > b` in one; `slow a > b 50`, `drop a b 30`.
   */
  #link(verb: string, tokens: readonly string[]): void {
    const oneWay = tokens[1] === '>';
    const a = this.#machine(tokens[0]).index;
    const b = this.#machine(tokens[oneWay ? 2 : 1]).index;
    const amount = Number(tokens[oneWay ? 3 : 2] ?? 1);
    if (Number.isNaN(amount)) throw new ScenarioError(`${tokens.at(-1)} is not a number`);
    this.#direction(verb, a, b, amount);
    if (!oneWay) this.#direction(verb, b, a, amount);
  }

  #direction(verb: string, from: number, to: number, amount: number): void {
    LINK_ACTIONS.get(verb)!(this.#cluster!.network, from, to, amount);
  }

  #isolate(machine: Machine): void {
    for (const other of this.#cluster!.machines) {
      if (other !== machine) this.#link('cut', [machine.id, other.id]);
    }
  }

  #heal(): void {
    this.#cluster!.network.healAll();
    for (const machine of this.#cluster!.machines) {
      this.#disk(machine, 'ok', undefined);
      this.#cluster!.thaw(machine.index);
      this.#cluster!.start(machine.index);
    }
    this.#advance(1500);
  }

  #disk({ disk }: Machine, state: string | undefined, factor: string | undefined): void {
    if (state === 'full') disk.full = true;
    else if (state === 'error') disk.volume.syncsFail = 1;
    else if (state === 'hung') disk.volume.hung = 'all';
    else if (state === 'slow') disk.volume.slowFactor = Number(factor);
    else if (state === 'ok') {
      disk.full = false;
      disk.volume.syncsFail = 0;
      disk.volume.slowFactor = 1;
      disk.volume.recover();
    } else throw new ScenarioError(`a disk is full, ok, slow, error or hung, not ${state}`);
  }

  #rot({ id, disk }: Machine, [, , key, bit, , target]: readonly string[]): void {
    const rowKey = rowKeyOf(key ?? '');
    const at = target === undefined ? rowKey : hintKey(target, rowKey);
    if (!disk.rot(at, Number(bit ?? 0))) throw new ScenarioError(`${id} holds no ${key}`);
  }

  /** Checks an expectation every 10 ms until it holds or the time limit passes. */
  #within(ms: number, tokens: readonly string[]): void {
    const deadline = this.#schedule.now + ms * 1000;
    for (;;) {
      const mismatch = this.#checkExpectation(tokens);
      if (mismatch === undefined) return;
      if (this.#schedule.now >= deadline) throw new ScenarioError(mismatch);
      this.#advance(10);
    }
  }

  #expect(tokens: readonly string[]): void {
    const mismatch = this.#checkExpectation(tokens);
    if (mismatch !== undefined) throw new ScenarioError(mismatch);
  }

  /**
   * Checks an expectation such as `c holds k v1`, `a hedges 1` or `replicas equal`. Returns the reason why it
   * fails, or undefined if it holds.
   */
  #checkExpectation(tokens: readonly string[]): string | undefined {
    const [first, verb, third, fourth] = tokens;
    if ((first === 'replicas' || first === 'roots') && verb === 'equal') return this.#difference();
    if (first === 'hints') return countMismatch('hints', this.#cluster!.machines.map(inspectHints), verb);
    if (verb === 'waiting' || verb === 'answered') {
      const { answer } = this.#requestNamed(first);
      return (answer === undefined) === (verb === 'waiting')
        ? undefined
        : `${first} has ${answer ?? 'no reply'}`;
    }
    const ofMembers = this.#members!.checkExpectation(tokens);
    if (ofMembers !== null) return ofMembers;
    const machine = this.#machine(first);
    if (verb === 'hints') return countMismatch(`hints at ${first}`, [inspectHints(machine)], third);
    if (verb === 'ready') return machine.ready ? undefined : `${first} is not ready`;
    if (verb === 'learned')
      return machine.epochLearned >= Number(third)
        ? undefined
        : `${first} knows epoch ${machine.epochLearned}`;
    if (verb === 'sees' || verb === 'misses') {
      const live = machine.node?.members().find(({ id }) => id === third)?.live;
      return live === (verb === 'sees') ? undefined : `${first} ${live ? 'sees' : 'misses'} ${third}`;
    }
    if (verb === 'lacks') {
      const row = machine.disk.peek(rowKeyOf(third!));
      return row === undefined
        ? undefined
        : `${machine.id} still has a row of ${third}, ${this.#describeStored(machine, third!)}`;
    }
    if (verb === 'holds') {
      const held = this.#describeStored(machine, third!);
      return held === fourth ? undefined : `${machine.id} holds ${held}`;
    }
    const stats = machine.node?.stats() as unknown as Record<string, unknown> | undefined;
    const counter = stats?.[verb!];
    if (typeof counter !== 'number') throw new ScenarioError(`there is no counter ${verb}`);
    return counter < Number(third) ? `${verb} of ${machine.id} is ${counter}` : undefined;
  }

  /** Describes the first key whose replicas differ, if any. */
  #difference(): string | undefined {
    for (const key of this.#keys) {
      const held = this.#table.preferenceList(slotOf(key)).map((id) => {
        const machine = this.#machine(id);
        return { id, held: this.#describeStored(machine, key), row: machine.disk.peek(rowKeyOf(key)) };
      });
      // A flushed row counts as missing.
      const same = (a: (typeof held)[number], b: (typeof held)[number]) =>
        a.held === b.held && (a.held === 'nothing' || equalBytes(a.row!, b.row!));
      if (held.every((one) => same(one, held[0]!))) continue;
      return `the replicas of ${key} differ: ${held.map((one) => `${one.id} ${one.held}`).join(', ')}`;
    }
    return undefined;
  }

  #describeStored(machine: Machine, key: string): string {
    const { disk } = machine;
    const row = disk.peek(rowKeyOf(key));
    if (row === undefined) return 'nothing';
    if (!isRowIntact(rowKeyOf(key), row)) return 'damaged';
    // A row that is dead by a flush or the horizon may stay on disk for a while.
    const horizonMs = inspectHorizon(machine, this.#table.partitionOfSlot(slotOf(key)));
    if (isGone(row, flushMarkOn(disk), { horizonMs, offsetMs: inspectOffset(machine) })) return 'nothing';
    if (isTombstone(row)) return 'tombstone';
    if (!isSiblingsRow(row)) return byteString(rowValue(row));
    const values = versionsOf(versionsOfRow(row)).map(({ value }) => byteString(value.value));
    return values.sort().join('+');
  }

  get #table(): Table {
    return this.#members!.table;
  }

  #checkFaults(): void {
    const fault = this.#cluster?.faults[0];
    if (fault !== undefined) throw new ScenarioError(fault);
  }
}
