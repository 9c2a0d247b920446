/**
 * Builds the row for a write under the `siblings` policy or a change of a collection, and chooses the actor
 * that writes it.
 *
 * A version vector entry means "all writes of this actor up to this one", so an actor must know all its
 * earlier writes of a key. Four kinds of actor maintain that:
 *
 * - A replica normally uses the node's own actor. Its writes are durable locally before any other node sees
 *   them (`src/node/leaderless/quorum/quorum-write.ts`), and it takes a new actor after data loss.
 * - A replica uses a *temporary* actor, drawn by this process, when its own history may be incomplete: until
 *   every member has confirmed that it lost no data, after a corrupt row was replaced, or if a row names
 *   writes that it has not made (a forged context).
 * - A change that only reaffirms values (`reaffirmingOf`) uses another actor drawn by this process, so that
 *   WATCH can ignore it.
 * - A fallback node forgets its writes when it hands off their hints. It draws a new actor for each write,
 *   unless the hint of its previous write is still present.
 */

import { CodedError } from '../../../base/errors.ts';
import type { CausalContext, WriteEvent } from '../../../causality/version-set.ts';
import {
  CONTEXT_NONE,
  entryOf,
  mergeVectors,
  versionsOf,
  withoutDead,
  writeInto,
} from '../../../causality/version-set.ts';
import type { Random } from '../../../ports/random.ts';
import type { NodeId } from '../../../ports/transport.ts';
import type { Replica } from '../../../replica/replica.ts';
import { decodeContext, latestOf, reaffirmingOf, VECTOR_ENTRIES_MAX } from '../../../rows/causal-context.ts';
import type { Collection, Prune } from '../../../rows/collection.ts';
import type { RowKey } from '../../../rows/key.ts';
import type { Row, RowBody, Timestamp, TimestampParts } from '../../../rows/row.ts';
import { compareRowTimestamps, KIND_TOMBSTONE, rowTimestamp } from '../../../rows/row.ts';
import { type RowVersions, rowOfVersions, siblingsBytesMax, versionsOfRow } from '../../../rows/siblings.ts';
import type { SiblingsStatus } from '../../api/status.ts';
import { drawActor, type Identity } from '../../cluster/identity/identity.ts';
import type { NodeContext } from '../../runtime/context.ts';
import type { Hints } from '../hints.ts';
import { SiblingMonitor, type SiblingsWritten } from './sibling-monitor.ts';

/** The parts of the node that the composer uses. */
export interface ComposerContext extends NodeContext {
  readonly replica: Replica;
  readonly hints: Hints;
  readonly identity: Identity;
}

/** A batch's change of a collection, and the state on which it was based. */
export interface CollectionChange {
  readonly collection: Pick<Collection, 'rowsOfChange'> & Partial<Pick<Collection, 'differsSince'>>;
  /** The head row that was read, and its decoded versions. */
  readonly row: Row | undefined;
  readonly seen: RowVersions;
  readonly prune?: Prune;
}

/** The rows that result from a change, including the head row. */
export interface ChangedRows {
  readonly rows: ReadonlyMap<RowKey, Row>;
  /**
   * The timestamp of each row's predecessor. A replica that holds exactly that row can skip the merge.
   * Omitted if no other replica can hold it.
   */
  readonly bases: ReadonlyMap<RowKey, Timestamp>;
}

/** The actor of reaffirming changes, and the state in which it was drawn. */
interface ReaffirmingActor {
  readonly actor: number;
  /** The actor is retired in a new epoch, in which this node may give its rows away, and after data loss. */
  readonly epoch: number;
  readonly ownActor: number;
  readonly rowsReplaced: number;
}

/** No reaffirming actor is added to a vector of this length, so that retired ones cannot fill it. */
const reaffirmingVectorMax = 16;

/** The number of keys for which the last write as a fallback node is remembered. */
const fallbackWritesMax = 4096;

