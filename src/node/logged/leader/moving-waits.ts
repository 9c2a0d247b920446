/**
 * The blocked clients that are on their way from one leader to another. Only its origin routes a request, so a leader that gives up a
 * partition returns the parked jobs, and names them in the message that passes the partition on. The next leader runs no other job on
 * their keys until they have arrived. A push and a deletion could otherwise both run first, and the client would miss the element. A
 * leader that transfers its leadership names them in the log. See "Blocked clients" in docs/internals/consensus.md.
 *
 * A wait is known by its key and its `since`. The former leader keeps its records, so that it can repeat a lost reply, and because a
 * client may also await keys that have stayed there.
 */

import { type ByteString, byteString, bytesOf } from '../../../base/bytes.ts';
import { slotOf } from '../../../ring/slots.ts';
import type { Condition, RunningBatch } from '../../execution/batches/job.ts';
import type { GroupsContext } from '../context.ts';
import type { MovingKey } from '../environment.ts';
import { type LoanKey, loanKeyOf } from '../loan-key.ts';
import type { LoggedWaits } from '../replica/entry.ts';
import type { Job, JobWait } from './job.ts';

/** How long a key waits for its clients, in milliseconds. Their node may have failed or stalled, and they then count as gone. */
const holdMsMax = 500;
/** The size of a list of clients, which must fit in a frame, and takes up to six times as much in JSON. Further keys are not held. */
export const LISTED_BYTES_MAX: number = 4 * 1024 * 1024;
/** The size of a number in such a list. */
const numberBytes = 8;

interface AwaitedClients {
  readonly loanKey: LoanKey;
  /** The `since` of each wait that has yet to arrive. */
  readonly waits: Set<number>;
  /** The monotonic time at which the record is dropped. */
  until: number;
}

/** Returns true if a leader has parked the job before, so that it is a blocked client and not a new command. */
function isBlocked({ wait }: Job): boolean {
  return wait !== undefined && wait.since > 0;
}

function nameOf(key: ByteString, since: number): string {
  return `${since} ${key}`;
}

type AwaitedKey = readonly [key: ByteString, clients: AwaitedClients];

/** Lists the keys that fit in `LISTED_BYTES_MAX`. */
function listOf(keys: readonly AwaitedKey[]): LoggedWaits[] {
  const list: LoggedWaits[] = [];
  let bytesLeft = LISTED_BYTES_MAX;
  for (const [key, { loanKey, waits }] of keys) {
    const bytes = key.length + (1 + waits.size) * numberBytes;
    if (bytes > bytesLeft) continue;
    bytesLeft -= bytes;
    list.push([loanKey, key, [...waits]]);
  }
  return list;
}

export class MovingWaits {
  readonly #context: GroupsContext;
  readonly #byKey: Map<ByteString, AwaitedClients> = new Map();
  /** The waits that have ended here before the message that names them has arrived, each with the time at which it is forgotten. */
  readonly #ended: Map<string, number> = new Map();
  /** The batches in which a blocked client has loaded a key that awaits others. Their later jobs would use it without `holdOf`. */
  readonly #reserved: WeakSet<RunningBatch> = new WeakSet();

  constructor(context: GroupsContext) {
    this.#context = context;
  }

  get isEmpty(): boolean {
    return this.#byKey.size === 0;
  }

  has(key: ByteString): boolean {
    return this.#byKey.has(key);
  }

