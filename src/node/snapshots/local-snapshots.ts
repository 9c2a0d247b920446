/**
 * Serves this node's part of cluster snapshots: the requests of `codec.ts`. A page is read in small steps, one per
 * event-loop iteration, so that clients are served in between. A snapshot whose reader has gone ends with its lease.
 */

import { BYTES_EMPTY, type ByteString } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import type { StorageEntry } from '../../ports/storage.ts';
import { CONSENSUS_RECORD_PREFIX } from '../../replica/consensus-log.ts';
import type { PageDone, StorageSnapshot } from '../../replica/storage-snapshot.ts';
import { DATABASE_COUNT, databasePrefix } from '../../ring/databases.ts';
import { SLOT_COUNT } from '../../ring/slots.ts';
import { rowKeyOf, slotStart } from '../../rows/key.ts';
import type { SnapshotReplyDone } from '../api/snapshot.ts';
import { HINTS_FIRST } from '../handoff/hint-keys.ts';
import type { HintRegistry } from '../handoff/hint-registry.ts';
import type { NodeContext } from '../shared/context.ts';
import {
  decodeRequest,
  digestOf,
  encodePage,
  encodeView,
  type NodeView,
  type RangeRequest,
} from './codec.ts';

/** Each open snapshot adds a read and a write to the first change of every key. */
const snapshotsMax = 8;
/** A snapshot is closed if its reader sends nothing for this many milliseconds. */
export const LEASE_MS = 60_000;
/** The longest that a reader may hold back writes: a quarter of the default request timeout. */
export const HOLD_MS_MAX = 250;
const readsMax = 64;
const pageBytesMax = 1024 * 1024;
/** Rows and bytes read in one event-loop iteration. A step takes about a millisecond. */
const step = { rows: 64, headers: 512, bytes: 256 * 1024 };

interface OpenSnapshot {
  readonly storage: StorageSnapshot;
  readonly view: NodeView;
  /** Monotonic milliseconds. */
  readonly holdUntil: number;
  leaseUntil: number;
  /** A write batch was submitted before the reader ended the hold. */
  isHoldBroken: boolean;
}

export class LocalSnapshots {
  readonly #context: NodeContext;
  readonly #hints: HintRegistry;
  readonly #wake: () => void;
  readonly #open: Map<ByteString, OpenSnapshot> = new Map();
  /** The next step of each read in progress. */
  #steps: (() => void)[] = [];
  #reads = 0;

  constructor(context: NodeContext, hints: HintRegistry, wake: () => void) {
    this.#context = context;
    this.#hints = hints;
    this.#wake = wake;
  }

  serve(bytes: Uint8Array, done: SnapshotReplyDone): void {
    let reply: Uint8Array | undefined;
    try {
      reply = this.#serve(bytes, done);
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      done(error, undefined);
    }
    if (reply !== undefined) done(undefined, reply);
  }

