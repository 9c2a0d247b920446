/** Turns the records of a leader's batch into rows of the change feed. They join the entry of the batch, and so commit with its writes. */

import { assert } from '../../../base/assert.ts';
import { encodeFeedRow } from '../../../rows/feed-rows.ts';
import { writeExpiredFields } from '../../execution/effects/collection-effects.ts';
import { EffectWriter } from '../../execution/effects/effect-writer.ts';
import type { Draft } from '../leader/draft.ts';
import type { LeaderBatch } from '../leader/job.ts';
import type { LoggedRow } from '../replica/entry.ts';
import { feedSlotsOf } from './feed-slots.ts';

/** A row takes no further job beyond this size, which also keeps its records below `RECORDS_PER_ROW_MAX`. */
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

  /** Call it when the batch's own rows enter the draft. An earlier position could lie below a time that a reader has been promised meanwhile. */
  write(batch: LeaderBatch): void {
    let pending: Uint8Array[] = [];
    let bytes = 0;
    const rows: LoggedRow[] = [];
    for (const piece of [...batch.records, ...expiredFieldsOf(this.#draft, batch)]) {
      pending.push(piece);
      bytes += piece.length;
      if (bytes < rowBytes) continue;
      rows.push(...this.#rowsOf(pending, batch.wall));
      pending = [];
      bytes = 0;
    }
    if (pending.length > 0) rows.push(...this.#rowsOf(pending, batch.wall));
    this.#draft.write(rows, 'fresh');
  }

  /** Returns the fragments of one row. */
  #rowsOf(records: readonly Uint8Array[], wall: number): LoggedRow[] {
    const draft = this.#draft;
    const { identity, policies, links, now } = draft.environment.context;
    const slot = feedSlotOf(draft, Math.floor(this.#turn));
    assert(slot !== undefined, 'a leader writes covered keys only while it has a slot for the feed');
    identity.hlc.observe(draft.state.time.time, draft.state.time.logical);
    // A batch may have a record and no write, so nothing has checked the clock or advanced it.
    const reading = identity.hlc.next(
      links.isClockSkewed(now(), wall) ? 0 : Math.floor(wall) + identity.offset.ms,
    );
    return encodeFeedRow(slot, reading, wall, records).map(({ rowKey, row }) => {
      this.#turn += (rowKey.length + row.length) / (slotShare * policies.feed.bytesMax);
      return { rowKey, row, base: undefined, isSiteRow: false };
    });
  }
}

/** Which expired fields a write removes is known only once its rows are built. */
function expiredFieldsOf({ environment }: Draft, { states, lane }: LeaderBatch): Uint8Array[] {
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
