/**
 * The composition root of one node: from a configuration to a running member of a cluster, and back.
 *
 * Built from the ground up: directory and lock, storage, ring, the node with its driver, the connections to its peers, and
 * last the ports for clients, so that nobody can come in before there is somebody to serve them. Stopping goes the other
 * way. Whatever can fail without the topology is done before the node asks to join: a member that cannot start blocks all
 * membership changes.
 */

import { setTimeout as delay } from 'node:timers/promises';
import zlib from 'node:zlib';
import { SystemClock } from '../../adapters/clock.ts';
import { NodeDriver } from '../../adapters/driver.ts';
import { LuaScripts } from '../../adapters/lua/scripts.ts';
import { type LinkFault, TrialLinks } from '../../adapters/net/link-faults.ts';
import type { PeerTls } from '../../adapters/net/peer-tls.ts';
import { LONE_TRANSPORT } from '../../adapters/net/single-node-transport.ts';
import { TcpTransport } from '../../adapters/net/tcp-transport.ts';
import { SecureRandom } from '../../adapters/random.ts';
import { syncPath } from '../../adapters/storage/durable-file.ts';
import { accelerateCrc32 } from '../../base/crc32.ts';
import { CodedError } from '../../base/errors.ts';
import type { ScriptsContext } from '../../commands/core/scripts-context.ts';
import { REDIS_VERSION } from '../../commands/core/versions.ts';
import { familyOf, operationsOf, scriptsContext } from '../../commands/operations.ts';
import { eventsOf } from '../../commands/strings/events.ts';
import type { Treat } from '../../http/page/fault-injection.ts';
import type { NodeApi } from '../../node/api/api.ts';
import { Node } from '../../node/node.ts';
import type { Log } from '../../ports/log.ts';
import type { Random } from '../../ports/random.ts';
import type { ScriptLimits } from '../../ports/scripts.ts';
import type { Storage } from '../../ports/storage.ts';
import type { TransportHandler } from '../../ports/transport.ts';
import { place } from '../../ring/placement.ts';
import { readFrom } from '../../server/input.ts';
import type { Topology } from '../../topology/topology.ts';
import { EXIT } from '../common/exit-codes.ts';
import { portError, StartError } from '../common/start-error.ts';
import { type NodeConfig, policyTableOf } from '../config/config.ts';
import type { PeerCertificate } from '../pki/peer-certificate.ts';
import { securePeers } from '../pki/peer-security.ts';
import { VERSION } from '../version.ts';
import { type Departure, followTopology } from './departure.ts';
import { LockedError, lockDirectoryPatiently } from './directory-lock.ts';
import { Drain, type Drained } from './drain.ts';
import { dataFormat } from './identity-file.ts';
import { type Asking, notMember } from './joining.ts';
import { checkIdentity, findTopology, replicasBefore } from './known-topology.ts';
import type { Doors, MakeDoors } from './listeners.ts';
import { damageError, openStorage, setAside } from './open-storage.ts';
import { PortReservation } from './port-reservation.ts';

const linkedPollMs = 20;
/**
 * After the goodbye what peers have sent already is still answered: for so long at least, and until all have heard it, but not
 * longer than a second, milliseconds.
 */
const lingerMs = 80;
const lingerMaxMs = 1000;
/** Between ticks of a node with nothing to do, milliseconds; heartbeats are to leave in time. */
const quietTickMaxMs = 40;
const quietTicksPerBeat = 5;

/** A start on a damaged database is tried so often: to find out, to set it aside, and on the empty one. */
const attemptsMax = 3;

export interface NodeProcessOptions {
  readonly log: Log;
  /** Go on although storage lost commits it had promised to keep. */
  readonly acceptStorageLoss: boolean;
  /** In the process of an application: with the memory engine no directory is touched. False if left out. */
  readonly isEmbedded?: boolean;
  /** Kills and revives nodes, for the page; left out, nobody can. */
  readonly treat?: Treat;
  /** Is given what cuts off and slows down the links of this node; left out, nobody can. */
  readonly onLinks?: ((set: (fault: LinkFault) => void) => void) | undefined;
  /** For tests: what to keep rows in, instead of the engine that the configuration names. */
  readonly openStorage?: (onFail: (failure: string) => void) => Promise<Storage>;
}

