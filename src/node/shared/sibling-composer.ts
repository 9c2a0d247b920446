/**
 * The sibling composer: turns a write under policy `siblings` into the row that all replicas are sent.
 *
 * A version vector says "all writes of this actor up to that one", so an actor must know all its earlier writes of
 * a key when it makes another. A replica does: its writes are durable here before anybody else hears of them
 * (`src/node/requests/quorum/quorum-write.ts`), and after a loss of its disk it is another actor. But whether its disk is the one it had it
 * knows only when every other member told. Until then, and after a damaged row was replaced by what others hold, it
 * writes *aside*: under an actor drawn for this stretch of its run, of which nothing can be forgotten. So it does
 * where it finds writes of itself that it has not made yet: somebody forged a context.
 *
 * A *guarded* change of a collection is held by another replica first (`src/node/requests/batches/conditional-write.ts`). Its actor is drawn for this run too, and
 * is given up as soon as this node may lack one of its writes. With it goes the actor of changes that only reaffirm (`reaffirmingOf`).
 *
 * A stand-in does not know its earlier writes: its hint goes when it is handed over. It writes each time under a
 * name of its own, except where the hint that it made last is still there.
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

/** What the composer touches of a node (`NodeContext`). */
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
  /** Wall milliseconds. */
  wall(): number;
}

/** What programs made of a collection, and what they made it from. */
export interface CollectionChange {
  readonly collection: Pick<Collection, 'rowsOfChange'> & Partial<Pick<Collection, 'differsSince'>>;
  /** The row of the head, and what it holds. */
  readonly row: Row | undefined;
  readonly seen: RowVersions;
  readonly prune?: Prune;
  /** Another replica is to hold it before this one does. Only where `mayGuard` says so. */
  readonly isGuarded?: boolean;
}

/** The rows after a change, the head among them. */
export interface ChangedRows {
  readonly rows: ReadonlyMap<RowKey, Row>;
  /** The stamp of what each is to be laid over: who holds exactly that need not merge. Left out where nobody else may hold it. */
  readonly bases: ReadonlyMap<RowKey, Stamp>;
}

/** The actor of guarded changes, and what held when it was drawn. */
interface GuardedActor {
  readonly actor: number;
  /** With other owners this node may give its rows away; after a loss it is another actor itself. */
  readonly epoch: number;
  readonly ownActor: number;
  readonly rowsReplaced: number;
}

/** Actors of guarded changes come and go with failures. None is added to a longer vector, so they cannot fill it. */
const guardedVectorMax = 16;

/** Keys whose last stand-in write is remembered. */
const standInsMax = 4096;

export class SiblingComposer {
  readonly #random: Random;
  /** The last write this node made of a key it is no replica of. */
  readonly #standIns: Map<RowKey, WriteEvent> = new Map();
  /**
   * The actor to write as while the node's own may have written what this disk does not know; 0 if none is drawn.
   * Of this run, and of one stretch of it in which no damaged row was replaced.
   */
  #aside = 0;
  #asideSince = 0;
  /** The actor whose counters it uses: those of the next one begin anew. */
  #asideFor = 0;
  #guarded: GuardedActor | undefined = undefined;
  /** The most siblings a write left behind, since the start. */
  siblingsMost = 0;
  readonly watch: SiblingWatch = new SiblingWatch();

  constructor(random: Random) {
    this.#random = random;
  }

  /**
   * Reads a client's context, and lets the clock go above it.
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
   * The row after a write.
   * @param replicas of the key; this node may be none of them
   * @throws CodedError `siblings-full`, or what storage says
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

  /** The rows after a change of a collection: as `compose`, but what was not touched stays. */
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

  /** Whether a change of a row with this vector may be a guarded one. */
  mayGuard(context: ComposerContext, vector: readonly WriteEvent[]): boolean {
    return vector.length < guardedVectorMax || entryOf(vector, this.#guardedActor(context)) !== undefined;
  }

  /** Another replica may hold a guarded change that this one lacks. */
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

  /** Undefined where the vector has no room: then the write passes for a change. */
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

  /** @param vector what is known of the writes of the key */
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

  /** Siblings are never cut: a write that would make too much is refused. One that makes less never is. */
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

  /** What the watch saw, for `NodeStatus`. */
  status(context: Pick<ComposerContext, 'tally' | 'limits' | 'now'>): SiblingsStatus {
    return this.watch.status(context.now(), context.tally, context.limits.siblingsMax);
  }
}

/** What a replica holds of a row. Mostly that is the one that was read before, and need not be read again. */
function heldOr(replica: Replica, rowKey: RowKey, read: Row | undefined): Row | undefined {
  return read !== undefined && replica.holdsStamp(rowKey, rowStamp(read)) ? read : replica.held(rowKey);
}

/** Whether an actor can have made the write, as far as a vector knows of its others. */
function isNews(vector: readonly WriteEvent[], event: WriteEvent): boolean {
  const own = entryOf(vector, event.actor);
  return own === undefined || own.counter < event.counter;
}
