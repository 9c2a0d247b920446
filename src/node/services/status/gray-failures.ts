/**
 * Follows the faults that leave a member live, for the operator: a slow member, a detour, and a stalled disk. It notes for
 * how long each has lasted, and raises the alarm for this node's disk.
 */

import type { NodeId } from '../../../ports/transport.ts';
import type { MemberDelays } from '../../api/api.ts';
import type { StorageStall } from '../../api/status.ts';
import { STORAGE_STALL_MS } from '../../api/verdict.ts';
import type { StatusContext } from './dependencies.ts';

const reviewEveryMs = 100;
/** A disk that completes a write now and then counts as stalled for so long after each stall. Milliseconds. */
const stallKeptMs = 5000;
/** The period of the other nodes' reports with which a disk is compared, since disks stall at other moments. */
const comparedMs = 10_000;

/** All times are monotonic milliseconds. */
interface Faults {
  slowSince: number | undefined;
  detourSince: number | undefined;
  /** When its storage delay last reached a quarter of a stall. */
  storageSlowAt: number;
}

export class GrayFailures {
  /** Of this node's disk. */
  stall: StorageStall | undefined = undefined;
  readonly #context: StatusContext;
  #faults: ReadonlyMap<NodeId, Faults> = new Map();
  #reviewAt = 0;
  #stalledUntil = 0;
  /** One review is no evidence: after a pause of the process, a write has completed before the node hears of it. */
  #wasOverLimit = false;

  constructor(context: StatusContext) {
    this.#context = context;
  }

  delaysOf(id: NodeId): MemberDelays {
    const now = this.#context.now();
    const faults = this.#faults.get(id);
    const lastedMs = (since: number | undefined): number =>
      since === undefined ? 0 : Math.max(1, now - since);
    const delayMs = this.#context.links.slow.delayMsOf(id, now);
    return {
      delayMs: Number.isFinite(delayMs) ? delayMs : 0,
      storageDelayMs: this.#storageMsOf(id),
      slowMs: this.#context.links.isSlow(id) ? lastedMs(faults?.slowSince ?? now) : 0,
      detourMs: this.#hasDetour(id) ? lastedMs(faults?.detourSince ?? now) : 0,
    };
  }

  tick(now: number): void {
    if (now < this.#reviewAt) return;
    this.#reviewAt = now + reviewEveryMs;
    const { topology, links } = this.#context;
    const live = topology.members.filter(({ id }) => links.isLive(id));
    this.#faults = new Map(live.map(({ id }) => [id, this.#faultsOf(id, now)]));
    this.#reviewStorage(now);
  }

  #faultsOf(id: NodeId, now: number): Faults {
    const known = this.#faults.get(id);
    const isStorageSlow = this.#storageMsOf(id) >= STORAGE_STALL_MS / 4;
    return {
      slowSince: this.#context.links.isSlow(id) ? (known?.slowSince ?? now) : undefined,
      detourSince: this.#hasDetour(id) ? (known?.detourSince ?? now) : undefined,
      storageSlowAt: isStorageSlow ? now : (known?.storageSlowAt ?? Number.NEGATIVE_INFINITY),
    };
  }

  #hasDetour(id: NodeId): boolean {
    const { links } = this.#context;
    return links.isLive(id) && links.viaOf(id) !== undefined;
  }

  #storageMsOf(id: NodeId): number {
    const { links, self } = this.#context;
    if (id === self) return links.slow.own.storageMs;
    const link = links.get(id);
    return link?.live === true ? link.delay.reported.storageMs : 0;
  }

  #reviewStorage(now: number): void {
    const { self, log } = this.#context;
    const delayMs = this.#storageMsOf(self);
    const isOverLimit = delayMs >= STORAGE_STALL_MS;
    if (isOverLimit && this.#wasOverLimit) this.#stalledUntil = now + stallKeptMs;
    this.#wasOverLimit = isOverLimit;
    const before = this.stall;
    if (now >= this.#stalledUntil) this.stall = undefined;
    else this.stall = this.#areMostDisksSlow(now) ? 'shared' : 'alone';
    if (before === undefined && this.stall !== undefined) {
      log.write('alarm', 'storage-stalled', {
        delayMs: Math.round(delayMs),
        meaning:
          'the disk does not complete its writes, so a power loss would take the recent ones from this node: check the disk',
      });
    } else if (before !== undefined && this.stall === undefined) log.write('info', 'storage-resumed');
  }

  #areMostDisksSlow(now: number): boolean {
    const all = [...this.#faults.values()];
    const { length } = all.filter(({ storageSlowAt }) => now - storageSlowAt < comparedMs);
    return length > 1 && 2 * length > all.length;
  }
}
