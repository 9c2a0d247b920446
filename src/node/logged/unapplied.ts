/**
 * Acknowledged writes may be in a log but not yet among the stored rows. Whatever reads storage directly (scans, backups,
 * eviction, the purge of tombstones) must look at those writes, or wait for them.
 */

import { CodedError } from '../../base/errors.ts';
import type { Position } from '../../log/messages.ts';
import { isLinearizablePolicy } from '../../policy/policy.ts';
import { SLOT_COUNT } from '../../ring/slots.ts';
import { type RowKey, rowKeySlot } from '../../rows/key.ts';
import { type Row, rowTime } from '../../rows/row.ts';
import { type Environment, liveCountOf } from './environment.ts';
import { partitionOf } from './loan-key.ts';
import type { Members } from './members.ts';
import type { Change, EntryContent, LoggedRow } from './replica/entry.ts';
import type { GroupReplica } from './replica/group-replica.ts';

interface Wait {
  readonly isOver: () => boolean;
  readonly proceed: () => void;
}

const errorUndelivered = new CodedError(
  'unavailable',
  'none',
  'recent writes to these keys are in a log that does not answer; try again',
);

export class UnappliedWrites {
  readonly #environment: Environment;
  readonly #members: Members;
  readonly #waits: Wait[] = [];

  constructor(environment: Environment, members: Members) {
    this.#environment = environment;
    this.#members = members;
  }

  includes(rowKey: RowKey): boolean {
    const partition = this.#environment.context.topology.read.partitionOfSlot(rowKeySlot(rowKey));
    for (const each of unappliedRowsOf(this.#members.replicas, partition))
      if (each.rowKey === rowKey) return true;
    return false;
  }

  /** Returns the timestamp time of the oldest row of a partition that this node has logged but not applied. */
  oldestTimeIn(partition: number): number {
    return oldestTimeOf(unappliedRowsOf(this.#members.replicas, partition));
  }

  /** The timestamp time of the oldest row that a group of this node has logged for another group, and not yet delivered. */
  get oldestUndeliveredTime(): number {
    return oldestTimeOf(this.#members.replicas.flatMap(undeliveredRowsOf));
  }

  /** Returns the ends of this node's logs, which a snapshot adds to the stored rows. */
  tails(): readonly LogTail[] {
    return this.#members.replicas.map((replica) => ({
      group: replica.group.id,
      last: replica.log.entries.last,
      rows: [...replica.tail.flatMap(({ content }) => content.rows), ...undeliveredRowsOf(replica)],
      flushes: flushesWithRowsOf(replica),
    }));
  }

  /** See `GroupReplica.hasFallenBehindSince`. */
  hasFallenBehindSince(time: number): boolean {
    return this.#members.replicas.some((replica) => replica.hasFallenBehindSince(time));
  }

  /** The number of callers that wait in `afterApplied`. */
  get waitCount(): number {
    return this.#waits.length;
  }

  /**
   * Calls `proceed` once the entries that this node has received for a range of slots are in its storage. It first has the borrowers
   * of those partitions deliver their rows. The wait is not a guarantee: it skips a group without a live majority, and ends without an
   * error after half the request timeout. `proceed` gets an error only if a borrower has not confirmed its deliveries, and the default
   * policy is linearizable.
   */
  afterApplied(proceed: (error?: CodedError) => void, slotFirst = 0, slotEnd: number = SLOT_COUNT): void {
    const { context, layout } = this.#environment;
    const { read } = context.topology;
    const includes = (partition: number): boolean =>
      read.partitionOfSlot(slotFirst) <= partition && read.firstSlotOf(partition) < slotEnd;
    const replicas = this.#members.replicas.filter(
      ({ group, log, applied, state }) =>
        (applied < log.entries.last.index || state.needsLeader) && [...group.partitions].some(includes),
    );
    const timeoutMs = context.limits.requestTimeoutMs / 2;
    const until = context.now() + timeoutMs;
    // The wide group logs the writes to a lent partition, and delivers their rows to the owner afterwards. Acknowledged rows
    // may thus be missing from this node's logs, so each borrower is asked to deliver them first.
    const borrowers = new Set(
      replicas.flatMap(({ state }) =>
        [...state.loans].flatMap(([loanKey, { to }]) => (includes(partitionOf(loanKey)) ? [to] : [])),
      ),
    );
    let left = borrowers.size + 1;
    let hasFailed = false;
    const settled = (error?: CodedError): void => {
      hasFailed ||= error !== undefined;
      if (--left > 0) return;
      if (hasFailed && isLinearizablePolicy(context.policies.defaultPolicy, context.n))
        proceed(errorUndelivered);
      else this.#waitForEntries(replicas, until, () => proceed());
    };
    for (const id of borrowers) {
      const group = layout.groups.get(id);
      if (group === undefined) settled();
      else this.#environment.control(group, { type: 'settle', count: 1 }, settled, { timeoutMs });
    }
    settled();
  }

  #waitForEntries(replicas: readonly GroupReplica[], until: number, proceed: () => void): void {
    const { context } = this.#environment;
    const ends = replicas.map(({ log }) => log.entries.last.index);
    const isApplied = ({ applied, log, group, state }: GroupReplica, at: number): boolean =>
      (applied >= Math.min(ends[at]!, log.entries.last.index) && state.awaited.length === 0) ||
      liveCountOf(context, group) < group.quorum;
    this.#waits.push({
      isOver: () => replicas.every(isApplied) || context.now() >= until || context.inFlight.closed,
      proceed: () => context.replica.afterWrites(proceed),
    });
    this.check();
  }

  /** Call it after entries are applied, and on every tick. */
  check(): void {
    if (this.#waits.length === 0) return;
    for (const wait of this.#waits.splice(0)) {
      if (wait.isOver()) wait.proceed();
      else this.#waits.push(wait);
    }
  }
}

