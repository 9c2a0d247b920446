/**
 * Completes a cached large collection, so that it contains every part that its head row covers. The local
 * parts are applied first. If some are missing, the other replicas list the timestamps of their parts, and
 * each part that differs is read from a quorum.
 */

import type { ByteString } from '../../base/bytes.ts';
import { CodedError, type ErrorCode } from '../../base/errors.ts';
import { OwnerBits } from '../../coordinator/owner-bits.ts';
import { isLinearizable, quorumOf } from '../../coordinator/policy.ts';
import type { NodeId } from '../../ports/transport.ts';
import { rowKeySlot } from '../../rows/key.ts';
import { compareRowStamp, type Row, type Stamp } from '../../rows/row.ts';
import { writeList } from '../../wire/part-messages.ts';
import type { Collections, Head, PartReader, Pending } from '../shared/collections.ts';
import { deadlineError, type NodeContext, quorumError } from '../shared/context.ts';
import { Flight } from '../shared/in-flight-requests.ts';
import { ServedByOther } from '../shared/served-by-other.ts';
import type { Kept } from './collection-cache.ts';

/** Limits on concurrent part reads: an absolute number, and a share of `limits.requestsMax`. */
const readingMax = 64;
const readingShare = 1 / 16;

/** The subset of `open-collections.ts` that this file needs. */
interface KeptCollections {
  open: Collections['open'];
  follow(kept: Kept, head: Head, pending: Pending | undefined): boolean;
  complete(kept: Kept, head: Head): void;
  rowOf(kept: Kept, element: ByteString): Row | undefined;
}

export class PartsFlight extends Flight {
  readonly #context: NodeContext;
  readonly #collections: KeptCollections;
  readonly #kept: Kept;
  readonly #head: Head;
  readonly #pending: Pending | undefined;
  readonly #reader: PartReader;
  readonly #done: (error: CodedError | undefined) => void;
  #isOver = false;
  /**
   * The replicas that have listed their parts, including this node. `#outstanding` counts the lists still
   * expected from each.
   */
  #told: OwnerBits;
  #asked: Map<NodeId, number> = new Map();
  /** Parts whose version on another replica differs from the local one. */
  readonly #differing: Set<ByteString> = new Set();

  constructor(
    context: NodeContext,
    collections: KeptCollections,
    kept: Kept,
    head: Head,
    pending: Pending | undefined,
    reader: PartReader,
    done: (error: CodedError | undefined) => void,
  ) {
    super(reader.deadline);
    this.#context = context;
    this.#collections = collections;
    this.#kept = kept;
    this.#head = head;
    this.#pending = pending;
    this.#reader = reader;
    this.#done = done;
    this.#told = new OwnerBits(context.plans.of(rowKeySlot(head.rowKey)));
  }

  start(): void {
    this.#context.flights.add(this);
    if (this.#kept.waiting === undefined) this.#look();
    else this.#wait();
  }

  #wait(): void {
    const { policy } = this.#reader;
    this.#kept.waiting!.push((error) => {
      // A leader does not hand its slot over just because a collection is still loading.
      if (error instanceof ServedByOther && isLinearizable(policy, this.#context.n)) this.#wait();
      else if (error !== undefined) this.#finish(error);
      else this.#look();
    });
  }

