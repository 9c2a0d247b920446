/**
 * The simulated cluster: unmodified nodes on simulated ports, in one process under one scheduler.
 *
 * A machine's disk and clock outlive its processes. `start` creates a new `Node` on the existing disk,
 * `crash` and `losePower` kill it, and `freeze` pauses it so that its inputs queue up and arrive in a burst.
 * An input for one incarnation of a process never reaches the next.
 *
 * An exception in a node is recorded as a finding in `faults`, and crashes the machine.
 */

import { CodedError } from '../../src/base/errors.ts';
import { Prng } from '../../src/base/prng.ts';
import type { NodeApi } from '../../src/node/api/api.ts';
import type { NodeOptions, NodePorts } from '../../src/node/api/options.ts';
import { stateKey } from '../../src/node/cluster/state/state-store.ts';
import { knownTopology } from '../../src/node/cluster/topology/topology-handler.ts';
import type { ClusterCheck, ClusterId, Introduction, PeerRefusal } from '../../src/ports/cluster-check.ts';
import type { Log, LogFields, LogLevel } from '../../src/ports/log.ts';
import type { StorageWrite } from '../../src/ports/storage.ts';
import type { NodeId, TransportHandler } from '../../src/ports/transport.ts';
import type { Topology } from '../../src/topology/topology.ts';
import { hintBytesOf } from '../monitors/history.ts';
import { type ClockFaults, SimClock } from './clock.ts';
import { type DiskProfile, type DiskSnapshot, SimDisk, type SimStorage } from './disk.ts';
import { type NetworkHost, type NetworkProfile, SimNetwork } from './network.ts';
import type { Micros, Schedule } from './schedule.ts';
import { EVENT, type Trace } from './trace.ts';

/** The part of `src/node/node.ts` that the simulation uses. */
export interface SimulatedNode extends NodeApi, TransportHandler {
  start(done: (error?: CodedError) => void): void;
  tick(): void;
  endIteration(): void;
  drain(): void;
  stop(): void;
  readonly isShutdownAcknowledged: boolean;
  readonly clusterCheck: ClusterCheck;
  learnTopology(topology: Topology): void;
}

export type NodeFactory = (options: NodeOptions, ports: NodePorts) => SimulatedNode;

export interface ClusterConfig {
  readonly seed: number;
  readonly ids: readonly NodeId[];
  /** Number of bootstrap nodes. They come first in `ids`; the other machines are spares. */
  readonly bootstrapNodes?: number;
  readonly clocks: readonly ClockFaults[];
  readonly network: NetworkProfile;
  readonly disk: DiskProfile;
  /** Returns a node's options, without the ports. */
  readonly optionsOf: (index: number) => NodeOptions;
  /** Interval between a node's ticks. */
  readonly tickUs: Micros;
  /**
   * Inputs within this window share an event-loop iteration. With 0, an iteration ends right after the input
   * that woke it.
   */
  readonly iterationUs: Micros;
}

