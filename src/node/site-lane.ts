/**
 * The lane of this node's site, which runs the requests for all keys that are not linearizable. It exists only in a
 * cluster with sites. See docs/internals/sites.md.
 */

import type { LoadCallback } from '../replica/load-entries.ts';
import { slotOf } from '../ring/slots.ts';
import type { KeysApi } from './api/api.ts';
import type { NodePorts } from './api/options.ts';
import { Lane, type LaneDependencies } from './lane.ts';
import { type MutableContext, makeSiteContext } from './make-context.ts';
import type { FamilyHandler } from './peers/handler.ts';
import { PeerHandler } from './requests/peer-handler.ts';
import { deadlineError } from './shared/context.ts';
import type { CompareLater } from './sites/missed-rows.ts';
import { SiteHandler } from './sites/site-handler.ts';

/**
 * The longest hold, in request timeouts. After the first, the whole lane's ordinary updates have ended, also at nodes that
 * learned of the site later. The second applies while all members are live, and covers scripts and other long work.
 */
const holdTimeouts = { withoutMember: 1.5, withAll: 10 };

export class SiteLane extends Lane {
  readonly sites: SiteHandler;
  /** Receives the messages that are marked for the site lane. */
  readonly peers: PeerHandler;
  /** True once its consensus records have been read from storage. */
  isLoaded = false;
  readonly #whole: Lane;
  readonly #ports: NodePorts;
  /** The updates that wait for the first site's second epoch, each until a time in monotonic milliseconds. */
  #held: { readonly start: () => void; readonly until: number }[] = [];
  readonly #startedAt: number;
  #isHoldOver = false;

  constructor(whole: Lane, deps: LaneDependencies, ports: NodePorts, compareLater: CompareLater) {
    const { policies, wakeToSend: wake, scans } = deps;
    const site = (): MutableContext => context;
    const sites = new SiteHandler({ whole: whole.context, site, policies, compareLater, wake });
    const context = makeSiteContext(whole.context, sites.plans.ownTopology, sites.plans.own, sites, ports);
    super(context, deps);
    this.sites = sites;
    this.#whole = whole;
    this.#ports = ports;
    this.peers = new PeerHandler(context, this.requests, scans, this.handlers, () => {});
    this.#startedAt = context.now();
    whole.context.missedAtSite = (name, slot, time) => sites.missed.add(name, slot, time);
    whole.context.nearPlans = sites.plans.own;
  }

  override get handlers(): readonly FamilyHandler[] {
    return [...super.handlers, this.sites];
  }

  load(done: LoadCallback): void {
    this.context.records.load(this.#ports.storage, (areRead, damaged) => {
      this.isLoaded = true;
      done(areRead, damaged);
    });
  }

  /** Call it as soon as the whole lane has a new topology. */
  adoptTopology(): void {
    this.sites.plans.topologyChanged();
    this.context.topology = this.sites.plans.ownTopology;
    this.context.n = this.#whole.context.n;
  }

  /** True while other nodes may still run updates of available keys in the whole lane. */
  get holdsUpdates(): boolean {
    const { topology, links, limits, now } = this.#whole.context;
    if (!topology.isNamingFirstSite) return false;
    const areAllLive = topology.members.every(({ id }) => links.isLive(id));
    const timeouts = areAllLive ? holdTimeouts.withAll : holdTimeouts.withoutMember;
    this.#isHoldOver ||= now() - this.#startedAt >= timeouts * limits.requestTimeoutMs;
    return !this.#isHoldOver;
  }

  /**
   * Runs an update once the hold ends, since the whole lane might overwrite it before that. The default timeout begins
   * only then. A timeout that the caller chose may end the wait.
   */
  hold(...[key, operation, args, options, done]: Parameters<KeysApi['update']>): void {
    const { now, log } = this.context;
    const { timeoutMs } = options;
    const until = now() + (timeoutMs ?? Number.POSITIVE_INFINITY);
    const start = (): void => {
      if (now() >= until) done(deadlineError(this.context, 'update', 'fail'), null, undefined);
      else {
        if (timeoutMs === undefined) log.write('debug', 'deadline-extended', { slot: slotOf(key) });
        const left = timeoutMs === undefined ? options : { ...options, timeoutMs: until - now() };
        this.requests.updates.update(key, operation, args, left, false, done);
      }
    };
    this.#held.push({ start, until });
  }

  /** Starts or fails the held updates whose wait is over. */
  release(): void {
    if (this.#held.length === 0) return;
    const now = this.holdsUpdates && this.#whole.requests.admission.isServing ? this.context.now() : Infinity;
    const due = this.#held.filter(({ until }) => until <= now);
    this.#held = this.#held.filter(({ until }) => until > now);
    for (const { start } of due) start();
  }
}
