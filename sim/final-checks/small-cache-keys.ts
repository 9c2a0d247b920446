/**
 * Small keys in the cache of `sim/workloads/eviction.ts`, after recovery. Eviction may remove a key, but must never
 * change its value or undo a delete. Both checks need a state that the fault phase reaches too rarely: a key behind the
 * tombstone fence, and a crash just after a delete.
 *
 * - A *quota* is set to 100 with a TTL, grows old, and is decremented just when some node has evicted it. If DECR returns 99,
 *   the key must then be 99 with its TTL, or absent.
 * - A *group* is written by an MSET over several slots, and deleted just before all processes are killed. It must stay deleted.
 */

import { Prng } from '../../src/base/prng.ts';
import { slotOf } from '../../src/ring/slots.ts';
import { isEvictionTombstone } from '../../src/rows/eviction-tombstone.ts';
import { isRowKey, rowKeyUserKey } from '../../src/rows/key.ts';
import { rowTime } from '../../src/rows/row.ts';
import type { Finding } from '../oracles/oracle.ts';
import type { Plan } from '../plans/plan-types.ts';
import { type Call, type Client, DEFAULT_TIMEOUT_MS, describeCall } from '../workloads/client.ts';
import { CACHE_PREFIX, CACHE_TTL_MS } from '../workloads/eviction.ts';
import type { Machine } from '../world/cluster.ts';
import { inspectHorizon } from '../world/inspection.ts';

/** They share a slot, and so a tombstone horizon. */
const quotas = Array.from({ length: 6 }, (_, at) => `${CACHE_PREFIX}{quota}${at}`);
const group = Array.from({ length: 3 }, (_, at) => `${CACHE_PREFIX}member${at}`);
/** The longest wait for the horizon to pass the quotas, in milliseconds. */
const agingMaxMs = 3000;
/** Enough values to replace the contents of a node's cache. */
const fillersMax = 20;

export class SmallCacheKeys {
  readonly #client: Client;
  readonly #plan: Plan;
  readonly #random: Prng;
  readonly #decrements: Map<string, Call> = new Map();
  readonly #deletes: Map<string, Call> = new Map();
  /** The latest time in the timestamp of a quota. */
  #quotasSetAt = 0;
  #isEvictingQuotas = false;

  /** @param plan must have `eviction` */
  constructor(client: Client, plan: Plan) {
    this.#client = client;
    this.#plan = plan;
    this.#random = new Prng(plan.seed ^ 0x5a11);
  }

  get #anyMachine(): Machine {
    return this.#random.pick(this.#client.cluster.present);
  }

  #fill(machine: Machine, number: number): Call {
    const value = ''.padEnd(this.#plan.eviction!.valueBytes);
    const command = ['SET', `${CACHE_PREFIX}filler${number}`, value, 'PX', CACHE_TTL_MS];
    return this.#client.send(machine, [command], DEFAULT_TIMEOUT_MS);
  }

  /** Called for every entry that a disk stores. */
  entry(rowKey: string, row: Uint8Array | undefined): void {
    if (!isRowKey(rowKey)) return;
    const key = rowKeyUserKey(rowKey);
    if (row === undefined || !quotas.includes(key)) return;
    if (!this.#isEvictingQuotas) this.#quotasSetAt = Math.max(this.#quotasSetAt, rowTime(row));
    if (!isEvictionTombstone(row)) return;
    this.#client.schedule.after(1, () => {
      if (this.#isEvictingQuotas && !this.#decrements.has(key))
        this.#decrements.set(key, this.#client.send(this.#anyMachine, [['DECR', key]], DEFAULT_TIMEOUT_MS));
    });
  }

  /** Call just before all processes are killed. Sets the quotas, writes and deletes the group, and makes eviction run for a moment. */
  beforeKill(): void {
    const client = this.#client;
    const machine = this.#anyMachine;
    for (const key of quotas)
      client.send(machine, [['SET', key, '100', 'PX', CACHE_TTL_MS]], DEFAULT_TIMEOUT_MS);
    client.call(machine, ['MSET', ...group.flatMap((key) => [key, 'deleted'])]);
    // A blind delete takes another path than DEL, but is certain to be later only on a single clock.
    const isBlind = client.cluster.present.length === 1 && this.#plan.seed % 4 !== 0;
    for (const key of group)
      this.#deletes.set(
        key,
        client.call(machine, isBlind ? ['DURE.SET', key, '', 'PXAT', '1'] : ['DEL', key]),
      );
    client.settle([this.#fill(machine, 0), this.#fill(machine, 1)]);
    client.advance(this.#random.below(120));
  }

  /** Call after the restart. */
  check(): Finding[] {
    return [...this.#checkGroup(), ...this.#checkQuotas()];
  }

  #checkGroup(): Finding[] {
    return [...this.#deletes].flatMap(([key, deletion]): Finding[] => {
      if (deletion.outcome !== 'ok' || deletion.reply === 0) return [];
      const { reply, error } = this.#client.call(this.#anyMachine, ['GET', key]);
      if (reply === null) return [];
      const text = `${describeCall(deletion)} deleted the key, and after the restart GET returned ${error?.text ?? reply}`;
      return [{ oracle: 'P4', text }];
    });
  }

  #checkQuotas(): Finding[] {
    const client = this.#client;
    const partition = client.cluster.topology!.read.partitionOfSlot(slotOf(quotas[0]!));
    const isOld = (): boolean =>
      client.cluster.present.some((machine) => inspectHorizon(machine, partition) >= this.#quotasSetAt);
    const roundTripMs = this.#plan.sites?.roundTripMs ?? 0;
    for (let ms = 0; ms < agingMaxMs && !isOld(); ms += 100) client.advance(100);
    client.advance(roundTripMs);
    this.#isEvictingQuotas = true;
    const machine = this.#anyMachine;
    for (let number = 0; number < fillersMax && this.#decrements.size < quotas.length; number++) {
      this.#fill(machine, 2 + number);
      client.advance(20);
    }
    this.#isEvictingQuotas = false;
    client.settle();
    client.advance(50 + roundTripMs);
    return [...this.#decrements].flatMap(([key, decrement]): Finding[] => {
      if (decrement.reply !== 99) return [];
      const reader = this.#anyMachine;
      const { reply, error } = client.call(reader, ['GET', key]);
      const hasTtl = reply === null || client.call(reader, ['PTTL', key]).reply !== -1;
      // A replica may not have the decrement yet.
      if (hasTtl && (reply === null || reply === '99' || reply === '100')) return [];
      const text = `${describeCall(decrement)} returned 99, and then the key is ${error?.text ?? reply}${hasTtl ? '' : ' without a TTL'}`;
      return [{ oracle: 'eviction', text }];
    });
  }
}
