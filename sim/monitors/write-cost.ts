/**
 * Bounds what a request costs the disks, in every run:
 *
 * - A node writes at most a few times the bytes of the commands, of their replies and of the keys that they name, plus a
 *   constant for each command and each second.
 * - A log gains at most a few entries for each command, plus a constant for each second.
 * - A replica retains an entry that it gained without faults for at most `retainedBaseUs`, and some round trips between sites.
 *   It must keep the entry until all members have stored its rows, so the time in which a member's write is stalled does not count.
 */

import { LOG_PREFIX } from '../../src/node/logged/replica/log-store.ts';
import type { StorageWrite } from '../../src/ports/storage.ts';
import { keyInDatabase } from '../../src/ring/databases.ts';
import { isRowKey, rowKeyUserKey } from '../../src/rows/key.ts';
import type { Finding } from '../oracles/oracle.ts';
import { type Plan, slowdownOf } from '../plans/plan-types.ts';
import type { Cluster, Machine } from '../world/cluster.ts';
import { groupsOf } from '../world/leaders.ts';
import { TRAFFIC, Traffic } from '../world/resp.ts';
import type { Micros, Schedule } from '../world/schedule.ts';
import { receiptBytesOf } from '../world/stored-logs.ts';

const bytesMax = {
  perCommand: 512,
  perSecond: 4096,
  perByteSent: 4,
  perByteReturned: 3,
  perByteOfKey: 3,
} as const;
const entriesMax = { perCommand: 3, perSecond: 20 } as const;
/** A replica keeps an entry for 2.5 s after all members have applied it. */
const retainedBaseUs = 4_500_000;
/** Between sites it learns that later, and has to learn it again from a new leader. */
const retainedRoundTrips = 6;
const pollIntervalUs = 500_000;

/** The bytes that one machine has written. */
interface Written {
  total: number;
  /** The receipts in checkpoints, which repeat those of entries. */
  receipts: number;
}

/** A replica's log at one poll. */
interface Poll {
  readonly at: Micros;
  /** Its commit index. Later entries must be retained, however long they wait. */
  readonly index: number;
  /** The time up to `at`, without the intervals between polls throughout which a member of the group waited for one write. */
  readonly unstalledUs: Micros;
}

export class WriteCost {
  /** Since when no fault has been active; infinity while one may be. */
  calmSince: Micros = Number.POSITIVE_INFINITY;
  readonly #schedule: Schedule;
  readonly #cluster: Cluster;
  readonly #traffic = new Traffic();
  readonly #written: readonly Written[];
  /** The largest size of each row so far. */
  readonly #rowBytes: Map<string, number> = new Map();
  /** The polls of each replica in each process. */
  readonly #polls: WeakMap<object, Poll[]> = new WeakMap();
  readonly #retainedUs: Micros;
  /** Multiplies the limits on bytes and entries. Under knobs, every few bytes of a value may get a row and an entry of their own. */
  readonly #factor: number;
  #entries = 0;
  #retained: string | undefined = undefined;

  /** Create it before any node starts. */
  constructor(schedule: Schedule, cluster: Cluster, plan: Plan) {
    const roundTripMs = plan.sites?.roundTripMs ?? 0;
    this.#retainedUs = slowdownOf(plan) * retainedBaseUs + retainedRoundTrips * 1000 * roundTripMs;
    this.#factor = plan.knobs === undefined ? 1 : 10;
    this.#schedule = schedule;
    this.#cluster = cluster;
    this.#written = cluster.machines.map(() => ({ total: 0, receipts: 0 }));
    cluster.startListeners.push((_, node) => TRAFFIC.set(node, this.#traffic));
    cluster.writeListeners.push((machine, batch) => this.#count(machine, batch));
    this.#poll();
  }

  #count({ index }: Machine, batch: readonly StorageWrite[]): void {
    const written = this.#written[index]!;
    for (const { key, value } of batch) {
      const bytes = key.length + (value?.length ?? 0);
      written.total += bytes;
      if (isRowKey(key)) this.#rowBytes.set(key, Math.max(bytes, this.#rowBytes.get(key) ?? 0));
      else if (value !== undefined && key.startsWith(LOG_PREFIX))
        written.receipts += receiptBytesOf(key, value);
    }
  }

  #poll(): void {
    const { now } = this.#schedule;
    const retainedUs = this.#retainedUs;
    // A full send queue is a fault too, and it can outlast those of the plan. So can TCP's retransmissions.
    const { overflowedAt, retransmitsUntil } = this.#cluster.network;
    const calmSince = Math.max(this.calmSince, overflowedAt, retransmitsUntil);
    // Even without faults, a burst of writes to a slow disk can keep one batch waiting for more than a second.
    const stalled = this.#cluster.machines.filter(
      ({ node, writingSince = now }) => node !== undefined && writingSince <= now - pollIntervalUs,
    );
    for (const { id, node } of this.#cluster.machines) {
      for (const { replica } of node === undefined ? [] : groupsOf(node).members.values()) {
        const { base, last } = replica.log.entries;
        const polls = this.#polls.getOrInsert(replica, []);
        const isStalled = stalled.some((machine) => replica.group.members.includes(machine.id));
        const unstalledUs = (polls.at(-1)?.unstalledUs ?? 0) + (isStalled ? 0 : pollIntervalUs);
        polls.push({ at: now, index: replica.log.commit, unstalledUs });
        this.#entries = Math.max(this.#entries, last.index);
        const isOld = (poll: Poll): boolean => poll.unstalledUs <= unstalledUs - retainedUs;
        const old = polls.findLast(isOld);
        const first = polls.find((poll) => poll.at >= calmSince && isOld(poll));
        if (
          old === undefined ||
          first === undefined ||
          Math.min(old.index, last.index) <= Math.max(base.index, first.index)
        )
          continue;
        this.#retained ??= `${id} retains ${old.index - base.index} entries of the group ${replica.group.members.join(' ')} at ${now / 1000} ms that are older than ${retainedUs / 1000} ms`;
      }
    }
    this.#schedule.after(pollIntervalUs, () => this.#poll());
  }

  check(): Finding[] {
    const { commands, bytesSent, bytesReturned, uses } = this.#traffic;
    const seconds = this.#schedule.now / 1e6;
    let keyBytes = 0;
    for (const [rowKey, bytes] of this.#rowBytes)
      keyBytes += bytes * (uses.get(keyInDatabase(rowKeyUserKey(rowKey))) ?? 0);
    const limit =
      this.#factor *
      Math.round(
        bytesMax.perCommand * commands +
          bytesMax.perSecond * seconds +
          bytesMax.perByteSent * bytesSent +
          bytesMax.perByteReturned * bytesReturned +
          bytesMax.perByteOfKey * keyBytes,
      );
    const texts = this.#written.flatMap(({ total, receipts }, index) => {
      if (total <= limit) return [];
      const cause = total - receipts <= limit ? ', because its checkpoints repeat receipts' : '';
      return `${this.#cluster.machines[index]!.id} wrote ${total} bytes for ${commands} commands, over the limit of ${limit}${cause}`;
    });
    if (this.#entries > this.#factor * (entriesMax.perCommand * commands + entriesMax.perSecond * seconds))
      texts.push(`a log gained ${this.#entries} entries for ${commands} commands`);
    if (this.#retained !== undefined) texts.push(this.#retained);
    return texts.map((text) => ({ oracle: 'cost', text }));
  }
}
