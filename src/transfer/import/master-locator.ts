/**
 * Finds the present master of a source outside Redis Cluster, whether Sentinel, an operator or FAILOVER has moved it.
 *
 * It needs only INFO. A replica names its master, and a master lists its replicas. A replica that has been promoted
 * keeps its former replication id as `master_replid2`, which distinguishes it from one that has restarted empty, and
 * from an unrelated server at the same address.
 *
 * Sentinel demotes the old master only some seconds after it has sent the clients to the new one. A server's own claim
 * is therefore not enough: the servers that have left its list of replicas are asked too.
 */

import { isIP } from 'node:net';
import { ErrorReply } from '../../resp/value.ts';
import { TransferError } from '../errors.ts';
import { infoField, textOf } from '../replies.ts';
import { ConnectionError, type Endpoint, RespConnection } from '../resp-connection.ts';
import { addressOf } from './replication-link.ts';
import { endpointOf } from './source-shards.ts';

/** Why no server is known to have all writes. */
export class NoMaster {
  readonly reason: string;
  /** True if waiting does not help. */
  readonly isFinal: boolean;

  constructor(reason: string, isFinal = false) {
    this.reason = reason;
    this.isFinal = isFinal;
  }
}

/** One server's reply to INFO replication. */
interface Server {
  readonly endpoint: Endpoint;
  readonly id: string;
  /** Its id before its promotion, if it has written to its replication stream since. */
  readonly formerId: string | undefined;
  readonly ids: readonly string[];
  /** Undefined for a master. */
  readonly master: Endpoint | undefined;
  readonly isLinked: boolean;
  readonly replicas: readonly { readonly endpoint: Endpoint; readonly isLive: boolean }[];
}

const timeoutMs = 2000;
const chainLengthMax = 8;
/** Of both servers and replication ids. The least recently seen are forgotten. */
const rememberedMax = 64;
/** A replica acknowledges every second. */
const liveLagSecondsMax = 2;

export class MasterLocator {
  readonly #seed: Endpoint;
  /** By address, the servers that have been a master or a replica of the source. */
  readonly #members = new Map<string, Endpoint>();
  readonly #ids = new Map<string, true>();
  /** The replication id of the last master that answered. */
  #masterId = '';
  #keepsReplica: boolean;

  /** @param isReplica if true, the seed is followed instead of its master for as long as its link is up */
  constructor(seed: Endpoint, isReplica: boolean) {
    this.#seed = seed;
    this.#keepsReplica = isReplica;
  }

  /** Makes `locate` return only masters. A replica may lag, and does not know by how much. */
  leaveReplica(): void {
    this.#keepsReplica = false;
  }

