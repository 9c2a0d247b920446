/**
 * Sends the rows that this node has written in its site to the other sites. See "Relays" in docs/internals/sites.md.
 *
 * A row goes to the first live replica of each site, and no client waits for it. What cannot be delivered is left to
 * anti-entropy, so an outage takes no space here.
 */

import type { NodeId } from '../../../ports/transport.ts';
import type { PlanCache } from '../../../quorum/plan.ts';
import { type RowKey, rowKeySlot } from '../../../rows/key.ts';
import { type Row, rowTime } from '../../../rows/row.ts';
import { markLane } from '../../../wire/messages.ts';
import { type RelayedRow, writeRelay } from '../../../wire/site-messages.ts';
import type { SitePlans } from '../../cluster/sites/site-plans.ts';
import { InFlightRequest } from '../../runtime/in-flight-requests.ts';
import type { RelayContext } from './dependencies.ts';
import type { MissedRows } from './missed-rows.ts';

/** The most that may be unanswered for one site. At a round trip of 150 ms, that is 200,000 rows a second. */
const windowRowsMax = 32_768;
const windowBytesMax = 32 * 1024 * 1024;
const messageRowsMax = 512;
const messageBytesMax = 256 * 1024;
/** The most replicas to which a relay is sent, one after the other. */
const attemptsMax = 3;

/** The relays to one site. */
interface Window {
  readonly site: string;
  readonly plans: PlanCache;
  rows: number;
  bytes: number;
  /** Those that are being filled in this iteration, by recipient. */
  readonly open: Map<NodeId, Relay>;
  readonly unanswered: Set<Relay>;
}

export class RelaySender {
  readonly #context: RelayContext;
  readonly #plans: SitePlans;
  readonly #missed: MissedRows;
  readonly #wake: () => void;
  readonly #windows: Map<PlanCache, Window> = new Map();

  /** @param context the cluster's lane */
  constructor(context: RelayContext, plans: SitePlans, missed: MissedRows, wake: () => void) {
    this.#context = context;
    this.#plans = plans;
    this.#missed = missed;
    this.#wake = wake;
  }

  /** See `Sites.relay`. */
  add(rowKey: RowKey, row: Row): void {
    if (this.#plans.others.size === 0) return;
    const relayed = { rowKey, row };
    for (const [site, plans] of this.#plans.others) this.#queue(this.#windowOf(site, plans), relayed, 1);
  }

  #windowOf(site: string, plans: PlanCache): Window {
    const create = (): Window => ({ site, plans, rows: 0, bytes: 0, open: new Map(), unanswered: new Set() });
    return this.#windows.getOrInsertComputed(plans, create);
  }

  #queue(window: Window, relayed: RelayedRow, attempt: number): void {
    const { rowKey, row } = relayed;
    const peer = window.plans.of(rowKeySlot(rowKey)).primary;
    const isFull = window.rows >= windowRowsMax || window.bytes >= windowBytesMax;
    if (peer === undefined || isFull || attempt > attemptsMax || this.#context.inFlight.closed) {
      this.#missed.add(window.site, rowKeySlot(rowKey), rowTime(row));
      return;
    }
    const relay = window.open.get(peer) ?? this.#open(window, peer);
    const bytes = rowKey.length + row.length;
    relay.rows.push(relayed);
    relay.bytes += bytes;
    relay.attempt = Math.max(relay.attempt, attempt);
    window.rows++;
    window.bytes += bytes;
    if (relay.rows.length >= messageRowsMax || relay.bytes >= messageBytesMax) this.#send(window, relay);
  }

  #open(window: Window, peer: NodeId): Relay {
    const relay: Relay = new Relay(this.#context, peer, (outcome) => this.#ended(window, relay, outcome));
    window.open.set(peer, relay);
    window.unanswered.add(relay);
    this.#wake();
    return relay;
  }

  #send(window: Window, relay: Relay): void {
    window.open.delete(relay.peer);
    relay.start();
  }

  #ended(window: Window, relay: Relay, outcome: RelayOutcome): void {
    window.unanswered.delete(relay);
    window.rows -= relay.rows.length;
    window.bytes -= relay.bytes;
    if (outcome === 'stored') return;
    const attempt = outcome === 'lost' ? relay.attempt + 1 : Number.POSITIVE_INFINITY;
    for (const relayed of relay.rows) this.#queue(window, relayed, attempt);
  }

  /** Call it before the iteration's frames are sent. */
  endIteration(): void {
    for (const window of this.#windows.values())
      for (const relay of window.open.values()) this.#send(window, relay);
  }

  /** Returns the timestamp time of the oldest row that the site has not acknowledged; Infinity for none. */
  oldestUnanswered(site: string): number {
    let oldest = Number.POSITIVE_INFINITY;
    for (const window of this.#windows.values())
      if (window.site === site)
        for (const { rows } of window.unanswered) oldest = Math.min(oldest, rowTime(rows[0]!.row));
    return oldest;
  }
}

/** After `lost`, another attempt may succeed. */
type RelayOutcome = 'stored' | 'refused' | 'lost';

/** One RELAY message. */
class Relay extends InFlightRequest {
  readonly peer: NodeId;
  readonly rows: RelayedRow[] = [];
  bytes = 0;
  attempt = 1;
  readonly #context: RelayContext;
  readonly #done: (outcome: RelayOutcome) => void;

  constructor(context: RelayContext, peer: NodeId, done: (outcome: RelayOutcome) => void) {
    super(context.now() + 2 * context.limits.requestTimeoutMs);
    this.#context = context;
    this.peer = peer;
    this.#done = done;
  }

  start(): void {
    const { inFlight, links } = this.#context;
    const writer = links.isLive(this.peer) && !inFlight.closed ? links.writerTo(this.peer) : undefined;
    inFlight.add(this);
    inFlight.markAnswered(this);
    if (writer === undefined) this.#end('lost');
    else writeRelay(markLane(writer, 'site'), this.id, this.rows);
  }

  override storedBy(peer: NodeId): void {
    if (peer === this.peer) this.#end('stored');
  }

  override refusedBy(peer: NodeId): void {
    if (peer === this.peer) this.#end('refused');
  }

  override peerLost(peer: NodeId): void {
    if (peer === this.peer) this.#end('lost');
  }

  override peerRestarted(peer: NodeId): void {
    this.peerLost(peer);
  }

  override framesLost(peer: NodeId): void {
    this.peerLost(peer);
  }

  override expire(): void {
    this.#end('refused');
  }

  #end(outcome: RelayOutcome): void {
    const { inFlight } = this.#context;
    if (inFlight.get(this.id) !== this) return;
    inFlight.remove(this);
    this.#done(outcome);
  }
}