/** A simulated machine and the state of its current process. */
export class Machine {
  readonly index: number;
  readonly id: NodeId;
  readonly clock: SimClock;
  readonly disk: SimDisk;
  node: SimulatedNode | undefined;
  storage: SimStorage | undefined;
  /** True from the completion of `start` until the process begins to stop. */
  isStarted = false;
  /** True while a process of another cluster runs here (`sim/faults/foreign-disks.ts`). No other can start then. */
  hasForeignDisk = false;
  /** True once any of its processes has submitted the cluster state to storage. */
  hasStoredState = false;
  /** True if its configuration file has been edited. That applies to its next process. */
  isConfigEdited = false;
  /** Incremented whenever a process starts or exits. */
  incarnation = 0;
  frozen = false;
  frozenAt: Micros = 0;
  /** Inputs queued while the process is frozen. */
  pending: (() => void)[] = [];
  woken = false;
  isIterationScheduled = false;
  /** Cleared during shutdown, after which no more iterations run. */
  isLoopRunning = true;
  /** True if the process is shutting down and must be restarted once it has exited. */
  shouldRestart = false;
  isStopping = false;
  /** True from the moment that a process announces its shutdown until the next one has started. */
  hasShutDown = false;
  /** When the machine last lost data, or may have. */
  lostDataAt: Micros = Number.NEGATIVE_INFINITY;
  /**
   * `unborn`: a spare that has not joined. `gone`: decommissioned or permanently lost, and its process has
   * exited.
   */
  state: 'unborn' | 'present' | 'gone' = 'present';
  /** What it received on joining; undefined for a bootstrap node. */
  joinedWith: Topology | undefined = undefined;
  joinedCluster: ClusterId | undefined = undefined;
  topologySeen: Topology | undefined = undefined;
  /** The latest epoch that it knows to be decided. It may adopt that later. */
  epochLearned = 0;
  /** CPU time per input, in microseconds; 0 unless the machine is slow. */
  slowUs = 0;
  /** The CPU time that the process has taken since its last tick, and between the two before. A paused one takes none. */
  busyUs = 0;
  busyBeforeTickUs = 0;
  /** When a slow machine will have processed its backlog. */
  busyUntil = 0;
  /** True if the latest write batch of this process has failed. */
  hasWriteFailed = false;
  /** When the process began waiting for storage to complete a write batch. */
  writingSince: Micros | undefined = undefined;
  /** The most bytes of hints in one write batch, of any of its processes. */
  hintBatchBytesMax = 0;

  constructor(index: number, id: NodeId, clock: SimClock, disk: SimDisk) {
    this.index = index;
    this.id = id;
    this.clock = clock;
    this.disk = disk;
  }

  /** True if its process serves clients. */
  get ready(): boolean {
    return this.isStarted && this.node!.cluster.hasState;
  }

  get up(): boolean {
    return this.node !== undefined;
  }
}

/** How long a stopping process waits for its requests and for its peers, in microseconds. */
const STOP_TIMES = {
  drain: { minUs: 100_000, maxUs: 2_000_000 },
  linger: { minUs: 80_000, maxUs: 1_000_000 },
  pollUs: 10_000,
} as const;

/** Without faults, a new cluster is founded within so many microseconds. */
const readyWithinUs = 10_000_000;

/** Maximum backlog of a slow machine, in microseconds. */
const BACKLOG_MAX_US = 600_000;

/**
 * A longer chain of iterations, in which no time passes, counts as endless. Finite chains are longest under knobs: a scan may read
 * one row in each iteration, and its whole slot again for each key.
 */
export const CHAINED_ITERATIONS_MAX = 100_000;

export class Cluster {
  readonly machines: readonly Machine[];
  readonly network: SimNetwork;
  /** Exceptions and failed starts of nodes. Each is a finding. */
  readonly faults: string[] = [];
  /** The operator has forced a removal, so one node has chosen an epoch alone. */
  wasForced = false;
  /** Epochs for which two nodes had different topologies. Each is a finding. */
  readonly epochConflicts: Set<string> = new Set();
  /** For each epoch, the first node seen with it and a summary of its topology. */
  readonly #epochs: Map<number, { readonly node: NodeId; readonly summary: string }> = new Map();
  /** Returns the topology that a starting process fetches over HTTP, or undefined if it reaches no peer. */
  fetchTopology: ((machine: Machine) => Topology | undefined) | undefined;
  /** Called with the node of a new process, before it starts. */
  readonly startListeners: ((machine: Machine, node: SimulatedNode) => void)[] = [];
  /** Called with every batch that a node submits to its storage. */
  readonly writeListeners: ((machine: Machine, batch: readonly StorageWrite[]) => void)[] = [];
  /** Called when a peer introduces itself to a process. */
  readonly handshakeListeners: ((node: SimulatedNode, peer: NodeId, introduction: Introduction) => void)[] =
    [];
  /** Called after each tick of a process. */
  readonly tickListeners: ((machine: Machine, node: SimulatedNode) => void)[] = [];
  /** Called before a process exits, while its node can still be inspected. */
  beforeEnd: ((machine: Machine) => void) | undefined;
  /** Called when a process exits, so that its clients can be notified. */
  onEnd: ((machine: Machine) => void) | undefined;
  readonly #schedule: Schedule;
  readonly #trace: Trace;
  readonly #config: ClusterConfig;
  readonly #factory: NodeFactory;
  readonly #prng: Prng;
  readonly #host: NetworkHost;

