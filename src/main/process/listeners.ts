/**
 * Creates a node's RESP and HTTP listeners from its configuration.
 *
 * This module is imported only if a listener is configured, so an application that embeds a node without
 * listeners does not load Fastify or the command table.
 */

import type { NodeDriver } from '../../adapters/driver.ts';
import { Certificates } from '../../adapters/net/certificates.ts';
import type { PeerTls } from '../../adapters/net/peer-tls.ts';
import { type AcceptClient, TlsDoor } from '../../adapters/net/tls-listener.ts';
import { Audit } from '../../commands/acl/audit.ts';
import { SENTINEL_TICK_MS, SentinelEvents } from '../../commands/cluster/sentinel-events.ts';
import type { CommandContext } from '../../commands/core/command.ts';
import type { ScriptsContext } from '../../commands/core/scripts-context.ts';
import { Dispatcher } from '../../commands/dispatcher.ts';
import type { PeerCertificateView } from '../../http/certificate.ts';
import { HttpServer, type HttpServerOptions } from '../../http/http-server.ts';
import type { Treat } from '../../http/page/fault-injection.ts';
import type { Node } from '../../node/node.ts';
import type { Log } from '../../ports/log.ts';
import type { Random } from '../../ports/random.ts';
import { ProcessFacts } from '../../server/facts.ts';
import { SERVER_LIMITS_DEFAULT, type ServerLimits } from '../../server/limits.ts';
import { RespServer } from '../../server/resp-server.ts';
import { type CallTls, callTlsOf } from '../common/call-tls.ts';
import { EXIT } from '../common/exit-codes.ts';
import { addressWords } from '../common/http-call.ts';
import { portError, StartError } from '../common/start-error.ts';
import type { NodeConfig } from '../config/config.ts';
import { settingsOf } from '../config/runtime-parameters.ts';
import { VERSION } from '../version.ts';
import { makeLook } from './cluster-overview.ts';
import type { PortReservation } from './port-reservation.ts';

/** The node and services that the listeners use. */
export interface House {
  readonly node: Node;
  readonly driver: NodeDriver;
  readonly log: Log;
  readonly random: Random;
  readonly scripts: ScriptsContext;
  /** Returns why the node cannot serve now, or undefined if it can. */
  readonly fault: () => string | undefined;
  /** Undefined if peer connections use plain text. */
  readonly peers: PeerCertificateView | undefined;
  /** Carries HTTP calls between nodes; undefined if peer connections use plain text. */
  readonly security: { readonly tls: PeerTls; readonly dialPeer: CallTls['dialPeer'] } | undefined;
  readonly reservation: PortReservation;
  /** See `NodeProcess.drain`. */
  readonly drain: (graceMs: number) => Promise<number>;
  /** See `NodeProcessOptions.treat`. */
  readonly treat?: Treat | undefined;
}

/** A node's listeners, initially closed. */
export interface Doors {
  /** Opens the listeners that have a port. @throws StartError if a port cannot be bound */
  open(): Promise<void>;
  /** Stops accepting Redis connections. */
  shut(): void;
  /** Redirects connected clients to other nodes. */
  refuse(): void;
  /** Returns the number of commands received from Redis clients so far. */
  commands(): number;
}

export type MakeDoors = (house: House) => Promise<Doors>;

/**
 * Does the part that can fail without a node, so that a joining node fails before it is a member.
 * @throws StartError for certificate files that cannot be used
 */
export async function prepareDoors(
  config: NodeConfig,
  log: Log,
  undo: (() => unknown)[],
): Promise<MakeDoors> {
  const certificates = await openCertificates(config, log);
  if (certificates !== undefined) undo.push(() => certificates.close());
  return (house) => makeDoors(config, house, certificates, undo);
}

/**
 * Creates the listeners without opening them. On a loaded machine this blocks for much of a second, whereas
 * opening them is fast. Their cleanup steps are pushed onto `cleanup`.
 */
