/**
 * Remembers the updates that left their log for lack of a majority (`outages.ts`): when, how many, and under which key
 * prefixes. Such an update may have been lost or computed from a stale value, and after the outage only this record shows that.
 *
 * An outage often ends with a restart, so the record is stored, as a metadata record of this node:
 * `u48 updates | u48 first | u48 last | u8 has more prefixes | (text prefix | u48 updates)…`, with a checksum.
 */

import type { ByteString } from '../../../base/bytes.ts';
import { ByteReader, ByteWriter, bytesOf, utf8ByteString, utf8Text } from '../../../base/bytes.ts';
import { verifiedBody, withChecksum } from '../../../base/checksummed-record.ts';
import { CodedError, caughtOr } from '../../../base/errors.ts';
import type { StoredWaiter } from '../../../replica/write-batch.ts';
import { keyInDatabase } from '../../../ring/databases.ts';
import { isInternalKey } from '../../../ring/internal-keys.ts';
import { META_PREFIX, rowKeyOf } from '../../../rows/key.ts';
import { PREFIXES_REMEMBERED_MAX, type WithoutMajorityStatus } from '../../api/status.ts';
import { prefixOf } from '../../execution/versions/sibling-monitor.ts';
import type { GroupsContext } from '../context.ts';

export const FALLBACK_RECORD_KEY: ByteString = `${META_PREFIX}without-majority`;

/** How long the record is reported after the last update that fell back. */
export const FALLBACK_KEPT_MS: number = 24 * 3_600_000;
/** How long a change of the record waits to join another write batch, usually that of the update's row, before it starts its own. */
const unsavedMsMax = 200;

/** Times are Unix milliseconds. */
interface Tally {
  updates: number;
  readonly firstAt: number;
  lastAt: number;
  hasMorePrefixes: boolean;
  readonly prefixes: Map<string, number>;
}

export class FallbackRecord implements StoredWaiter {
  readonly #context: Pick<GroupsContext, 'replica' | 'now' | 'wall'>;
  #tally: Tally | undefined = undefined;
  /** The monotonic time at which `tick` starts a write batch for an unsaved change. Undefined if there is no such change. */
  #saveAt: number | undefined = undefined;

  constructor(context: Pick<GroupsContext, 'replica' | 'now' | 'wall'>) {
    this.#context = context;
  }

  /** A damaged record is dropped, since no data depends on it. */
  load(): void {
    const stored = caughtOr(() => this.#context.replica.metadata.get(FALLBACK_RECORD_KEY), undefined);
    const body = stored && verifiedBody(stored);
    if (body !== undefined) this.#tally = caughtOr(() => decode(body), this.#tally);
  }

  get #current(): Tally | undefined {
    const tally = this.#tally;
    return tally !== undefined && this.#context.wall() - tally.lastAt < FALLBACK_KEPT_MS ? tally : undefined;
  }

  /** Records one update. It counts once for each distinct prefix among its declared `keys`, regardless of their database. */
  add(keys: readonly ByteString[]): void {
    const wall = Math.floor(this.#context.wall());
    const tally = this.#current ?? emptyTally(wall);
    this.#tally = tally;
    tally.updates++;
    tally.lastAt = Math.max(tally.lastAt, wall);
    const { prefixes } = tally;
    const ofClient = keys.filter((key) => !isInternalKey(key)).map(keyInDatabase);
    for (const prefix of new Set(ofClient.map((key) => prefixOf(rowKeyOf(key))))) {
      if (prefixes.has(prefix) || prefixes.size < PREFIXES_REMEMBERED_MAX)
        prefixes.set(prefix, (prefixes.get(prefix) ?? 0) + 1);
      else tally.hasMorePrefixes = true;
    }
    this.#saveSoon();
  }

  #saveSoon(): void {
    if (this.#saveAt !== undefined) return;
    this.#saveAt = this.#context.now() + unsavedMsMax;
    const value = (): Uint8Array => {
      this.#saveAt = undefined;
      return encode(this.#tally!);
    };
    this.#context.replica.metadata.putWithNextBatch(FALLBACK_RECORD_KEY, value, this);
  }

  stored(error: CodedError | undefined): void {
    if (error !== undefined) this.#saveSoon();
  }

  tick(now: number): void {
    if (this.#saveAt !== undefined && now >= this.#saveAt) this.save();
  }

  /** Starts a write batch for an unsaved change. */
  save(): void {
    if (this.#saveAt === undefined) return;
    this.#saveAt = this.#context.now() + unsavedMsMax;
    const batch = this.#context.replica.metadata.openBatch();
    if (!(batch instanceof CodedError)) batch.waiters.push(this);
  }

  status(): WithoutMajorityStatus | undefined {
    const tally = this.#current;
    if (tally === undefined) return undefined;
    return {
      ...tally,
      ageMs: Math.max(0, this.#context.wall() - tally.lastAt),
      prefixes: [...tally.prefixes]
        .map(([prefix, updates]) => ({ prefix, updates }))
        .sort((a, b) => b.updates - a.updates),
    };
  }
}

function emptyTally(wall: number): Tally {
  return { updates: 0, firstAt: wall, lastAt: wall, hasMorePrefixes: false, prefixes: new Map() };
}

function encode({ updates, firstAt, lastAt, hasMorePrefixes, prefixes }: Tally): Uint8Array {
  const writer = new ByteWriter(64);
  writer.u48(updates);
  writer.u48(firstAt);
  writer.u48(lastAt);
  writer.u8(Number(hasMorePrefixes));
  for (const [prefix, count] of prefixes) {
    writer.text(utf8ByteString(prefix));
    writer.u48(count);
  }
  return withChecksum(writer.view());
}

function decode(bytes: Uint8Array): Tally {
  const reader = new ByteReader(bytes);
  const tally: Tally = {
    updates: reader.u48(),
    firstAt: reader.u48(),
    lastAt: reader.u48(),
    hasMorePrefixes: reader.u8() === 1,
    prefixes: new Map(),
  };
  while (reader.remaining > 0) tally.prefixes.set(utf8Text(bytesOf(reader.text())), reader.u48());
  return tally;
}
