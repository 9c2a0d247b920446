/**
 * The recent permission denials on this node, for ACL LOG. Identical denials within a minute are merged into
 * one entry.
 */

import { type ByteString, bytesOf } from '../../base/bytes.ts';
import { DoubleReply, mapReply, type RespValue } from '../../resp/value.ts';
import type { Reported } from '../../users/needs.ts';
import type { Denial } from '../../users/permissions.ts';

/** Where the denial occurred: in a standalone command, a MULTI/EXEC transaction or a script. */
export type DenialContext = 'toplevel' | 'multi' | 'lua';

export interface DenialEvent extends Denial {
  readonly context: DenialContext;
  readonly user: ByteString;
  /** Where the denied key is; undefined if that is unknown. */
  readonly database: number | undefined;
  /** A line of CLIENT LIST. Clients parse it, so it is never empty. */
  readonly client: ByteString;
}

interface Entry extends DenialEvent {
  readonly id: number;
  count: number;
  readonly createdAt: number;
  updatedAt: number;
  client: ByteString;
}

const entriesMax = 128;
const mergedMs = 60_000;
/** Number of recent entries searched for an identical denial. */
const mergeWindow = 10;
/** Key and channel names are truncated to this length. */
const objectBytesMax = 1024;

export class DenialLog {
  /** Newest first. */
  #entries: Entry[] = [];
  #next = 0;
  /** Denials since startup, for INFO and metrics. */
  readonly counts: Record<Denial['reason'], number> = { command: 0, key: 0, channel: 0, auth: 0 };

  /** Records a denial. @param wall wall-clock time in milliseconds */
  record({ reason, object: fullObject, context, user, database, client }: DenialEvent, wall: number): void {
    this.counts[reason]++;
    const object = fullObject.slice(0, objectBytesMax);
    const isSame = (entry: Entry): boolean =>
      entry.reason === reason &&
      entry.context === context &&
      entry.object === object &&
      entry.user === user &&
      entry.database === database &&
      wall - entry.updatedAt <= mergedMs;
    const existing = this.#entries.slice(0, mergeWindow).find(isSame);
    if (existing === undefined) {
      const times = { createdAt: wall, updatedAt: wall };
      this.#entries.unshift({
        reason,
        object,
        context,
        user,
        database,
        client,
        ...times,
        id: this.#next++,
        count: 1,
      });
      if (this.#entries.length > entriesMax) this.#entries.pop();
      return;
    }
    existing.count++;
    existing.updatedAt = wall;
    existing.client = client;
    this.#entries = [existing, ...this.#entries.filter((entry) => entry !== existing)];
  }

  /** Returns the newest of the entries that the reader may see. */
  last(count: number, wall: number, isVisible: (reported: Reported) => boolean): readonly RespValue[] {
    const visible = this.#entries.filter(({ user, database, reason }) =>
      isVisible({ user, database, hasChannels: reason === 'channel' }),
    );
    return visible.slice(0, count).map((entry) =>
      mapReply({
        count: entry.count,
        reason: entry.reason,
        context: entry.context,
        object: bytesOf(entry.object),
        username: bytesOf(entry.user),
        'age-seconds': new DoubleReply((wall - entry.updatedAt) / 1000),
        'client-info': bytesOf(entry.client),
        'entry-id': entry.id,
        'timestamp-created': entry.createdAt,
        'timestamp-last-updated': entry.updatedAt,
      }),
    );
  }

  clear(): void {
    this.#entries = [];
  }
}
