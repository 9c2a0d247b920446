/**
 * What the programs of a round see of the keys of their slot, and what they make of it.
 *
 * A `KeyState` is what a quorum answered of a key, and over it what the programs of the round wrote so far. A program works on
 * a `ProgramView`, which keeps what it writes to itself until it ends: one that fails leaves nothing behind. Collections are
 * changed in place, so what a program that failed did to them is taken back.
 */

import type { ByteString } from '../../../base/bytes.ts';
import { CodedError } from '../../../base/errors.ts';
import { type CausalContext, contextOf } from '../../../causality/version-set.ts';
import { isSerial, type Policy } from '../../../coordinator/policy.ts';
import type { Replica } from '../../../replica/replica.ts';
import { Collection, type WriterMark } from '../../../rows/collection.ts';
import { encodeContext } from '../../../rows/context.ts';
import { type RowKey, rowKeyOf, rowKeySlot } from '../../../rows/key.ts';
import { mergeRows } from '../../../rows/merge.ts';
import { isCollectionKind } from '../../../rows/names.ts';
import {
  BODY_DELETE_UNSEEN,
  BODY_TOMBSTONE,
  compareRowStamps,
  KIND_TOMBSTONE,
  liveBody,
  type Row,
  type RowBody,
  rowStamp,
  type Stamp,
} from '../../../rows/row.ts';
import { type RowVersions, versionsOfBody, versionsOfRow } from '../../../rows/siblings.ts';
import { type KeysView, KeyUnknown, type Versions, type WriteProgress } from '../../api/api.ts';
import { newestOf, type Pending } from '../../shared/collections.ts';
import { isTooFarAhead, type NodeContext } from '../../shared/context.ts';
import { pairError } from '../size-limit.ts';
import { isSiblingsPolicy, shownRow, versionsShown, withDefaultExpiry } from '../visible-value.ts';

/** One program may write so much, bytes: what it writes travels in one frame. */
const writtenBytesMax = 16 * 1024 * 1024;

/** What a program made of a key. */
interface Written {
  /** Left out for a collection. */
  readonly body?: RowBody;
  readonly collection?: Collection;
  /** See `KeysView.versions`. */
  readonly context: Uint8Array;
}

/** A collection that a program asked for. */
interface Opened {
  readonly collection: Collection;
  /** Changes that others had made before. */
  readonly changes: number;
}

const noBytes = new Uint8Array(0);
const noneOpened: ReadonlyMap<KeyState, Opened> = new Map();

function isChanged({ collection, changes }: Opened): boolean {
  return collection.changes > changes;
}

/** A collection as the one value that who reads plain values sees. */
function bodyOf({ kind, expireAt }: Collection): RowBody | undefined {
  return kind === 0 ? undefined : { kind, value: noBytes, expireAt };
}

/** A collection that is kept in mind keeps this, and nothing else of the round. */
function marksOf(context: NodeContext): () => WriterMark {
  const { identity, links, now } = context;
  const wall = context.wall();
  // The write of a node with a doubted clock is refused; its logical clock must not keep the wrong time.
  const time = links.isClockDoubted(now(), wall) ? 0 : wall + identity.offset.ms;
  return () => ({ ...identity.hlc.next(time), actor: identity.actor });
}

/** What became of the write of a key. */
export interface Outcome {
  readonly error: CodedError | undefined;
  readonly progress: WriteProgress | undefined;
}

