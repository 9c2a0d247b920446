/**
 * The move handler: says when this node has done its part of the change under way, and how far it is; and sees that
 * nothing is left here of what belongs to others (`orphaned-rows.ts`). What this node gains is brought here by the
 * rebuild (`src/node/recovery/rebuild.ts`).
 */

import { CodedError } from '../../base/errors.ts';
import type { Storage } from '../../ports/storage.ts';
import type { NodeId } from '../../ports/transport.ts';
import type { MoveFigures } from '../api/move-figures.ts';
import type { FamilyHandler } from '../peers/handler.ts';
import type { Rebuild } from '../recovery/rebuild.ts';
import type { OrphanMarks } from '../repair/orphan-marks.ts';
import type { NodeContext } from '../shared/context.ts';
import { knowsEpoch } from '../shared/known-epoch.ts';
import { OrphanedRows, type OrphanNeighbours } from './orphaned-rows.ts';

/** The rate is told over about so long, milliseconds. */
const rateEveryMs = 1000;

/** What the handler needs of its neighbours. */
export interface MoveNeighbours {
  readonly rebuild: Rebuild;
  /** Anti-entropy. */
  readonly repair: OrphanNeighbours & { readonly open: boolean };
  /** Notes which partitions hold rows of others. */
  readonly orphans: OrphanMarks;
}

export class MoveHandler implements FamilyHandler {
  readonly family: number = 9;
  readonly #context: NodeContext;
  readonly #neighbours: MoveNeighbours;
  readonly #orphans: OrphanedRows;
  /** What had moved here when the epoch came into force. */
  #rowsBefore = 0;
  #bytesBefore = 0;
  #rate = 0;
  #rateAt = 0;
  #rateBytes = 0;

  constructor(context: NodeContext, storage: Storage, neighbours: MoveNeighbours) {
    this.#context = context;
    this.#neighbours = neighbours;
    this.#orphans = new OrphanedRows(context, storage, neighbours.orphans, neighbours.repair);
  }

  topologyChanged(): void {
    const { rebuild } = this.#neighbours;
    this.#rowsBefore = rebuild.rowsMoved;
    this.#bytesBefore = rebuild.bytesMoved;
    this.#orphans.topologyChanged();
  }

  /** Whether this node has done, durably, all that the epoch in force asks of it. */
  get isSettled(): boolean {
    const { topology, self, hints, links, identity } = this.#context;
    if (!topology.has(self) || topology.phase === 'steady') return true;
    if (topology.phase === 'copy') return this.#neighbours.rebuild.moves.size === 0;
    // Before a newcomer acknowledges anything everybody has told it that it is new: else whoever is started again might
    // tell it later what it remembers of this very run, and the disk be taken for lost.
    if (topology.phase === 'enrol')
      return topology.newcomers.every(({ id }) => (id === self ? identity.isAllTold : links.isLive(id)));
    return topology.read.has(self) || hints.isEmpty;
  }

  get isQuiet(): boolean {
    return this.#neighbours.rebuild.isQuiet && this.#orphans.isQuiet;
  }

  tick(now: number): void {
    this.#measure(now);
    if (this.#neighbours.repair.open) this.#orphans.tick(now);
  }

  #measure(now: number): void {
    const passedMs = now - this.#rateAt;
    if (passedMs < rateEveryMs) return;
    const { bytesMoved } = this.#neighbours.rebuild;
    const rate = ((bytesMoved - this.#rateBytes) * 1000) / passedMs;
    this.#rate = this.#rateAt === 0 ? 0 : (this.#rate + rate) / 2;
    this.#rateAt = now;
    this.#rateBytes = bytesMoved;
  }

  figures(): MoveFigures {
    const { moves, movesListed, rowsMoved, bytesMoved } = this.#neighbours.rebuild;
    const toFetch = [...moves.values()].filter(({ isFetched }) => !isFetched).length;
    const fetched = movesListed - toFetch;
    const bytes = bytesMoved - this.#bytesBefore;
    return {
      epoch: this.#context.topology.epoch,
      partitions: movesListed,
      partitionsDone: movesListed - moves.size,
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

  /** Members that cannot be reached and without whom the change does not go on here. */
  #waitsFor(): NodeId[] {
    const { topology, links, self } = this.#context;
    if (topology.phase === 'steady' || !topology.has(self)) return [];
    const needed = new Set<NodeId>();
    for (const { owners } of this.#neighbours.rebuild.moves.values()) for (const id of owners) needed.add(id);
    for (const { id } of topology.members) if (!knowsEpoch(this.#context, id)) needed.add(id);
    return [...needed].filter((id) => !links.isLive(id)).sort();
  }

  message(): void {
    throw new CodedError('protocol', 'none', 'message of a family that has none');
  }
}
