/**
 * Builds the row for a write under the `siblings` policy or a change of a collection, and chooses the actor
 * that writes it.
 *
 * A version vector entry means "all writes of this actor up to this one", so an actor must know all its
 * earlier writes of a key. Four kinds of actor maintain that:
 *
 * - A replica normally uses the node's own actor. Its writes are durable locally before any other node sees
 *   them (`src/node/requests/quorum/quorum-write.ts`), and it takes a new actor after data loss.
 * - A replica uses a *temporary* actor, drawn by this process, when its own history may be incomplete: until
 *   every member has confirmed that it lost no data, after a corrupt row was replaced, or if a row names
 *   writes that it has not made (a forged context).
 * - A *conditional* change of a collection is stored by another replica first
 *   (`src/node/requests/batches/conditional-write.ts`). Its actor is also drawn by this process, and is
 *   retired as soon as this node may lack one of its writes. The actor for changes that only reaffirm values
 *   (`reaffirmingOf`) is retired with it.
 * - A fallback node forgets its writes when it hands off their hints. It draws a new actor for each write,
 *   unless the hint of its previous write is still present.
 */

import { CodedError } from '../../base/errors.ts';
import type { CausalContext, WriteEvent } from '../../causality/version-set.ts';
import {
  CONTEXT_NONE,
  entryOf,
  mergeVectors,
  versionsOf,
  withoutDead,
  writeInto,
} from '../../causality/version-set.ts';
import type { Log } from '../../ports/log.ts';
import type { Random } from '../../ports/random.ts';
import type { NodeId } from '../../ports/transport.ts';
import type { Replica } from '../../replica/replica.ts';
import type { Collection, Prune } from '../../rows/collection.ts';
import { decodeContext, latestOf, reaffirmingOf, VECTOR_ENTRIES_MAX } from '../../rows/context.ts';
import type { RowKey } from '../../rows/key.ts';
import type { Row, RowBody, Stamp, StampParts } from '../../rows/row.ts';
import { compareRowStamps, compareStamps, encodeStamp, KIND_TOMBSTONE, rowStamp } from '../../rows/row.ts';
import { type RowVersions, rowOfVersions, SIBLINGS_BYTES_MAX, versionsOfRow } from '../../rows/siblings.ts';
import type { Topology } from '../../topology/topology.ts';
import type { NodeLimits } from '../api/options.ts';
import type { SiblingsStatus } from '../api/status.ts';
import type { NodeCounters } from './counters.ts';
import type { Hints } from './hints.ts';
import { drawActor, type Identity } from './identity.ts';
import { type SiblingsWritten, SiblingWatch } from './sibling-watch.ts';

/** The subset of `NodeContext` that the composer uses. */
export interface ComposerContext {
  readonly self: NodeId;
  readonly limits: NodeLimits;
  readonly log: Log;
  readonly replica: Replica;
  readonly hints: Hints;
  readonly identity: Identity;
  readonly tally: NodeCounters;
  readonly topology: Pick<Topology, 'epoch'>;
  /** Monotonic milliseconds. */
  now(): number;
  /** Wall-clock milliseconds. */
  wall(): number;
}

/** A batch's change of a collection, and the state on which it was based. */
export interface CollectionChange {
  readonly collection: Pick<Collection, 'rowsOfChange'> & Partial<Pick<Collection, 'differsSince'>>;
  /** The head row that was read, and its decoded versions. */
  readonly row: Row | undefined;
  readonly seen: RowVersions;
  readonly prune?: Prune;
  /** True if another replica stores the change first. Requires `mayWriteConditionally`. */
  readonly isGuarded?: boolean;
}

/** The rows that result from a change, including the head row. */
export interface ChangedRows {
  readonly rows: ReadonlyMap<RowKey, Row>;
  /**
   * The timestamp of each row's predecessor. A replica that holds exactly that row can skip the merge.
   * Omitted if no other replica can hold it.
   */
  readonly bases: ReadonlyMap<RowKey, Stamp>;
}

/** The actor of conditional changes, and the state in which it was drawn. */
interface GuardedActor {
  readonly actor: number;
  /** The actor is retired in a new epoch, in which this node may give its rows away, and after data loss. */
  readonly epoch: number;
  readonly ownActor: number;
  readonly rowsReplaced: number;
}

/**
 * Failures retire actors of conditional changes. None is added to a vector of this length, so that they
 * cannot fill it.
 */
const guardedVectorMax = 16;

/** The number of keys for which the last write as a fallback node is remembered. */
const standInsMax = 4096;

export class SiblingComposer {
  readonly #random: Random;
  /** This node's last write of each key for which it was a fallback node. */
  readonly #standIns: Map<RowKey, WriteEvent> = new Map();
  /**
   * The temporary actor, or 0 if none has been drawn. It is valid only in this process, and until a corrupt
   * row is replaced.
   */
  #aside = 0;
  #asideSince = 0;
  /** The node's own actor, whose counters the temporary actor shares. A new own actor restarts them. */
  #asideFor = 0;
  #guarded: GuardedActor | undefined = undefined;
  /** The most siblings that any write has left since startup. */
  siblingsMost = 0;
  readonly watch: SiblingWatch = new SiblingWatch();

