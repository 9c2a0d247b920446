/**
 * The leader's side of the control request `changes`, with which a reader gets a group's rows of the change feed.
 *
 *   reply: u48 time | u16 logical | u8 1 if the rows are all up to that time | u48 time, f64 sequence of the floor | for each fragment: blob
 */

import { ByteReader, ByteWriter } from '../../../base/bytes.ts';
import { CodedError } from '../../../base/errors.ts';
import { compareReadings, type HlcReading } from '../../../causality/hlc.ts';
import type { FeedPosition } from '../../../rows/feed-position.ts';
import type { Row } from '../../../rows/row.ts';
import { clockSkewError, observeTime } from '../../cluster/identity/timestamps.ts';
import type { Condition } from '../../execution/batches/job.ts';
import type { Control } from '../environment.ts';
import type { Draft } from '../leader/draft.ts';
import { feedSlotsOf } from './feed-slots.ts';
import type { StoredRows } from './stored-feed.ts';

export interface GroupChanges extends StoredRows {
  /** The *resolved time*: no partition of the group will ever get another row at or below it. */
  readonly resolved: HlcReading;
  /** The leader's floor after it has read the rows. Those up to it may be missing. */
  readonly floor: FeedPosition;
}

type Request = Extract<Control, { type: 'changes' | 'feed-end' }>;
type Steps<T> = Generator<Condition, T, void>;

/** @param durable waits until the entries up to an index survive any failure, and returns the last index that it awaited */
export function* answerChanges(
  draft: Draft,
  request: Request,
  durable: (index: number) => Steps<number>,
  wake: () => void,
): Steps<Uint8Array> {
  const { state, replica, environment } = draft;
  const { context } = environment;
  // A partition's previous owner may still write rows, and raises this group's time above them when it releases the partition.
  yield () =>
    state.epoch !== request.epoch ||
    (state.feedGeneration >= request.generation && state.awaited.length === 0);
  const slots = ownSlots(draft, request);
  if (compareReadings(request.atLeast, state.time) > 0) {
    if (!observeTime(context, request.atLeast)) throw clockSkewError(context, 'read');
    state.advanceTo(request.atLeast);
  }
  // Once an entry with this time is committed, every later leader of the group, and every later owner of its partitions, has a later clock.
  const resolved = state.time;
  const end = yield* durable(draft.index);
  let stored: StoredRows = { rows: [], isWhole: true };
  if (request.range !== undefined) {
    yield () => replica.log.storedApplied >= end;
    checkComplete(draft, slots);
    stored = yield* context.storedFeed.read(slots, request.range, resolved, wake);
    // A later epoch may have removed rows during the read, and so may a loss of data.
    checkComplete(draft, ownSlots(draft, request));
  }
  return encode({ ...stored, resolved, floor: context.policies.feed.floor });
}

/** @throws CodedError if the reader has another epoch or generation */
function ownSlots({ state, replica, environment }: Draft, { epoch, generation }: Request): readonly number[] {
  const { context, layout } = environment;
  if (state.epoch !== epoch || context.topology.epoch !== epoch || state.feedGeneration !== generation)
    throw new CodedError(
      'unavailable',
      'none',
      'the members or the settings of the change feed are changing; try again',
    );
  return feedSlotsOf(layout).get(replica.group) ?? [];
}

/** An incomplete replica could leave a gap. Its leader hands over to a complete one, if there is any. */
function checkComplete({ replica, environment: { context } }: Draft, slots: readonly number[]): void {
  const isReady = (slot: number): boolean =>
    context.readiness.isAuthoritativeFor(context.topology.read.partitionOfSlot(slot));
  if (replica.isComplete && slots.every(isReady)) return;
  throw new CodedError(
    'unavailable',
    'none',
    `${context.self} is still rebuilding its part of the change feed; try again`,
  );
}

function encode({ resolved, isWhole, floor, rows }: GroupChanges): Uint8Array {
  const writer = new ByteWriter(rows.reduce((sum, { length }) => sum + 4 + length, 32));
  writer.u48(resolved.time);
  writer.u16(resolved.logical);
  writer.u8(Number(isWhole));
  writer.u48(floor.time);
  writer.f64(floor.sequence);
  for (const row of rows) writer.blob(row);
  return writer.view();
}

export function decodeGroupChanges(reply: Uint8Array): GroupChanges {
  const reader = new ByteReader(reply);
  const resolved = { time: reader.u48(), logical: reader.u16() };
  const isWhole = reader.u8() === 1;
  const floor = { time: reader.u48(), sequence: reader.f64() };
  const rows: Row[] = [];
  while (reader.remaining > 0) rows.push(reader.blob());
  return { resolved, isWhole, floor, rows };
}
