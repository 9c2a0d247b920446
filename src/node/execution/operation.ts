/** What the other modules need of the replicated logs. `src/node/logged/groups.ts` implements it. */

import type { ByteString } from '../../base/bytes.ts';
import type { Position } from '../../log/messages.ts';
import type { Policy } from '../../policy/policy.ts';
import type { NodeId } from '../../ports/transport.ts';
import type { RowKey } from '../../rows/key.ts';
import type { Row, RowBody, Timestamp } from '../../rows/row.ts';
import type { FlushDone, RequestOptions, UpdateDone } from '../api/api.ts';
import type { ReadOptions } from '../api/large-values.ts';
import type { LogsStatus } from '../api/status.ts';

/** A request, as its origin sends it to a leader. */
export interface Operation {
  /** A `read` replies with the stored row. `control` is a request of the groups themselves. */
  readonly kind: 'read' | 'write' | 'update' | 'control';
  readonly key: ByteString;
  readonly policy: Policy;
  readonly isReadOnly: boolean;
  /** See `RequestOptions`. */
  readonly spansSlots: boolean;
  /** Of a write. */
  readonly body: RowBody | undefined;
  /** The name and the arguments of an update. */
  readonly operation: string;
  readonly args: readonly Uint8Array[];
}

const noArguments: readonly Uint8Array[] = [];

export function readOperation(key: ByteString, policy: Policy): Operation {
  return {
    kind: 'read',
    key,
    policy,
    isReadOnly: true,
    spansSlots: false,
    body: undefined,
    operation: '',
    args: noArguments,
  };
}

export function writeOperation(key: ByteString, policy: Policy, body: RowBody): Operation {
  return {
    kind: 'write',
    key,
    policy,
    isReadOnly: false,
    spansSlots: false,
    body,
    operation: '',
    args: noArguments,
  };
}

export function updateOperation(
  key: ByteString,
  policy: Policy,
  operation: string,
  args: readonly Uint8Array[],
  { isReadOnly = false, spansSlots = false }: RequestOptions,
): Operation {
  return { kind: 'update', key, policy, isReadOnly, spansSlots, body: undefined, operation, args };
}

/** The rows of one replica's log that a majority may not have applied. */
export interface LogTail {
  readonly group: number;
  readonly last: Position;
  readonly rows: readonly { readonly rowKey: RowKey; readonly row: Row }[];
}

export interface GroupsApi {
  /** Runs an admitted request through the log of its key, or without a leader if it may and must. */
  submit(
    isSiteLane: boolean,
    operation: Operation,
    options: ReadOptions,
    done: UpdateDone,
    deadline?: number,
  ): void;
  /** Returns true if the local row of a key includes every acknowledged write, without asking a leader. */
  mayReadLocally(isSiteLane: boolean, key: ByteString, policy: Policy, options: RequestOptions): boolean;
  /** True if this is the only member and its log is idle, so that a write may bypass the log. */
  readonly mayWriteLocally: boolean;
  /** Returns true if the slot's partition is lent, so that even updates of leaderless keys must take the log. */
  isLent(isSiteLane: boolean, slot: number): boolean;
  /** Returns the live replicas that lead the slot's group or would do so next, in that order. */
  leadersOf(isSiteLane: boolean, slot: number): readonly NodeId[];
  /** Returns the live member that has reported to lead the group of a replica set, if any. */
  reportedLeaderOf(replicas: readonly NodeId[]): NodeId | undefined;
  /** Calls `proceed` once the entries that this node has received are in its storage, or that has taken too long. */
  afterApplied(proceed: () => void, slotFirst?: number, slotEnd?: number): void;
  /**
   * Calls `done` once the live replicas of all groups, except slow ones, have stored the rows of all entries so far. It
   * passes over a group that has no majority to commit with, and reports false if a request has failed.
   */
  settleAll(done: (isSettled: boolean) => void): void;
  /** Makes this node's replicas incomplete, because writes around the log may have missed them. The node stays ready. */
  markUnverified(): void;
  /** Returns true if a member has reported that one of its replicas cannot store. */
  hasFullDisk(member: NodeId): boolean;
  hasUnappliedWrite(rowKey: RowKey): boolean;
  /** Returns the timestamp time of the oldest row of a partition that this node has logged but not applied. */
  oldestUnappliedTime(partition: number): number;
  /** Likewise for the rows that are on their way to another group. */
  readonly oldestUndeliveredTime: number;
  tails(): readonly LogTail[];
  /**
   * Chooses a flush mark and logs it in every group that has a majority.
   * @param onMark called before `done`, unless the flush fails first
   */
  flush(
    database: number | undefined,
    deadline: number,
    onMark: (mark: Timestamp) => void,
    done: FlushDone,
  ): void;
  /** The number of slots that this node has borrowed as the wide leader. */
  readonly slotsBorrowed: number;
  /** While the node drains, the groups that it leads and another member could take over. */
  readonly leadershipsToTransfer: number;
  /** Returns the age of the oldest entry that a peer lacks in the groups that this node leads, in milliseconds. */
  lagMs(peer: NodeId): number;
  status(): LogsStatus;
  /** See `NodeApi.groupsCatchingUp`. */
  readonly catchingUpCount: number;
  /** See `NodeApi.awaitedPeers`. */
  readonly awaitedPeers: readonly NodeId[];
  /** True while a replica is incomplete or catching up, or has entries that nobody commits. */
  readonly isUnsettled: boolean;
}