  constructor(random: Random) {
    this.#random = random;
  }

  /**
   * Decodes a client's causal context, and advances the HLC past it.
   * @throws CodedError `invalid`
   */
  seen(context: ComposerContext, rowKey: RowKey, bytes: Uint8Array | undefined): CausalContext {
    if (bytes === undefined || bytes.length === 0) return CONTEXT_NONE;
    const now = context.wall() + context.identity.offset.ms;
    const seen = decodeContext(rowKey, bytes, now + context.limits.clockOffsetMaxMs);
    const latest = latestOf(seen);
    if (latest !== undefined) context.identity.hlc.observe(latest.time, latest.logical);
    return seen;
  }

  /**
   * Returns the row that results from a write.
   * @param replicas the key's replicas, which may not include this node
   * @throws CodedError `siblings-full`, `pair-too-large`, or a storage error
   */
  compose(
    context: ComposerContext,
    rowKey: RowKey,
    body: RowBody,
    seen: CausalContext,
    stamp: StampParts,
    replicas: readonly NodeId[],
    prune?: Prune,
  ): Row {
    const isReplica = replicas.includes(context.self);
    const held = isReplica ? context.replica.held(rowKey) : context.hints.held(rowKey, replicas);
    const wall = context.wall();
    const flushedUpTo = context.replica.flushes.of(rowKey);
    const living = withoutDead(
      versionsOfRow(held),
      (event, { expireAt }) =>
        (expireAt !== 0 && expireAt <= wall) || compareStamps(encodeStamp(event), flushedUpTo) <= 0,
    );
    const event = this.#eventOf(context, rowKey, isReplica, living.vector, stamp);
    const whole = writeInto(living, seen, event, body.kind === KIND_TOMBSTONE ? undefined : body);
    const set = prune?.(rowKey, whole) ?? whole;
    const row = rowOfVersions(rowKey, set)!;
    const written = { values: versionsOf(set).length, actors: set.vector.length, rowBytes: row.length };
    const before = {
      values: versionsOf(living).length,
      actors: living.vector.length,
      rowBytes: held?.length ?? 0,
    };
    this.#bound(context, rowKey, written, before);
    return row;
  }