export interface NodeProcess {
  /** The node itself, for who lives in its process. */
  readonly node: NodeApi;
  /** What whoever makes commands of the node itself needs for them. */
  readonly scripts: ScriptsContext;
  /** Waits until every member can be reached, at most so long. @returns whether they can. */
  linked(timeoutMs: number): Promise<boolean>;
  /** Settles, with the reason, when storage fails: the node serves nothing any more. */
  readonly failed: Promise<string>;
  /** Settles when the node is no member of its cluster any more: it is to be stopped. */
  readonly departed: Promise<Departure>;
  /**
   * Not ready any more, as health tells, and everybody is served on for `graceMs` milliseconds; then nobody new is
   * let in, new requests are refused, and those under way are answered. Once: asked again it is the same draining,
   * which a shorter grace shortens.
   * @returns how many requests were not answered within two seconds
   */
  drain(graceMs: number): Promise<number>;
  /** Drains, tells the peers, makes everything durable and ends. */
  stop(): Promise<void>;
}

/** What takes a node apart again, step by step, the last first. */
type Undo = (() => unknown)[];

/** Starts a node. @throws StartError. What was begun is undone first. */
export async function startNode(config: NodeConfig, options: NodeProcessOptions): Promise<NodeProcess> {
  for (let attempt = 1; ; attempt++) {
    const undo: Undo = [];
    try {
      return await assemble(config, options, undo);
    } catch (error) {
      for (const step of undo.reverse()) await Promise.resolve(step()).catch(() => {});
      if (error instanceof StartError || !(error instanceof CodedError)) throw asStartError(error, config);
      // A database that does not open, or whose own notes cannot be read; or one that failed meanwhile and
      // says at the next opening what is the matter.
      const isDamaged = error.code === 'corrupt';
      const replicas = replicasBefore(config, hasOwnDirectory(config, options));
      const mayRetry = replicas > 1 && attempt < attemptsMax;
      if (isDamaged && mayRetry) setAside(config, options.log, error.message);
      else if (isDamaged) throw damageError(config, error.message);
      else if (error.code !== 'storage-failed' || !mayRetry) throw asStartError(error, config);
    }
  }
}

async function assemble(config: NodeConfig, options: NodeProcessOptions, undo: Undo): Promise<NodeProcess> {
  const { log } = options;
  const clock = new SystemClock();
  const random = new SecureRandom();
  accelerateCrc32((bytes, seed) => zlib.crc32(bytes, seed));
  const hasDirectory = hasOwnDirectory(config, options);
  if (hasDirectory) undo.push(await lock(config));
  const security = await securePeers({ config, log, hasDirectory, isEmbedded: options.isEmbedded === true });
  if (security !== undefined) undo.push(() => security.close());
  const { promise: failed, resolve: fail } = Promise.withResolvers<string>();
  const storage = await (options.openStorage?.(fail) ??
    openStorage({
      config,
      clock,
      random,
      log,
      isReplaceable: replicasBefore(config, hasDirectory) > 1,
      acceptLoss: options.acceptStorageLoss,
      onFail: fail,
    }));
  undo.push(() => closed(storage));
  const makeDoors = await prepareDoorsOf(config, log, undo);
  const lua = new LuaScripts(scriptLimits(config), REDIS_VERSION, log);
  lua.prepare();
  const reservation = new PortReservation(config);
  undo.push(() => reservation.releaseAll());
  const asking = askingOf(config, security, reservation);
  const topology = await findTopology({
    config: asking,
    storage,
    log,
    hasDirectory,
    speaks: security?.speaks,
  });
  // Before anything is acknowledged: a process that was killed may have left names that are not durable.
  if (hasDirectory) syncPath(config.dataDir);
  const driver = makeDriver(config, clock);
  const tcp = makeTransport(config, topology, security?.tls, { clock, random, log });
  const links = tcp === undefined || options.onLinks === undefined ? undefined : new TrialLinks(tcp);
  if (links !== undefined) options.onLinks!((fault) => links.set(fault));
  const transport = links ?? tcp ?? LONE_TRANSPORT;
  const ports = { clock, random, transport, storage, log, turn: driver };
  const scripts = scriptsContext(lua, random);
  const node = new Node({ ...nodeOptions(config, topology), updates: operationsOf(scripts) }, ports);
  let fault: string | undefined = 'the node is starting';
  let doors: Doors | undefined;
  const drained: Drained = {
    say: (words) => {
      fault = words;
    },
    shut: () => doors?.shut(),
    refuse: () => {
      node.drain();
      doors?.refuse();
    },
    waiting: () => node.figures().requestsInFlight,
    commands: () => doors?.commands() ?? 0,
  };
  const draining = new Drain(drained, log);
  const drain = (graceMs: number): Promise<number> => draining.run(graceMs);
  const peers = security?.attend(node, () => tcp?.unproven);
  const house = {
    node,
    driver,
    log,
    random,
    scripts,
    fault: () => fault,
    drain,
    peers,
    security,
    reservation,
    treat: options.treat,
  };
  doors = await makeDoors?.(house);
  driver.start(node);
  undo.push(() => driver.stop());
  reservation.release('peerPort');
  await startAmongPeers(node, tcp, links?.hearFor(node) ?? node, config, undo);
  undo.push(async () => {
    node.stop();
    if (tcp === undefined) return;
    await delay(lingerMs);
    const until = node.monotonic() + lingerMaxMs - lingerMs;
    while (!node.isGoodbyeHeard && node.monotonic() < until) await delay(linkedPollMs);
  });
  await doors?.open();
  fault = undefined;
  let hasFailed = false;
  failed.then(() => {
    hasFailed = true;
  });
  const following = followTopology(asking, node, log, hasDirectory);
  following.departed.then(() => {
    fault = 'the node is no longer a member of its cluster';
  });
  undo.push(() => following.stop());
  tellReady(config, log, storage.engine, hasDirectory ? dataFormat(config) : undefined);
  return {
    node,
    scripts,
    failed,
    departed: following.departed,
    linked: (timeoutMs) => linkedWithin(timeoutMs, node),
    drain,
    async stop() {
      // Without its storage nothing that is under way comes to an end.
      if (!hasFailed) await drain(config.limits.drainGraceMs);
      fault = 'the node is stopping';
      await takeApart(undo);
    },
  };
}

