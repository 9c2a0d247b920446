/**
 * Compacts a scattered ring. Release 0.3.0 and earlier ones created such rings, and with several sites, membership changes can scatter a
 * compact one. See docs/internals/ring.md.
 *
 * The compaction is a topology change of the kind `rebalance`, which the topology driver runs like any other. This service only
 * decides when to request it. Each member checks its own condition, and sends READY to the first member once a second while
 * nothing is in the way. The first member requests the change when all are ready. It needs no successor, because the compaction
 * also waits for any other member that is down.
 *
 * Nothing is stored. The table itself shows whether the work is done, and a restarted member begins its quiet period again.
 */

import type { NodeApi } from '../../node/api/api.ts';
import type { Link } from '../../node/cluster/peers/links.ts';
import type { MigrationContext } from '../../node/services/migration/migration.ts';
import type { NodeId } from '../../ports/transport.ts';
import { machineOf } from '../../ring/machines.ts';
import { isCompact, place } from '../../ring/placement.ts';
import { membersNamed } from '../../topology/processes.ts';
import type { Topology } from '../../topology/topology.ts';
import { writeFamilyHeader } from '../../wire/messages.ts';
import { COMPACTION_READY } from './messages.ts';

/**
 * How long a member must have been ready in one epoch before it says so, in ms. The pause keeps the compaction out of a rolling
 * restart, and out of a series of membership changes.
 */
export const QUIET_MS = 30_000;
/** The quiet period after a cancelled compaction, in ms. A shorter one would undo the operator's decision at once. */
export const QUIET_AFTER_CANCEL_MS = 3_600_000;
const checkEveryMs = 1000;
/** How long a READY counts, in ms. It outlasts one lost message. */
const readyForMs = 2500;
/** A disk must have room for this multiple of the arriving rows, since the engine writes them again when it compacts its tables. */
const diskHeadroom = 2;

/** What this node knows in one steady epoch with a scattered table. */
interface Round {
  /** The number of partitions that this node would receive. Computed on first use, because placement is expensive. */
  gainedCount?: number;
  /** The monotonic time since which this node has had no obstacle. */
  readySince: number;
  /** The monotonic time of each peer's latest READY. Only the first member receives them. */
  readonly readyAt: WeakMap<Link, number>;
}

export class RingCompaction {
  /** See `NodeApi.migrationNote`. */
  note: string | undefined = undefined;
  readonly #context: MigrationContext;
  readonly #node: NodeApi;
  readonly #diskFreeBytes: () => number;
  #topology: Topology | undefined = undefined;
  /** Undefined unless `#topology` needs the compaction. */
  #round: Round | undefined = undefined;
  /** Monotonic time of the next check; Infinity while a request is in progress. */
  #checkAt = 0;

  constructor(context: MigrationContext, node: NodeApi, diskFreeBytes: () => number = () => Infinity) {
    this.#context = context;
    this.#node = node;
    this.#diskFreeBytes = diskFreeBytes;
  }

  tick(now: number): void {
    const { topology, self, links } = this.#context;
    if (topology !== this.#topology) this.#enter(topology, now);
    const round = this.#round;
    if (round === undefined || now < this.#checkAt) return;
    this.#checkAt = now + checkEveryMs;
    const obstacle = this.#obstacle(round);
    if (obstacle !== undefined) round.readySince = now;
    const wasCancelled = topology.change?.kind === 'rebalance' && topology.change.isCancelled === true;
    const isQuiet = now - round.readySince >= (wasCancelled ? QUIET_AFTER_CANCEL_MS : QUIET_MS);
    const first = topology.members[0]!.id;
    if (!isQuiet) {
      this.#waitFor(
        obstacle ??
          (wasCancelled
            ? 'an hour has passed since it was cancelled'
            : 'the cluster has been stable for 30 s'),
      );
    } else if (first !== self) {
      this.note = undefined;
      const writer = links.writerTo(first);
      if (writer === undefined) return;
      writeFamilyHeader(writer, COMPACTION_READY, 0);
      writer.u32(topology.epoch);
    } else {
      const unready = [...links.all()].filter(
        (link) => now - (round.readyAt.get(link) ?? -Infinity) > readyForMs,
      );
      if (unready.length === 0) this.#request();
      else
        this.#waitFor(
          'all members are ready',
          unready.map(({ member }) => member.id),
        );
    }
  }