  /** The time at which a request that is returned now has arrived or timed out. */
  get #requestsEndAt(): number {
    return this.#context.now() + this.#context.limits.requestTimeoutMs;
  }

  get #holdEndsAt(): number {
    return this.#context.now() + Math.min(holdMsMax, this.#context.limits.requestTimeoutMs / 4);
  }

  #add(key: ByteString, loanKey: LoanKey, since: number, until: number): void {
    const clients = this.#byKey.getOrInsertComputed(key, () => ({ loanKey, waits: new Set(), until }));
    clients.waits.add(since);
  }

  /** Call it when a queued job leaves this leader, and its origin will send it again. */
  depart({ wait, transaction }: Job): void {
    for (const key of wait!.keys)
      this.#add(key, loanKeyOf(transaction!.lane, slotOf(key)), wait!.since, this.#requestsEndAt);
  }

  /** Call it when a wait is parked here. Returns true if it was awaited. */
  arrive({ keys, since }: JobWait): boolean {
    let wasAwaited = false;
    for (const key of keys) {
      const waits = this.#byKey.get(key)?.waits;
      if (waits?.delete(since) !== true) continue;
      wasAwaited = true;
      if (waits.size === 0) this.#byKey.delete(key);
    }
    return wasAwaited;
  }

  /** Call it when a wait has been served, has failed or is withdrawn. */
  end(wait: JobWait): void {
    if (wait.since === 0 || this.arrive(wait) || wait.isAnnounced || !wait.isWithdrawn) return;
    for (const key of wait.keys) this.#ended.set(nameOf(key, wait.since), this.#requestsEndAt);
  }

  /** Returns the clients of the partitions that leave, for their next leader. The jobs that wait for those clients go on, and are returned. */
  passOn(isLeaving: (loanKey: LoanKey) => boolean): MovingKey[] {
    const leaving = [...this.#byKey].filter(([, { loanKey }]) => isLeaving(loanKey));
    for (const [key, clients] of leaving) this.#byKey.set(key, { ...clients, until: this.#requestsEndAt });
    return listOf(leaving).map(([loanKey, key, waits]) => [loanKey, bytesOf(key), waits]);
  }

  /** Returns these queued jobs and the clients that are on their way, for a successor in this group. */
  listWith(jobs: readonly Job[]): LoggedWaits[] {
    const all = new MovingWaits(this.#context);
    for (const job of jobs) if (!job.wait!.isWithdrawn) all.depart(job);
    return listOf([...this.#byKey, ...all.#byKey]);
  }

  /**
   * Call it when partitions come to this leader. The records from the time when they left are outdated.
   * @param moving the result of `passOn` at their former leader. It may name other partitions too.
   */
  takeOver(isArriving: (loanKey: LoanKey) => boolean, moving: readonly MovingKey[] = []): void {
    for (const [key, { loanKey }] of this.#byKey) if (isArriving(loanKey)) this.#byKey.delete(key);
    for (const [loanKey, bytes, waits] of moving) {
      if (!isArriving(loanKey)) continue;
      const key = byteString(bytes);
      for (const since of waits)
        if (!this.#ended.delete(nameOf(key, since))) this.#add(key, loanKey, since, this.#holdEndsAt);
    }
  }

  /** Returns true if a client is on its way to a key of a partition that this leader serves. */
  isAwaitedAt(loanKey: LoanKey): boolean {
    return this.#byKey.values().some((clients) => clients.loanKey === loanKey && this.#hold(clients));
  }

  /** Returns a condition if a job must not access a key yet. Call it only for a key that this leader serves. */
  holdOf(key: ByteString, job: Job, batch: RunningBatch): Condition | undefined {
    const clients = this.#byKey.get(key);
    if (clients === undefined || !this.#hold(clients)) return undefined;
    if (!isBlocked(job)) return () => this.#byKey.get(key) !== clients;
    this.#reserved.add(batch);
    return undefined;
  }

  /** Starts the time for which a key waits, if it has not begun. Returns false if it has passed. */
  #hold(clients: AwaitedClients): boolean {
    clients.until = Math.min(clients.until, this.#holdEndsAt);
    return this.#context.now() < clients.until;
  }

  /** Returns true if a job must run in another batch; see `#reserved`. */
  excludes(job: Job, batch: RunningBatch): boolean {
    return !this.isEmpty && this.#reserved.has(batch) && !isBlocked(job);
  }

  tick(now: number): void {
    for (const [key, { until }] of this.#byKey) if (now >= until) this.#byKey.delete(key);
    for (const [name, until] of this.#ended) if (now >= until) this.#ended.delete(name);
  }
}