function askingOf(
  config: NodeConfig,
  security: PeerCertificate | undefined,
  reservation: PortReservation,
): Asking {
  // Not earlier: where a cache is founded again, a closed port tells that nobody is left (`askForLost`).
  const beforeJoin = async (): Promise<void> => {
    security?.checkName();
    await reservation.reserve();
  };
  return { ...config, confirm: security?.confirm, dialPeer: security?.dialPeer, beforeJoin };
}

function makeDriver({ limits }: NodeConfig, clock: SystemClock): NodeDriver {
  const quietTickMs = Math.min(quietTickMaxMs, limits.heartbeatIntervalMs / quietTicksPerBeat);
  return new NodeDriver({ clock, quietTickMs });
}

/**
 * Prepares the doors of a node that has any. They are made before the peers may talk to the node, since they take one
 * that is too busy to answer for dead, and do not know then what became of the requests they had sent it.
 */
async function prepareDoorsOf(config: NodeConfig, log: Log, undo: Undo): Promise<MakeDoors | undefined> {
  const { respPort, httpPort } = config.self;
  if (respPort === 0 && httpPort === 0) return undefined;
  const { prepareDoors } = await import('./listeners.ts');
  return prepareDoors(config, log, undo);
}

/** The node's start is done when the other members were heard, so the pipes to them are opened meanwhile. */
async function startAmongPeers(
  node: Node,
  tcp: TcpTransport | undefined,
  handler: TransportHandler,
  config: NodeConfig,
  undo: Undo,
): Promise<void> {
  const started = completed((done) => node.start(done));
  started.catch(() => {});
  if (tcp !== undefined) {
    await completed((done) => tcp.start(handler, done)).catch((error: NodeJS.ErrnoException) => {
      throw portError(error, config, 'peerPort');
    });
    undo.push(() => new Promise<void>((resolve) => tcp.close(resolve)));
  }
  await started.catch((error: unknown) => {
    throw node.topology.has(config.nodeId) ? error : notMember(config, node.topology);
  });
  // Rights that were taken away meanwhile must not be had here.
  await completed((done) => node.learn(done));
}

/** Waits until every member can be reached, at most so long. @returns whether they can. */
async function linkedWithin(timeoutMs: number, node: Node): Promise<boolean> {
  const isLinked = (): boolean => node.members().every(({ live }) => live);
  const deadline = node.monotonic() + timeoutMs;
  while (!isLinked() && node.monotonic() < deadline) await delay(linkedPollMs);
  return isLinked();
}

/** Takes down what was set up, the last first. @throws the first error of a step. */
async function takeApart(undo: Undo): Promise<void> {
  // Whatever one step says, the others are done: a storage that failed must not keep the lock.
  let failure: unknown;
  for (const step of undo.reverse()) {
    try {
      await step();
    } catch (error) {
      failure ??= error;
    }
  }
  if (failure !== undefined) throw failure;
}