  onReady(link: Link, epoch: number): void {
    if (epoch === this.#topology?.epoch) this.#round?.readyAt.set(link, this.#context.now());
  }

  /** Call it when a peer has restarted: its READY described the previous process. */
  forget(link: Link): void {
    this.#round?.readyAt.delete(link);
  }

  #enter(topology: Topology, now: number): void {
    const { phase, read, change } = topology;
    const hasRebalanced = phase === 'steady' && change?.kind === 'rebalance' && change.isCancelled !== true;
    const before = this.#topology;
    if (hasRebalanced && before?.phase === 'switch' && !isCompact(before.old!))
      this.#context.log.write('info', 'ring-compacted', { epoch: topology.epoch });
    // A finished rebalance is never repeated. If placement ever failed to yield a compact table, the cluster would move data forever.
    const isNeeded = phase === 'steady' && !hasRebalanced && !isCompact(read);
    this.#topology = topology;
    this.#round = isNeeded ? { readySince: now, readyAt: new WeakMap() } : undefined;
    this.note = undefined;
  }

  /** Returns the condition that this node waits for, or undefined if it has no objection. */
  #obstacle(round: Round): string | undefined {
    const { topology, self } = this.#context;
    const node = this.#node;
    if (node.cluster.id === undefined) return 'all members are upgraded';
    const members = node.members();
    if (!members.every(({ live }) => live)) return 'all members are up';
    // The driver first replaces the replicas of members that were lost.
    if (topology.departedReplicas.length > 0 || members.some(({ rebuildingSince }) => rebuildingSince > 0))
      return 'all replicas are rebuilt';
    if (node.groupsCatchingUp > 0) return `${self} has caught up`;
    // A member keeps its former partitions until the change has ended, so only those that it gains count.
    round.gainedCount ??= gainedCountOf(topology, self);
    const share = round.gainedCount / Math.max(1, topology.read.sharesOf(self).replicas);
    const { storage, dataBytes } = node.stats();
    // The processes of a machine share its disk. If it has room for that many times the need of each, it has room for their sum.
    const processCount = membersNamed(topology.members, machineOf(self)).length;
    const bytesNeeded = processCount * diskHeadroom * share * (storage.files?.bytesLive ?? 0);
    if (storage.full === true || this.#diskFreeBytes() < bytesNeeded)
      return `the disk of ${self} has room for ${Math.ceil(100 * diskHeadroom * share)} % more data`;
    // The arriving rows count towards the size limit. Beyond it, the node would evict keys or refuse writes.
    const { bytesMax } = node.sizeLimit;
    if (bytesMax > 0 && share > 0 && dataBytes * (1 + share) > bytesMax)
      return `maxmemory leaves ${self} room for ${Math.ceil(100 * share)} % more data`;
    return undefined;
  }

  #waitFor(condition: string, members: readonly NodeId[] = []): void {
    const names = members.length === 0 ? '' : ` (it waits for ${members.join(', ')})`;
    const note = `The ring has many replica sets, so few requests are batched. The cluster compacts it by itself once ${condition}${names}.`;
    if (note !== this.note)
      this.#context.log.write('info', 'ring-compaction-waiting', { until: condition + names });
    this.note = note;
  }

  /** If an operator's change is chosen first, the request fails, and that change begins a new round. */
  #request(): void {
    const { log, now } = this.#context;
    this.#checkAt = Number.POSITIVE_INFINITY;
    this.#node.changeTopology({ kind: 'rebalance' }, (error, topology) => {
      this.#checkAt = now() + (error === undefined ? 0 : QUIET_MS);
      if (error === undefined) log.write('info', 'ring-compaction-began', { epoch: topology?.epoch });
      else log.write('info', 'ring-compaction-postponed', { reason: error.message });
    });
  }
}

/** Counts the partitions of which a member becomes a replica in the compact table. */
function gainedCountOf({ read, members }: Topology, id: NodeId): number {
  const next = place(read, members, { style: 'compact' });
  const isGained = (partition: number): boolean =>
    next.preferenceListOfPartition(partition).includes(id) &&
    !read.preferenceListOfPartition(partition).includes(id);
  return [...read.owners.keys()].filter(isGained).length;
}