  /** Returns the server to follow instead of `followed`, which may be the same. */
  async locate(followed: Endpoint): Promise<Endpoint | NoMaster> {
    const chain = await this.#chainFrom(followed);
    const found = chain instanceof NoMaster ? chain : chain.at(-1)!;
    const live = found instanceof NoMaster ? [] : found.replicas.filter(({ isLive }) => isLive);
    const known = chain instanceof NoMaster ? [] : [...chain, ...live];
    const others = await this.#mastersBesides(known.map(({ endpoint }) => addressOf(endpoint)));
    const successors = others.filter(({ id, formerId }) => [id, formerId].includes(this.#masterId));
    const master = found instanceof NoMaster && successors.length === 1 ? successors[0]! : found;
    if (master instanceof NoMaster) return master;
    this.#learn(master);
    this.#masterId = master.id;
    const rival = others.find(
      ({ id, formerId }) => id !== master.id && (this.#ids.has(id) || this.#ids.has(formerId ?? '')),
    );
    if (rival !== undefined) {
      return new NoMaster(
        `both ${addressOf(master.endpoint)} and ${addressOf(rival.endpoint)} act as the master of the source`,
      );
    }
    this.#keepsReplica &&= !(chain instanceof NoMaster) && chain.every(({ isLinked }) => isLinked);
    return this.#keepsReplica ? followed : master.endpoint;
  }

  /** Returns the server at `first`, its master, and so on up to one that has no master. */
  async #chainFrom(first: Endpoint): Promise<Server[] | NoMaster> {
    const chain: Server[] = [];
    for (let next: Endpoint | undefined = first; next !== undefined; next = chain.at(-1)!.master) {
      const subject =
        chain.length === 0
          ? addressOf(first)
          : `${addressOf(first)} is a replica, and its master ${addressOf(next)}`;
      if (chain.length === chainLengthMax) return new NoMaster(`${subject} is a replica too`);
      const server = await this.#ask(next);
      if (server instanceof NoMaster) return new NoMaster(`${subject} ${server.reason}`, server.isFinal);
      if (chain.length > 0 && !server.ids.some((id) => this.#ids.has(id)))
        return new NoMaster(`${subject} has another replication history`);
      this.#learn(server);
      chain.push(server);
    }
    return chain;
  }

  async #mastersBesides(addresses: readonly string[]): Promise<Server[]> {
    const others = [...this.#members].filter(([address]) => !addresses.includes(address));
    const replies = await Promise.all(others.map(([, endpoint]) => this.#ask(endpoint)));
    const masters = replies.flatMap((reply) => (reply instanceof NoMaster || reply.master ? [] : [reply]));
    // A server may be known by a name and by an IP address.
    return [...new Map(masters.map((server) => [server.id, server])).values()];
  }

  #learn(server: Server): void {
    remember(this.#ids, server.id, true);
    for (const { endpoint } of [...server.replicas, server])
      remember(this.#members, addressOf(endpoint), endpoint);
  }

  async #ask(endpoint: Endpoint): Promise<Server | NoMaster> {
    try {
      const reply = await RespConnection.callOnce(endpoint, ['INFO', 'replication'], timeoutMs);
      if (!(reply instanceof ErrorReply)) return this.#parse(endpoint, textOf(reply));
      return new NoMaster(`refuses INFO (${reply.text})`, /^(NOAUTH|NOPERM|DENIED)$/.test(reply.code));
    } catch (error) {
      if (error instanceof TransferError) return new NoMaster("rejects the source's login", true);
      if (error instanceof ConnectionError) return new NoMaster('does not answer');
      throw error;
    }
  }

  #parse(endpoint: Endpoint, info: string): Server {
    const field = (name: string): string => infoField(info, name) ?? '';
    const at = (host: string, port: string): Endpoint => {
      const [ip, hostname] = isIP(host) === 0 ? ['', host] : [host, ''];
      return endpointOf({ flags: [], hostname, ip, port: Number(port) }, this.#seed);
    };
    const isReplica = field('role') === 'slave';
    const id = field('master_replid');
    const formerId = field('master_replid2');
    const promotedAt = Number(field('second_repl_offset'));
    return {
      endpoint,
      id,
      formerId: promotedAt > 0 && Number(field('master_repl_offset')) >= promotedAt ? formerId : undefined,
      ids: [id, formerId],
      master: isReplica ? at(field('master_host'), field('master_port')) : undefined,
      isLinked: !isReplica || field('master_link_status') === 'up',
      // Port 0 is that of an import.
      replicas: Array.from(
        info.matchAll(/^slave\d+:ip=([^,]+),port=([1-9]\d*),state=(\w+),.*?lag=(\d+)/gm),
        ([, host, port, state, lag]) => ({
          endpoint: at(host!, port!),
          isLive: state === 'online' && Number(lag) <= liveLagSecondsMax,
        }),
      ),
    };
  }
}

function remember<T>(map: Map<string, T>, key: string, value: T): void {
  map.delete(key);
  map.set(key, value);
  if (map.size > rememberedMax) map.delete(map.keys().next().value!);
}
