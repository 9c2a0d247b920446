/**
 * Estimates the keys and bytes of this node's rows by prefix. It reads the rows' headers in randomly chosen segments (`segments.ts`),
 * until it has read all or its time is up.
 *
 * Storage is read on the node's thread. So the sampler works for about a millisecond at a time, and all samplings together
 * take a tenth of the time.
 */

import type { ByteString } from '../../base/bytes.ts';
import type { NodeApi } from '../../node/api/api.ts';
import type { Storage, StorageEntry } from '../../ports/storage.ts';
import { peekStored } from '../../replica/stored-bytes.ts';
import { isInternalKey } from '../../ring/internal-keys.ts';
import { keyScanFrom } from '../../rows/feed-rows.ts';
import { type RowKey, rowKeyElement, rowKeyUserKey } from '../../rows/key.ts';
import { seriesOf } from '../../rows/part.ts';
import { isRowIntact, isRowLive, ROW_HEADER_BYTES, type Row } from '../../rows/row.ts';
import { seriesNamedBy } from '../../rows/row-summary.ts';
import { Problem } from '../api/problem.ts';
import { promised } from '../promised.ts';
import type { ReportEnvironment } from './environment.ts';
import { MEMBER_GRACE_MS } from './limits.ts';
import { checkSamplings } from './members.ts';
import { evenlyShuffled, type Range, segmentsOf } from './segments.ts';
import type { Selection } from './selection.ts';
import { type Estimator, type Summary, Tally } from './tally.ts';

const pageRows = 256;
const workMs = 1;
const timeShare = 0.1;
const pauseMsMax = 500;
/** How long the last segment may take beyond the time for sampling, so that the answer still arrives. */
const overtimeMs = MEMBER_GRACE_MS - 1000;
/** A variance needs two segments. */
const segmentsMin = 2;

/** The keys and bytes in some of a member's partitions. */
export interface UsagePart {
  readonly node: string;
  readonly prefixes: Summary;
  readonly segments: number;
  readonly segmentsRead: number;
}

export interface Sampling {
  readonly slots: readonly Range<number>[];
  /** The number of slots that this node stores. */
  readonly slotsStored: number;
  readonly selection: Selection;
  readonly milliseconds: number;
  readonly signal: AbortSignal;
}

type SampledNode = Pick<NodeApi, 'id' | 'wall' | 'isFlushed'>;

export class StorageSampler {
  readonly #node: SampledNode;
  readonly #storage: Storage;
  readonly #environment: ReportEnvironment;
  #samplings = 0;

  constructor(node: SampledNode, storage: Storage, environment: ReportEnvironment) {
    this.#node = node;
    this.#storage = storage;
    this.#environment = environment;
  }

  /** @throws Problem `overloaded`, `deadline-exceeded`; CodedError if storage cannot be read */
  async sample(sampling: Sampling): Promise<UsagePart> {
    checkSamplings(this.#samplings);
    this.#samplings++;
    try {
      return await this.#sample(sampling);
    } finally {
      this.#samplings--;
    }
  }

  async #sample({ slots, slotsStored, selection, milliseconds, signal }: Sampling): Promise<UsagePart> {
    const { now, sleep, random } = this.#environment;
    let workingSince = now();
    const endsAt = workingSince + milliseconds;
    const sampledKeys = this.#storage.sampleKeys?.(Math.ceil(slotsStored / 2)) ?? [];
    const segments = evenlyShuffled(segmentsOf(slots, sampledKeys), random());
    const tally = new Tally();
    let read = 0;
    // A segment is read to its end, because a part of one would be a biased sample.
    for (; read < segments.length && (now() < endsAt || read < segmentsMin); read++) {
      let [from, to] = segments[read]!;
      for (let isRead = false; !isRead;) {
        if (signal.aborted || now() > endsAt + overtimeMs) throw tooSlow();
        const query = { from, to, limit: pageRows, headsOnly: true, skipsUnacknowledged: true };
        const page = await promised<readonly StorageEntry[]>((done) => this.#storage.range(query, done));
        this.#count(page, selection, tally, read);
        isRead = page.length < pageRows;
        if (!isRead) from = keyScanFrom(page.at(-1)!.key);
        const workedMs = now() - workingSince;
        if (workedMs < workMs) continue;
        // One slow step, such as a garbage collection, must not use up the remaining time.
        await sleep(Math.min(workedMs * (this.#samplings / timeShare - 1), pauseMsMax), signal);
        workingSince = now();
      }
    }
    const prefixes = tally.summary(estimatorOf(read, segments.length));
    return { node: this.#node.id, prefixes, segments: segments.length, segmentsRead: read };
  }

  /** Adds the live rows of a page. A part counts towards the bytes of its collection. */
  #count(page: readonly StorageEntry[], selection: Selection, tally: Tally, segment: number): void {
    const wall = this.#node.wall();
    let head: { readonly rowKey: RowKey; readonly series: readonly ByteString[] } | undefined;
    for (const { key: rowKey, value, valueLength = value.length } of page) {
      if (isInternalKey(rowKey, 2) || !this.#isLive(rowKey, value, wall)) continue;
      const group = selection.groupOf(rowKeyUserKey(rowKey));
      if (group === undefined) continue;
      const element = rowKeyElement(rowKey);
      if (element !== '') {
        // Deleting a collection changes only its head row, and the parts are emptied later.
        const headKey = rowKey.slice(0, -element.length);
        if (head?.rowKey !== headKey) head = { rowKey: headKey, series: this.#liveSeriesOf(headKey, wall) };
        if (!head.series.includes(seriesOf(element))) continue;
      }
      tally.add(segment, group, Number(element === ''), rowKey.length + valueLength);
    }
  }

  #isLive(rowKey: RowKey, header: Row, wall: number): boolean {
    return (
      header.length >= ROW_HEADER_BYTES && isRowLive(header, wall) && !this.#node.isFlushed(rowKey, header)
    );
  }

  #liveSeriesOf(headKey: RowKey, wall: number): readonly ByteString[] {
    const row = peekStored(this.#storage, headKey);
    return row !== undefined && isRowIntact(headKey, row) && this.#isLive(headKey, row, wall)
      ? seriesNamedBy(row)
      : [];
  }
}

function tooSlow(): Problem {
  return new Problem(
    'deadline-exceeded',
    'it could not read a sample of its storage in time; allow more seconds',
  );
}

/**
 * The estimator for a simple random sample without replacement. The segments are
 * spread more evenly than that, so the actual error is usually smaller.
 */
function estimatorOf(read: number, all: number): Estimator {
  if (read === all) return { scale: 1, varianceOf: () => 0 };
  return {
    scale: all / read,
    varianceOf: (sum, squares) =>
      ((all * (all - read)) / read) * (Math.max(0, squares - sum ** 2 / read) / (read - 1)),
  };
}