  #look(): void {
    if (this.#isOver) return;
    const { damaged } = this.#kept;
    let isSame = true;
    try {
      isSame = this.#collections.follow(this.#kept, this.#head, this.#pending);
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      if (damaged.size === 0) {
        this.#finish(error);
        return;
      }
    }
    // Corrupt parts were found, just now or by an earlier command.
    if (isSame && damaged.size > 0) {
      const elements = [...damaged];
      damaged.clear();
      this.#read(elements, () => this.#look());
      return;
    }
    if (!isSame) {
      // The collection was written while it was being checked.
      this.#isOver = true;
      this.#context.flights.remove(this);
      this.#collections.open(this.#head, this.#pending, this.#reader, this.#done);
    } else if (this.#kept.stamp !== undefined) this.#finish(undefined);
    else this.#ask();
  }

  #ask(): void {
    const { links, plans, readiness, self } = this.#context;
    const slot = rowKeySlot(this.#head.rowKey);
    const plan = plans.of(slot);
    const isStrict = isLinearizable(this.#reader.policy, this.#context.n);
    this.#told = new OwnerBits(plan);
    this.#asked = new Map();
    if (readiness.mayAnswer(slot, isStrict)) this.#told.add(self);
    const { series } = this.#kept.collection;
    for (const peer of this.#needsOthers ? plan.targets : []) {
      const writer = peer !== self && links.isLive(peer) ? links.writerTo(peer) : undefined;
      if (writer === undefined) continue;
      this.#asked.set(peer, series.length);
      for (const one of series) writeList(writer, this.id, isStrict, this.#head.rowKey + one);
    }
    this.#check();
  }

  get #needed(): number {
    const { n } = this.#context;
    const { policy } = this.#reader;
    // Linearizable keys need a majority, even if R is smaller.
    return Math.max(quorumOf(policy.r, n), isLinearizable(policy, n) ? Math.floor(n / 2) + 1 : 1);
  }

  get #needsOthers(): boolean {
    return this.#told.least < this.#needed;
  }

  listedBy(peer: NodeId, parts: ReadonlyMap<ByteString, Stamp>): void {
    const left = this.#asked.get(peer);
    if (left === undefined || this.#isOver) return;
    for (const [element, stamp] of parts) {
      if (this.#differing.has(element)) continue;
      let row: Row | undefined;
      try {
        row = this.#collections.rowOf(this.#kept, element);
      } catch {
        // The local row is corrupt, so fetch it from the other replicas.
      }
      if (row === undefined || compareRowStamp(row, stamp) !== 0) this.#differing.add(element);
    }
    if (left > 1) this.#asked.set(peer, left - 1);
    else {
      this.#asked.delete(peer);
      this.#told.add(peer);
    }
    this.#check();
  }

  override refusedBy(peer: NodeId, _code: ErrorCode): void {
    this.peerLost(peer);
  }

  override peerLost(peer: NodeId): void {
    if (this.#asked.delete(peer)) this.#check();
  }

  override topologyChanged(): void {
    if (this.#isOver || this.#kept.waiting !== undefined) return;
    this.#context.flights.renumber(this);
    this.#ask();
  }

  #check(): void {
    if (this.#isOver || this.#asked.size > 0) return;
    const have = this.#told.least;
    if (have < this.#needed) this.#finish(quorumError(this.#context, 'read', have, this.#needed, 'fail'));
    else {
      const elements = [...this.#differing];
      this.#differing.clear();
      this.#read(elements, () => {
        // The fetched parts are applied when the batch next opens the collection.
        this.#collections.complete(this.#kept, this.#head);
        this.#finish(undefined);
      });
    }
  }

  #read(left: ByteString[], done: () => void): void {
    let reading = 0;
    const { requestsMax } = this.#context.limits;
    const atOnce = Math.max(1, Math.min(readingMax, requestsMax * readingShare));
    const next = (): void => {
      while (left.length > 0 && reading < atOnce && !this.#isOver) {
        const element = left.pop()!;
        reading++;
        this.#reader.read(this.#head.rowKey + element, (error, row) => {
          reading--;
          if (error !== undefined) this.#finish(error);
          else this.#kept.fetched.set(element, row);
          this.#kept.changed.add(element);
          next();
        });
      }
      if (left.length === 0 && reading === 0 && !this.#isOver) done();
    };
    next();
  }

  override expire(): void {
    this.#finish(deadlineError(this.#context, 'load of a large collection', 'fail'));
  }

  #finish(error: CodedError | undefined): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.#context.flights.remove(this);
    this.#done(error);
  }
}
