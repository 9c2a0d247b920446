/**
 * Records the accesses to keys, for LRU and LFU eviction and for OBJECT. See "Recency and frequency" in
 * docs/internals/eviction.md.
 *
 * The frequency is the logarithmic counter of Redis. A new key starts at 5, an access increments it with probability
 * 1 / ((counter - 5) × 10 + 1), and it decays by one per minute.
 */

import { murmur3 } from '../../../base/murmur3.ts';
import type { Random } from '../../../ports/random.ts';
import type { Storage } from '../../../ports/storage.ts';
import type { Plan, PlanCache } from '../../../quorum/plan.ts';
import { type RowKey, rowKeySlot } from '../../../rows/key.ts';
import type { EvictionPolicy } from '../../api/eviction.ts';
import { type Access, AccessTable, ageOf, ticksOf } from './access-table.ts';

const frequencyInitial = 5;
const frequencyMax = 255;
const logFactor = 10;
const decayMs = 60_000;
/** An access this soon after the recorded one is not recorded, unless it raises the frequency. */
const resolutionMs = 100;
/** The size of the table if only OBJECT IDLETIME uses it. */
const unsharedBytesMax = 4 * 1024 * 1024;

export class KeyAccesses {
  /** True under LRU and LFU, where every replica needs to know the accesses to its keys. */
  isShared = false;
  countsFrequency = false;
  readonly #table: AccessTable = new AccessTable();
  readonly #bytesMax: number;
  readonly #plans: Pick<PlanCache, 'of'>;
  readonly #random: Random;
  readonly #storage: Storage;
  #unshared: Map<Plan, number[]> = new Map();
  #now = 0;
  #ticks = 1;

  constructor(plans: Pick<PlanCache, 'of'>, storage: Storage, random: Random, bytesMax: number) {
    this.#plans = plans;
    this.#storage = storage;
    this.#random = random;
    this.#bytesMax = bytesMax;
    this.use('noeviction');
  }

  /** The time on the timestamp scale, in milliseconds. The owner advances it. */
  get now(): number {
    return this.#now;
  }

  set now(ms: number) {
    this.#now = ms;
    this.#ticks = ticksOf(ms);
  }

  use(policy: EvictionPolicy): void {
    this.countsFrequency = policy.endsWith('-lfu');
    this.isShared = this.countsFrequency || policy.endsWith('-lru');
    this.#table.bytesMax = this.isShared ? this.#bytesMax : Math.min(this.#bytesMax, unsharedBytesMax);
  }

  /** Records an access to a key that exists. */
  touch(rowKey: RowKey): void {
    if (this.isShared) this.#record(rowKey, true);
    // Every read passes here. A signed hash is never boxed.
    else if (!this.#storage.touch?.(rowKey, this.#ticks))
      this.#table.setSoon(murmur3(rowKey) | 0, this.now, frequencyInitial);
  }

  /**
   * Records a write of the whole key. Its row's timestamp already shows when it happened, so only the frequency changes.
   * @param exists false if the write may have created the key
   */
  written(rowKey: RowKey, exists = false): void {
    if (this.countsFrequency) this.#record(rowKey, exists);
  }

  #record(rowKey: RowKey, exists: boolean): void {
    const hash = murmur3(rowKey);
    const known = this.of(hash);
    const before = known?.frequency ?? frequencyInitial;
    const rises = this.countsFrequency && (exists || known !== undefined) && this.#rises(before);
    if (!rises && known !== undefined && known.ageMs < resolutionMs) return;
    const frequency = rises ? before + 1 : before;
    this.#table.set(hash, this.now, frequency);
    const plan = this.#plans.of(rowKeySlot(rowKey));
    if (plan.selfIsTarget && plan.targets.length === 1) return;
    this.#unshared.getOrInsert(plan, []).push(hash, frequency);
  }

  #rises(frequency: number): boolean {
    const odds = Math.max(0, frequency - frequencyInitial) * logFactor + 1;
    return frequency < frequencyMax && this.#random.u32() * odds < 2 ** 32;
  }

  /** Records an access that another node has shared. */
  merge(hash: number, frequency: number): void {
    this.#table.set(hash, this.now, Math.max(frequency, this.of(hash)?.frequency ?? 0));
  }

  /** Called when a key is deleted or evicted. */
  forget(rowKey: RowKey): void {
    this.#table.delete(murmur3(rowKey));
  }

  /** Returns the last recorded access, with its frequency as of now. */
  of(hash: number): Access | undefined {
    const access = this.#table.get(hash, this.now);
    if (access === undefined || !this.countsFrequency) return access;
    return { ageMs: access.ageMs, frequency: this.#decayed(access.frequency, access.ageMs) };
  }

  /** Like `of`, but also knows the accesses that the engine has recorded, which eviction does not use. */
  ofKey(rowKey: RowKey): Access | undefined {
    const access = this.of(murmur3(rowKey));
    const ticks = this.#storage.touchedAt?.(rowKey) ?? 0;
    if (ticks === 0) return access;
    const ageMs = Math.min(ageOf(ticks, this.now), access?.ageMs ?? Infinity);
    return { ageMs, frequency: access?.frequency ?? frequencyInitial };
  }

  /**
   * Combines a key's recorded access with its last write.
   * @param writtenAt the time of its row's timestamp
   */
  withWrite(access: Access | undefined, writtenAt: number): Access {
    const ageMs = Math.max(0, this.now - writtenAt);
    if (access === undefined) return { ageMs, frequency: this.#decayed(frequencyInitial, ageMs) };
    return { ageMs: Math.min(ageMs, access.ageMs), frequency: access.frequency };
  }

  /**
   * Returns a frequency after its decay. All nodes decay at the same minute boundaries, because `merge` keeps the greater of
   * two frequencies: a node that had not decayed yet would otherwise undo the decay at the others.
   */
  #decayed(frequency: number, ageMs: number): number {
    const minutes = Math.floor(this.now / decayMs) - Math.floor((this.now - ageMs) / decayMs);
    return Math.max(0, frequency - minutes);
  }

  /** Returns the hashes and frequencies, alternating, that the replicas of each plan have not been sent. */
  takeUnshared(): ReadonlyMap<Plan, readonly number[]> {
    const unshared = this.#unshared;
    if (unshared.size > 0) this.#unshared = new Map();
    // The access may have been a DEL, after which the replicas forget the key. If it were shared, they would record its
    // frequency again, and the next key of that name would inherit it.
    if (this.countsFrequency) for (const pairs of unshared.values()) this.#removeForgotten(pairs);
    return unshared;
  }

  #removeForgotten(pairs: number[]): void {
    let length = 0;
    for (let at = 0; at < pairs.length; at += 2) {
      if (this.#table.get(pairs[at]!, this.now) === undefined) continue;
      pairs[length++] = pairs[at]!;
      pairs[length++] = pairs[at + 1]!;
    }
    pairs.length = length;
  }
}