/** Yields the unapplied rows of the groups that hold a partition. */
function* unappliedRowsOf(replicas: readonly GroupReplica[], partition: number): Generator<LoggedRow> {
  for (const { group, log } of replicas) {
    if (log.storedApplied >= log.entries.last.index || !group.partitions.has(partition)) continue;
    for (const entry of log.entries.inMemory) if (entry.index > log.storedApplied) yield* entry.content.rows;
  }
}

function undeliveredRowsOf({ state, tail }: GroupReplica): readonly LoggedRow[] {
  const changes = [...state.undelivered, ...tail.flatMap(({ content }) => content.changes)];
  return changes.flatMap((change) => (change.type === 'send' ? change.rows : []));
}

/**
 * Returns the flushes of those entries in memory that also write rows, whether for this group or for another. A series of continued
 * entries counts as one, because the record of a flush may precede its mark.
 */
function flushesWithRowsOf({ tail }: GroupReplica): LogTail['flushes'] {
  const series: EntryContent[][] = [];
  // The tail begins with the newest entry, so each series begins with the entry that ends it.
  for (const { isContinued, content } of tail)
    if (isContinued) series.at(-1)!.push(content);
    else series.push([content]);
  return series
    .filter((contents) => contents.some(hasRows))
    .flatMap((contents) =>
      contents.flatMap(({ changes }) => changes.filter((each) => each.type === 'flush')),
    );
}

function hasRows({ rows, changes }: EntryContent): boolean {
  return rows.length > 0 || changes.some((each) => each.type === 'send' && each.rows.length > 0);
}

function oldestTimeOf(rows: Iterable<LoggedRow>): number {
  let oldest = Number.POSITIVE_INFINITY;
  for (const { row } of rows) oldest = Math.min(oldest, rowTime(row));
  return oldest;
}

/** The rows of one replica's log that a majority may not have applied. */
export interface LogTail {
  readonly group: number;
  readonly last: Position;
  readonly rows: readonly { readonly rowKey: RowKey; readonly row: Row }[];
  /**
   * The marks of FLUSHALL and FLUSHDB that were logged together with rows. A snapshot starts again if no node knows such a mark to be
   * committed (`snapshots/opening.ts`), because the rows alone would be half a transaction.
   */
  readonly flushes: readonly Extract<Change, { type: 'flush' }>[];
}
