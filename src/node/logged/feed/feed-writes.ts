/** Turns the records of a leader's batch into rows of the change feed. They join the entry of the batch, and so commit with its writes. */

import { assert } from '../../../base/assert.ts';
import { encodeFeedRow, RECORDS_AT } from '../../../rows/feed-rows.ts';
import { KIND_STRING, ROW_HEADER_BYTES, rowKind } from '../../../rows/row.ts';
import { writeExpiredFields } from '../../execution/effects/collection-effects.ts';
import { EffectWriter, type LargeValue, type Records } from '../../execution/effects/effect-writer.ts';
import type { Draft } from '../leader/draft.ts';
import type { LeaderBatch } from '../leader/job.ts';
import type { LoggedRow } from '../replica/entry.ts';
import { feedSlotsOf } from './feed-slots.ts';

/** A row of several transactions has at most this size, which also keeps its records below `RECORDS_PER_ROW_MAX`. */
const rowBytes = 256 * 1024;

/** A leader turns to its next slot after this share of the feed's byte limit. Anti-entropy would be slow if one slot held all rows. */
const slotShare = 1 / 1024;

/**
 * Returns a slot for the group's rows, or undefined while it awaits all its partitions. An awaited partition would not do: its
 * previous owner may still answer readers for it, without this group's rows.
 * @param turn chooses among the slots
 */
export function feedSlotOf({ environment, replica: { group }, state }: Draft, turn = 0): number | undefined {
  const { layout } = environment;
  const lane = environment.lane('cluster');
  const slots = feedSlotsOf(layout).get(group) ?? [];
  for (let step = 0; step < slots.length; step++) {
    const slot = slots[(turn + step) % slots.length]!;
    if (state.accessTo(lane, slot, group, layout) !== 'awaited') return slot;
  }
  return undefined;
}

export class FeedWriter {
  readonly #draft: Draft;
  /** Its integer part chooses the slot. Each leader starts somewhere else. */
  #turn: number;

  constructor(draft: Draft) {
    this.#draft = draft;
    this.#turn = draft.index;
  }

  /**
   * Returns the rows of a batch together with those of its records. Call it when they enter the draft: an earlier position could lie below
   * a time that a reader has been promised meanwhile.
   */
  withRecords(batch: LeaderBatch, written: readonly LoggedRow[]): LoggedRow[] {
    const all = [...batch.records, ...expiredFieldsOf(this.#draft, batch)];
    const rowsOfValues = rowsOfLargeValues(batch, all, written);
    const others = rowsOfValues.size === 0 ? undefined : new Set(written);
    const rows: LoggedRow[] = [];
    for (const group of groupsOf(all)) {
      const nested: { readonly own: LoggedRow; readonly at: number }[] = [];
      let at = RECORDS_AT;
      for (const { bytes, largeValues } of group) {
        for (const value of largeValues) {
          const own = rowsOfValues.get(value);
          if (own === undefined) continue;
          bytes.set(own.row.subarray(0, ROW_HEADER_BYTES), value.at);
          nested.push({ own, at: at + value.at });
        }
        at += bytes.length;
      }
      const fragments = this.#rowsOf(group, batch.wall);
      rows.push(...fragments);
      // A row that follows the one that contains it is logged as a reference (`writeRows`).
      for (const { own, at: start } of fragments.length === 1 ? nested : []) {
        rows.push({ ...own, row: fragments[0]!.row.subarray(start, start + own.row.length) });
        others!.delete(own);
      }
    }
    return [...(others ?? written), ...rows];
  }

  /** Returns the fragments of one row. */
  #rowsOf(records: readonly Records[], wall: number): LoggedRow[] {
    const draft = this.#draft;
    const { identity, policies, links, now } = draft.environment.context;
    const slot = feedSlotOf(draft, Math.floor(this.#turn));
    assert(slot !== undefined, 'a leader writes covered keys only while it has a slot for the feed');
    identity.hlc.observe(draft.state.time.time, draft.state.time.logical);
    // A batch may have a record and no write, so nothing has checked the clock or advanced it.
    const reading = identity.hlc.next(
      links.isClockSkewed(now(), wall) ? 0 : Math.floor(wall) + identity.offset.ms,
    );
    const pieces = records.map(({ bytes }) => bytes);
    return encodeFeedRow(slot, reading, wall, pieces).map(({ rowKey, row }) => {
      this.#turn += (rowKey.length + row.length) / (slotShare * policies.feed.bytesMax);
      return { rowKey, row, base: undefined, isSiteRow: false };
    });
  }
}

/** Divides the records among rows. Only a row of one transaction may need several fragments. */
function groupsOf(all: readonly Records[]): Records[][] {
  const groups: Records[][] = [];
  let bytes = Number.POSITIVE_INFINITY;
  for (const records of all) {
    if (bytes + records.bytes.length > rowBytes) {
      groups.push([]);
      bytes = 0;
    }
    groups.at(-1)!.push(records);
    bytes += records.bytes.length;
  }
  return groups;
}

/** Returns the rows that consist of a header and a large value. A value that the batch has changed again has none. */
function rowsOfLargeValues(
  { states }: LeaderBatch,
  all: readonly Records[],
  written: readonly LoggedRow[],
): Map<LargeValue, LoggedRow> {
  const found = new Map<LargeValue, LoggedRow>();
  const lastOfKey = new Map(all.flatMap(({ largeValues }) => largeValues.map((each) => [each.key, each])));
  if (lastOfKey.size === 0) return found;
  const byRowKey = new Map(written.map((each) => [each.rowKey, each]));
  for (const state of states) {
    const [last, own] = [lastOfKey.get(state.key), byRowKey.get(state.rowKey)];
    if (last === undefined || own === undefined || state.written?.body?.value !== last.value) continue;
    if (rowKind(own.row) === KIND_STRING) found.set(last, own);
  }
  return found;
}

/** Which expired fields a write removes is known only once its rows are built. */
function expiredFieldsOf({ environment }: Draft, { states, lane }: LeaderBatch): Records[] {
  let out: EffectWriter | undefined;
  for (const { key, written } of lane.scope === 'site' ? [] : states) {
    const hash = written?.collection;
    if (hash === undefined || hash.expiredFields === 'none' || !environment.context.policies.isInFeed(key))
      continue;
    out ??= new EffectWriter();
    writeExpiredFields(out, key, hash);
  }
  const record = out?.end();
  return record === undefined ? [] : [record];
}
