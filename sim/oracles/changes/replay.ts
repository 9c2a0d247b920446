/** Replays the change feed on a model of a Redis replica, from no data or from a snapshot, and keeps every version of every key. */

import { type SnapshotChanges, SnapshotFilter } from '../../../src/node/api/snapshot-changes.ts';
import type { FeedPosition } from '../../../src/rows/feed-position.ts';
import type { Micros } from '../../world/schedule.ts';
import { formatReply } from '../linearizability/serial-order.ts';
import { apply, contentOf, type Dataset, type Entry, formatEntry } from './replica-model.ts';
import { describeRecord, type SeenRecord, type Sequence } from './sequence.ts';
import { Rejection } from './stream-model.ts';

/** The data with which a reader began. */
export interface Start {
  readonly name: string;
  readonly dataset: Dataset;
  readonly changes: SnapshotChanges;
  /** It has no write that was sent after this time. */
  readonly takenAt: Micros;
}

/** The state of a key after a record. */
export interface Version {
  /** The index of that record; -1 for the start. */
  readonly record: number;
  /** Undefined if the key is absent. */
  readonly content: string | undefined;
  /** True if it has an expiry time, so that a client may find it absent. */
  readonly expires: boolean;
}

export class Replay {
  readonly start: Start;
  /** Those that the start lacks. */
  readonly records: readonly SeenRecord[];
  readonly dataset: Dataset;
  readonly violations: string[] = [];
  readonly #versions: Map<string, Version[]> = new Map();

  /** @throws SnapshotOutdated if the start has a write that was never committed */
  constructor(start: Start, sequence: Sequence, until: FeedPosition) {
    this.start = start;
    this.dataset = structuredClone(start.dataset);
    const filter = new SnapshotFilter(start.changes);
    this.records = sequence
      .between(start.changes.after, until)
      .filter(({ position }) => filter.lacks(position));
    filter.passed(until);
    if (!filter.isConfirmed) this.violations.push(`${start.name} has a record beyond the end of the feed`);
    for (const [index, record] of this.records.entries()) {
      for (const key of new Set(this.#apply(record)))
        this.versionsOf(key).push(versionOf(index, this.dataset.get(key)));
    }
  }

  #apply(record: SeenRecord): string[] {
    return record.commands.flatMap((command) => {
      try {
        return apply(this.dataset, command);
      } catch (error) {
        if (!(error instanceof Rejection)) throw error;
        const text = `Redis would reject ${formatReply(command.words)} of ${describeRecord(record)}: ${error.message}`;
        this.violations.push(`from ${this.start.name}, ${text}`);
        return [];
      }
    });
  }

  /** The first is that of the start. */
  versionsOf(key: string): Version[] {
    return this.#versions.getOrInsertComputed(key, () => [versionOf(-1, this.start.dataset.get(key))]);
  }

  /** Returns a message for each key that differs from the cluster's data. */
  differencesFrom(data: Dataset, isCompared: (key: string) => boolean): string[] {
    return [...new Set([...this.dataset.keys(), ...data.keys()])].filter(isCompared).flatMap((key) => {
      const [replayed, stored] = [comparable(this.dataset.get(key)), data.get(key)].map(formatEntry) as [
        string,
        string,
      ];
      if (replayed === stored) return [];
      const at = Math.max(0, [...replayed].findIndex((letter, index) => letter !== stored[index]) - 80);
      const [one, other] = [replayed, stored].map(
        (text) => `${at > 0 ? '…' : ''}${text.slice(at, at + 240)}`,
      );
      return `from ${this.start.name}, the feed leaves the key ${key} as ${one}, but the cluster has ${other}`;
    });
  }
}

/**
 * A trim with ACKED may remove entries from the middle of a stream while its greatest deleted id stays 0-0. The XDEL in its record
 * raises that id, and XSETID can lower it only to 0-1. No workload deletes an entry with that id.
 */
function comparable(entry: Entry | undefined): Entry | undefined {
  if (entry?.value.type !== 'stream' || entry.value.maxDeletedId !== '0-1') return entry;
  return { ...entry, value: { ...entry.value, maxDeletedId: '0-0' } };
}

function versionOf(record: number, entry: Entry | undefined): Version {
  return {
    record,
    content: entry && contentOf(entry.value),
    expires: entry !== undefined && entry.expireAt !== 0,
  };
}