  /**
   * Returns the rows that result from a change of a collection. Unlike in `compose`, untouched values are
   * preserved.
   */
  composeChange(
    context: ComposerContext,
    rowKey: RowKey,
    { collection, row, seen, prune, isGuarded = false }: CollectionChange,
    stamp: StampParts,
    replicas: readonly NodeId[],
  ): ChangedRows {
    const isReplica = replicas.includes(context.self);
    const own = isReplica ? heldOr(context.replica, rowKey, row) : context.hints.held(rowKey, replicas);
    const isSame =
      own === row || (own !== undefined && row !== undefined && compareRowStamps(own, row) === 0);
    const held = isSame ? seen : versionsOfRow(own);
    const vector = isReplica && !isSame ? mergeVectors(held.vector, seen.vector) : held.vector;
    const isReaffirming = isReplica && collection.differsSince?.(0) === false;
    const event =
      (isReaffirming ? this.#asReaffirming(context, vector, stamp) : undefined) ??
      (isGuarded
        ? this.#asGuarded(context, vector, stamp)
        : this.#eventOf(context, rowKey, isReplica, vector, stamp));
    const bases: Map<RowKey, Stamp> = new Map();
    const rows = collection.rowsOfChange(rowKey, seen, held, event, prune, bases, context.identity.offset.ms);
    if (isReplica && own !== undefined) bases.set(rowKey, rowStamp(own));
    return { rows, bases };
  }

  /** Returns true if a row with this vector may be changed by a conditional write. */
  mayGuard(context: ComposerContext, vector: readonly WriteEvent[]): boolean {
    return vector.length < guardedVectorMax || entryOf(vector, this.#guardedActor(context)) !== undefined;
  }

  /** Retires the actor of conditional changes, because another replica may hold one that this node lacks. */
  guardedMissed(): void {
    this.#guarded = undefined;
  }

  #asGuarded(context: ComposerContext, vector: readonly WriteEvent[], stamp: StampParts): WriteEvent {
    const { time, logical, counter } = stamp;
    const event = { time, logical, actor: this.#guardedActor(context), counter };
    if (isNews(vector, event)) return event;
    this.guardedMissed();
    return { ...event, actor: this.#guardedActor(context) };
  }

  /** Returns undefined if the vector has no room. The write then counts as an ordinary change. */
  #asReaffirming(
    context: ComposerContext,
    vector: readonly WriteEvent[],
    stamp: StampParts,
  ): WriteEvent | undefined {
    const event = reaffirmingOf({ ...stamp, actor: this.#guardedActor(context) });
    const hasRoom = vector.length < guardedVectorMax || entryOf(vector, event.actor) !== undefined;
    return hasRoom && isNews(vector, event) ? event : undefined;
  }

  #guardedActor({ topology: { epoch }, identity, replica: { rowsReplaced } }: ComposerContext): number {
    const known = this.#guarded;
    if (known?.epoch === epoch && known.ownActor === identity.actor && known.rowsReplaced === rowsReplaced)
      return known.actor;
    this.#guarded = { actor: drawActor(this.#random), epoch, ownActor: identity.actor, rowsReplaced };
    return this.#guarded.actor;
  }

  /** @param vector the known writes of the key */
  #eventOf(
    context: ComposerContext,
    rowKey: RowKey,
    isReplica: boolean,
    vector: readonly WriteEvent[],
    stamp: StampParts,
  ): WriteEvent {
    if (isReplica) return this.#asReplica(context, vector, stamp);
    const event = this.#asStandIn(rowKey, vector, stamp);
    this.#remember(rowKey, event);
    return event;
  }

  #asReplica(context: ComposerContext, vector: readonly WriteEvent[], stamp: StampParts): WriteEvent {
    const { identity, replica } = context;
    const knowsAll = identity.isContinued && replica.rowsReplaced === 0;
    if (knowsAll && isNews(vector, stamp)) return stamp;
    const isSameStretch = this.#asideSince === replica.rowsReplaced && this.#asideFor === identity.actor;
    const stale = !isSameStretch || !isNews(vector, { ...stamp, actor: this.#aside });
    if (this.#aside === 0 || stale) {
      this.#aside = drawActor(this.#random);
      this.#asideSince = replica.rowsReplaced;
      this.#asideFor = identity.actor;
    }
    return { ...stamp, actor: this.#aside };
  }

  #asStandIn(rowKey: RowKey, vector: readonly WriteEvent[], stamp: StampParts): WriteEvent {
    const last = this.#standIns.get(rowKey);
    const known = last === undefined ? undefined : entryOf(vector, last.actor);
    if (last !== undefined && known?.counter === last.counter) {
      return { ...stamp, actor: last.actor, counter: last.counter + 1 };
    }
    return { ...stamp, actor: drawActor(this.#random), counter: 1 };
  }

  #remember(rowKey: RowKey, event: WriteEvent): void {
    this.#standIns.delete(rowKey);
    this.#standIns.set(rowKey, event);
    if (this.#standIns.size > standInsMax) this.#standIns.delete(this.#standIns.keys().next().value!);
  }

  /**
   * Enforces the limits on siblings. They are never truncated: a write that grows a row beyond a limit is
   * rejected, and one that shrinks it never is.
   */
  #bound(context: ComposerContext, rowKey: RowKey, written: SiblingsWritten, before: SiblingsWritten): void {
    const { limits, log, tally } = context;
    const { values, actors, rowBytes } = written;
    tally.siblingWrites++;
    let why = '';
    const isCrowded = actors > VECTOR_ENTRIES_MAX && actors > before.actors;
    if (isCrowded) why = `it was written by more than ${VECTOR_ENTRIES_MAX} actors`;
    else if (values > limits.siblingsMax && values > before.values) {
      why = `it has ${before.values} siblings and the limit is ${limits.siblingsMax}`;
    } else if (rowBytes > SIBLINGS_BYTES_MAX && rowBytes > before.rowBytes) {
      why = `its siblings would be ${rowBytes} bytes together and the limit is ${SIBLINGS_BYTES_MAX}`;
    }
    if (why === '') {
      this.siblingsMost = Math.max(this.siblingsMost, values);
      this.watch.written(context.now(), rowKey, written);
      return;
    }
    if (values === 1 && before.values <= 1 && !isCrowded) {
      const message = `the value and its causality are ${rowBytes} bytes and the limit under policy siblings is ${SIBLINGS_BYTES_MAX}; nothing was written`;
      throw new CodedError('pair-too-large', 'fail', message);
    }
    tally.siblingsRefused++;
    this.watch.refused(context.now(), rowKey, why, log);
    const remedy = isCrowded
      ? 'read it with DURE.GET, and write one value without siblings, which forgets them (DURE.WITH PA/EC LWW DO SET)'
      : 'read it with all its siblings (DURE.GET) and write one value with the context that comes with them';
    const message = `the key is full: ${why}; nothing was written; ${remedy}`;
    throw new CodedError('siblings-full', 'fail', message);
  }

  /** Returns the sibling statistics for `NodeStatus`. */
  status(context: Pick<ComposerContext, 'tally' | 'limits' | 'now'>): SiblingsStatus {
    return this.watch.status(context.now(), context.tally, context.limits.siblingsMax);
  }
}

/** Returns the local row. It is usually the one that was already read, and need not be read again. */
function heldOr(replica: Replica, rowKey: RowKey, read: Row | undefined): Row | undefined {
  return read !== undefined && replica.holdsStamp(rowKey, rowStamp(read)) ? read : replica.held(rowKey);
}

/** Returns true if the event is later than every write of its actor in the vector. */
function isNews(vector: readonly WriteEvent[], event: WriteEvent): boolean {
  const own = entryOf(vector, event.actor);
  return own === undefined || own.counter < event.counter;
}
