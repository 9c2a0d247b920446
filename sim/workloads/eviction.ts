/**
 * A cache beside the other workloads, whose keys are protected and keep all their oracles.
 *
 * Each cache key is created with a long TTL, as a string or a hash. It may later be overwritten, made persistent or
 * deleted, often just when it is evicted. A value that was overwritten or deleted must not return, a hash must be whole
 * or absent, and under a `volatile` policy a key without a TTL must stay.
 */

import { byteString } from '../../src/base/bytes.ts';
import { Prng } from '../../src/base/prng.ts';
import type { RequestOptions } from '../../src/node/api/api.ts';
import { ErrorReply } from '../../src/resp/value.ts';
import { databaseOf } from '../../src/ring/databases.ts';
import { isFeedRowKey } from '../../src/rows/feed-rows.ts';
import { isHeadKey, isRowKey, rowKeyElement, rowKeyUserKey } from '../../src/rows/key.ts';
import { seriesOf } from '../../src/rows/part.ts';
import {
  compareRowTimestamp,
  compareTimestamps,
  isRowIntact,
  isRowLive,
  isTombstone,
  KIND_STRING,
  ROW_HEADER_BYTES,
  rowKind,
  rowTimestamp,
  type Timestamp,
} from '../../src/rows/row.ts';
import { seriesNamedBy } from '../../src/rows/row-summary.ts';
import { hasDataLoss, hasLargeClockJumps } from '../faults/faults.ts';
import { isFaultFree } from '../oracles/fault-free.ts';
import type { Finding } from '../oracles/oracle.ts';
import { hasQuorumOverlap, isLinearizablePlan, type Plan } from '../plans/plan.ts';
import { slowdownOf } from '../plans/plan-types.ts';
import type { Cluster, Machine } from '../world/cluster.ts';
import { flushMarkOn } from '../world/inspection.ts';
import { type CommandLine, type Reply, sendPipeline } from '../world/resp.ts';
import type { Micros, Schedule } from '../world/schedule.ts';
import type { Trace } from '../world/trace.ts';
import { type Client, transaction } from './client.ts';

export const CACHE_PREFIX = 'cache:';
/** Longer than any run. */
export const CACHE_TTL_MS: string = String(7 * 86_400_000);
const fieldCount = 6;
const finalTimeoutMs = 3000;
const settlePatienceMs = 10_000;
/** A cluster without faults needs much less. */
const countersPatienceMs = 1000;

type Change = 'overwrite' | 'protect' | 'persist' | 'delete';

interface CacheKey {
  readonly name: string;
  readonly isHash: boolean;
  isCreated: boolean;
  /** The one request that follows its creation. */
  change: { readonly kind: Change; acknowledgedAt: Micros; reply: Reply | undefined } | undefined;
  /** The timestamps of the first value and of the second, once a disk has stored them. */
  readonly timestamps: (Timestamp | undefined)[];
  evictedEvents: number;
}

export class Eviction {
  readonly #schedule: Schedule;
  readonly #trace: Trace;
  readonly #cluster: Cluster;
  readonly #plan: Plan;
  readonly #random: Prng;
  readonly #keys: CacheKey[] = [];
  readonly #findings: string[] = [];
  #untilUs: Micros = 0;

  /** @param plan must have `eviction` */
  constructor(schedule: Schedule, trace: Trace, cluster: Cluster, plan: Plan) {
    this.#schedule = schedule;
    this.#trace = trace;
    this.#cluster = cluster;
    this.#plan = plan;
    this.#random = new Prng(plan.seed ^ 0xe71c);
  }

