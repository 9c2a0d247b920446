/**
 * Serves this node's part of cluster snapshots: the requests of `codec.ts`. A page is read in small steps, one per
 * event-loop iteration, so that clients are served in between. A snapshot whose reader has gone ends with its lease.
 */

import { BYTES_EMPTY, type ByteString } from '../../../base/bytes.ts';
import { CodedError, caught } from '../../../base/errors.ts';
import { isPageFull, type StorageEntry, type StorageSnapshot } from '../../../ports/storage.ts';
import { SLOT_COUNT } from '../../../ring/slots.ts';
import { slotStart } from '../../../rows/key.ts';
import type { NodeFill, SnapshotReplyDone } from '../../api/snapshot.ts';
import { hasLoadMark } from '../../execution/active-loads.ts';
import { HINTS_FIRST } from '../../leaderless/handoff/hint-keys.ts';
import type { HintRegistry } from '../../leaderless/handoff/hint-registry.ts';
import type { LogTail } from '../../logged/unapplied.ts';
import {
  decodeRequest,
  digestOf,
  encodePage,
  encodeView,
  type NodeView,
  type Page,
  type RangeRequest,
} from './codec.ts';
import type { SnapshotsContext } from './dependencies.ts';
import { LOG_TAILS_PREFIX, rangeOfTails } from './log-tails.ts';
import type { ReplacedRows, ReplacedValues } from './replaced-values.ts';

/** Each open snapshot holds memory and disk space. */
const snapshotsMax = 8;
/** A snapshot is closed if its reader sends nothing for this many milliseconds. */
export const LEASE_MS = 60_000;
/** The longest that a reader may hold back writes, beyond its round trip: a quarter of the default request timeout. */
export const HOLD_MS_MAX = 250;
/** The longest round trip that extends a hold, so that held writes still meet the default request timeout. */
export const ROUND_TRIP_MS_MAX = 500;
const readsMax = 64;
const pageBytesMax = 1024 * 1024;
/** The most rows and bytes that one event-loop iteration reads, in about 2 ms. */
const step = { rows: 256, headers: 1024, bytes: 256 * 1024 };
/** The small pages of a rate-limited reader thus take shorter steps. */
const stepsPerPageMin = 4;

interface OpenSnapshot {
  /** Undefined while a write batch from before the snapshot is in flight; an error if it failed or was closed. */
  storage: StorageSnapshot | CodedError | undefined;
  readonly tails: StorageSnapshot['range'];
  readonly replaced: ReplacedRows;
  readonly view: NodeView;
  /** Monotonic milliseconds. */
  readonly holdUntil: number;
  leaseUntil: number;
  /** A write batch was submitted before the reader ended the hold. */
  isHoldBroken: boolean;
}

interface PageRead {
  readonly snapshot: OpenSnapshot;
  readonly request: RangeRequest;
  readonly done: SnapshotReplyDone;
  readonly entries: StorageEntry[];
  /** The storage key up to which the range has been read, exclusive. */
  end: ByteString;
  bytes: number;
}

export class LocalSnapshots {
  readonly #context: SnapshotsContext;
  readonly #hints: HintRegistry;
  readonly #replaced: ReplacedValues;
  readonly #wake: () => void;
  readonly #open: Map<ByteString, OpenSnapshot> = new Map();
  /** When the latest readers sent their `ping`, by snapshot id. Monotonic milliseconds. */
  readonly #pingedAt: Map<ByteString, number> = new Map();
  /** The reads in progress, oldest first. */
  readonly #reads: PageRead[] = [];

  constructor(context: SnapshotsContext, hints: HintRegistry, replaced: ReplacedValues, wake: () => void) {
    this.#replaced = replaced;
    this.#context = context;
    this.#hints = hints;
    this.#wake = wake;
  }

  get isIdle(): boolean {
    return this.#open.size === 0;
  }

