/**
 * Reads a snapshot of a cluster over its Redis ports, for `dure backup` and `dure export`, and takes a new one if nodes lose it.
 * The reader is in `src/node/services/snapshots/`.
 */

import { setTimeout as sleep } from 'node:timers/promises';
import { SecureRandom } from '../adapters/random.ts';
import { CodedError } from '../base/errors.ts';
import { promised } from '../http/promised.ts';
import { type NodeFill, SnapshotOutdated } from '../node/api/snapshot.ts';
import type { SnapshotChanges } from '../node/api/snapshot-changes.ts';
import { ClusterSnapshot, RENEW_INTERVAL_MS } from '../node/services/snapshots/cluster-snapshot.ts';
import { openSnapshot } from '../node/services/snapshots/opening.ts';
import type { SnapshotSend } from '../node/services/snapshots/participants.ts';
import { ErrorReply } from '../resp/value.ts';
import { machineOf } from '../ring/machines.ts';
import type { FeedPosition } from '../rows/feed-position.ts';
import type { SnapshotKey } from '../rows/snapshot-key.ts';
import type { Cluster } from './cluster.ts';
import { TransferError } from './errors.ts';
import { FilePartStore } from './file-part-store.ts';
import { ConnectionError, type RespConnection } from './resp-connection.ts';

export interface Snapshot {
  /** The instant of the snapshot, in Unix milliseconds. */
  readonly time: number;
  /** How full the fullest node was, if the nodes report it. */
  readonly fill?: NodeFill | undefined;
  /** From 0 to 1, by slots. */
  readonly progress: number;
  /** Valid after the last page, if there was a `feedCursor`. Undefined if the change feed cannot continue the snapshot. */
  readonly changes?: SnapshotChanges | undefined;
  /** Yields the keys in ascending `position`. A page is valid until the next is requested. */
  pages(): AsyncIterable<readonly SnapshotKey[]>;
}

export interface SnapshotOptions {
  /** Limits the size of the rows read per second, counting each once. */
  readonly bytesPerSecond?: number | undefined;
  /** Makes the pages throw its reason, also while they wait for the rate limit. */
  readonly signal?: AbortSignal;
  /** The pause between two attempts to open a snapshot. */
  readonly openingDelayMs?: number;
  /** Returns the latest cursor of the change feed. It is called before each attempt to open a snapshot. */
  readonly feedCursor?: (() => Promise<FeedPosition | undefined>) | undefined;
  warn(message: string): void;
}

type SnapshotSource = Pick<Cluster, 'nodes' | 'user' | 'refresh'> & {
  connection(node: string): Promise<Pick<RespConnection, 'call'>>;
};

const requestTimeoutMs = 10_000;
/** The most snapshots that may be lost, besides one for the first failure of each node. */
const lossesMax = 4;
/** Under a rate limit, small pages spread the nodes' work evenly, so that no client request waits behind a burst. */
const limitedPageRows = 128;
/**
 * The attempts to open a snapshot while the same nodes are missing. A node that has just started, or is overloaded, may take
 * part a moment later. A command that is already under way waits longer.
 */
const openingAttempts = { first: 5, later: 60 };
/** Bounds the attempts while the missing nodes keep changing, as they do in a quick rolling restart. */
const openingAttemptsMax = 300;
const openingDelayMsDefault = 1000;
/** Nodes that do not confirm the end of a snapshot in this time end it with its lease. */
const closeTimeoutMs = 1000;

/**
 * Opens a snapshot, runs `use`, and closes it. A node that restarts loses its part of the snapshot. If the others cannot replace
 * it, the pages throw, and `use` is called again with a new snapshot. It must then start from the first key, because the
 * keys of two instants could hold half of a transaction.
 *
 * @throws TransferError
 */
export async function withSnapshot<T>(
  cluster: SnapshotSource,
  options: SnapshotOptions,
  use: (snapshot: Snapshot) => Promise<T>,
): Promise<T> {
  /** The nodes that have failed while a snapshot was being read. */
  const failed = new Set<string>();
  for (let number = 1; ; number++) {
    const requests = new SnapshotRequests(cluster);
    const reader = await open(cluster, requests, options, openingAttempts[number === 1 ? 'first' : 'later']);
    const missingAtFirst = new Set(reader.missing.keys());
    const renewal = setInterval(() => reader.renew(), RENEW_INTERVAL_MS);
    try {
      return await use({
        time: reader.time,
        fill: reader.fill,
        get progress() {
          return reader.progress;
        },
        get changes() {
          return reader.changes;
        },
        pages: () => pagesOf(reader, missingAtFirst, options),
      });
    } catch (error) {
      if (!(error instanceof CodedError)) throw error;
      const isLost = error instanceof SnapshotOutdated || error.code === 'quorum-unreachable';
      for (const node of reader.missing.keys()) if (!missingAtFirst.has(node)) failed.add(node);
      if (!isLost || number >= lossesMax + failed.size) throw requests.failureOf(error);
      // The nodes that failed first may be back, so their errors would mislead.
      const missing = [...reader.missing.keys()].sort();
      const isByRestarts = missing.length > Math.max(1, missingAtFirst.size);
      const reason = isByRestarts ? `${missing.join(', ')} have each failed or restarted` : error.message;
      options.warn(
        `snapshot ${number} was lost at ${Math.floor(reader.progress * 100)}%: ${reason}; starting again with a new snapshot`,
      );
    } finally {
      clearInterval(renewal);
      reader.close();
      await requests.settled();
    }
    // A node may have returned at another address.
    await cluster.refresh();
  }
}

