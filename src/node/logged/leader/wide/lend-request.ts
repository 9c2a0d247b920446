/** The wide leader's request for loans from one owner. The reply includes the rows that the waiting jobs need, to save a fetch. */

import type { RowKey } from '../../../../rows/key.ts';
import type { Row } from '../../../../rows/row.ts';
import { withPending } from '../../../execution/collections/collections.ts';
import type { LendReply } from '../../environment.ts';
import type { Group } from '../../layout.ts';
import type { LoanKey } from '../../loan-key.ts';
import type { Draft } from '../draft.ts';
import { adoptFlushes } from './carried-flushes.ts';
import { encodeKeys, indexOfReply, rowsOfFetch } from './owner-rows.ts';

/** The limit on the keys whose rows come with the loans. The rows of further keys are fetched afterwards. */
const keysMax = 256;

export interface GrantedLoans {
  /** The index of the loans' entry in the owner's log. */
  readonly index: number;
  /** A random number by which a delivery can return the loans. It is undefined if the group borrows from itself. */
  readonly id: number | undefined;
  /** For each partition, the number of requests that its owner has served since its last report, or `DECLINED`. */
  readonly requests: readonly number[];
  /** The latest versions of those keys that the owner could answer for. */
  readonly rows: ReadonlyMap<RowKey, Row | undefined>;
}

/**
 * @param ahead how many of the last partitions no job needs yet
 * @param done called with undefined if the request has failed
 */
export function requestLoans(
  { environment, replica, state, overlay, moving }: Draft,
  owner: Group,
  loanKeys: readonly LoanKey[],
  ahead: number,
  wantedKeys: readonly RowKey[],
  done: (granted: GrantedLoans | undefined) => void,
): void {
  const { context, random } = environment;
  const hasId = owner.id !== replica.group.id;
  const id = hasId ? (random.u32() & 0xffff) * 2 ** 32 + random.u32() : undefined;
  const rowKeys = hasId ? wantedKeys.slice(0, keysMax) : [];
  const flushes = rowKeys.length > 0 ? state.flushes.list() : undefined;
  // The overlay is read before the request. A row of an earlier loan may be delivered after the owner has read its key, and
  // leave the overlay before the reply arrives. It would then be in neither.
  const undelivered = rowKeys.map((rowKey) => overlay.pendingRow(rowKey));
  environment.control(
    owner,
    {
      type: 'lend',
      units: loanKeys,
      to: replica.group.id,
      epoch: state.epoch,
      id,
      flushes,
      ahead: ahead || undefined,
    },
    (error, reply) => {
      if (error !== undefined) {
        done(undefined);
        return;
      }
      // The reply to a request without an id is only the index.
      const [index, requests, fetched, marks, [arriving, keys] = [[], []]] = Array.isArray(reply)
        ? (reply as unknown as LendReply)
        : [reply, [], null, null];
      adoptFlushes(context, marks);
      const arrived: ReadonlySet<LoanKey> = new Set(arriving);
      moving.takeOver((loanKey) => arrived.has(loanKey), keys);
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
