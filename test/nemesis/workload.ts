/**
 * An open-loop workload on registers. Requests are sent at a fixed rate through any connected client, each with its own
 * deadline, and are recorded in the history.
 *
 * A client that keeps missing deadlines gets only an occasional probe, so a frozen node fails little more than the
 * requests that were already sent to it. A client whose node replies `LOADING`, `MOVED` or `ASK` is skipped briefly.
 */

import { Prng } from '../../src/base/prng.ts';
import type { Answer, Client } from './clients.ts';
import type { Group, Op, OpKind } from './history.ts';
import type { KeyPolicy } from './update-history.ts';

export interface WorkloadOptions {
  readonly seed: number;
  readonly clients: readonly Client[];
  /** Requests per second. */
  readonly rate: number;
  /** The deadline of a request. */
  readonly deadlineMs: number;
}

/** The number of keys with each prefix that are overwritten often. */
const hotKeys = 20;
const valueBytes = 100;
/** Beyond this many requests in flight, further ones fail without being sent. */
const inFlightMax = 5000;
/** After this many missed deadlines in a row, a client gets only probes. */
const missedMax = 3;
const probeMs = 200;
/** How long a client is skipped after one of `redirectCodes`. */
const skipMs = 500;
const redirectCodes: ReadonlySet<string> = new Set(['LOADING', 'MOVED', 'ASK']);
const tickMs = 5;

interface ClientState {
  readonly client: Client;
  missed: number;
  lastAt: number;
  skippedUntil: number;
}

interface ScheduledDelete {
  readonly at: number;
  readonly run: () => void;
}

export class Workload {
  readonly history: Op[] = [];
  readonly #options: WorkloadOptions;
  readonly #prng: Prng;
  readonly #clients: readonly ClientState[];
  readonly #origin = performance.now();
  readonly #once: Record<KeyPolicy, string[]> = { strict: [], loose: [] };
  readonly #gone: Record<KeyPolicy, string[]> = { strict: [], loose: [] };
  /** The scheduled deletes, in no order. */
  #deletes: ScheduledDelete[] = [];
  #timer: ReturnType<typeof setInterval> | undefined = undefined;
  #issued = 0;
  #startedAt = 0;
  #inFlight = 0;
  /** The longest delay of this process itself. */
  ownLagMs = 0;
  #tickAt = 0;

  constructor(options: WorkloadOptions) {
    this.#options = options;
    this.#prng = new Prng(options.seed);
    this.#clients = options.clients.map((client) => ({ client, missed: 0, lastAt: 0, skippedUntil: 0 }));
  }

  /** The clock of the history: milliseconds since the workload was created. */
  now(): number {
    return performance.now() - this.#origin;
  }

  begin(): void {
    this.#startedAt = this.now();
    this.#tickAt = this.#startedAt;
    this.#timer = setInterval(() => this.#tick(), tickMs);
  }

