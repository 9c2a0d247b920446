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

/**
 * Returns the slot for the group's rows, or undefined while it awaits all its partitions. An awaited partition would not do: its
 * previous owner may still answer readers for it, without this group's rows.
 */
export function feedSlotOf({ environment, replica: { group }, state }: Draft): number | undefined {
  const { layout } = environment;
  const lane = environment.lane('cluster');
  return feedSlotsOf(layout)
    .get(group)
    ?.find((slot) => state.accessTo(lane, slot, group, layout) !== 'awaited');
}

/** Call it when the batch's own rows enter the draft. An earlier position could lie below a time that a reader has been promised meanwhile. */
export function feedRowsOf(draft: Draft, batch: LeaderBatch): LoggedRow[] {
  const pieces = [...batch.jobs.map(({ records }) => records), expiredFieldsOf(draft, batch)];
  const { hlc } = draft.environment.context.identity;
  const rows: LoggedRow[] = [];
  let pending: Uint8Array[] = [];
  let bytes = 0;
  const endRow = (): void => {
    const slot = feedSlotOf(draft);
    assert(slot !== undefined, 'a leader writes covered keys only while it has a slot for the feed');
    hlc.observe(draft.state.time.time, draft.state.time.logical);
    for (const { rowKey, row } of encodeFeedRow(slot, hlc.next(0), batch.wall, pending))
      rows.push({ rowKey, row, base: undefined, isSiteRow: false });
    pending = [];
    bytes = 0;
  };
  for (const piece of pieces) {
    if (piece === undefined) continue;
    pending.push(piece);
    bytes += piece.length;
    if (bytes >= rowBytes) endRow();
  }
  if (pending.length > 0) endRow();
  return rows;
}

/** Which expired fields a write removes is known only once its rows are built. */
function expiredFieldsOf({ environment }: Draft, { states, lane }: LeaderBatch): Uint8Array | undefined {
  let out: EffectWriter | undefined;
  for (const { key, written } of lane.scope === 'site' ? [] : states) {
    const hash = written?.collection;
    if (hash === undefined || hash.expiredFields === 'none' || !environment.context.policies.isInFeed(key))
      continue;
    out ??= new EffectWriter();
    writeExpiredFields(out, key, hash);
  }
  return out?.end();
}
