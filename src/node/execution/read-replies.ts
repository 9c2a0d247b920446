/** Turns a stored row into the reply to a read, on either path, and records the access for eviction. */

import { CodedError, caught } from '../../base/errors.ts';
import type { Policy } from '../../policy/policy.ts';
import type { RowKey } from '../../rows/key.ts';
import { isTombstone, type Row } from '../../rows/row.ts';
import { isSiblingsRow, withoutFlushed } from '../../rows/siblings.ts';
import type { ReadDone } from '../api/api.ts';
import type { ExecutionLane } from './dependencies.ts';
import { readVisibility, visibleRow } from './transactions/visible-value.ts';

/**
 * Returns a callback that takes the stored row, and answers with the visible one.
 * @param raw answer with the stored row instead, live or not, with all siblings
 * @param isAccess the read counts as a use of the key
 */
export function replyingWithRow(
  lane: ExecutionLane,
  rowKey: RowKey,
  policy: Policy,
  raw: boolean,
  isAccess: boolean,
  done: ReadDone,
): ReadDone {
  return (error, row) => {
    if (isAccess) touch(lane, rowKey, row);
    if (error !== undefined) done(error, undefined);
    else answerWith(done, () => replyOf(lane, rowKey, policy, raw, row));
  };
}

export function touch(
  { node: { accesses } }: ExecutionLane,
  rowKey: RowKey,
  row: Row | null | undefined,
): void {
  if (row !== undefined && row !== null && !isTombstone(row)) accesses.touch(rowKey);
}

function replyOf(
  lane: ExecutionLane,
  rowKey: RowKey,
  policy: Policy,
  raw: boolean,
  row: Row | undefined,
): Row | CodedError | undefined {
  if (!raw) return visibleRow(lane, rowKey, row, policy);
  if (row === undefined || !isSiblingsRow(row)) return row;
  // Remove the values that a flush has deleted. The node that forwarded the read may not know of the flush yet, and would
  // return them to its client.
  return withoutFlushed(rowKey, row, readVisibility(lane, rowKey, row, policy));
}

/** Answers with the result of `decode`, or with its error, since a row from a peer may be malformed. */
export function answerWith<T>(
  done: (error: CodedError | undefined, answer: T | undefined) => void,
  decode: () => T | CodedError | undefined,
): void {
  const answer = caught(decode);
  if (answer instanceof CodedError) done(answer, undefined);
  else done(undefined, answer);
}