/** The pipes to the peers; none for a node that is alone and was given no port for them. */
function makeTransport(
  config: NodeConfig,
  topology: Topology | undefined,
  tls: PeerTls | undefined,
  { clock, random, log }: { readonly clock: SystemClock; readonly random: Random; readonly log: Log },
): TcpTransport | undefined {
  const { nodeId, clusterName, bind, self } = config;
  const { members } = topology ?? config;
  if (self.peerPort === 0) return undefined;
  return new TcpTransport({
    nodeId,
    clusterName,
    members,
    bind: { host: bind, port: self.peerPort },
    bootId: random.u32(),
    clock,
    random,
    epoch: topology?.epoch,
    log,
    readFrom,
    tls,
  });
}

function tellReady(config: NodeConfig, log: Log, engine: string, format: number | undefined): void {
  const { respPort, peerPort, httpPort } = config.self;
  const address = (port: number): string | undefined => (port > 0 ? `${config.bind}:${port}` : undefined);
  log.write('info', 'node-ready', {
    resp: address(respPort),
    peer: address(peerPort),
    http: address(httpPort),
    engine,
    durability: config.storage.durability,
    version: VERSION,
    dataFormat: format,
    pid: process.pid,
  });
}

async function lock(config: NodeConfig): Promise<() => void> {
  let release: () => void;
  try {
    release = await lockDirectoryPatiently(config.dataDir);
  } catch (error) {
    if (!(error instanceof LockedError)) throw error;
    throw new StartError(
      EXIT.failed,
      `${error.message}. Two nodes must not share a data directory: stop that process, or set another dataDir.`,
    );
  }
  try {
    checkIdentity(config);
    return release;
  } catch (error) {
    release();
    throw error;
  }
}

/** An embedded node that keeps its rows in memory touches no directory. */
function hasOwnDirectory(config: NodeConfig, { isEmbedded = false }: NodeProcessOptions): boolean {
  return !isEmbedded || config.storage.engine !== 'memory';
}

function scriptLimits({ limits }: NodeConfig): ScriptLimits {
  return { timeMs: limits.scriptTimeMs, memoryBytes: limits.scriptMemoryBytes };
}

function nodeOptions(
  config: NodeConfig,
  topology: Topology | undefined,
): Omit<ConstructorParameters<typeof Node>[0], 'updates'> {
  const { limits, members } = config;
  // With fewer members than N, an R or W beyond them asks for all of them: the policy stays as the cluster grows.
  const n = topology?.read.replicaCount ?? config.replicas;
  return {
    id: config.nodeId,
    clusterName: config.clusterName,
    members,
    table: place(undefined, members, { partitionCount: config.partitions, replicaCount: config.replicas }),
    ...(topology === undefined ? {} : { topology }),
    policies: policyTableOf(config, n),
    durability: config.storage.durability,
    limits: {
      pairBytesMax: limits.pairBytesMax,
      siblingsMax: limits.siblingsMax,
      requestsMax: limits.requestsMax,
      requestTimeoutMs: limits.requestTimeoutMs,
      clockOffsetMaxMs: limits.clockOffsetMaxMs,
      heartbeatIntervalMs: limits.heartbeatIntervalMs,
      silenceMaxMs: limits.silenceMaxMs,
      hedgeShareMax: limits.hedgeShareMax,
      hintBytesMax: limits.hintBytesMax,
      handoffBytesPerSecond: limits.handoffBytesPerSecond,
      moveBytesPerSecond: limits.moveBytesPerSecond,
      repairIntervalMs: limits.repairIntervalMs,
      repairShareMax: limits.repairShareMax,
      horizonIntervalMs: limits.horizonIntervalMs,
      horizonMarginMs: limits.horizonMarginMs,
      horizonAlarmMs: limits.horizonAlarmMs,
    },
    familyOf,
    eventsOf,
    events: config.notifyKeyspaceEvents,
  };
}

/** A call with a `done` as a promise. */
function completed(call: (done: (error?: Error) => void) => void): Promise<void> {
  return new Promise((resolve, reject) => call((error) => (error === undefined ? resolve() : reject(error))));
}

function closed(storage: Storage): Promise<void> {
  return completed((done) => storage.close(done));
}

function asStartError(error: unknown, config: NodeConfig): Error {
  if (error instanceof StartError) return error;
  if (error instanceof CodedError) {
    return new StartError(EXIT.failed, `The storage in ${config.dataDir} cannot be used: ${error.message}`);
  }
  const { code, message } = error as NodeJS.ErrnoException;
  if (code === 'EACCES' || code === 'EROFS' || code === 'ENOSPC' || code === 'ENOTDIR') {
    return new StartError(EXIT.failed, `${config.dataDir} cannot be written: ${message}`);
  }
  return error as Error;
}
