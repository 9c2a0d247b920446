/**
 * The client's view of the cluster: known nodes, the links to them, the slot map and the policies.
 *
 * The slot map is fetched from the nodes periodically, when a node reports a change, when a connection is made or lost, and
 * after a retryable error. A node missing from the map keeps its link for a while if the link works: in a network
 * partition each side omits the other, and the client may reach both.
 *
 * A node's map lists only its own site. The client uses one site at a time, and stays connected to the seeds of the others.
 */

import { ErrorReply, type PushReply } from '../src/resp/value.ts';
import { type Connection, InternalRequest } from './connection.ts';
import type { Emitter } from './events.ts';
import { Link, type LinkOptions } from './link.ts';
import type { ClientCounters } from './metrics.ts';
import { type Policies, readPolicies } from './policies.ts';
import { readTopology, type Topology, textOf } from './topology.ts';

export interface DirectoryOptions {
  /** A list for each site, in order of preference. */
  readonly seeds: readonly (readonly string[])[];
  readonly link: LinkOptions;
  readonly topologyRefreshMs: number;
  readonly random: () => number;
}

export interface DirectoryEvents {
  /**
   * Called when a connection becomes ready or the slot map is refreshed, so waiting calls can be dispatched.
   */
  available(): void;
  /** Called when a handshake fails with a permanent error, such as a wrong password. */
  handshakeRejected(code: string, reason: string): void;
  /** Called for an out-of-band RESP3 push message. */
  pushed(message: PushReply): void;
  /** Called when a ready connection closes. Push messages may have been lost with it. */
  lost(): void;
}

const checkIntervalMs = 100;
/** Minimum interval between two fetches of the slot map. */
const refreshIntervalMsMin = 200;
/** How long a working link is kept after its node disappears from the slot map. */
const absentMsMax = 60_000;
const linksMax = 1024;
const permanentErrorCodes = new Set(['WRONGPASS', 'NOAUTH', 'DENIED', 'NOPROTO', 'NOPERM']);

export class Directory {
  topology: Topology | undefined;
  policies: Policies | undefined;
  /** The links of the site in use, in arbitrary order. */
  links: readonly Link[] = [];
  /** The last error of each node, for error messages. */
  readonly lastErrors: Map<string, string> = new Map();
  readonly #options: DirectoryOptions;
  readonly #events: DirectoryEvents;
  readonly #emitter: Emitter;
  readonly #counters: ClientCounters;
  readonly #links: Map<string, Link> = new Map();
  /** The index in `seeds` of the site in use, and of each link's site. */
  #site = 0;
  readonly #siteOf: WeakMap<Link, number> = new WeakMap();
  /** Links that get no new requests and are closed once their in-flight requests finish. */
  readonly #draining: Set<Link> = new Set();
  readonly #absentSince: Map<string, number> = new Map();
  readonly #checkTimer: NodeJS.Timeout;
  #refreshedAt = -Infinity;
  #refreshTimer: NodeJS.Timeout | undefined;
  #isRefreshing = false;
  #isOutdated = false;
  #fetchesPolicies = true;
  #closed = false;

  constructor(
    options: DirectoryOptions,
    emitter: Emitter,
    counters: ClientCounters,
    events: DirectoryEvents,
  ) {
    this.#options = options;
    this.#emitter = emitter;
    this.#counters = counters;
    this.#events = events;
    this.#openSeeds();
    this.#checkTimer = setInterval(() => this.#check(), checkIntervalMs);
    this.#checkTimer.unref();
  }

  link(address: string): Link | undefined {
    return this.#links.get(address);
  }

  get hasReady(): boolean {
    for (const link of this.links) if (link.isReady) return true;
    return false;
  }

  /** Schedules a rate-limited fetch of the slot map. */
  refresh(): void {
    // The reply that is on its way may be older than the reason for this call.
    this.#isOutdated = true;
    if (this.#closed || this.#isRefreshing || this.#refreshTimer !== undefined) return;
    const waitMs = Math.max(0, this.#refreshedAt + refreshIntervalMsMin - performance.now());
    if (waitMs === 0) {
      this.#fetchTopology();
      return;
    }
    this.#refreshTimer = setTimeout(() => {
      this.#refreshTimer = undefined;
      this.#fetchTopology();
    }, waitMs);
    this.#refreshTimer.unref();
  }

