/**
 * The one sequence that all readers of the change feed must see. Each page claims to have all records between two positions. The
 * claims must agree, so no reader sees a gap, a repetition or another order, whatever its node and the size of its pages.
 */

import { compareFeedPositions, type FeedPosition, positionText } from '../../../src/rows/feed-position.ts';
import type { Micros } from '../../world/schedule.ts';
import { formatReply } from '../linearizability/serial-order.ts';
import type { Command } from './replica-model.ts';

export interface SeenRecord {
  readonly position: FeedPosition;
  readonly time: number;
  readonly commands: readonly Command[];
}

export interface SeenPage {
  /** The index of its node. */
  readonly node: number;
  readonly sentAt: Micros;
  readonly answeredAt: Micros;
  /** True for a read of `latest` that did not wait. */
  readonly isLatest: boolean;
  /** The page has all records after this position, up to its cursor. */
  readonly after: FeedPosition;
  readonly records: readonly SeenRecord[];
  readonly cursor: FeedPosition;
}

export const isBefore = (a: FeedPosition, b: FeedPosition): boolean => compareFeedPositions(a, b) < 0;

export function describeRecord({ position, commands }: SeenRecord): string {
  const texts = commands
    .slice(0, 6)
    .map(({ database, words }) => `[${database}] ${formatReply(words).slice(0, 100)}`);
  return `the record ${positionText(position)} (${texts.join(', ')}${commands.length > 6 ? ', …' : ''})`;
}

export function describePage({ node, sentAt, after, cursor }: SeenPage): string {
  return `the page from ${positionText(after)} to ${positionText(cursor)} (at node ${node}, ${(sentAt / 1000).toFixed(3)} ms)`;
}

export class Sequence {
  /** All records that any reader saw, in order. */
  readonly records: readonly SeenRecord[];
  readonly violations: string[] = [];
  readonly pages: readonly SeenPage[];

  constructor(pages: readonly SeenPage[]) {
    this.pages = pages.toSorted((a, b) => compareFeedPositions(a.after, b.after));
    const known: Map<string, SeenRecord> = new Map();
    for (const page of pages) {
      let previous = page.after;
      for (const record of page.records) {
        if (!isBefore(previous, record.position))
          this.violations.push(
            `${describePage(page)} has ${describeRecord(record)} after ${positionText(previous)}`,
          );
        previous = record.position;
        const first = known.getOrInsert(positionText(record.position), record);
        if (first !== record && JSON.stringify(first) !== JSON.stringify(record))
          this.violations.push(
            `${describePage(page)} has ${describeRecord(record)}, and another had ${describeRecord(first)}`,
          );
      }
      if (isBefore(page.cursor, previous))
        this.violations.push(`the cursor of ${describePage(page)} goes back`);
    }
    this.records = [...known.values()].sort((a, b) => compareFeedPositions(a.position, b.position));
    for (const page of pages) {
      const own = new Set(page.records.map(({ position }) => positionText(position)));
      const missed = this.between(page.after, page.cursor).find(
        ({ position }) => !own.has(positionText(position)),
      );
      if (missed !== undefined) this.violations.push(`${describePage(page)} lacks ${describeRecord(missed)}`);
    }
  }

  between(after: FeedPosition, until: FeedPosition): SeenRecord[] {
    return this.records.filter(({ position }) => isBefore(after, position) && !isBefore(until, position));
  }

  /** Returns true if the pages together leave no gap between two positions. */
  covers(after: FeedPosition, until: FeedPosition): boolean {
    let reached = after;
    for (const page of this.pages)
      if (!isBefore(reached, page.after) && isBefore(reached, page.cursor)) reached = page.cursor;
    return !isBefore(reached, until);
  }
}
