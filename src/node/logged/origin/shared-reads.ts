/**
 * Fetches the rows of all wide reads (`double-collect.ts`) with one request for each group and iteration: a read
 * barrier if this node is a replica, and otherwise a `look-up` at the leader.
 */

import { type ByteString, transientWriter } from '../../../base/bytes.ts';
import type { Policy } from '../../../policy/policy.ts';
import { type RowKey, rowKeySlot } from '../../../rows/key.ts';
import type { Row } from '../../../rows/row.ts';
import { isHomeElsewhere } from '../../cluster/sites/site-choice.ts';
import { mayReadCommittedRow } from '../committed-rows.ts';
import type { LoggedLane } from '../dependencies.ts';
import type { Environment, Scheduled } from '../environment.ts';
import type { Group } from '../layout.ts';
import type { ChangeCount } from '../row-lookups.ts';
import { CHANGES_NONE, decodeLookupReply, writeChangeCount, writeLookup } from '../row-lookups.ts';
import type { GroupBarrier } from './read-barriers.ts';

export interface RowReceiver {
  /**
   * @param row null if the key is absent, or undefined if the key needs a request of its own
   * @param isOld true if the replica already had this row when `SharedReads.add` was called for it
   */
  receive(position: number, row: Row | null | undefined, isOld: boolean): void;
}

/** Sends the shared requests, each of which is abandoned unless a leader answers promptly. `SharedReadSender` implements it. */
export interface SharedSender {
  /** Returns the open barrier that can serve a read of the row, if there is one. */
  joinBarrier(lane: LoggedLane, group: Group, rowKey: RowKey): GroupBarrier | undefined;
  /** Returns true if a group has a known leader nearby. */
  isPrompt(group: Group): boolean;
  lookUp(group: Group, request: Uint8Array, done: (reply: Uint8Array | undefined) => void): void;
}

/** The most keys of one `look-up`, so that ordinary values fit into its reply. */
const lookupKeysMax = 128;

export interface WantedRow {
  readonly lane: LoggedLane;
  readonly rowKey: RowKey;
  readonly isHeaderEnough: boolean;
  readonly receiver: RowReceiver;
  readonly position: number;
}

interface BarrierRows {
  readonly barrier: GroupBarrier;
  readonly rows: WantedRow[];
}

interface Lookup {
  /**
   * The leader's count of changes in a reply that arrived before the first row was added. A later count could include a write
   * made after that row's collect began, and the leader would then wrongly report the row as old.
   */
  readonly changes: ChangeCount;
  readonly rows: WantedRow[];
}

export class SharedReads implements Scheduled {
  isScheduled = false;
  readonly #environment: Environment;
  readonly #sender: SharedSender;
  /** The rows that wait for a barrier. In a long-lived map they would survive the young generation (`young-map.ts`). */
  #local: BarrierRows[] = [];
  /** The rows that wait for this iteration's `look-up` of their group. */
  #remote: Map<Group, Lookup> = new Map();
  /** The change count of each group's last reply. */
  readonly #counts: WeakMap<Group, ChangeCount> = new WeakMap();

  constructor(environment: Environment, sender: SharedSender) {
    this.#environment = environment;
    this.#sender = sender;
  }

  /** Returns false if the key needs a request of its own. Otherwise the receiver is called later. */
  add(wanted: WantedRow, key: ByteString, policy: Policy): boolean {
    const { lane, rowKey } = wanted;
    const { layout } = this.#environment;
    const slot = rowKeySlot(rowKey);
    const group = layout.ownerOf(lane.plans.of(slot));
    if (group === undefined || !mayReadCommittedRow(lane, policy) || isHomeElsewhere(lane, key, policy))
      return false;
    const barrier = this.#sender.joinBarrier(lane, group, rowKey);
    if (barrier !== undefined) this.#rowsOf(barrier).push(wanted);
    else {
      let lookup = this.#remote.get(group);
      if (lookup === undefined) {
        if (!this.#sender.isPrompt(group)) return false;
        lookup = { changes: this.#counts.get(group) ?? CHANGES_NONE, rows: [] };
        this.#remote.set(group, lookup);
        this.#environment.schedule(this);
      }
      lookup.rows.push(wanted);
    }
    return true;
  }

  #rowsOf(barrier: GroupBarrier): WantedRow[] {
    for (const each of this.#local) if (each.barrier === barrier) return each.rows;
    const rows: WantedRow[] = [];
    const { changes } = this.#environment.context.replica;
    const { count } = changes;
    this.#local.push({ barrier, rows });
    barrier.addWaiter({
      barrierEnded: () => {
        this.#local = this.#local.filter((each) => each.barrier !== barrier);
        for (const { lane, rowKey, isHeaderEnough, receiver, position } of rows) {
          const isOld = changes.isUnchangedSince(rowKeySlot(rowKey), count);
          receiver.receive(position, barrier.rowOf(lane, rowKey, isHeaderEnough), isOld);
        }
      },
    });
    return rows;
  }

  run(): void {
    const remote = this.#remote;
    this.#remote = new Map();
    for (const [group, { changes, rows }] of remote)
      for (let at = 0; at < rows.length; at += lookupKeysMax)
        this.#lookUp(group, changes, rows.slice(at, at + lookupKeysMax));
  }

  #lookUp(group: Group, changes: ChangeCount, rows: readonly WantedRow[]): void {
    const writer = transientWriter(32 * (rows.length + 1));
    writeChangeCount(writer, changes);
    for (const { lane, rowKey, isHeaderEnough } of rows) writeLookup(writer, lane, rowKey, isHeaderEnough);
    this.#sender.lookUp(group, writer.view(), (reply) => {
      const found = reply && decodeLookupReply(reply, rows.length);
      if (found !== undefined) this.#counts.set(group, found.changes);
      for (let at = 0; at < rows.length; at++) {
        const { receiver, position } = rows[at]!;
        receiver.receive(position, found?.rows[at], found?.areUnchanged[at] === true);
      }
    });
  }
}