  serve(bytes: Uint8Array, done: SnapshotReplyDone): void {
    const reply = caught(() => this.#serve(bytes, done));
    if (reply instanceof CodedError) done(reply, undefined);
    else if (reply !== undefined) done(undefined, reply);
  }

  /** Returns the reply, or undefined if `done` is called later. @throws CodedError */
  #serve(bytes: Uint8Array, done: SnapshotReplyDone): Uint8Array | undefined {
    const { id, request } = decodeRequest(bytes);
    switch (request.type) {
      case 'ping':
        if (this.#pingedAt.size >= snapshotsMax) this.#pingedAt.delete(this.#pingedAt.keys().next().value!);
        this.#pingedAt.set(id, this.#context.now());
        break;
      case 'open':
        this.#start(id, request.holdMs);
        break;
      case 'resume': {
        const snapshot = this.#renewed(id);
        this.#endHold(snapshot);
        return snapshot.isHoldBroken ? BYTES_EMPTY : encodeView(snapshot.view);
      }
      case 'renew':
        this.#renewed(id);
        break;
      case 'close':
        this.#close(id, 'the snapshot was closed');
        break;
      default:
        this.#read(this.#renewed(id), request, done);
        return undefined;
    }
    return BYTES_EMPTY;
  }

  #start(id: ByteString, holdMs: number): void {
    const { replica, groups, inFlight, now } = this.#context;
    if (inFlight.closed) throw new CodedError('unavailable', 'none', 'the node is stopping');
    if (this.#open.has(id)) throw new CodedError('invalid', 'none', 'the snapshot is already open');
    if (this.#open.size >= snapshotsMax) {
      const message = `${snapshotsMax} snapshots are open; an abandoned one ends within ${LEASE_MS / 1000} s`;
      throw new CodedError('overloaded', 'none', message);
    }
    if (replica.failure !== undefined) throw replica.failure;
    const refusal = groups.lostMajorities.refusal('none');
    if (refusal !== undefined) throw refusal;
    const tails = groups.unapplied.tails();
    const snapshot: OpenSnapshot = {
      storage: undefined,
      tails: rangeOfTails(tails),
      replaced: this.#replaced.snapshot(),
      view: this.#view(tails),
      holdUntil: now() + Math.min(holdMs, HOLD_MS_MAX) + this.#roundTripMsOf(id),
      leaseUntil: now() + LEASE_MS,
      isHoldBroken: false,
    };
    this.#open.set(id, snapshot);
    replica.holds.add(snapshot);
    replica.snapshot((storage) => {
      if (snapshot.storage === undefined) snapshot.storage = storage;
      else if (!(storage instanceof CodedError)) storage.close();
      this.#wake();
    });
  }

  /**
   * Returns the reader's round trip to its farthest node. It sends `open` once all nodes have answered `ping`, and `resume`
   * once all have answered `open`, so the first interval predicts the second.
   */
  #roundTripMsOf(id: ByteString): number {
    const now = this.#context.now();
    return Math.min(now - (this.#pingedAt.get(id) ?? now), ROUND_TRIP_MS_MAX);
  }

  /** Counts the rows of log entries too, since the snapshot has them. */
  #fill(tails: readonly LogTail[]): NodeFill {
    const { bytesMax } = this.#context.capacity.limit;
    const { size } = this.#context.replica;
    let usedBytes = Math.max(0, size.liveBytes);
    if (bytesMax > 0)
      for (const { rows } of tails)
        for (const { rowKey, row } of rows) usedBytes += size.bytesOf(rowKey, row.length);
    return { bytesMax, usedBytes };
  }

  #view(tails: readonly LogTail[]): NodeView {
    const { topology, readiness, replica, wall } = this.#context;
    const { read: table, members, epoch } = topology;
    const partitions = Array.from({ length: table.partitionCount }, (_, partition) => partition);
    const hints = this.#hints;
    return {
      wall: wall(),
      epoch,
      site: topology.siteOf(this.#context.self) ?? '',
      replicas: partitions.map((partition) => table.preferenceListOfPartition(partition)),
      isReady: partitions
        .map((partition) => table.firstSlotOf(partition))
        .map((slot) => readiness.mayList(slot, slot + 1)),
      flushes: replica.flushes.listByDatabase(),
      fill: this.#fill(tails),
      hasLoads: !this.#replaced.isEmpty || tails.some(({ rows }) => rows.some(({ row }) => hasLoadMark(row))),
      feedFloor: this.#context.policies.feed.floor,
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
    if (snapshot.storage instanceof CodedError) throw snapshot.storage;
    snapshot.leaseUntil = this.#context.now() + LEASE_MS;
    return snapshot;
  }

  /** Returns false if the hold had already ended. */
  #endHold(snapshot: OpenSnapshot): boolean {
    this.#wake();
    return this.#context.replica.holds.delete(snapshot);
  }

  #close(id: ByteString, reason: string): void {
    const snapshot = this.#open.get(id);
    if (snapshot === undefined) return;
    this.#open.delete(id);
    this.#endHold(snapshot);
    if (!(snapshot.storage instanceof CodedError)) snapshot.storage?.close();
    snapshot.storage = new CodedError('unavailable', 'none', reason);
  }

