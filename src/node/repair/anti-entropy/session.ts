/**
 * The initiator of an anti-entropy session: compares some partitions with one peer, from Merkle roots down to
 * rows.
 *
 * Pending work is queued by level: roots, tree nodes, buckets and rows. Each step takes the deepest pending
 * work, sends one request, and processes the reply. This keeps the queues short, and rows exchanged early are
 * not lost if the connection breaks later.
 *
 * An *approximate* session compares many partitions with short hashes. A collision hides a difference until the
 * next session, which uses another salt. An *exact* session compares one partition with full hashes and
 * reconciles the horizons: the replica that is behind deletes the rows that the other has collected, and
 * adopts the higher horizon if no difference remains.
 */

import type { ByteReader, ByteWriter } from '../../../base/bytes.ts';
import { CodedError } from '../../../base/errors.ts';
import { foldTime } from '../../../merkle/row-hash.ts';
import {
  REPAIR_NODES,
  REPAIR_ROOTS,
  type RepairHeader,
  readBits,
  writeAscending,
} from '../../../wire/repair-messages.ts';
import {
  type Baseline,
  malformed,
  NODES_MAX,
  ROOTS_MAX,
  readBaseline,
  readHash,
  writeBaseline,
  writeCount,
  writeHash,
  writeNodeHash,
  writeTreeNode,
} from './codec.ts';
import { Exchange } from './exchange.ts';
import type { PartitionOutcome, RepairSessionOptions } from './outcome.ts';
import type { LocalRows, ScanOptions } from './ports.ts';
import {
  childCount,
  childOf,
  nodeFirst,
  nodeLevel,
  partitionOfLeaf,
  partitionRoot,
  rootHashOf,
  ShortHasher,
  slotsOfNodes,
  type TreeNode,
} from './tree.ts';

/** How long roots are requested again while the peer is still hashing, in milliseconds. */
const rootsWithinMs = 600_000;
/** Differing tree nodes recorded per level. */
const descentWidthMax = 16;
export type SessionDone = (error: CodedError | undefined, outcomes: readonly PartitionOutcome[]) => void;

export class RepairSession {
  readonly options: RepairSessionOptions;
  readonly #local: LocalRows;
  readonly #short: ShortHasher;
  readonly #startedAt: number;
  /** Only leaves computed since this time are used. */
  #since = 0;
  readonly #outcomes: Map<number, PartitionOutcome> = new Map();
  readonly #exchange: Exchange;
  readonly #done: SessionDone;
  #roots: number[];
  #nodes: number[] = [];
  #tokenOurs = 0;
  /** The responder's baseline since hashing began; see `Baseline`. */
  #baseline: Baseline | undefined = undefined;
  /**
   * A bulk copy was started, which happens at most once; and the comparison must restart when it completes.
   */
  #isBulkDone = false;
  #isRestartDue = false;
  #isReconciling = false;
  #finished = false;

