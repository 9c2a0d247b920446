/**
 * Collects the partitions in which another site has missed a row, and has anti-entropy compare them. It takes the place
 * of hints between sites, and its size does not depend on the length of an outage.
 */

import type { ByteReader } from '../../../base/bytes.ts';
import { CodedError } from '../../../base/errors.ts';
import type { NodeId } from '../../../ports/transport.ts';
import { markLane } from '../../../wire/messages.ts';
import { readMissed, writeMissed } from '../../../wire/site-messages.ts';
import type { RelayContext } from './dependencies.ts';

const reportEveryMs = 200;

/** Has a partition compared with a peer, which lacks a row with this timestamp time. */
export type CompareLater = (peer: NodeId, partition: number, time: number) => void;

export class MissedRows {
  readonly #context: RelayContext;
  readonly #compareLater: CompareLater;
  /** By site and partition, the time of the oldest missed row that has not been reported. */
  readonly #times: Map<string, Map<number, number>> = new Map();
  #reportAt = 0;

  /** @param context the cluster's lane */
  constructor(context: RelayContext, compareLater: CompareLater) {
    this.#context = context;
    this.#compareLater = compareLater;
  }

  add(site: string, slot: number, time: number): void {
    const partition = this.#context.topology.read.partitionOfSlot(slot);
    const times = this.#times.getOrInsert(site, new Map());
    times.set(partition, Math.min(time, times.get(partition) ?? time));
  }

  /** Returns the time of the oldest missed row that anti-entropy does not know of yet; Infinity for none. */
  oldest(site: string): number {
    return Math.min(...(this.#times.get(site)?.values() ?? []));
  }

  tick(now: number): void {
    if (now < this.#reportAt) return;
    this.#reportAt = now + reportEveryMs;
    for (const [site, times] of this.#times) this.#report(site, times);
  }

  /** Reports to the live replicas in this node's site, which hold the rows. This node may not be one of them. */
  #report(site: string, times: Map<number, number>): void {
    const { topology, links, self } = this.#context;
    const byHolder: Map<NodeId, Map<number, number>> = new Map();
    for (const [partition, time] of times) {
      const live = topology.read.preferenceListOfPartition(partition).filter((id) => links.isLive(id));
      const near = live.filter((id) => topology.siteOf(id) === topology.siteOf(self));
      const holders = near.length > 0 ? near : live.filter((id) => topology.siteOf(id) !== site);
      for (const id of holders) byHolder.set(id, (byHolder.get(id) ?? new Map()).set(partition, time));
      if (holders.length > 0) times.delete(partition);
    }
    if (times.size === 0) this.#times.delete(site);
    for (const [id, own] of byHolder) {
      const writer = id === self ? undefined : links.writerTo(id);
      if (id === self) this.#compare(site, own);
      else if (writer !== undefined) writeMissed(markLane(writer, 'site'), site, own);
    }
  }

  onMissed(reader: ByteReader): void {
    const { site, times } = readMissed(reader);
    if ([...times.keys()].some((partition) => partition >= this.#context.topology.partitionCount))
      throw new CodedError('protocol', 'none', 'a MISSED for an invalid partition');
    this.#compare(site, times);
  }

  #compare(site: string, times: ReadonlyMap<number, number>): void {
    const { topology } = this.#context;
    for (const [partition, time] of times)
      for (const peer of topology.next.preferenceListOfPartition(partition))
        if (topology.siteOf(peer) === site) this.#compareLater(peer, partition, time);
  }
}