/** A key in a round. */
export class KeyState {
  readonly key: ByteString;
  readonly rowKey: RowKey;
  /** By whose quorums it is read and written. */
  readonly policy: Policy;
  /** Why no quorum could tell. */
  error: CodedError | undefined = undefined;
  row: Row | undefined = undefined;
  stamp: Stamp | undefined = undefined;
  /** Nobody was asked for it: the programs only write it. */
  isBlind = false;
  /** A quorum was asked, and nothing was heard yet: nobody may look at it. */
  isAwaited = false;
  /** The round waits for it: for a quorum, or for the parts of its collection. */
  isPending = false;
  /** What the programs so far made of it. */
  written: Written | undefined = undefined;
  /** A program deleted it and had found it absent. */
  isDeletedUnseen = false;
  /** How many owners did not answer when all were asked; undefined if only a quorum was. */
  ownersUnheard: number | undefined = undefined;
  /** Set when that was written, or could not be. */
  outcome: Outcome | undefined = undefined;
  /** Rows of its slot that are written and not among those of this replica yet. */
  pending: Pending | undefined = undefined;
  #versions: RowVersions | undefined = undefined;
  #collection: Collection | undefined = undefined;

  constructor(key: ByteString, rowKey: RowKey, policy: Policy) {
    this.key = key;
    this.rowKey = rowKey;
    this.policy = policy;
  }

  get versions(): RowVersions {
    this.#versions ??= versionsOfRow(this.row);
    return this.#versions;
  }

  /** What the row holds, and what the programs so far made of it, as a collection. */
  collection({ collections, limits, replica }: NodeContext, wall: number): Collection {
    const read = (): Collection =>
      new Collection(this.versions, wall, replica.flushes.of(this.rowKey), limits.parts);
    this.#collection ??= read();
    // It may have been read into memory since, or have expired.
    if (this.#collection.isClosed && this.#collection.changes === 0) {
      this.#catchUp(replica);
      this.#collection = collections.take(this, this.pending) ?? read();
    }
    return this.#collection;
  }

  /**
   * Parts are seen as they are now, and so has the head to be: who deletes the collection deletes what the head knows of, and that is to be
   * all that was seen.
   */
  #catchUp(replica: Replica): void {
    let own: Row | undefined;
    try {
      own = newestOf(replica, this.rowKey, this.pending?.().get(this.rowKey));
    } catch (error) {
      // A damaged row, which a quorum has answered.
      if (!(error instanceof CodedError)) throw error;
    }
    if (own === undefined || this.row === undefined || compareRowStamps(own, this.row) === 0) return;
    this.row = mergeRows(this.rowKey, this.row, own);
    this.stamp = rowStamp(this.row);
    this.#versions = undefined;
  }

  /** Forgets what programs made of it: they run again. */
  reset(): void {
    this.written = undefined;
    this.isDeletedUnseen = false;
    this.#collection?.rollBack(0);
    if (this.#collection?.isLost) this.#collection = undefined;
  }

  /** Takes the answer of all owners. @returns whether the row differs from the one that the programs ran on */
  heardFromOwners(row: Row | undefined, unheard: number): boolean {
    this.ownersUnheard = unheard;
    if (row === undefined || row === this.row) return false;
    this.reset();
    this.row = row;
    this.stamp = rowStamp(row);
    this.#versions = this.#collection = undefined;
    return true;
  }

  writeTombstone(): void {
    this.written = { body: BODY_TOMBSTONE, context: noBytes };
  }

  /** What a write of it has seen; undefined under `last-write-wins`. */
  get seen(): CausalContext | undefined {
    return isSiblingsPolicy(this.policy) ? contextOf(this.versions) : undefined;
  }
}

/** What views of one round share. */
export interface RoundKeys {
  readonly slot: number;
  readonly wall: number;
  /** By row key. */
  readonly states: ReadonlyMap<RowKey, KeyState>;
  /** Asks for a key that nobody named. Undefined: the answer takes its time. */
  readonly look: (key: ByteString, policy: Policy) => KeyState | undefined;
  /** Finds out all that a large collection holds, for the programs when they run again. */
  readonly open: (state: KeyState) => void;
}