async function makeDoors(
  config: NodeConfig,
  house: House,
  certificates: Certificates | undefined,
  undo: (() => unknown)[],
): Promise<Doors> {
  const { node, log, fault, drain, peers, security, reservation } = house;
  const { host, respPort, peerPort, httpPort } = config.self;
  const tls = (isRequired: boolean): TlsMaker | undefined =>
    certificates && ((serve) => new TlsDoor({ certificates, isRequired, log }, serve).accept);
  const isTlsRequired = config.tls?.required === true;
  const { server, facts, commands } = makeRespDoor(config, house, tls(isTlsRequired));
  undo.push(() => facts.close());
  let http: HttpServer | undefined;
  if (httpPort > 0) {
    const callTls = { ...callTlsOf(config.tls), dialPeer: security?.dialPeer };
    const looking = { self: () => addressWords(host, httpPort), isTlsRequired, tls: callTls };
    const look = makeLook(looking);
    const about = { activity: commands, look, treat: house.treat };
    const sources = { node, door: server, version: VERSION, fault, drain, certificates, peers, ...about };
    const accept: TlsMaker = (serve) => {
      security?.tls.onHttp(serve);
      return tls(false)?.(serve) ?? serve;
    };
    const peerAddress = security === undefined ? undefined : addressWords(host, peerPort);
    const options = {
      ...httpOptions(config),
      commands,
      tls: accept,
      tlsRequired: isTlsRequired,
      peerAddress,
    };
    const made = new HttpServer(options, sources, log);
    undo.push(() => made.close());
    await made.ready();
    http = made;
  }
  return {
    async open() {
      reservation.release('httpPort');
      await http?.listen().catch((error: NodeJS.ErrnoException) => {
        throw portError(error, config, 'httpPort');
      });
      if (respPort > 0) {
        reservation.release('respPort');
        await server.listen().catch((error: NodeJS.ErrnoException) => {
          throw portError(error, config, 'respPort');
        });
      }
      undo.push(() => server.close());
    },
    shut: () => void server.shut(),
    refuse: () => {
      facts.isDraining = true;
    },
    commands: () => commands.statistics.commandsProcessed,
  };
}

type TlsMaker = (serve: AcceptClient) => AcceptClient;

/** @throws StartError if the files are unusable */
async function openCertificates({ tls }: NodeConfig, log: Log): Promise<Certificates | undefined> {
  if (tls === undefined) return undefined;
  try {
    return await Certificates.open(tls, log);
  } catch (error) {
    throw new StartError(EXIT.config, `TLS cannot be used: ${(error as Error).message}.`);
  }
}

/** Creates the RESP server without opening it. HTTP reports its statistics even if it is never opened. */
function makeRespDoor(
  config: NodeConfig,
  { node, driver, log, random, scripts }: House,
  tls: TlsMaker | undefined,
): { server: RespServer; facts: ProcessFacts; commands: CommandContext } {
  const { storage, password } = config;
  const facts = new ProcessFacts({
    version: VERSION,
    configFile: config.file ?? '',
    random,
    ...(password === undefined ? {} : { password }),
    storage: {
      engine: storage.engine,
      durable: storage.engine !== 'memory',
      durability: storage.durability,
      memoryBytesMax: storage.memoryBytesMax,
      eviction: storage.evictionPolicy === 'none' ? 'noeviction' : `allkeys-${storage.evictionPolicy}`,
    },
  });
  const dispatcher = new Dispatcher(node, facts, scripts, new Audit(log, config.log.audit));
  const newcomer = dispatcher.context.users.default;
  const server = new RespServer(
    {
      host: config.bind,
      port: config.self.respPort,
      limits: serverLimits(config),
      account: newcomer,
      get passwordRequired() {
        return !newcomer.isOpen;
      },
      tls,
    },
    dispatcher,
    log,
    driver,
  );
  facts.attach(server);
  if (config.self.respPort > 0) {
    const sentinel = new SentinelEvents(dispatcher.context);
    facts.repeat(SENTINEL_TICK_MS, () => sentinel.tick());
  }
  facts.settings = settingsOf(config, server, node, dispatcher.statistics);
  const { latencyEvents } = dispatcher.statistics;
  driver.onLate = (milliseconds) => latencyEvents.note('event-loop', milliseconds, node.wall());
  driver.onTurnEnd(() => server.flush());
  return { server, facts, commands: dispatcher.context };
}

function httpOptions({ bind, self, http }: NodeConfig): HttpServerOptions {
  return {
    host: bind,
    port: self.httpPort,
    ...http,
  };
}

function serverLimits({ limits }: NodeConfig): ServerLimits {
  return {
    ...SERVER_LIMITS_DEFAULT,
    clientsMax: limits.clientsMax,
    idleTimeoutMs: limits.idleTimeoutMs,
    pendingCommandsMax: limits.pendingCommandsMax,
    outputBytesHard: limits.outputBytesHard,
    outputBytesSoft: limits.outputBytesSoft,
    outputSoftMs: limits.outputSoftMs,
    bufferedBytesMax: limits.bufferedBytesMax,
  };
}