  begin(startMs: number): void {
    const { forMs, keys } = this.#plan.eviction!;
    this.#untilUs = (startMs + forMs) * 1000;
    this.#schedule.after(startMs * 1000, () => {
      this.#subscribe();
      this.#repeat((forMs * 1000) / keys, () => this.#create());
      this.#repeat((forMs * 1000) / keys, () => this.#change());
      this.#repeat((forMs * 1000) / keys, () => this.#readSome());
    });
  }

  #repeat(meanUs: Micros, action: () => void): void {
    this.#schedule.after(this.#random.between(1, Math.round(2 * meanUs)), () => {
      if (this.#schedule.now > this.#untilUs) return;
      action();
      this.#repeat(meanUs, action);
    });
  }

  #subscribe(): void {
    const push = (message: Uint8Array): void => {
      const name = byteString(message).split('\r\n').at(-2)!;
      const key = this.#keys.find((each) => each.name === name);
      if (key !== undefined) key.evictedEvents++;
      else if (!name.startsWith(CACHE_PREFIX))
        this.#findings.push(`${name} is protected, and was reported as evicted`);
    };
    const commands = [['SUBSCRIBE', '__keyevent@0__:evicted']];
    const machine = this.#cluster.present[0]!;
    if (machine.ready)
      this.#cluster.input(machine, (node) => sendPipeline(node, [{ commands, done: () => {} }], { push }));
  }

  /** Calls `done` with the last reply, unless that is an error. */
  #send(commands: readonly CommandLine[], done: (reply: Reply) => void, at?: Machine): void {
    const machine = at ?? this.#random.pick(this.#cluster.present);
    if (!machine.ready) return;
    const text = commands.map((command) => command.slice(0, 2).join(' ')).join(', ');
    const answered = (replies: readonly Reply[]): void => {
      const reply = replies.at(-1)!;
      const error = [reply].flat().find((each) => each instanceof ErrorReply);
      this.#trace.log(
        this.#schedule.now,
        () => `${machine.id} → ${text}: ${error?.text ?? `${reply}`.slice(0, 20)}`,
      );
      if (error === undefined) done(reply);
      else if (
        at !== undefined ||
        (isFaultFree(this.#plan) && this.#plan.churn === undefined && !this.#hasFlush)
      )
        this.#findings.push(`${text} failed at ${machine.id}: ${error.text}`);
    };
    const timeoutMs = at === undefined ? undefined : finalTimeoutMs;
    this.#trace.log(this.#schedule.now, () => `${machine.id} ← ${text}`);
    this.#cluster.input(machine, (node) => sendPipeline(node, [{ commands, done: answered }], { timeoutMs }));
  }

  #create(): void {
    const name = `${CACHE_PREFIX}${this.#keys.length}`;
    const isHash = this.#random.chance(0.3);
    const key: CacheKey = {
      name,
      isHash,
      isCreated: false,
      change: undefined,
      timestamps: [],
      evictedEvents: 0,
    };
    this.#keys.push(key);
    const { valueBytes } = this.#plan.eviction!;
    const fields = Array.from({ length: fieldCount }, (_, at) => [`field${at}`, '.'.repeat(150)]);
    const commands = isHash
      ? [['MULTI'], ['HSET', name, ...fields.flat()], ['PEXPIRE', name, CACHE_TTL_MS], ['EXEC']]
      : [['SET', name, 'first'.padEnd(valueBytes), 'PX', CACHE_TTL_MS]];
    this.#send(commands, () => {
      key.isCreated = true;
    });
  }

  /** Changes a key. An old one is the most likely to be evicted at the same time. */
  #change(): void {
    const unchanged = this.#keys.filter(({ isCreated, change }) => isCreated && change === undefined);
    const key = unchanged.at(-this.#random.between(4, 16));
    if (key === undefined) return;
    // A large string without a TTL would fill the limit. A SET of siblings does not replace the first value.
    const ofString: Change[] =
      this.#plan.siblings === undefined ? ['overwrite', 'protect', 'delete'] : ['delete'];
    const kind = this.#random.pick<Change>(key.isHash ? ['persist', 'delete'] : ofString);
    const change = { kind, acknowledgedAt: Infinity, reply: undefined as Reply | undefined };
    key.change = change;
    const command = {
      overwrite: ['SET', key.name, 'second'.padEnd(this.#plan.eviction!.valueBytes), 'PX', CACHE_TTL_MS],
      protect: ['SET', key.name, 'second'],
      persist: ['PERSIST', key.name],
      delete: ['DEL', key.name],
    }[kind];
    this.#send([command], (reply) => {
      change.acknowledgedAt = this.#schedule.now;
      change.reply = reply;
    });
  }

  #readSome(): void {
    if (this.#keys.length > 0) this.#read(this.#random.pick(this.#keys));
  }

  /** @param finalAt the node of a read after recovery, when all replicas are equal */
  #read(key: CacheKey, finalAt?: Machine, done: (exists: boolean) => void = () => {}): void {
    const { name, isHash, change, timestamps } = key;
    const isChanged = change !== undefined && change.acknowledgedAt < this.#schedule.now;
    const seesAll = finalAt !== undefined || this.#quorumsSeeAll;
    const onReply = (reply: Reply): void => {
      const fields = Array.isArray(reply) ? reply.length / 2 : 0;
      const value = isHash ? (fields === 0 ? undefined : 'first') : reply?.toString().trim();
      const report = (text: string): unknown =>
        this.#findings.push(`${name} ${text} (${this.#schedule.now / 1000} ms)`);
      done(value !== undefined);
      if (!seesAll) return;
      if (fields !== 0 && fields !== fieldCount && !this.#hasFlush)
        report(`has ${fields} of ${fieldCount} fields`);
      if (!isChanged) return;
      const [first, second] = timestamps;
      const isOverwritten =
        first !== undefined && second !== undefined && compareTimestamps(second, first) > 0;
      if (value === 'first' && isOverwritten) report('has its first value, although it was overwritten');
      if (value !== undefined && change.kind === 'delete' && this.#quorumsSeeAll)
        report('exists, although it was deleted');
      const isProtected =
        change.kind === 'protect' ? isOverwritten : change.kind === 'persist' && change.reply === 1;
      if (value === undefined && isProtected && this.#keepsPersistentKeys(isHash))
        report('has no TTL, and was evicted');
    };
    this.#send([[isHash ? 'HGETALL' : 'GET', name]], onReply, finalAt);
  }

  get #hasFlush(): boolean {
    return this.#plan.ops.some(({ kind }) => kind === 'flush');
  }

  /** True if every quorum contains every acknowledged write. */
  get #quorumsSeeAll(): boolean {
    const plan = this.#plan;
    const hasNoFallbacks = plan.strict || (plan.nodes === plan.n && plan.churn === undefined);
    const isIntact = !hasDataLoss(plan) && !hasLargeClockJumps(plan);
    return isLinearizablePlan(plan) || (hasNoFallbacks && hasQuorumOverlap(plan) && isIntact);
  }

  /** A hash is evicted by a transaction, which has the guarantees of a DEL. */
  #keepsPersistentKeys(isHash: boolean): boolean {
    const plan = this.#plan;
    if (this.#hasFlush || hasLargeClockJumps(plan) || !plan.eviction!.limit.policy.startsWith('volatile'))
      return false;
    return !isHash || (this.#quorumsSeeAll && plan.siblings === undefined && 2 * plan.w > plan.n);
  }

  /** Called for every entry that a disk stores. */
  entry(rowKey: string, row: Uint8Array | undefined): void {
    if (row === undefined || !rowKey.startsWith(CACHE_PREFIX, 2) || rowKind(row) !== KIND_STRING) return;
    const key = this.#keys[Number.parseInt(rowKey.slice(2 + CACHE_PREFIX.length), 10)];
    if (key !== undefined && isRowIntact(rowKey, row))
      key.timestamps[byteString(row, ROW_HEADER_BYTES, ROW_HEADER_BYTES + 5) === 'first' ? 0 : 1] =
        rowTimestamp(row).slice();
  }

  /** Reads each key at each node, so that damaged rows are found and repaired. */
  readKeys(options: RequestOptions): void {
    for (const { name } of this.#keys) {
      for (const machine of this.#cluster.present)
        this.#await((done) => this.#cluster.input(machine, (node) => node.read(name, options, done)));
    }
  }

  #await(request: (done: () => void) => void): void {
    let isAnswered = false;
    request(() => {
      isAnswered = true;
    });
    const deadline = this.#schedule.now + finalTimeoutMs * 1000;
    while (!isAnswered && this.#schedule.now < deadline) this.#schedule.runUntil(this.#schedule.now + 1000);
  }

  /** Call after recovery. */
  check(): Finding[] {
    const plan = this.#plan;
    const hasExactEvents =
      !plan.eviction!.isSilent && isFaultFree(plan) && plan.churn === undefined && !this.#hasFlush;
    for (const key of this.#keys) {
      const onRead = (exists: boolean): void => {
        // A hash is evicted by a DEL, which several sites may run concurrently.
        const eventsMax = key.isHash && !isLinearizablePlan(plan) ? (plan.sites?.sites.length ?? 1) : 1;
        const isExpected = exists
          ? key.evictedEvents === 0
          : key.evictedEvents >= 1 && key.evictedEvents <= eventsMax;
        if (hasExactEvents && key.change === undefined && !isExpected)
          this.#findings.push(
            `${key.name} ${exists ? 'exists' : 'is gone'} after ${key.evictedEvents} evicted events`,
          );
      };
      this.#await((done) =>
        this.#read(key, this.#random.pick(this.#cluster.present), (exists) => {
          onRead(exists);
          done();
        }),
      );
    }
    this.#awaitGarbage();
    const sizeFindings = this.#cluster.present.flatMap((machine) => this.#checkSize(machine));
    return [...this.#findings.map((text) => ({ oracle: 'eviction', text })), ...sizeFindings];
  }

  /**
   * Waits until every node is within the limit, or the excess has stopped shrinking. Parts that a fault has left behind
   * are noticed only after a while, and between sites each linearizable key takes several round trips.
   */
  settle(): void {
    this.#awaitLimit(({ node }) => node?.stats().dataBytes ?? 0, settlePatienceMs);
  }

  /**
   * Flushed rows, and parts that no live head row names, do not count towards the limit, and stay for a while. So the writes since
   * `settle` can take a disk above the limit without any eviction. Waits only while such rows explain a node's whole excess.
   */
  #awaitGarbage(): void {
    const isExplained = ({ disk, clock }: Machine): boolean => {
      const excess = storedBytesOn(disk) - this.#storedBytesMax;
      return excess > 0 && excess <= garbageBytesOn(disk, clock.wall());
    };
    const patienceMs = slowdownOf(this.#plan) * settlePatienceMs;
    for (let ms = 0; ms < patienceMs && this.#cluster.present.some(isExplained); ms += 100)
      this.#schedule.runUntil(this.#schedule.now + 100_000);
  }

  /** Returns for how many milliseconds a write stall has lasted, on any node, since the excess last shrank. */
  #awaitLimit(sizeOf: (machine: Machine) => number, patienceMs: number): number {
    // The processes of a machine divide the plan's limit.
    const excessOf = (machine: Machine): number =>
      Math.max(0, sizeOf(machine) - (machine.node?.sizeLimit.bytesMax ?? Infinity));
    const idleMsMax = slowdownOf(this.#plan) * patienceMs;
    let stalledMs = 0;
    for (let least = Infinity, most = 0, idleMs = 0; idleMs < idleMsMax; idleMs += 100) {
      const excess = this.#cluster.present.reduce((sum, machine) => sum + excessOf(machine), 0);
      if (excess === 0) return 0;
      // Acknowledged writes may still be only in the log. Eviction can begin only once they are among the stored rows.
      if (excess < least || excess > most) [least, idleMs, stalledMs] = [excess, 0, 0];
      most = Math.max(most, excess);
      const before = this.#cluster.present.map(({ disk }) => ({ disk, batch: disk.awaitedBatch }));
      this.#schedule.runUntil(this.#schedule.now + 100_000);
      if (before.some(({ disk, batch }) => batch !== undefined && batch === disk.awaitedBatch))
        stalledMs += 100;
    }
    return stalledMs;
  }

  /**
   * Call last. Fills the cache with the counters of a rate limiter, which must be evicted like other keys. Their names are
   * long, so that few exceed the limit.
   */
  checkCounters(client: Client): Finding[] {
    const { eviction, sites } = this.#plan;
    const { present } = this.#cluster;
    const machine = this.#random.pick(present);
    for (let bytes = 0; bytes < 1.2 * eviction!.limit.bytesMax; bytes += eviction!.valueBytes) {
      const name = `${CACHE_PREFIX}{rate}${bytes}`.padEnd(eviction!.valueBytes);
      client.send(machine, transaction(['INCR', name], ['PEXPIRE', name, CACHE_TTL_MS]), finalTimeoutMs);
    }
    client.settle();
    const roundTripMs = sites?.roundTripMs ?? 0;
    // All replicas have logged the counters by then.
    client.advance(100 + roundTripMs);
    const patienceMs = countersPatienceMs + (isLinearizablePlan(this.#plan) ? 12 * roundTripMs : 0);
    const sizeOf = ({ disk }: Machine): number => storedBytesOn(disk);
    const stalledMs = this.#awaitLimit(sizeOf, patienceMs);
    // The burst fills the WAL files. On a slow disk, a write batch can then wait over a second for a memtable flush and
    // value-log garbage collection, and no eviction is stored meanwhile. That time is granted again, once.
    if (present.some((each) => sizeOf(each) > this.#storedBytesMax)) this.#awaitLimit(sizeOf, stalledMs);
    this.#awaitGarbage();
    return present.flatMap((each) => this.#checkLimit(each, storedBytesOn(each.disk)));
  }

  /** The size that a node reports must be that of its disk, and within the limit. */
  #checkSize(machine: Machine): Finding[] {
    const { id, node, disk } = machine;
    const measure = (): [number, number] => {
      const stored = storedBytesOn(disk);
      return [node?.stats().dataBytes ?? stored, stored];
    };
    let [reported, stored] = measure();
    // The reported size includes a write batch that is still in flight.
    for (let tries = 0; reported !== stored && tries < 10; tries++) {
      this.#schedule.runUntil(this.#schedule.now + 30_000);
      [reported, stored] = measure();
    }
    if (reported !== stored && !this.#mayMiscount)
      this.#findings.push(`${id} reports ${reported} bytes, and stores ${stored}`);
    return this.#checkLimit(machine, stored);
  }

  get #mayMiscount(): boolean {
    return this.#plan.faults.some(({ kind }) => kind === 'rot' || kind === 'decay');
  }

  get #storedBytesMax(): number {
    return this.#plan.eviction!.limit.bytesMax * (this.#mayMiscount ? 1.1 : 1);
  }

  #checkLimit({ id }: Machine, stored: number): Finding[] {
    const { bytesMax } = this.#plan.eviction!.limit;
    if (stored <= this.#storedBytesMax) return [];
    const text = `${id} stores ${stored} bytes, and the limit is ${bytesMax}`;
    return [{ oracle: 'eviction', text }];
  }
}

/** Returns the bytes of flushed rows, and of the parts that the head row on the same disk does not name, or whose collection has expired. */
function garbageBytesOn(disk: Machine['disk'], wall: number): number {
  let bytes = 0;
  for (const [key, row] of disk.entries()) {
    if (!isRowKey(key) || isTombstone(row) || isFeedRowKey(key)) continue;
    const isFlushed = compareRowTimestamp(row, flushMarkOn(disk, databaseOf(rowKeyUserKey(key)))) <= 0;
    if (isFlushed || (!isHeadKey(key) && isAbandoned(disk, key, wall))) bytes += key.length + row.length;
  }
  return bytes;
}

function isAbandoned(disk: Machine['disk'], part: string, wall: number): boolean {
  const element = rowKeyElement(part);
  const head = disk.peek(part.slice(0, -element.length));
  return !isRowLive(head, wall) || !seriesNamedBy(head).includes(seriesOf(element));
}

function storedBytesOn(disk: Machine['disk']): number {
  let bytes = 0;
  // The change feed has a limit of its own.
  for (const [key, row] of disk.entries())
    if (isRowKey(key) && !isTombstone(row) && !isFeedRowKey(key)) bytes += key.length + row.length;
  return bytes;
}
