/**
 * The failure domains of one site's members, and what follows from them: which members may share a replica set, and
 * each member's fair share. Members are indexes into the sorted list.
 */

import { machineOf } from './machines.ts';
import { fairShares, zoneBounds } from './shares.ts';
import type { RingMember } from './table.ts';

export class Domains {
  readonly members: readonly RingMember[];
  readonly partitionCount: number;
  /** N, or the number of machines if that is less. */
  readonly listLength: number;
  /** The zone of each member, and the least and most replicas of a partition in each zone. */
  readonly zoneOf: readonly number[];
  readonly zoneLow: readonly number[];
  readonly zoneHigh: readonly number[];
  /** The number of partitions that each member should hold, and the number that it should lead. */
  readonly replicaShares: readonly number[];
  readonly primaryShares: readonly number[];
  /** True if all members have the same weight, and all machines and all zones the same size. */
  readonly isUniform: boolean;
  readonly #machineOf: readonly number[];

  constructor(members: readonly RingMember[], partitionCount: number, replicaCount: number) {
    const machines = [...Map.groupBy(members, ({ id }) => machineOf(id)).values()];
    const zones = [...Map.groupBy(machines, ([first]) => first!.zone)].sort(([a], [b]) => (a < b ? -1 : 1));
    const zoneOfMachine = machines.map((machine) => zones.findIndex(([, own]) => own.includes(machine)));
    const weights = machines.map((machine) => machine.reduce((sum, { weight }) => sum + weight, 0));
    this.members = members;
    this.partitionCount = partitionCount;
    this.listLength = Math.min(replicaCount, machines.length);
    this.#machineOf = members.map((member) => machines.findIndex((machine) => machine.includes(member)));
    this.zoneOf = this.#machineOf.map((machine) => zoneOfMachine[machine]!);
    const zoneSizes = zones.map(([, own]) => own.length);
    this.isUniform = [members.map(({ weight }) => weight), weights, zoneSizes].every(
      (values) => new Set(values).size === 1,
    );
    ({ low: this.zoneLow, high: this.zoneHigh } = zoneBounds(zoneSizes, this.listLength));
    const machineShares = fairShares({
      weights,
      caps: machines.map(() => partitionCount),
      zoneOf: zoneOfMachine,
      zoneLow: this.zoneLow.map((low) => low * partitionCount),
      zoneHigh: this.zoneHigh.map((high) => high * partitionCount),
      total: this.listLength * partitionCount,
    });
    this.replicaShares = this.#machineOf.map(
      (machine, member) => machineShares[machine]! * (members[member]!.weight / weights[machine]!),
    );
    // A primary is one of the replicas, so a member's share of replicas caps its share of primaries.
    this.primaryShares = fairShares({
      weights: members.map(({ weight }) => weight),
      caps: this.replicaShares,
      zoneOf: members.map(() => 0),
      zoneLow: [partitionCount],
      zoneHigh: [partitionCount],
      total: partitionCount,
    });
  }

  /** Returns true if a member may be added to a list, such that the list can still be completed. */
  admits(list: readonly number[], member: number): boolean {
    const { zoneOf, zoneLow, zoneHigh, listLength } = this;
    if (list.length === listLength) return false;
    if (list.some((other) => this.#machineOf[other] === this.#machineOf[member])) return false;
    const countIn = (zone: number): number => list.reduce((sum, at) => sum + Number(zoneOf[at] === zone), 0);
    const zone = zoneOf[member]!;
    const count = countIn(zone);
    if (count >= zoneHigh[zone]!) return false;
    if (count < zoneLow[zone]! || zoneLow[zone] === 0) return true;
    const reserved = zoneLow.reduce((sum, low, other) => sum + Math.max(0, low - countIn(other)), 0);
    return list.length + reserved < listLength;
  }

  /** Returns those members of a former list that may stay together, in order. -1 stands for a member that has left. */
  survivorsOf(list: readonly number[]): number[] {
    const kept: number[] = [];
    for (const member of list) if (member >= 0 && this.admits(kept, member)) kept.push(member);
    return kept;
  }
}
