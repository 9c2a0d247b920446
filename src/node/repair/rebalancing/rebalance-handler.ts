/**
 * The rebalancing handler. It reports this node's progress in a topology change, decides when the node has
 * settled the epoch, and drives the removal of orphaned rows (`orphaned-rows.ts`). The rebuild
 * (`src/node/repair/recovery/rebuild.ts`) copies the partitions that this node gains.
 */

import type { Storage } from '../../../ports/storage.ts';
import type { NodeId } from '../../../ports/transport.ts';
import { isReturningFromSwitch } from '../../../topology/changes.ts';
import type { RebalanceStats } from '../../api/rebalance-stats.ts';
import type { NodeListener } from '../../cluster/peers/handler.ts';
import { knowsEpoch } from '../../cluster/topology/known-epoch.ts';
import type { OrphanMarks } from '../anti-entropy/orphan-marks.ts';
import type { Rebuild } from '../recovery/rebuild.ts';
import type { RebalancingContext } from './dependencies.ts';
import { OrphanedRows, type OrphanReceivers } from './orphaned-rows.ts';

/** Sampling interval for the transfer rate, in milliseconds. */
const rateEveryMs = 1000;

/** The handler's dependencies. */
export interface RebalanceDependencies {
  readonly rebuild: Rebuild;
  /** Anti-entropy. */
  readonly repair: OrphanReceivers & { readonly open: boolean };
  /** Tracks the partitions that may hold orphaned rows. */
  readonly orphans: OrphanMarks;
  /** Returns `Collections.isHandedOver` of all lanes. */
  readonly areIndexesHandedOver: () => boolean;
}

export class RebalanceHandler implements NodeListener {
  readonly #context: RebalancingContext;
  readonly #deps: RebalanceDependencies;
  readonly #orphans: OrphanedRows;
  /** The transfer counters when the current epoch was installed. */
  #rowsBefore = 0;
  #bytesBefore = 0;
  #rate = 0;
  #rateAt = 0;
  #rateBytes = 0;

  constructor(context: RebalancingContext, storage: Storage, deps: RebalanceDependencies) {
    this.#context = context;
    this.#deps = deps;
    this.#orphans = new OrphanedRows(context, storage, deps.orphans, deps.repair);
    context.collections.isBeingCopied = (slot) =>
      deps.rebuild.moves.has(context.topology.read.partitionOfSlot(slot));
  }

  topologyChanged(): void {
    const { rebuild } = this.#deps;
    this.#rowsBefore = rebuild.rowsMoved;
    this.#bytesBefore = rebuild.bytesMoved;
    this.#orphans.topologyChanged();
  }

  /** True if this node has durably completed its part of the current epoch. */
  get isSettled(): boolean {
    const { topology, self, hints, links, identity } = this.#context;
    if (!topology.has(self) || topology.phase === 'steady') return true;
    if (topology.phase === 'copy')
      return (
        isReturningFromSwitch(topology) ||
        (this.#deps.rebuild.moves.size === 0 && this.#deps.areIndexesHandedOver())
      );
    // A joining node must finish its disk check before it acknowledges anything. Otherwise a member that
    // restarts could answer later with a record of this very run, which would look like a disk loss.
    if (topology.phase === 'enrol')
      return topology.joiningNodes.every(({ id }) =>
        id === self ? identity.haveAllPeersReported : links.isLive(id),
      );
    return topology.read.has(self) || hints.isEmpty;
  }

  get isQuiet(): boolean {
    return this.#deps.rebuild.isQuiet && this.#orphans.isQuiet;
  }

  tick(now: number): void {
    this.#measure(now);
    if (this.#deps.repair.open) this.#orphans.tick(now);
  }

  #measure(now: number): void {
    const elapsedMs = now - this.#rateAt;
    if (elapsedMs < rateEveryMs) return;
    const { bytesMoved } = this.#deps.rebuild;
    const rate = ((bytesMoved - this.#rateBytes) * 1000) / elapsedMs;
    this.#rate = this.#rateAt === 0 ? 0 : (this.#rate + rate) / 2;
    this.#rateAt = now;
    this.#rateBytes = bytesMoved;
  }

  stats(): RebalanceStats {
    const { moves, movesPlanned, rowsMoved, bytesMoved } = this.#deps.rebuild;
    const toFetch = [...moves.values()].filter(({ isFetched }) => !isFetched).length;
    const fetched = movesPlanned - toFetch;
    const bytes = bytesMoved - this.#bytesBefore;
    return {
      epoch: this.#context.topology.epoch,
      partitions: movesPlanned,
      partitionsDone: movesPlanned - moves.size,
      rows: rowsMoved - this.#rowsBefore,
      bytes,
      bytesLeft: fetched === 0 ? 0 : Math.round((bytes / fetched) * toFetch),
      bytesPerSecond: moves.size > 0 ? Math.round(this.#rate) : 0,
      bytesPerSecondMax: this.#context.limits.moveBytesPerSecond,
      waitsFor: this.#waitsFor(),
      strays: this.#orphans.count,
      rowsTotal: rowsMoved,
      bytesTotal: bytesMoved,
      partitionsCleaned: this.#orphans.cleaned,
    };
  }

  /** Returns the unreachable members that block the change on this node. */
  #waitsFor(): NodeId[] {
    const { topology, links, self } = this.#context;
    if (topology.phase === 'steady' || !topology.has(self)) return [];
    const needed = new Set<NodeId>();
    for (const { owners } of this.#deps.rebuild.moves.values()) for (const id of owners) needed.add(id);
    for (const { id } of topology.members) if (!knowsEpoch(this.#context, id)) needed.add(id);
    return [...needed].filter((id) => !links.isLive(id)).sort();
  }
}
