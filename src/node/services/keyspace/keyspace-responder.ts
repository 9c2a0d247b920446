/**
 * The replica's side of requests for the whole key space: answers a peer's SCAN, SURVEY and COUNT from local storage.
 * `keyspace-requests.ts` is the coordinator's side.
 */

import { CodedError } from '../../../base/errors.ts';
import { mayListAll, type PartitionReadiness } from '../../../replica/partition-readiness.ts';
import { DATABASE_COUNT, databaseSlot } from '../../../ring/databases.ts';
import { POSITIONS_PER_SLOT, SLOT_COUNT } from '../../../ring/slots.ts';
import { writeCountReply, writeScanReply, writeSurveyReply } from '../../../wire/messages.ts';
import type { TimestampContext } from '../../cluster/identity/timestamps.ts';
import type { Link } from '../../cluster/peers/links.ts';
import { refuse, stillWanted } from '../../cluster/peers/replies.ts';
import type { Groups } from '../../logged/groups.ts';
import type { LocalScanDone, LocalScans } from './local-scans.ts';

export interface KeyspaceResponderLane {
  readonly node: TimestampContext & {
    readonly readiness: PartitionReadiness;
  };
  readonly groups: Pick<Groups, 'report'>;
}

/** Returns true if the database exists, and may have keys in all of the slots. */
function isRangeOf(database: number, slot: number, slotEnd: number): boolean {
  return (
    database === 0 || (database < DATABASE_COUNT && slot === databaseSlot(database) && slotEnd === slot + 1)
  );
}

/** `MessageHandler` describes the parameters of the public methods. */
export class KeyspaceResponder {
  readonly #lane: KeyspaceResponderLane;
  readonly #scans: LocalScans;

  constructor(lane: KeyspaceResponderLane, scans: LocalScans) {
    this.#lane = lane;
    this.#scans = scans;
  }

  scan(
    link: Link,
    id: number,
    timeoutMs: number,
    cursor: number,
    slotEnd: number,
    count: number,
    wall?: number,
    database?: number,
  ): void {
    const slot = Math.floor(cursor / POSITIONS_PER_SLOT);
    if (slotEnd > SLOT_COUNT || cursor >= slotEnd * POSITIONS_PER_SLOT) {
      throw new CodedError('protocol', 'none', `a SCAN of slots up to ${slotEnd} from position ${cursor}`);
    }
    if (database !== undefined && !isRangeOf(database, slot, slotEnd)) {
      throw new CodedError(
        'protocol',
        'none',
        `a SCAN of database ${database} in slots ${slot} up to ${slotEnd}`,
      );
    }
    if (!this.#lane.node.readiness.mayList(slot, slotEnd)) {
      refuse(this.#lane.node.links, link, id, 'unavailable');
      return;
    }
    const wanted = stillWanted(this.#lane.node, link, timeoutMs);
    const done: LocalScanDone = (error, cursorNext, rows) => {
      if (!wanted()) return;
      const writer = error === undefined ? this.#lane.node.links.writer(link) : undefined;
      if (error !== undefined) refuse(this.#lane.node.links, link, id, error.code);
      else if (writer !== undefined) writeScanReply(writer, id, cursorNext, rows);
    };
    this.#scans.scan(cursor, slotEnd, count, wanted, done, wall, database);
  }

  count(link: Link, id: number, timeoutMs: number, ranges: readonly number[]): void {
    const inOrder = ranges.every(
      (bound, i) => bound <= SLOT_COUNT + DATABASE_COUNT && bound >= (ranges[i - 1] ?? 0),
    );
    if (!inOrder || ranges.length % 2 !== 0)
      throw new CodedError('protocol', 'none', 'a COUNT with invalid slot ranges');
    if (!mayListAll(this.#lane.node.readiness, ranges)) {
      refuse(this.#lane.node.links, link, id, 'unavailable');
      return;
    }
    const wanted = stillWanted(this.#lane.node, link, timeoutMs);
    this.#scans.counts.count(ranges, wanted, (error, count) => {
      if (!wanted()) return;
      const writer = error === undefined ? this.#lane.node.links.writer(link) : undefined;
      if (error !== undefined) refuse(this.#lane.node.links, link, id, error.code);
      else if (writer !== undefined) writeCountReply(writer, id, count);
    });
  }

  survey(link: Link, id: number): void {
    const writer = this.#lane.node.links.writer(link);
    if (writer !== undefined) writeSurveyReply(writer, id, this.#lane.groups.report.progress());
  }
}
