/**
 * Reads borrowed keys from one replica of their owner instead of a majority. The wide leader uses its own node's replica if
 * it has one, and otherwise asks the owner's leader, with one request for all keys.
 *
 * One replica is enough, because only the wide leader logs writes to a lent partition. Every row is therefore in its overlay,
 * or in the owner's log up to the loan or the last confirmed delivery. See "Reading borrowed keys" in
 * docs/internals/wide-requests.md.
 */

import { type ByteReader, ByteWriter } from '../../../../base/bytes.ts';
import { FlushMarks } from '../../../../replica/flush-marks.ts';
import type { RowKey } from '../../../../rows/key.ts';
import type { Row } from '../../../../rows/row.ts';
import type { UpdateReply } from '../../../api/api.ts';
import { LARGE_BYTES } from '../../../api/large-values.ts';
import type { GroupsContext } from '../../context.ts';
import { type Control, type ReplicaProgress, roundTripMsOf } from '../../environment.ts';
import { intactRowOf } from '../../intact-rows.ts';
import type { Group } from '../../layout.ts';
import type { Draft } from '../draft.ts';

/** After a failed `fetch`, the keys of that owner are read from a majority for this many milliseconds. */
const avoidMs = 1000;
/** The value in the reply to a `fetch` for a key that must be read from a majority. */
const unread = 0;

/** A key's row, null if it has none, or undefined if it must be read from a majority. */
export type OwnerRow = Row | null | undefined;

/** A loan that another group has granted. */
export interface Grant {
  readonly owner: Group;
  /** The index of the loan's entry in the owner's log, or infinity if that is unknown. */
  readonly index: number;
}

/** Returns the index in the reply to `lend` or `deliver`. If there is none, it returns infinity, which no replica has applied. */
export function indexOfReply(reply: unknown): number {
  return typeof reply === 'number' ? reply : Number.POSITIVE_INFINITY;
}

export class OwnerRows {
  readonly #draft: Draft;
  /** For each owner, the index in its log of the last delivery that it has confirmed. */
  readonly #deliveredAt: Map<number, number> = new Map();
  /** For each owner whose `fetch` has failed, the earliest time for another. */
  readonly #avoidedUntil: Map<number, number> = new Map();

  constructor(draft: Draft) {
    this.#draft = draft;
  }

  /**
   * Call it when delivered rows leave the overlay. Only one delivery to an owner is in flight, so `index` covers all earlier
   * ones.
   */
  delivered(owner: number, index: number): void {
    this.#deliveredAt.set(owner, index);
  }

  /** Returns the index that an owner's replica must have applied in order to have all rows of a loan that the overlay lacks. */
  #indexFor({ owner, index }: Grant): number {
    return Math.max(index, this.#deliveredAt.get(owner.id) ?? 0);
  }

  /** Reads a key from this node's replica of its owner. */
  readLocally(grant: Grant, rowKey: RowKey): OwnerRow {
    const { environment } = this.#draft;
    const replica = environment.replicaOf(grant.owner);
    if (replica === undefined || !hasRowsUpTo(environment.context, replica, this.#indexFor(grant)))
      return undefined;
    return readWithoutBlocking(environment.context, rowKey);
  }

  /** Returns true if the owner's leader is likely to answer a `fetch` promptly, whichever member it is. */
  mayFetch(grant: Grant): boolean {
    const { links, self, now } = this.#draft.environment.context;
    const { id, candidates } = grant.owner;
    if (this.#indexFor(grant) === Number.POSITIVE_INFINITY) return false;
    if (now() < (this.#avoidedUntil.get(id) ?? 0)) return false;
    return candidates.every((member) => member === self || (links.isLive(member) && !links.isSlow(member)));
  }

  /**
   * Reads keys from the leader of their owner. If the request fails, `done` gets no rows.
   * @param grant the most recent of the keys' loans
   */
  fetch(grant: Grant, rowKeys: readonly RowKey[], done: (rows: readonly OwnerRow[]) => void): void {
    const { environment, replica, state } = this.#draft;
    const { context } = environment;
    const { owner } = grant;
    const control: Control = {
      type: 'fetch',
      index: this.#indexFor(grant),
      epoch: state.epoch,
      flushes: state.flushes.list(),
    };
    const timeoutMs = replica.retryMs + 2 * roundTripMsOf(context, owner);
    environment.control(
      owner,
      control,
      (error, reply) => {
        if (error !== undefined) this.#avoidedUntil.set(owner.id, context.now() + avoidMs);
        done(rowsOfFetch(error === undefined ? reply : null));
      },
      { rows: encodeKeys(rowKeys), timeoutMs },
    );
  }
}

export function encodeKeys(rowKeys: readonly RowKey[]): Uint8Array {
  const writer = new ByteWriter();
  for (const rowKey of rowKeys) writer.text(rowKey);
  return writer.view();
}

/** Decodes the reply of `answerFetch`. */
export function rowsOfFetch(reply: UpdateReply): readonly OwnerRow[] {
  return Array.isArray(reply)
    ? reply.map((row) => (row === null || row instanceof Uint8Array ? row : undefined))
    : [];
}

/** Executes a `fetch` at the owner. The reply may end before the last key. */
export function answerFetch(
  { replica, environment: { context } }: Draft,
  { index, epoch, flushes }: Omit<Extract<Control, { type: 'fetch' }>, 'type'>,
  keys: ByteReader,
): readonly (Row | null | typeof unread)[] {
  const known = FlushMarks.from(flushes);
  // This node knows of a flush that the borrower does not. The borrower's transaction would see that flush in these keys, but
  // not in its other keys. The empty reply makes the borrower read a majority, which tells it of the flush.
  if (context.replica.flushes.list(known).length > 0) return [];
  if (replica.state.epoch !== epoch || !hasRowsUpTo(context, replica, index)) return [];
  const rows: (Row | null | typeof unread)[] = [];
  let bytes = 0;
  while (keys.remaining > 0) {
    const row = readWithoutBlocking(context, keys.text());
    bytes += row?.length ?? 0;
    if (bytes > LARGE_BYTES) break;
    rows.push(row === undefined ? unread : row);
  }
  return rows;
}

/**
 * Returns true if a replica can answer alone as of `index`. None can while any member of the cluster is unreachable without having
 * announced its shutdown, or until the hints of such an outage are delivered. A write may then have bypassed the log and missed this
 * replica.
 */
function hasRowsUpTo(context: GroupsContext, replica: ReplicaProgress, index: number): boolean {
  return (
    replica.isComplete &&
    replica.applied >= index &&
    replica.state.isCurrentAt(context) &&
    !context.unseenWrites.mayExist
  );
}

function readWithoutBlocking(context: GroupsContext, rowKey: RowKey): OwnerRow {
  return context.replica.wouldBlock(rowKey, 'value') ? undefined : intactRowOf(context, rowKey);
}