export class SiblingComposer {
  readonly #random: Random;
  /** This node's last write of each key for which it was a fallback node. */
  readonly #fallbackWrites: Map<RowKey, WriteEvent> = new Map();
  /**
   * The temporary actor, or 0 if none has been drawn. It is valid only in this process, and until a corrupt
   * row is replaced.
   */
  #temporaryActor = 0;
  #temporarySince = 0;
  /** The node's own actor, whose counters the temporary actor shares. A new own actor restarts them. */
  #temporaryFor = 0;
  #reaffirming: ReaffirmingActor | undefined = undefined;
  /** The most siblings that any write has left since startup. */
  siblingsMost = 0;
  readonly monitor: SiblingMonitor = new SiblingMonitor();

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
    timestamp: TimestampParts,
    replicas: readonly NodeId[],
    prune?: Prune,
  ): Row {
    const isReplica = replicas.includes(context.self);
    const current = isReplica ? context.replica.current(rowKey) : context.hints.current(rowKey, replicas);
    const wall = context.wall();
    const visibility = context.replica.visibilityOf(rowKey, wall);
    const living = withoutDead(
      versionsOfRow(current),
      (event, { expireAt }) => (expireAt !== 0 && expireAt <= wall) || visibility.isFlushed(event),
    );
    const event = this.#eventOf(context, rowKey, isReplica, living.vector, timestamp);
    const unpruned = writeInto(living, seen, event, body.kind === KIND_TOMBSTONE ? undefined : body);
    const set = prune?.(rowKey, unpruned) ?? unpruned;
    const row = rowOfVersions(rowKey, set)!;
    const written = { values: versionsOf(set).length, actors: set.vector.length, rowBytes: row.length };
    const before = {
      values: versionsOf(living).length,
      actors: living.vector.length,
      rowBytes: current?.length ?? 0,
    };
    this.#enforceLimits(context, rowKey, written, before);
    return row;
  }

  /**
   * Returns the rows that result from a change of a collection. Unlike in `compose`, untouched values are
   * preserved.
   */
  composeChange(
    context: ComposerContext,
    rowKey: RowKey,
    { collection, row, seen, prune }: CollectionChange,
    timestamp: TimestampParts,
    replicas: readonly NodeId[],
    epoch: number,
  ): ChangedRows {
    const isReplica = replicas.includes(context.self);
    const own = isReplica
      ? currentRow(context.replica, rowKey, row)
      : context.hints.current(rowKey, replicas);
    const isSame =
      own === row || (own !== undefined && row !== undefined && compareRowTimestamps(own, row) === 0);
    const current = isSame ? seen : versionsOfRow(own);
    const vector = isReplica && !isSame ? mergeVectors(current.vector, seen.vector) : current.vector;
    const isReaffirming = isReplica && collection.differsSince?.(0) === false;
    const event =
      (isReaffirming
        ? reaffirmingIn(vector, { ...timestamp, actor: this.#reaffirmingActor(context, epoch) })
        : undefined) ?? this.#eventOf(context, rowKey, isReplica, vector, timestamp);
    const bases: Map<RowKey, Timestamp> = new Map();
    const rows = collection.rowsOfChange(
      rowKey,
      seen,
      current,
      event,
      prune,
      bases,
      context.identity.offset.ms,
    );
    if (isReplica && own !== undefined) bases.set(rowKey, rowTimestamp(own));
    return { rows, bases };
  }

  #reaffirmingActor({ identity, replica: { rowsReplaced } }: ComposerContext, epoch: number): number {
    const known = this.#reaffirming;
    if (known?.epoch === epoch && known.ownActor === identity.actor && known.rowsReplaced === rowsReplaced)
      return known.actor;
    this.#reaffirming = { actor: drawActor(this.#random), epoch, ownActor: identity.actor, rowsReplaced };
    return this.#reaffirming.actor;
  }

  /** @param vector the known writes of the key */
  #eventOf(
    context: ComposerContext,
    rowKey: RowKey,
    isReplica: boolean,
    vector: readonly WriteEvent[],
    timestamp: TimestampParts,
  ): WriteEvent {
    if (isReplica) return this.#asReplica(context, vector, timestamp);
    const event = this.#asFallback(rowKey, vector, timestamp);
    this.#remember(rowKey, event);
    return event;
  }

  #asReplica(context: ComposerContext, vector: readonly WriteEvent[], timestamp: TimestampParts): WriteEvent {
    const { identity, replica } = context;
    const knowsAll = identity.hasCompleteHistory && replica.rowsReplaced === 0;
    if (knowsAll && isNewEvent(vector, timestamp)) return timestamp;
    const isStillValid =
      this.#temporarySince === replica.rowsReplaced && this.#temporaryFor === identity.actor;
    const stale = !isStillValid || !isNewEvent(vector, { ...timestamp, actor: this.#temporaryActor });
    if (this.#temporaryActor === 0 || stale) {
      this.#temporaryActor = drawActor(this.#random);
      this.#temporarySince = replica.rowsReplaced;
      this.#temporaryFor = identity.actor;
    }
    return { ...timestamp, actor: this.#temporaryActor };
  }

  #asFallback(rowKey: RowKey, vector: readonly WriteEvent[], timestamp: TimestampParts): WriteEvent {
    const last = this.#fallbackWrites.get(rowKey);
    const known = last === undefined ? undefined : entryOf(vector, last.actor);
    if (last !== undefined && known?.counter === last.counter) {
      return { ...timestamp, actor: last.actor, counter: last.counter + 1 };
    }
    return { ...timestamp, actor: drawActor(this.#random), counter: 1 };
  }

  #remember(rowKey: RowKey, event: WriteEvent): void {
    this.#fallbackWrites.delete(rowKey);
    this.#fallbackWrites.set(rowKey, event);
    if (this.#fallbackWrites.size > fallbackWritesMax)
      this.#fallbackWrites.delete(this.#fallbackWrites.keys().next().value!);
  }

  /**
   * Enforces the limits on siblings. They are never truncated: a write that grows a row beyond a limit is
   * rejected, and one that shrinks it never is.
   */
  #enforceLimits(
    context: ComposerContext,
    rowKey: RowKey,
    written: SiblingsWritten,
    before: SiblingsWritten,
  ): void {
    const { limits, log, counters } = context;
    const { values, actors, rowBytes } = written;
    counters.siblingWrites++;
    const rowBytesMax = siblingsBytesMax(limits.pairBytesMax);
    let why = '';
    const hasTooManyActors = actors > VECTOR_ENTRIES_MAX && actors > before.actors;
    if (hasTooManyActors) why = `it was written by more than ${VECTOR_ENTRIES_MAX} actors`;
    else if (values > limits.siblingsMax && values > before.values) {
      why = `it has ${before.values} siblings and the limit is ${limits.siblingsMax}`;
    } else if (rowBytes > rowBytesMax && rowBytes > before.rowBytes) {
      why = `its siblings would be ${rowBytes} bytes together and the limit is ${rowBytesMax}`;
    }
    if (why === '') {
      this.siblingsMost = Math.max(this.siblingsMost, values);
      this.monitor.written(context.now(), rowKey, written);
      return;
    }
    if (values === 1 && before.values <= 1 && !hasTooManyActors) {
      const message = `the value and its causal metadata are ${rowBytes} bytes and the limit under policy siblings is ${rowBytesMax}; nothing was written`;
      throw new CodedError('pair-too-large', 'fail', message);
    }
    counters.siblingsRefused++;
    this.monitor.refused(context.now(), rowKey, why, log);
    const remedy = hasTooManyActors
      ? 'read it with DURE.GET, and write one value without siblings, which resets its version vector (DURE.WITH PA/EC LWW DO SET)'
      : 'read it with all its siblings (DURE.GET) and write one value with the returned context';
    const message = `the key is full: ${why}; nothing was written; ${remedy}`;
    throw new CodedError('siblings-full', 'fail', message);
  }

  /** Returns the sibling statistics for `NodeStatus`. */
  status(context: Pick<ComposerContext, 'counters' | 'limits' | 'now'>): SiblingsStatus {
    return this.monitor.status(context.now(), context.counters, context.limits.siblingsMax);
  }
}

/**
 * Returns the event for a change that only reaffirms values. Returns undefined if the vector has no room; the
 * write then counts as an ordinary change.
 */
export function reaffirmingIn(vector: readonly WriteEvent[], write: WriteEvent): WriteEvent | undefined {
  const event = reaffirmingOf(write);
  const hasRoom = vector.length < reaffirmingVectorMax || entryOf(vector, event.actor) !== undefined;
  return hasRoom && isNewEvent(vector, event) ? event : undefined;
}

/** Returns the local row. It is usually the one that was already read, and need not be read again. */
function currentRow(replica: Replica, rowKey: RowKey, read: Row | undefined): Row | undefined {
  return read !== undefined && replica.holdsTimestamp(rowKey, rowTimestamp(read))
    ? read
    : replica.current(rowKey);
}

/** Returns true if the event is later than every write of its actor in the vector. */
function isNewEvent(vector: readonly WriteEvent[], event: WriteEvent): boolean {
  const own = entryOf(vector, event.actor);
  return own === undefined || own.counter < event.counter;
}