  close(): void {
    this.#closed = true;
    clearInterval(this.#checkTimer);
    clearTimeout(this.#refreshTimer);
    for (const link of [...this.#links.values(), ...this.#draining]) link.close('the client was closed');
    this.#links.clear();
    this.links = [];
    this.#draining.clear();
  }

  /** Every node in the slot map may have changed its address, so a site without a connection falls back to its seeds. */
  #openSeeds(): void {
    for (const [site, seeds] of this.#options.seeds.entries())
      if (site !== this.#site || !this.hasReady) for (const seed of seeds) this.#open(seed, site);
  }

  /** Call it when a link is added, removed, connected or disconnected. */
  #chooseSite(): void {
    const all = [...this.#links.values()];
    const ready = all.filter(({ isReady }) => isReady).map((link) => this.#siteOf.get(link)!);
    this.#site = ready.length === 0 ? 0 : Math.min(...ready);
    this.links = all.filter((link) => this.#siteOf.get(link) === this.#site);
  }

  #isSeedOfOtherSite(address: string): boolean {
    return this.#options.seeds.some((seeds, site) => site !== this.#site && seeds.includes(address));
  }

  #open(address: string, site: number): void {
    if (this.#links.has(address) || this.#links.size >= linksMax) return;
    const link = new Link(address, this.#options.link, {
      ready: () => this.#onReady(address),
      lost: (lost, reason, code, wasReady) => this.#onLost(lost, reason, code, wasReady),
      pushed: (message) =>
        textOf(message.items[0]) === 'slots-changed' ? this.refresh() : this.#events.pushed(message),
    });
    this.#links.set(address, link);
    this.#siteOf.set(link, site);
    this.#chooseSite();
  }

  #onReady(address: string): void {
    this.#chooseSite();
    this.lastErrors.delete(address);
    this.#counters.connectionsMade += 1;
    this.#emitter.emit('connected', { node: address });
    this.refresh();
    this.#events.available();
  }

  #onLost(link: Link, reason: string, code: string | undefined, wasReady: boolean): void {
    const site = this.#site;
    if (wasReady && !this.#closed) this.#chooseSite();
    if (wasReady) this.#events.lost();
    if (this.#closed) return;
    this.lastErrors.set(link.address, reason);
    if (wasReady) {
      this.#counters.connectionsLost += 1;
      this.#emitter.emit('disconnected', { node: link.address, reason });
      this.refresh();
    }
    if (this.#site !== site) this.#events.available();
    if (code !== undefined && permanentErrorCodes.has(code)) this.#events.handshakeRejected(code, reason);
  }

  #check(): void {
    const time = performance.now();
    for (const link of this.#links.values()) link.check(time);
    for (const link of [...this.#draining]) {
      link.check(time);
      if (link.load > 0) continue;
      this.#draining.delete(link);
      link.close('no longer in the slot map');
    }
    for (const [address, since] of this.#absentSince) {
      const link = this.#links.get(address);
      if (link?.isReady === true && time - since < absentMsMax) continue;
      this.#absentSince.delete(address);
      if (link === undefined) continue;
      this.#links.delete(address);
      this.#chooseSite();
      this.lastErrors.delete(address);
      this.#draining.add(link);
    }
    this.#openSeeds();
    if (this.#isOutdated || time - this.#refreshedAt > this.#options.topologyRefreshMs) this.refresh();
  }

  /**
   * Fetches the slot map and the policies. The node is chosen at random, because any one node may be
   * partitioned from the rest.
   */
  #fetchTopology(): void {
    const ready: { link: Link; connection: Connection }[] = [];
    for (const link of this.links) {
      const connection = link.connection();
      if (connection !== undefined) ready.push({ link, connection });
    }
    const chosen = ready[Math.floor(this.#options.random() * ready.length)];
    if (chosen === undefined) return;
    const { link, connection } = chosen;
    this.#refreshedAt = performance.now();
    this.#isOutdated = false;
    const done = (): void => {
      this.#isRefreshing = false;
    };
    this.#isRefreshing = connection.send(
      new InternalRequest(
        ['CLUSTER', 'SLOTS'],
        (reply) => {
          done();
          if (reply instanceof ErrorReply) this.lastErrors.set(link.address, reply.text);
          else this.#applyTopology(link, () => readTopology(reply, link.host));
        },
        done,
      ),
    );
    if (!this.#fetchesPolicies) return;
    connection.send(
      new InternalRequest(['DURE.POLICY', 'VISIBLE'], (reply) => {
        // A node that is starting replies with an error; keep the known policies.
        if (!(reply instanceof ErrorReply)) this.policies = readPolicies(reply);
        else {
          this.policies ??= readPolicies([]);
          // The user lacks permission. Stop asking, because the node would log every denial.
          this.#fetchesPolicies &&= reply.code !== 'NOPERM';
        }
      }),
    );
  }

  #applyTopology(link: Link, read: () => Topology): void {
    let topology: Topology;
    try {
      topology = read();
    } catch (error) {
      this.lastErrors.set(link.address, (error as Error).message);
      return;
    }
    // The node has no topology yet, or the client has changed sites since it asked.
    if (topology.nodes.length === 0 || this.#siteOf.get(link) !== this.#site) {
      this.refresh();
      return;
    }
    for (const address of topology.nodes) {
      this.#absentSince.delete(address);
      this.#open(address, this.#site);
    }
    for (const address of this.#links.keys()) {
      if (topology.nodes.includes(address) || this.#absentSince.has(address)) continue;
      if (!this.#isSeedOfOtherSite(address)) this.#absentSince.set(address, performance.now());
    }
    const isFirst = this.topology === undefined;
    if (isFirst || !topology.equals(this.topology!)) {
      this.topology = topology;
      if (!isFirst) this.#counters.topologyChanges += 1;
      this.#emitter.emit('topology', { nodes: topology.nodes });
    }
    this.#events.available();
  }
}