  /** Ends all snapshots, because storage was reopened or the node stops. */
  closeAll(reason: string): void {
    for (const id of [...this.#open.keys()]) this.#close(id, reason);
  }

  /** @throws CodedError */
  #read(snapshot: OpenSnapshot, request: RangeRequest, done: SnapshotReplyDone): void {
    const { prefix, from, to, limit } = request;
    // Other metadata, such as the users' password hashes, is not part of a snapshot.
    const isData = prefix === '' || prefix === LOG_TAILS_PREFIX || prefix.startsWith(HINTS_FIRST);
    if (!isData || from > to || to > slotStart(SLOT_COUNT) || limit === 0)
      throw new CodedError('invalid', 'none', 'an invalid range of a snapshot');
    if (this.#reads.length >= readsMax)
      throw new CodedError('overloaded', 'none', 'too many snapshot reads at once');
    this.#reads.push({ snapshot, request, done, entries: [], end: prefix + from, bytes: 0 });
    this.#wake();
  }

  /** Runs one step of the oldest read whose snapshot has been taken. */
  endIteration(): void {
    if (this.#reads.length === 0) return;
    const at = this.#reads.findIndex(({ snapshot }) => snapshot.storage !== undefined);
    if (at < 0) return;
    this.#wake();
    const read = this.#reads[at]!;
    const isDone = caught(() => readStep(read));
    if (isDone === false) return;
    this.#reads.splice(at, 1);
    if (isDone === true) read.done(undefined, replyOf(read.request, read));
    else read.done(isDone, undefined);
  }

  tick(now: number): void {
    const { replica } = this.#context;
    this.#replaced.tick(now);
    for (const [id, snapshot] of this.#open) {
      if (now >= snapshot.leaseUntil) this.#close(id, 'its lease expired');
      // A hold that delays no write may continue, so a slow reader succeeds on an idle node.
      else if (now >= snapshot.holdUntil && replica.hasUnsubmittedWrites && this.#endHold(snapshot))
        snapshot.isHoldBroken = true;
    }
  }
}

/** Reads the next rows of a page. Returns true if it is complete. @throws CodedError */
function readStep(read: PageRead): boolean {
  const { snapshot, request, entries } = read;
  if (snapshot.storage instanceof CodedError) throw snapshot.storage;
  const headsOnly = request.type === 'digest';
  const stepRows = headsOnly ? step.headers : Math.min(step.rows, Math.ceil(request.limit / stepsPerPageMin));
  const limit = Math.min(request.limit - entries.length, stepRows);
  const range = { from: read.end, to: request.prefix + request.to, limit };
  const query = headsOnly ? { ...range, headsOnly } : { ...range, bytesMax: step.bytes };
  const found = request.prefix === LOG_TAILS_PREFIX ? snapshot.tails(query) : snapshot.storage!.range(query);
  for (const entry of withReplacedRows(found, snapshot.replaced)) {
    entries.push(entry);
    if (!headsOnly) read.bytes += entry.key.length + entry.value.length;
  }
  read.end = isPageFull(query, found) ? `${found.at(-1)!.key}\0` : range.to;
  return read.end === range.to || entries.length >= request.limit || read.bytes >= pageBytesMax;
}

/** Shows each key that is being loaded as it was before its load. */
function withReplacedRows(entries: readonly StorageEntry[], replaced: ReplacedRows): readonly StorageEntry[] {
  if (replaced.size === 0) return entries;
  return entries.flatMap((entry) => {
    if (!replaced.has(entry.key)) return [entry];
    const value = replaced.get(entry.key);
    return value === undefined ? [] : [{ key: entry.key, value }];
  });
}

function replyOf({ type, prefix, to }: RangeRequest, page: Page): Uint8Array {
  if (type === 'read') return encodePage(page, prefix.length);
  return page.end === prefix + to ? digestOf(page.entries) : BYTES_EMPTY;
}