  /** Returns the reply, or undefined if `done` is called later. @throws CodedError */
  #serve(bytes: Uint8Array, done: SnapshotReplyDone): Uint8Array | undefined {
    const { id, request } = decodeRequest(bytes);
    switch (request.type) {
      case 'ping':
        break;
      case 'open':
        this.#start(id, request.holdMs);
        break;
      case 'resume': {
        const snapshot = this.#renewed(id);
        this.#endHold(snapshot);
        return snapshot.isHoldBroken ? BYTES_EMPTY : encodeView(snapshot.view);
      }
      case 'renew': {
        const { storage } = this.#renewed(id);
        const from = slotStart(Math.min(request.slot, SLOT_COUNT));
        if (from > storage.neededFrom) storage.neededFrom = from;
        break;
      }
      case 'close':
        this.#close(id, 'the snapshot was closed');
        break;
      default:
        this.#read(this.#renewed(id).storage, request, done);
        return undefined;
    }
    return BYTES_EMPTY;
  }

  #start(id: ByteString, holdMs: number): void {
    const { replica, inFlight, now } = this.#context;
    if (inFlight.closed) throw new CodedError('unavailable', 'none', 'the node is stopping');
    if (this.#open.has(id)) throw new CodedError('invalid', 'none', 'the snapshot is already open');
    if (this.#open.size >= snapshotsMax) {
      const message = `${snapshotsMax} snapshots are open; an abandoned one ends within ${LEASE_MS / 1000} s`;
      throw new CodedError('overloaded', 'none', message);
    }
    if (replica.failure !== undefined) throw replica.failure;
    const storage = replica.snapshots.open(id);
    replica.snapshots.holds.add(storage);
    const holdUntil = now() + Math.min(holdMs, HOLD_MS_MAX);
    this.#open.set(id, {
      storage,
      view: this.#view(),
      holdUntil,
      leaseUntil: now() + LEASE_MS,
      isHoldBroken: false,
    });
  }

  #view(): NodeView {
    const { topology, readiness, replica, wall } = this.#context;
    const { read: table, members, epoch } = topology;
    const partitions = Array.from({ length: table.partitionCount }, (_, partition) => partition);
    const hints = this.#hints;
    return {
      wall: wall(),
      epoch,
      replicas: partitions.map((partition) => table.preferenceListOfPartition(partition)),
      isReady: partitions.map((partition) => readiness.mayServeRead(table.firstSlotOf(partition), false)),
      flushes: Array.from({ length: DATABASE_COUNT }, (_, database) => ({
        database,
        timestamp: replica.flushes.of(rowKeyOf(databasePrefix(database))),
      })),
      hintTargets: [
        ...new Set([
          ...[...hints.targets()].filter(({ full }) => full.oldest() !== undefined).map(({ id }) => id),
          ...(hints.isLoading ? members.map(({ id }) => id) : []),
        ]),
      ],
    };
  }

  /** Returns an open snapshot and extends its lease. @throws CodedError */
  #renewed(id: ByteString): OpenSnapshot {
    const snapshot = this.#open.get(id);
    if (snapshot === undefined)
      throw new CodedError(
        'invalid',
        'none',
        'the snapshot is gone: the node restarted, or its lease expired',
      );
    if (snapshot.storage.failure !== undefined) throw snapshot.storage.failure;
    snapshot.leaseUntil = this.#context.now() + LEASE_MS;
    return snapshot;
  }

  /** Returns false if the hold had already ended. */
  #endHold({ storage }: OpenSnapshot): boolean {
    this.#wake();
    return this.#context.replica.snapshots.holds.delete(storage);
  }

  #close(id: ByteString, reason: string): void {
    this.#open.delete(id);
    this.#context.replica.snapshots.close(id, reason);
    this.#wake();
  }

  /** Ends all snapshots, because storage was reopened or the node stops. */
  closeAll(reason: string): void {
    for (const id of [...this.#open.keys()]) this.#close(id, reason);
  }

  /** @throws CodedError */
  #read(snapshot: StorageSnapshot, request: RangeRequest, done: SnapshotReplyDone): void {
    const { type, prefix, from, to, limit } = request;
    // Other metadata, such as the users' password hashes, is not part of a snapshot.
    const isData = prefix === '' || prefix === CONSENSUS_RECORD_PREFIX || prefix.startsWith(HINTS_FIRST);
    if (!isData || from > to || to > slotStart(SLOT_COUNT) || limit === 0)
      throw new CodedError('invalid', 'none', 'an invalid range of a snapshot');
    if (this.#reads >= readsMax)
      throw new CodedError('overloaded', 'none', 'too many snapshot reads at once');
    this.#reads++;
    this.#readInSteps(snapshot, request, (error, page) => {
      this.#reads--;
      if (page === undefined) done(error, undefined);
      else if (type === 'read') done(undefined, encodePage(page, prefix.length));
      else done(undefined, page.end === prefix + to ? digestOf(page.entries) : BYTES_EMPTY);
    });
  }

  #readInSteps(
    snapshot: StorageSnapshot,
    { type, prefix, from, to, limit }: RangeRequest,
    done: PageDone,
  ): void {
    const headsOnly = type === 'digest';
    const entries: StorageEntry[] = [];
    let bytes = 0;
    const readFrom = (start: ByteString): void => {
      const rows = Math.min(limit - entries.length, headsOnly ? step.headers : step.rows);
      const range = { from: start, to: prefix + to, limit: rows };
      snapshot.read(
        headsOnly ? { ...range, headsOnly } : { ...range, bytesMax: step.bytes },
        (error, page) => {
          if (page === undefined) return done(error, undefined);
          for (const entry of page.entries) {
            entries.push(entry);
            if (!headsOnly) bytes += entry.key.length + entry.value.length;
          }
          const { end } = page;
          if (end === range.to || entries.length >= limit || bytes >= pageBytesMax)
            done(undefined, { entries, end });
          else this.#later(() => readFrom(end));
        },
      );
    };
    this.#later(() => readFrom(prefix + from));
  }

  #later(next: () => void): void {
    this.#steps.push(next);
    this.#wake();
  }

  /** Runs one step, however many reads are in progress. */
  endIteration(): void {
    if (this.#steps.length === 0) return;
    this.#steps.shift()!();
    if (this.#steps.length > 0) this.#wake();
  }

  tick(now: number): void {
    const { replica } = this.#context;
    for (const [id, snapshot] of this.#open) {
      if (now >= snapshot.leaseUntil) this.#close(id, 'its lease expired');
      // Its space is freed at once, and the reader still learns the cause.
      else if (snapshot.storage.failure !== undefined) replica.snapshots.close(id, 'it failed');
      // A hold that delays no write may continue, so a slow reader succeeds on an idle node.
      else if (now >= snapshot.holdUntil && replica.hasUnsubmittedWrites && this.#endHold(snapshot))
        snapshot.isHoldBroken = true;
    }
    replica.snapshots.cleanUp();
  }
}