  /** @param network that of another cluster, whose machines this one borrows */
  constructor(
    schedule: Schedule,
    trace: Trace,
    config: ClusterConfig,
    factory: NodeFactory,
    network?: SimNetwork,
  ) {
    this.#schedule = schedule;
    this.#trace = trace;
    this.#config = config;
    this.#factory = factory;
    this.#prng = new Prng(config.seed);
    const networkPrng = this.#prng.fork();
    this.machines = config.ids.map((id, index) => {
      const disk = new SimDisk(schedule, this.#prng.fork(), config.disk);
      const machine = new Machine(index, id, new SimClock(schedule, config.clocks[index]!), disk);
      if (index >= (config.bootstrapNodes ?? config.ids.length)) machine.state = 'unborn';
      return machine;
    });
    this.#host = {
      input: (index, run) => this.input(this.machines[index]!, run),
      reachable: (index) => this.machines[index]!.up && !this.machines[index]!.frozen,
      clusterCheck: (index) => this.#clusterCheckOf(this.machines[index]!),
    };
    this.network =
      network ?? new SimNetwork(schedule, networkPrng, trace, config.network, config.ids, this.#host);
  }

  /** Returns a node's check, whose calls run as inputs of its process. */
  #clusterCheckOf(machine: Machine): ClusterCheck {
    return {
      get introduction() {
        return machine.node?.clusterCheck.introduction;
      },
      admit: (peer, introduction) => {
        let refusal: PeerRefusal | undefined = { reason: 'the process has exited', isPending: true };
        this.#runNow(machine, machine.incarnation, () => {
          const { node } = machine;
          if (node === undefined) return;
          for (const listener of this.handshakeListeners) listener(node, peer, introduction);
          refusal = node.clusterCheck.admit(peer, introduction);
        });
        return refusal;
      },
    };
  }

  /** Advances the time until all machines are ready, which in a new cluster means that they have founded it. */
  awaitReady(): void {
    const deadline = this.#schedule.now + readyWithinUs;
    while (this.present.some(({ ready }) => !ready) && this.#schedule.now < deadline)
      this.#schedule.runUntil(this.#schedule.now + 1000);
    for (const { id, ready } of this.present) if (!ready) this.faults.push(`${id} did not become ready`);
  }

  /** All machines except unused spares and those that are permanently gone. */
  get present(): Machine[] {
    return this.machines.filter((machine) => machine.state === 'present');
  }

  /** True once every bootstrap node has stored the cluster state. */
  get isFounded(): boolean {
    return this.machines.slice(0, this.#config.bootstrapNodes).every(({ hasStoredState }) => hasStoredState);
  }

  /** The latest topology of any running process; undefined if none is running. */
  get topology(): Topology | undefined {
    let latest: Topology | undefined;
    for (const { node } of this.machines) {
      if (node !== undefined && (latest === undefined || node.topology.epoch > latest.epoch))
        latest = node.topology;
    }
    return latest;
  }

  /** Starts a spare machine that was admitted in `topology`. */
  admit(index: number, topology: Topology): void {
    const machine = this.machines[index]!;
    machine.state = 'present';
    machine.joinedWith = topology;
    machine.joinedCluster = this.machines.find(({ node }) => node?.topology === topology)?.node?.cluster.id;
    this.start(index);
  }

  /** Stops a machine permanently: after decommissioning, or (`silent`) by power loss. */
  retire(index: number, silent: boolean): void {
    if (silent) this.losePower(index);
    else this.crash(index);
    this.machines[index]!.state = 'gone';
    this.machines[index]!.hasShutDown = !silent;
  }

  /** Starts a process on a machine that has none. */
  start(index: number): void {
    const machine = this.machines[index]!;
    if (machine.isStopping) machine.shouldRestart = true;
    if (machine.up || machine.state !== 'present' || machine.hasForeignDisk) return;
    const incarnation = ++machine.incarnation;
    machine.isStarted = false;
    machine.frozen = false;
    machine.pending = [];
    machine.woken = false;
    machine.isIterationScheduled = false;
    machine.isLoopRunning = true;
    machine.busyUntil = 0;
    machine.clock.reboot(this.#prng.below(1_000_000));
    const log: Log = { write: (level, event, fields) => this.#log(machine, level, event, fields) };
    const complete = (run: () => void): void => this.#run(machine, incarnation, run);
    const storage = this.#read(machine, () => machine.disk.open({ complete, log }));
    if (storage === undefined) return;
    machine.writingSince = undefined;
    machine.hasWriteFailed = machine.disk.volume.hasFailed = false;
    storage.onWrite = (batch) => {
      machine.hintBatchBytesMax = Math.max(machine.hintBatchBytesMax, hintBytesOf(batch));
      machine.writingSince ??= this.#schedule.now;
      machine.hasStoredState ||= batch.some(({ key }) => key === stateKey);
      for (const listener of this.writeListeners) listener(machine, batch);
    };
    storage.onDone = (entries, failed) => {
      machine.writingSince = undefined;
      machine.hasWriteFailed = failed;
      this.#trace.events++;
      this.#trace.add(this.#schedule.now, EVENT.diskDone, index, entries, failed ? 1 : 0);
    };
    machine.storage = storage;
    const random = this.#prng.fork();
    const options = this.#optionsOf(machine);
    const topology = this.#read(machine, () => knownTopology(options, storage));
    if (topology === undefined) return;
    const known = topology.members.map((member) => member.id);
    const ports: NodePorts = {
      clock: machine.clock,
      random: { u32: () => random.u32() },
      transport: this.network.attach(index, known, this.#host),
      storage,
      log,
      eventLoop: {
        wake: () => this.#wake(machine, incarnation),
        get busyMs() {
          return machine.busyBeforeTickUs / 1000;
        },
      },
    };
    this.#trace.add(this.#schedule.now, EVENT.start, index, incarnation, 0);
    this.#trace.log(this.#schedule.now, () => `${machine.id} starts`);
    machine.node = this.#read(machine, () => this.#factory(options, ports));
    if (machine.node === undefined) return;
    if (storage.loss !== undefined || machine.disk.isDamaged) machine.lostDataAt = this.#schedule.now;
    for (const listener of this.startListeners) listener(machine, machine.node);
    this.input(machine, (node) =>
      node.start((error) => {
        if (machine.incarnation !== incarnation) return;
        if (error !== undefined) this.#startFailed(machine, error);
        else if (!machine.isStopping) {
          machine.isStarted = true;
          machine.hasShutDown = false;
        }
      }),
    );
    this.#tickLater(machine, incarnation, this.#prng.below(this.#config.tickUs));
    this.#tickStorageLater(machine, incarnation);
  }

  /**
   * Returns the configured options, with the newer of the join-time topology and the one fetched from peers.
   */
  #optionsOf(machine: Machine): NodeOptions {
    const given = this.#config.optionsOf(machine.index);
    const fetched = this.fetchTopology?.(machine);
    const isNewer = fetched !== undefined && fetched.epoch > (machine.joinedWith?.epoch ?? 1);
    const topology = isNewer ? fetched : machine.joinedWith;
    const { joinedCluster: clusterId } = machine;
    return {
      ...given,
      ...(topology === undefined ? {} : { topology }),
      ...(clusterId === undefined ? {} : { clusterId }),
    };
  }

  /**
   * Runs a start-up step that reads the disk. Returns undefined if it throws; after a storage error the
   * machine is restarted.
   */
  #read<T>(machine: Machine, read: () => T): T | undefined {
    try {
      return read();
    } catch (error) {
      if (error instanceof CodedError && error.code.startsWith('storage-')) this.#startFailed(machine, error);
      // The node is no longer a member, so it exits and is not restarted.
      else if (error instanceof CodedError && error.code === 'unavailable') this.retire(machine.index, false);
      else this.#recordException(machine, error);
      return undefined;
    }
  }

  /** Kills the process (`kill -9`). Completed writes survive. */
  crash(index: number): void {
    this.#end(index, false, (disk) => disk.crash());
  }

  /** Cuts the power. Unsynced writes may be lost, and peers see no connection close. */
  losePower(index: number, torn = false): void {
    this.#end(index, true, (disk) => disk.losePower(torn));
  }

  /** Replaces the machine with an empty one. */
  wipe(index: number): void {
    this.#end(index, true, (disk) => disk.wipe());
    this.machines[index]!.lostDataAt = this.#schedule.now;
  }

  /** Restores the machine's disk from an older snapshot. */
  restore(index: number, snapshot: DiskSnapshot): void {
    this.#end(index, true, (disk) => disk.restore(snapshot));
    this.machines[index]!.lostDataAt = this.#schedule.now;
  }

  /** Sets the CPU time per input; 0 restores normal speed. */
  slowCpu(index: number, slowUs: number): void {
    const machine = this.machines[index]!;
    machine.slowUs = slowUs;
  }

  /**
   * Stops the process as SIGTERM does (`src/server/drain.ts`): it rejects new requests, finishes those
   * in flight, announces its shutdown, keeps serving until its peers acknowledge that, and closes its
   * storage.
   */
  stop(index: number): void {
    const machine = this.machines[index]!;
    if (!machine.up || machine.frozen || machine.isStopping) return;
    const incarnation = machine.incarnation;
    machine.isStarted = false;
    machine.isStopping = true;
    this.input(machine, (node) => node.drain());
    this.#when(
      machine,
      STOP_TIMES.drain,
      (node) => node.stats().requestsInFlight === 0,
      () => {
        machine.hasShutDown = true;
        machine.node!.stop();
        this.#when(
          machine,
          STOP_TIMES.linger,
          (node) => node.isShutdownAcknowledged,
          () => {
            // Like a real process, run one last iteration and then close the storage.
            machine.node!.endIteration();
            machine.isLoopRunning = false;
            machine.storage?.close(() => {
              if (machine.incarnation === incarnation) this.#end(index, false, (disk) => disk.crash());
            });
          },
        );
      },
    );
  }

  /**
   * Runs `then` as an input of the node once `condition` holds, but no earlier than `minUs` and no later than
   * `maxUs`.
   */
  #when(
    machine: Machine,
    { minUs, maxUs }: { readonly minUs: Micros; readonly maxUs: Micros },
    condition: (node: SimulatedNode) => boolean,
    then: () => void,
  ): void {
    const until = this.#schedule.now + maxUs;
    const poll = (): void =>
      this.input(machine, (node) => {
        if (condition(node) || this.#schedule.now >= until) then();
        else this.#schedule.after(STOP_TIMES.pollUs, again);
      });
    const { incarnation } = machine;
    const again = (): void => {
      if (machine.incarnation === incarnation) poll();
    };
    this.#schedule.after(minUs, again);
  }

  /** Pauses the process. No input is handled until `thaw`. */
  freeze(index: number): void {
    const machine = this.machines[index]!;
    if (!machine.up || machine.frozen) return;
    machine.frozen = true;
    machine.frozenAt = this.#schedule.now;
  }

  /** Resumes the process and handles its queued inputs in order. */
  thaw(index: number): void {
    const machine = this.machines[index]!;
    if (!machine.frozen) return;
    machine.frozen = false;
    const pending = machine.pending;
    machine.pending = [];
    for (const run of pending) this.#schedule.after(0, run);
  }

  /**
   * Runs an input on a node, then ends the iteration if the node requested that. Inputs of a frozen node are
   * queued.
   */
  input(machine: Machine, run: (node: SimulatedNode) => void): void {
    this.#run(machine, machine.incarnation, () => {
      if (machine.node) run(machine.node);
    });
  }

  #run(machine: Machine, incarnation: number, run: () => void): void {
    if (machine.incarnation !== incarnation || !machine.node) return;
    if (machine.frozen) {
      machine.pending.push(() => this.#run(machine, incarnation, run));
      return;
    }
    if (machine.slowUs > 0 || machine.busyUntil > this.#schedule.now) {
      this.#queue(machine, incarnation, run);
      return;
    }
    this.#runNow(machine, incarnation, run);
  }

  /** Queues an input on a slow machine, which processes inputs one at a time. */
  #queue(machine: Machine, incarnation: number, run: () => void): void {
    const now = this.#schedule.now;
    const free = Math.max(now, machine.busyUntil);
    // Its inputs do not slow down with it, so it would never catch up. `sim/studies/overload.ts` simulates backpressure.
    const costUs = free - now > BACKLOG_MAX_US ? 0 : machine.slowUs;
    machine.busyUntil = free + costUs;
    this.#schedule.at(machine.busyUntil, () => {
      if (machine.incarnation !== incarnation || !machine.node) return;
      machine.busyUs += costUs;
      if (machine.frozen) machine.pending.push(() => this.#run(machine, incarnation, run));
      else this.#runNow(machine, incarnation, run);
    });
  }

  #runNow(machine: Machine, incarnation: number, run: () => void): void {
    try {
      run();
      if (machine.woken && machine.incarnation === incarnation && this.#config.iterationUs === 0)
        this.#endIteration(machine);
    } catch (error) {
      this.#recordException(machine, error);
    }
  }

  #wake(machine: Machine, incarnation: number): void {
    if (machine.incarnation !== incarnation || machine.woken || !machine.isLoopRunning) return;
    machine.woken = true;
    if (this.#config.iterationUs === 0 || machine.isIterationScheduled) return;
    machine.isIterationScheduled = true;
    this.#schedule.after(this.#prng.below(this.#config.iterationUs), () => {
      if (machine.incarnation !== incarnation) return;
      machine.isIterationScheduled = false;
      this.#run(machine, incarnation, () => this.#endIteration(machine));
    });
  }

  #endIteration(machine: Machine): void {
    // An iteration may request another, but an endless chain is a bug.
    for (let round = 0; machine.woken && machine.node && machine.isLoopRunning; round++) {
      if (round === CHAINED_ITERATIONS_MAX)
        throw new Error(`the node requested ${round} iterations in a row`);
      machine.woken = false;
      this.#trace.add(this.#schedule.now, EVENT.endIteration, machine.index, 0, 0);
      machine.node.endIteration();
      if (this.#config.iterationUs > 0) break;
    }
  }

  #tickLater(machine: Machine, incarnation: number, wait: Micros): void {
    // A timer fires once, however late it is.
    let isDue = false;
    const tick = (): void => {
      if (machine.incarnation !== incarnation) return;
      this.#schedule.after(this.#config.tickUs, tick);
      if (machine.frozen || isDue) return;
      isDue = true;
      this.#trace.events++;
      this.#trace.add(this.#schedule.now, EVENT.tick, machine.index, 0, 0);
      this.input(machine, (node) => {
        isDue = false;
        machine.busyBeforeTickUs = machine.busyUs;
        machine.busyUs = 0;
        node.tick();
        for (const listener of this.tickListeners) listener(machine, node);
      });
      this.#recordTopology(machine);
    };
    this.#schedule.after(wait, tick);
  }

  #tickStorageLater(machine: Machine, incarnation: number): void {
    this.#schedule.after(this.#config.disk.tickUs, () => {
      if (machine.incarnation !== incarnation) return;
      this.#run(machine, incarnation, () => machine.storage?.tick());
      this.#tickStorageLater(machine, incarnation);
    });
  }

  #recordTopology(machine: Machine): void {
    const { topology } = machine.node ?? {};
    if (topology === undefined || topology === machine.topologySeen) return;
    machine.topologySeen = topology;
    const { epoch, phase, read, other, change, members } = topology;
    const ids = members.map(({ id, weight }) => `${id}:${weight}`).join(' ');
    const summary = `${phase} ${read.hash} ${other?.hash} ${change?.id} ${change?.gone.join(' ')} of ${ids}`;
    const known = this.#epochs.get(epoch);
    if (known === undefined) this.#epochs.set(epoch, { node: machine.id, summary });
    else if (known.summary !== summary) {
      this.epochConflicts.add(
        `epoch ${epoch} is "${known.summary}" at ${known.node} and "${summary}" at ${machine.id}`,
      );
    }
    this.#trace.log(this.#schedule.now, () => `${machine.id} is at epoch ${epoch}: ${summary}`);
  }

  #end(index: number, silent: boolean, act: (disk: SimDisk) => void): void {
    const machine = this.machines[index]!;
    const wasUp = machine.up;
    this.beforeEnd?.(machine);
    machine.incarnation++;
    machine.node = undefined;
    machine.storage = undefined;
    machine.isStarted = false;
    machine.frozen = false;
    machine.pending = [];
    act(machine.disk);
    const { shouldRestart } = machine;
    machine.isStopping = false;
    machine.shouldRestart = false;
    if (!wasUp) return;
    if (shouldRestart) this.#schedule.after(0, () => this.start(index));
    this.network.detach(index, silent);
    this.#trace.add(this.#schedule.now, EVENT.crash, index, silent ? 1 : 0, 0);
    this.#trace.log(this.#schedule.now, () => `${machine.id} exits${silent ? ' silently' : ''}`);
    this.onEnd?.(machine);
  }

  #recordException(machine: Machine, error: unknown): void {
    const text = error instanceof Error ? (error.stack ?? error.message) : String(error);
    this.faults.push(`${machine.id} threw: ${text}`);
    this.#trace.log(this.#schedule.now, () => `${machine.id} threw: ${text}`);
    this.crash(machine.index);
  }

  /** Crashes and restarts a process that failed to start, since the disk may have recovered by then. */
  #startFailed(machine: Machine, error: CodedError): void {
    const incarnation = machine.incarnation;
    // The node is no longer a member, so it exits and is not restarted.
    if (error.code === 'unavailable') {
      this.#schedule.after(0, () => {
        if (machine.incarnation === incarnation) this.retire(machine.index, false);
      });
      return;
    }
    if (!error.code.startsWith('storage-')) this.faults.push(`${machine.id} did not start: ${error.message}`);
    this.#schedule.after(0, () => {
      if (machine.incarnation !== incarnation) return;
      this.crash(machine.index);
      this.#schedule.after(200_000, () => this.start(machine.index));
    });
  }

  #log(machine: Machine, level: LogLevel, event: string, fields: LogFields | undefined): void {
    if (event === 'topology-learned') machine.epochLearned = Number(fields!.epoch);
    if (event === 'command-failed') this.faults.push(`${machine.id} threw in a command: ${fields!.error}`);
    if (event === 'storage-loss-found') machine.lostDataAt = this.#schedule.now;
    this.#trace.add(this.#schedule.now, EVENT.log, machine.index, event.length, 0);
    this.#trace.log(
      this.#schedule.now,
      () => `${machine.id} ${level} ${event} ${JSON.stringify(fields ?? {})}`,
    );
  }
}