export class ProgramView implements KeysView {
  readonly #context: NodeContext;
  readonly #keys: RoundKeys;
  readonly #policyOf: (key: ByteString) => Policy;
  /** Each made when it is needed: most programs need one of the two. */
  #written: Map<KeyState, Written> | undefined = undefined;
  #opened: Map<KeyState, Opened> | undefined = undefined;
  /** Keys that it deleted and had found absent. */
  deletedUnseen: KeyState[] | undefined = undefined;
  /** Keys it looked at or wrote. */
  readonly touched: Set<KeyState> = new Set();
  /** Bytes of the keys and values it wrote, those it wrote over included. */
  bytesWritten = 0;
  /** Known after `commit`. */
  hasWritten = false;

  constructor(context: NodeContext, keys: RoundKeys, policyOf: (key: ByteString) => Policy) {
    this.#context = context;
    this.#keys = keys;
    this.#policyOf = policyOf;
  }

  get wall(): number {
    return this.#keys.wall;
  }

  get pairBytesMax(): number {
    return this.#context.limits.pairBytesMax;
  }

  #state(key: ByteString, isWrite = false): KeyState {
    const rowKey = rowKeyOf(key);
    if (rowKeySlot(rowKey) !== this.#keys.slot) {
      const message =
        'a transaction or script works on the keys of one slot, and this one lies in another: give its keys a common {tag}';
      throw new CodedError('invalid', 'fail', message);
    }
    let state = this.#keys.states.get(rowKey);
    if (state?.isAwaited === true) throw new KeyUnknown();
    const isUnread = state?.isBlind === true && !isWrite && this.#writtenOf(state) === undefined;
    if (state === undefined || isUnread) state = this.#keys.look(key, this.#policyOf(key));
    if (state === undefined) throw new KeyUnknown();
    this.touched.add(state);
    if (state.error !== undefined) throw state.error;
    return state;
  }

  #writtenOf(state: KeyState): Written | undefined {
    const opened = this.#opened?.get(state);
    if (opened !== undefined && isChanged(opened)) {
      return { collection: opened.collection, context: opened.collection.state };
    }
    return this.#written?.get(state) ?? state.written;
  }

  /** See `KeysView.collection`. */
  collection(key: ByteString): Collection {
    const collection = this.#collection(key);
    if (!collection.isClosed) return collection;
    this.#keys.open(this.#state(key));
    throw new KeyUnknown();
  }

  /** Of a large one perhaps only what it is as a whole. */
  #collection(key: ByteString): Collection {
    const state = this.#state(key);
    const opened = this.#opened?.get(state);
    if (opened !== undefined) return opened.collection;
    const written = this.#writtenOf(state);
    const { collections, limits, replica, topology, n } = this.#context;
    const flushedUpTo = replica.flushes.of(state.rowKey);
    const collection =
      written === undefined
        ? state.collection(this.#context, this.wall)
        : (written.collection ??
          new Collection(versionsOfBody(written.body!), this.wall, flushedUpTo, limits.parts));
    collection.mayPart = collections.mayPart(state.rowKey);
    // Not assigned as it is made: V8 would put it in the old generation, and it would keep the whole round alive.
    const onLost = (): never => {
      this.#keys.open(state);
      throw new KeyUnknown();
    };
    collection.onLost = onLost;
    collection.mark = marksOf(this.#context);
    const policy = this.#policyOf(key);
    // Where there is one replica, a stand-in may change it too.
    collection.mayReaffirm = topology.members.length > 1 && !isSerial(policy, n);
    const { ttlMs = 0 } = policy;
    collection.expireAtNew = ttlMs === 0 ? 0 : this.wall + ttlMs;
    this.#opened ??= new Map();
    this.#opened.set(state, { collection, changes: collection.changes });
    return collection;
  }

  get(key: ByteString): RowBody | undefined {
    const state = this.#state(key);
    const written = this.#writtenOf(state);
    if (written?.collection !== undefined) return bodyOf(written.collection);
    if (written?.body !== undefined) return written.body.kind === KIND_TOMBSTONE ? undefined : written.body;
    const shown = shownRow(this.#context, state.rowKey, state.row, this.#policyOf(key));
    if (shown instanceof CodedError) throw new CodedError(shown.code, 'fail', shown.message);
    return liveBody(shown, this.wall);
  }

  versions(key: ByteString): Versions {
    const state = this.#state(key);
    const written = this.#writtenOf(state);
    if (written === undefined || written.collection?.differsSince(0) === false)
      return versionsShown(this.#context, state.rowKey, state.row, state.policy);
    const { context } = written;
    const body = this.get(key);
    return { versions: body === undefined ? [] : [{ ...body, time: this.wall }], context };
  }

  /** The row as it is held, dead or not. Only for who looks before the others of its round write. */
  rowOf(key: ByteString): Row | undefined {
    return this.#state(key).row;
  }

  /** See `UpdateContext.contextOf`. */
  contextOf(key: ByteString): Uint8Array {
    const state = this.#state(key);
    return this.#writtenOf(state)?.context ?? encodeContext(state.rowKey, state.versions);
  }

  put(key: ByteString, given: RowBody, isNew: boolean): void {
    const context = this.#context;
    const state = this.#state(key, true);
    if (given === BODY_DELETE_UNSEEN) {
      this.deletedUnseen ??= [];
      this.deletedUnseen.push(state);
      return;
    }
    const tooLarge = pairError(key, given, context.limits.pairBytesMax);
    if (tooLarge !== undefined) throw tooLarge;
    if (state.stamp !== undefined && isTooFarAhead(context, state.stamp)) {
      // What is written now would be older than what is there, and never be seen.
      const message = 'the newest row of this key is stamped by a clock too far ahead; nothing was written';
      throw new CodedError('clock-offset', 'fail', message);
    }
    this.bytesWritten += key.length + given.value.length;
    if (this.bytesWritten > writtenBytesMax) {
      const message = `a transaction or script may write ${writtenBytesMax} bytes; nothing of it was written`;
      throw new CodedError('invalid', 'fail', message);
    }
    if (this.#putCollection(key, given)) return;
    const isFresh = isNew || this.get(key) === undefined;
    const body = isFresh ? withDefaultExpiry(given, this.#policyOf(key), this.wall) : given;
    this.#close(state);
    this.#written ??= new Map();
    this.#written.set(state, { body, context: new Uint8Array(0) });
  }

  /** What is told of a collection as if it were one value: that it goes, or when. False if there is none. */
  #putCollection(key: ByteString, { kind, expireAt }: RowBody): boolean {
    if (kind !== KIND_TOMBSTONE && !isCollectionKind(kind)) return false;
    const current = this.#state(key).isBlind ? undefined : this.get(key);
    if (current === undefined || !isCollectionKind(current.kind)) return false;
    const collection = this.#collection(key);
    if (kind === KIND_TOMBSTONE) collection.clear();
    else collection.expireAt = expireAt;
    return true;
  }

  /** What was done to the collection is written over. */
  #close(state: KeyState): void {
    const opened = this.#opened?.get(state);
    if (opened === undefined) return;
    opened.collection.rollBack(opened.changes);
    opened.collection.onLost = undefined;
    this.#opened?.delete(state);
  }

  /** The program ended well: the next ones see what it wrote. */
  commit(): void {
    if (this.deletedUnseen !== undefined)
      for (const state of this.deletedUnseen) state.isDeletedUnseen = true;
    this.hasWritten = this.#written !== undefined;
    if (this.#written !== undefined) for (const [state, written] of this.#written) state.written = written;
    if (this.#opened === undefined) return;
    for (const [state, opened] of this.#opened) {
      const { collection } = opened;
      // From now on there is nobody to come again.
      collection.onLost = undefined;
      if (!isChanged(opened)) continue;
      this.hasWritten = true;
      this.bytesWritten += collection.bytesToWrite;
      state.written = { collection, context: collection.state };
    }
  }

  /** The program failed: nothing of it is left. */
  abandon(): void {
    for (const state of [...(this.#opened ?? noneOpened).keys()]) this.#close(state);
  }
}
