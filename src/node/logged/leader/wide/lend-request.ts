/** The wide leader's request for the loans of one owner. The rows that its jobs wait for come with the reply. */

import { FlushMarks } from '../../../../replica/flush-marks.ts';
import type { RowKey } from '../../../../rows/key.ts';
import type { Row } from '../../../../rows/row.ts';
import { withPending } from '../../../execution/collections/collections.ts';
import type { LendReply } from '../../environment.ts';
import type { Group } from '../../layout.ts';
import type { LoanKey } from '../../loan-key.ts';
import { flushesBeyond } from '../../replica/group-state.ts';
import type { Draft } from '../draft.ts';
import { adoptFlushes } from './carried-flushes.ts';
import { encodeKeys, indexOfReply, rowsOfFetch } from './owner-rows.ts';

/** Further keys are fetched afterwards. */
const keysMax = 256;

export interface GrantedLoans {
  /** See `Grant.index`. */
  readonly index: number;
  /** Undefined if no delivery can return them. */
  readonly id: number | undefined;
  /** For each partition, its owner's requests since it last reported them. */
  readonly requests: readonly number[];
  /** The latest versions of those keys that the owner could answer for. */
  readonly rows: ReadonlyMap<RowKey, Row | undefined>;
}

/** @param done gets undefined if the request has failed */
export function requestLoans(
  { environment, replica, state, overlay }: Draft,
  owner: Group,
  loanKeys: readonly LoanKey[],
  wantedKeys: readonly RowKey[],
  done: (granted: GrantedLoans | undefined) => void,
): void {
  const { context, random } = environment;
  const hasId = owner.id !== replica.group.id;
  const id = hasId ? (random.u32() & 0xffff) * 2 ** 32 + random.u32() : undefined;
  const rowKeys = hasId ? wantedKeys.slice(0, keysMax) : [];
  const flushes = rowKeys.length > 0 ? flushesBeyond(state.flushes, new FlushMarks()) : undefined;
  // A row of an earlier loan may be delivered after the owner has read its key, and leave the overlay before the reply arrives.
  const undelivered = rowKeys.map((rowKey) => overlay.pendingRow(rowKey));
  environment.control(
    owner,
    { type: 'lend', units: loanKeys, to: replica.group.id, epoch: state.epoch, id, flushes },
    (error, reply) => {
      if (error !== undefined) {
        done(undefined);
        return;
      }
      // The reply to a request without an id is only the index.
      const [index, requests, fetched, marks] = Array.isArray(reply)
        ? (reply as unknown as LendReply)
        : [reply, [], null, null];
      adoptFlushes(context, marks);
      const rows: Map<RowKey, Row | undefined> = new Map();
      for (const [at, row] of rowsOfFetch(fetched).slice(0, rowKeys.length).entries()) {
        const rowKey = rowKeys[at]!;
        if (row === undefined) continue;
        const stored = withPending(context.replica, rowKey, undefined, row ?? undefined);
        rows.set(rowKey, withPending(context.replica, rowKey, stored, undelivered[at]));
      }
      done({ index: indexOfReply(index), id, requests, rows });
    },
    { rows: encodeKeys(rowKeys) },
  );
}