  constructor(options: RepairSessionOptions, done: SessionDone) {
    this.options = options;
    this.#local = options.local;
    this.#short = new ShortHasher(options.exact, options.salt);
    this.#startedAt = options.local.now();
    this.#roots = [...options.partitions];
    this.#done = done;
    for (const partition of options.partitions) this.#outcomes.set(partition, this.#emptyOutcome(partition));
    this.#exchange = new Exchange({
      session: options,
      short: this.#short,
      head: () => this.#head(),
      need: () => this.#scanOptions(),
      outcomeOf: (leaf) => this.#outcomes.get(partitionOfLeaf(leaf, this.#local.partitionCount))!,
      next: (error) => this.#next(error),
    });
  }

  #emptyOutcome(partition: number): PartitionOutcome {
    return {
      partition,
      compared: false,
      equal: false,
      isCaughtUp: false,
      horizonOurs: this.#local.horizonOf(partition),
      horizonTheirs: 0,
      differing: 0,
      unresolved: 0,
      damaged: 0,
      oldestDifferenceTime: Number.POSITIVE_INFINITY,
      oldestChangeTime: Number.POSITIVE_INFINITY,
      oldestLackingTime: Number.POSITIVE_INFINITY,
      rowsSent: 0,
      rowsTaken: 0,
      rowsDropped: 0,
      rowBytesSent: 0,
      rowBytesTaken: 0,
      settled: false,
    };
  }

  start(): void {
    this.#restartHashing();
  }

  /** Starts or restarts the comparison, discarding hashes computed before now. */
  #restartHashing(): void {
    const { exact, partitions, peer } = this.options;
    this.#since = this.#local.now();
    if (!exact) {
      this.#next(undefined);
      return;
    }
    // Read the token before hashing, since rows that a third member delivers meanwhile may be missing from
    // the hashes. Earlier rows are in storage once the write batches complete.
    this.#tokenOurs = this.#local.token(partitions[0]!, peer);
    this.#baseline = undefined;
    this.#local.refresh([], this.#scanOptions(), () => {
      this.#since = this.#local.now();
      this.#next(undefined);
    });
  }

  /** Aborts the session, because the peer is unavailable or the node is stopping. */
  abandon(error: CodedError): void {
    this.#finish(error);
  }

  #head(): RepairHeader {
    const { exact, urgent, rescan, salt } = this.options;
    return { exact, urgent, rescan, salt, ageMs: this.#local.now() - this.#since };
  }

  #scanOptions(): ScanOptions {
    const { exact, urgent, rescan, scanTimeoutMs } = this.options;
    const until = this.#local.now() + scanTimeoutMs;
    return { since: this.#since, rescan, readsFullRows: exact || rescan, urgent, until };
  }

  #next(error: CodedError | undefined): void {
    if (this.#finished) return;
    if (error !== undefined) this.#finish(error);
    else if (this.#exchange.hasRows) this.#exchange.rowsStep();
    else if (this.#isRestartDue) {
      this.#isRestartDue = false;
      this.#restartHashing();
    } else if (this.#nodes.length > 0) this.#sendNodes();
    else if (this.#exchange.hasBuckets) this.#exchange.bucketsStep();
    else if (this.#roots.length > 0) this.#sendRoots();
    else if (!this.options.exact) this.#reportCaughtUp();
    else if (!this.#isReconciling) this.#reconcileHorizons();
    else this.#finish(undefined);
  }

  /** Ends an approximate session. The peer has seen only that the roots differ, so it is told the result. */
  #reportCaughtUp(): void {
    const caughtUp = [...this.#outcomes.values()].filter(
      ({ partition, equal, unresolved, damaged, rowsDropped, oldestChangeTime }) =>
        !equal &&
        unresolved + damaged + rowsDropped === 0 &&
        oldestChangeTime > (this.options.repairedUpTo?.(partition) ?? Number.POSITIVE_INFINITY),
    );
    if (caughtUp.length === 0) {
      this.#finish(undefined);
      return;
    }
    const partitions = caughtUp.map(({ partition }) => partition);
    this.#exchange.reportCaughtUp(partitions, () => {
      for (const outcome of caughtUp) outcome.isCaughtUp = true;
      this.#finish(undefined);
    });
  }

  #finish(error: CodedError | undefined): void {
    if (this.#finished) return;
    this.#finished = true;
    this.#done(error, [...this.#outcomes.values()]);
  }

  /** Calls the peer. A failed call ends the session. */
  #call(type: number, write: (writer: ByteWriter) => void, read: (reader: ByteReader) => void): void {
    this.options.call(type, this.#head(), write, (error, reader) => {
      if (this.#finished) return;
      if (error !== undefined || reader === undefined) this.#finish(error ?? malformed('no body'));
      else read(reader);
    });
  }

  #sendRoots(): void {
    const local = this.#local;
    const requested = this.#roots.slice(0, ROOTS_MAX);
    if (local.now() - this.#startedAt > rootsWithinMs) {
      this.#finish(new CodedError('deadline-exceeded', 'none', 'the peer did not hash its rows in time'));
      return;
    }
    const slots = slotsOfNodes(requested.map((partition) => partitionRoot(partition, local.partitionCount)));
    // The peer is not waiting yet, so hashing may take long.
    const scan = { ...this.#scanOptions(), until: local.now() + rootsWithinMs };
    local.refresh(slots, scan, (failure) => {
      if (failure !== undefined) {
        this.#finish(failure);
        return;
      }
      this.#call(
        REPAIR_ROOTS,
        (writer) => {
          if (this.options.exact) {
            writer.u8(this.#baseline === undefined ? 0 : 1);
            if (this.#baseline !== undefined) writeBaseline(writer, this.#baseline);
          }
          writeCount(writer, requested.length);
          let before = -1;
          for (const partition of requested) {
            writeAscending(writer, partition, before);
            before = partition;
            this.#writeRoot(writer, partition);
          }
        },
        (reader) => this.#onRootsReply(requested, reader),
      );
    });
  }

  #writeRoot(writer: ByteWriter, partition: number): void {
    const root = rootHashOf(this.#local, partition);
    const horizon = this.#local.horizonOf(partition);
    this.#outcomes.get(partition)!.horizonOurs = horizon;
    if (this.options.exact) {
      writeHash(writer, root);
      writer.u48(horizon);
    } else {
      const [a, b] = foldTime(root.a, root.b, horizon);
      writeHash(writer, { a, b });
    }
  }

  #onRootsReply(requested: readonly number[], reader: ByteReader): void {
    const done = reader.u16();
    if (done > requested.length) throw malformed('more roots than were requested');
    const differs = readBits(reader, done);
    if (this.options.exact) this.#baseline = readBaseline(reader);
    let mustRestart = false;
    this.#roots = this.#roots.slice(done);
    // A bulk copy need not wait for a slow hash, which is repeated after the copy anyway.
    if (done === 0) this.#beginBulk(requested[0]!);
    for (let i = 0; i < done; i++) {
      const partition = requested[i]!;
      const outcome = this.#outcomes.get(partition)!;
      outcome.compared = true;
      if (!differs[i]) {
        outcome.equal = true;
        outcome.horizonTheirs = outcome.horizonOurs;
        continue;
      }
      outcome.horizonTheirs = reader.u48();
      let sameRows = false;
      if (this.options.exact) {
        const theirs = readHash(reader);
        if (
          outcome.horizonTheirs > outcome.horizonOurs &&
          this.#local.raiseFence(partition, outcome.horizonTheirs)
        ) {
          // A late write may have arrived since hashing, so hash again behind the raised fence.
          this.#roots.push(partition);
          mustRestart = true;
          continue;
        }
        const own = rootHashOf(this.#local, partition);
        sameRows = own.a === theirs.a && own.b === theirs.b;
      } else if (outcome.horizonTheirs !== outcome.horizonOurs) {
        // A separate exact session reconciles the horizons.
        outcome.unresolved++;
        continue;
      }
      if (!sameRows && !this.#beginBulk(partition)) {
        this.#nodes.push(partitionRoot(partition, this.#local.partitionCount));
      }
    }
    if (mustRestart) this.#restartHashing();
    else this.#next(undefined);
  }

  /**
   * Starts a bulk copy if this node holds nothing of the partition. The comparison afterwards finds any
   * remaining differences.
   */
  #beginBulk(partition: number): boolean {
    const own = rootHashOf(this.#local, partition);
    if (this.options.moves !== true || this.#isBulkDone || own.a !== 0 || own.b !== 0) return false;
    this.#isBulkDone = true;
    this.#isRestartDue = true;
    this.#roots = [partition];
    this.#exchange.startBulkCopy(partition);
    return true;
  }

  #sendNodes(): void {
    const nodes = this.#nodes.splice(0, NODES_MAX);
    this.#local.refresh(slotsOfNodes(nodes), this.#scanOptions(), (failure) => {
      if (failure !== undefined) {
        this.#finish(failure);
        return;
      }
      this.#call(
        REPAIR_NODES,
        (writer) => {
          writer.u16(nodes.length);
          for (const node of nodes) {
            writeTreeNode(writer, node);
            for (let i = 0; i < childCount(node); i++) {
              const child = childOf(node, i);
              writeNodeHash(writer, this.#short, this.#local.sum(nodeFirst(child), 2 ** nodeLevel(child)));
            }
          }
        },
        (reader) => this.#onNodesReply(nodes, reader),
      );
    });
  }

  /** If all children of a node match, a write in flight has arrived, or short hashes collide. The recheck shows which. */
  #onNodesReply(nodes: readonly number[], reader: ByteReader): void {
    const children = nodes.reduce((sum, node) => sum + childCount(node), 0);
    const differs = readBits(reader, children);
    let at = 0;
    for (const node of nodes) {
      for (let i = 0; i < childCount(node); i++) {
        if (!differs[at++]) continue;
        const child = childOf(node, i);
        this.#recordDescent(child);
        if (nodeLevel(child) === 0) this.#exchange.addBucket(nodeFirst(child));
        else this.#nodes.push(child);
      }
    }
    this.#next(undefined);
  }

  /** Records a differing tree node, for display. */
  #recordDescent(node: TreeNode): void {
    const outcome = this.#outcomes.get(partitionOfLeaf(nodeFirst(node), this.#local.partitionCount))!;
    const level = nodeLevel(node);
    outcome.descent ??= [];
    outcome.descent[level] ??= [];
    const recorded = outcome.descent[level];
    if (recorded.length < descentWidthMax) recorded.push(nodeFirst(node));
  }

  /** Raises the lower horizon to the higher one, now that the whole partition has been compared. */
  #reconcileHorizons(): void {
    this.#isReconciling = true;
    const [outcome] = this.#outcomes.values();
    const { peer } = this.options;
    const local = this.#local;
    const isAgreed = outcome === undefined || outcome.horizonOurs === outcome.horizonTheirs;
    // A damaged row was skipped, so the replica that is behind may still lack it. If it adopted the horizon, it would take the
    // row for deleted when another replica sends it.
    if (isAgreed || outcome.unresolved + outcome.damaged > 0 || this.options.isPushOnly === true) {
      this.#finish(undefined);
      return;
    }
    const { partition, horizonOurs, horizonTheirs } = outcome;
    if (horizonOurs > horizonTheirs) {
      this.#exchange.settle(partition, horizonOurs, this.#baseline?.token ?? 0, (settled) => {
        outcome.settled = settled;
        if (!settled) outcome.unresolved++;
        this.#finish(undefined);
      });
    } else if (local.token(partition, peer) !== this.#tokenOurs) {
      // A third node delivered rows during this session, which the comparison may have missed. The peer may have
      // deleted such a row and collected its tombstone. If this node adopted the peer's horizon now, it would keep the
      // deleted row.
      outcome.unresolved++;
      this.#finish(undefined);
    } else {
      local.raiseHorizon(partition, horizonTheirs, (error) => {
        outcome.settled = error === undefined;
        this.#finish(error);
      });
    }
  }
}