  /** Stops sending, and waits until all requests have ended. */
  async end(): Promise<void> {
    clearInterval(this.#timer);
    const deadline = this.now() + this.#options.deadlineMs + 500;
    while (this.#inFlight > 0 && this.now() < deadline) await new Promise((next) => setTimeout(next, 10));
  }

  #tick(): void {
    const now = this.now();
    this.ownLagMs = Math.max(this.ownLagMs, now - this.#tickAt - tickMs);
    this.#tickAt = now;
    const due = Math.floor(((now - this.#startedAt) * this.#options.rate) / 1000);
    // After a stall of this process, the missed requests are not all sent in a burst.
    if (due - this.#issued > this.#options.rate) this.#issued = due - 1;
    while (this.#issued < due) {
      this.#issued++;
      this.#draw();
    }
    const ready = this.#deletes.filter(({ at }) => at <= now);
    if (ready.length === 0) return;
    this.#deletes = this.#deletes.filter(({ at }) => at > now);
    for (const { run } of ready) run();
  }

  #draw(): void {
    const draw = this.#prng.unit();
    const policy = this.#prng.chance(0.5) ? 'strict' : 'loose';
    if (draw < 0.4) this.#drawHot('strict');
    else if (draw < 0.65) this.#drawHot('loose');
    else if (draw < 0.9) this.#drawOnce(policy);
    else if (draw < 0.96) this.#drawGone(policy);
    else this.#drawTtl(policy);
  }

  #drawHot(group: KeyPolicy): void {
    const index = this.#prng.below(hotKeys);
    const key = group === 'strict' ? `strict:${index}` : `loose:hot:${index}`;
    const draw = this.#prng.unit();
    if (draw < 0.5) this.#send(group, key, 'read');
    else if (draw < 0.55 && index % 4 === 0) this.#send(group, key, 'delete');
    else this.#send(group, key, 'write');
  }

  #drawOnce(policy: KeyPolicy): void {
    const group = policy === 'strict' ? 'strict' : 'once';
    const written = this.#once[policy];
    if (written.length > 0 && this.#prng.chance(0.4)) {
      this.#send(group, this.#prng.pick(written), 'read');
      return;
    }
    const key = `${policy}:once:${this.history.length}`;
    this.#send(group, key, 'write', (op) => {
      if (op.outcome === 'ok') written.push(key);
    });
  }

  #drawGone(policy: KeyPolicy): void {
    const group = policy === 'strict' ? 'strict' : 'gone';
    const deleted = this.#gone[policy];
    if (deleted.length > 0 && this.#prng.chance(0.4)) {
      this.#send(group, this.#prng.pick(deleted), 'read');
      return;
    }
    const key = `${policy}:gone:${this.history.length}`;
    this.#send(group, key, 'write', (op) => {
      if (op.outcome !== 'ok') return;
      const at = this.now() + this.#prng.between(200, 3000);
      const run = (): void => {
        this.#send(group, key, 'delete', (removal) => {
          if (removal.outcome === 'ok') deleted.push(key);
        });
      };
      this.#deletes.push({ at, run });
    });
  }

  #drawTtl(policy: KeyPolicy): void {
    this.#send(
      'ttl',
      `${policy}:ttl:${this.history.length}`,
      'write',
      undefined,
      this.#prng.between(500, 5000),
    );
  }

  /** Returns a client that is due for a probe; otherwise a healthy one; otherwise any that is connected. */
  #choose(): ClientState | undefined {
    const now = this.now();
    const up = this.#clients.filter(({ client }) => client.isUp());
    const probe = up.find(({ missed, lastAt }) => missed >= missedMax && now - lastAt > probeMs);
    if (probe !== undefined) return probe;
    const good = up.filter(({ missed, skippedUntil }) => missed < missedMax && now >= skippedUntil);
    if (good.length > 0) return this.#prng.pick(good);
    return up.length > 0 ? this.#prng.pick(up) : undefined;
  }

  #send(group: Group, key: string, kind: OpKind, then?: (op: Op) => void, ttlMs = 0): void {
    const state = this.#choose();
    const op = newOp(this.history.length, group, key, kind, state?.client.name ?? 'none', this.now());
    this.history.push(op);
    if (state === undefined || this.#inFlight >= inFlightMax) {
      this.#settle(op, { outcome: 'fail', code: 'no-connection', value: null });
      then?.(op);
      return;
    }
    state.lastAt = op.at;
    this.#inFlight++;
    const finish = (answer: Answer): void => {
      if (op.outcome !== 'pending') return;
      clearTimeout(timer);
      this.#inFlight--;
      if (answer.code === 'deadline') state.missed++;
      else state.missed = 0;
      if (redirectCodes.has(answer.code)) state.skippedUntil = this.now() + skipMs;
      this.#settle(op, answer);
      if (ttlMs > 0 && answer.outcome === 'ok') op.expireAt = op.end + ttlMs;
      then?.(op);
    };
    const timedOut: Answer = { outcome: 'unknown', code: 'deadline', value: null };
    const timer = setTimeout(() => finish(timedOut), this.#options.deadlineMs);
    state.client.send(wordsOf(op, ttlMs), (answer) => {
      // The reply missed its deadline, but shows that the node is alive.
      if (op.outcome !== 'pending' && answer.code !== 'connection-lost') state.missed = 0;
      finish(answer);
    });
  }

  #settle(op: Op, answer: Answer): void {
    op.end = this.now();
    op.outcome = answer.outcome;
    op.code = answer.code;
    if (answer.outcome !== 'ok') return;
    if (op.kind === 'read') op.seen = answer.value === null ? null : String(answer.value);
    if (op.kind === 'delete') op.removed = answer.value === 1;
  }
}

function newOp(id: number, group: Group, key: string, kind: OpKind, client: string, at: number): Op {
  return {
    id,
    group,
    key,
    kind,
    value: kind === 'write' ? `v${id}.`.padEnd(valueBytes, '.') : '',
    client,
    at,
    end: Number.NaN,
    outcome: 'pending',
    code: '',
    seen: null,
    removed: false,
    expireAt: Number.POSITIVE_INFINITY,
  };
}

function wordsOf(op: Op, ttlMs: number): string[] {
  if (op.kind === 'read') return ['GET', op.key];
  if (op.kind === 'delete') return ['DEL', op.key];
  return ttlMs > 0 ? ['SET', op.key, op.value, 'PX', String(ttlMs)] : ['SET', op.key, op.value];
}