/** @param patience the most attempts in a row in which the same nodes are missing */
async function open(
  cluster: SnapshotSource,
  requests: SnapshotRequests,
  { bytesPerSecond, signal, openingDelayMs = openingDelayMsDefault, feedCursor, warn }: SnapshotOptions,
  patience: number,
): Promise<ClusterSnapshot> {
  const pageRows = bytesPerSecond === undefined ? undefined : limitedPageRows;
  let missingBefore = '';
  let unchangedAttempts = 0;
  for (let attempt = 1; ; attempt++) {
    signal?.throwIfAborted();
    const cursor = await feedCursor?.();
    const result = await new Promise<ClusterSnapshot | CodedError>((resolve) => {
      openSnapshot(
        { nodes: cluster.nodes, send: requests.send, random: new SecureRandom() },
        (error, opened) => {
          resolve(
            opened === undefined
              ? error!
              : new ClusterSnapshot(opened, new FilePartStore(), pageRows, cursor),
          );
        },
      );
    });
    const failure = result instanceof CodedError ? result : result.failure;
    if (result instanceof ClusterSnapshot) {
      if (failure === undefined) return result;
      result.close();
    }
    await requests.settled();
    const missing = result instanceof CodedError ? '' : [...result.missing.keys()].sort().join();
    unchangedAttempts = missing === missingBefore ? unchangedAttempts + 1 : 1;
    missingBefore = missing;
    if (unchangedAttempts === patience || attempt === openingAttemptsMax || requests.refusal !== undefined)
      throw requests.failureOf(failure!);
    if (unchangedAttempts === 1) warn(`waiting for nodes: ${failure!.message}`);
    await Promise.all([sleep(openingDelayMs), cluster.refresh()]);
  }
}

/**
 * Gives up a snapshot that lacks a second machine because of a failure since it opened. Each partition may still have enough
 * replicas. But a sloppy quorum can consist of any two machines, and the first may be back for a new snapshot.
 *
 * @throws SnapshotOutdated
 */
function checkMissing({ missing }: ClusterSnapshot, missingAtFirst: ReadonlySet<string>): void {
  const machines = (nodes: Iterable<string>): number => new Set([...nodes].map(machineOf)).size;
  if (machines(missing.keys()) <= Math.max(1, machines(missingAtFirst))) return;
  const reasons = [...missing].map(([node, reason]) => `${node}: ${reason}`);
  throw new SnapshotOutdated(`it lacks ${missing.size} nodes (${reasons.join('; ')})`);
}

async function* pagesOf(
  reader: ClusterSnapshot,
  missingAtFirst: ReadonlySet<string>,
  { bytesPerSecond, signal, warn }: SnapshotOptions,
): AsyncGenerator<readonly SnapshotKey[]> {
  const reported = new Set<string>();
  let dueAt = performance.now();
  for (;;) {
    signal?.throwIfAborted();
    const bytesBefore = reader.bytesRead;
    const keys = await promised<readonly SnapshotKey[] | undefined>((done) => reader.next(done));
    checkMissing(reader, missingAtFirst);
    for (const [node, reason] of reader.missing) {
      if (reported.has(node)) continue;
      reported.add(node);
      warn(
        `continuing without ${node} (${reason}); the other replicas hold every write that a majority acknowledged`,
      );
    }
    if (keys === undefined) return;
    if (keys.length > 0) yield keys;
    if (bytesPerSecond === undefined) continue;
    // Time lost to a slow consumer is not made up in a burst.
    const now = performance.now();
    dueAt = Math.max(dueAt, now - 100) + ((reader.bytesRead - bytesBefore) * 1000) / bytesPerSecond;
    if (dueAt > now) await sleep(dueAt - now, undefined, { signal }).catch(() => {});
  }
}

/** Sends a reader's requests as DURE.SNAPSHOT. */
class SnapshotRequests {
  readonly #cluster: SnapshotSource;
  readonly #pending = new Set<Promise<void>>();
  /** Set if a node rejected the login or the user's permissions, which no retry can help. */
  refusal: TransferError | undefined = undefined;

  constructor(cluster: SnapshotSource) {
    this.#cluster = cluster;
  }

  readonly send: SnapshotSend = (node, request, done) => {
    const sending = this.#call(node, request).then((result) => {
      this.#pending.delete(sending);
      if (typeof result === 'string') done(new CodedError('unavailable', 'none', result), undefined);
      else done(undefined, result);
    });
    this.#pending.add(sending);
  };

  /** Returns the reply, or the reason why there is none. A connection that breaks is reopened once. */
  async #call(node: string, request: Uint8Array, mayRetry = true): Promise<Uint8Array | string> {
    const startedAt = performance.now();
    try {
      const connection = await this.#cluster.connection(node);
      const reply = await connection.call(['DURE.SNAPSHOT', node, request], requestTimeoutMs);
      if (reply instanceof Uint8Array) return reply;
      if (!(reply instanceof ErrorReply)) return 'an unexpected reply';
      if (reply.code === 'NOPERM') {
        const advice = `ACL SETUSER ${this.#cluster.user} +dure.snapshot %R~*`;
        throw new TransferError(`${reply.message}. To grant it: ${advice}`);
      }
      return reply.message;
    } catch (error) {
      if (error instanceof TransferError) this.refusal = error;
      else if (!(error instanceof ConnectionError)) throw error;
      else if (mayRetry && error.wasSent && performance.now() - startedAt < requestTimeoutMs)
        return this.#call(node, request, false);
      return error.message;
    }
  }

  /** Waits briefly for the requests in flight, such as those that close a snapshot. */
  async settled(): Promise<void> {
    await Promise.race([Promise.all(this.#pending), sleep(closeTimeoutMs, undefined, { ref: false })]);
  }

  failureOf({ message }: CodedError): TransferError {
    return (
      this.refusal ??
      new TransferError(
        `${message}. The cluster's data is unchanged. Check it with "dure status", and try again`,
      )
    );
  }
}
