/** Reads the change feed of a running cluster, with all its keys. */

import { setTimeout as sleep } from 'node:timers/promises';
import { ErrorReply, type RespValue } from '../../resp/value.ts';
import { compareFeedPositions, type FeedPosition, positionText } from '../../rows/feed-position.ts';
import { type Cluster, PermissionError } from '../cluster.ts';
import { TransferError } from '../errors.ts';
import { fieldOf, listOf, textOf } from '../replies.ts';
import type { Coverage } from './coverage.ts';
import { type ChangePage, positionOf, recordOf } from './records.ts';

/** One generation of one cluster's feed. Positions of different feeds are unrelated. */
export interface FeedIdentity {
  readonly clusterId: string;
  readonly generation: number;
}

export interface FeedState extends FeedIdentity {
  /** A node's wall-clock time, in Unix milliseconds. */
  readonly time: number;
  /** The oldest valid cursor. Undefined while the feed starts. */
  readonly floor: FeedPosition | undefined;
  readonly coverage: Coverage;
}

/** The feed no longer has the records after a cursor. */
export class FeedGap extends TransferError {}

/** The user may not read the feed, or not all of it. */
export class FeedDenied extends TransferError {
  constructor(user: string) {
    super(
      `user ${user} may not read the whole change feed. To grant it: ACL SETUSER ${user} +dure.backup +dure.changes|read %R~*`,
    );
  }
}

type FeedSource = Pick<Cluster, 'id' | 'hasFeed' | 'user' | 'pipeline'>;

const askState = ['DURE.BACKUP', 'FEED'];
/** A node may learn of another node's writes a moment later. */
const laggingReadsMax = 200;
const laggingDelayMs = 50;

export function isSameFeed(a: FeedIdentity, b: FeedIdentity): boolean {
  return a.clusterId === b.clusterId && a.generation === b.generation;
}

export class LiveFeed {
  /** As it was when the feed was opened. */
  readonly state: FeedState;
  readonly #cluster: FeedSource;

  private constructor(cluster: FeedSource, state: FeedState) {
    this.#cluster = cluster;
    this.state = state;
  }

  /** Returns undefined if the feed is off, or the nodes are of a release without one. @throws FeedDenied, TransferError */
  static async open(cluster: FeedSource): Promise<LiveFeed | undefined> {
    const [reply = null] = await ask(cluster, [askState]).catch((error: unknown) => {
      // While the feed is off, a user needs no permission for it.
      if (error instanceof FeedDenied && !cluster.hasFeed) return [];
      throw error;
    });
    if (reply instanceof ErrorReply && /^unknown (sub)?command/i.test(reply.message)) return undefined;
    const state = stateOf(cluster, reply);
    return state && new LiveFeed(cluster, state);
  }

  /** Returns a cursor at or after every write that has been acknowledged. @throws FeedGap, TransferError */
  async latest(): Promise<FeedPosition> {
    return (await this.#read('LATEST')).cursor;
  }

  /**
   * Yields the records after a cursor, at least up to the writes that were acknowledged before the call. It yields one page or more.
   * @throws FeedGap, TransferError
   */
  async *pagesAfter(after: FeedPosition): AsyncGenerator<ChangePage> {
    // The cursor of an idle feed does not advance, so only a time from before the goal says until when the records are complete.
    const { time } = this.#check((await ask(this.#cluster, [askState]))[0]!);
    const goal = await this.latest();
    let newest = 0;
    for (let cursor = after, laggingReads = 0; ;) {
      const page = await this.#read(positionText(cursor));
      const isLast = compareFeedPositions(page.cursor, goal) >= 0;
      newest = page.records.reduce((latest, record) => Math.max(latest, record.time), newest);
      // A restore stops before the first record that is later than its time, so such a record completes all earlier times. The last
      // page includes the newest record's own time, or a restore to the archive's end would omit that record and all that follow it.
      yield { ...page, until: isLast ? Math.max(newest, time) : Math.max(0, newest - 1) };
      if (isLast) return;
      laggingReads = compareFeedPositions(page.cursor, cursor) > 0 ? 0 : laggingReads + 1;
      if (laggingReads > laggingReadsMax)
        throw new TransferError(
          `the change feed does not advance beyond ${positionText(cursor)}. Check the cluster with "dure status"`,
        );
      if (laggingReads > 0) await sleep(laggingDelayMs);
      cursor = page.cursor;
    }
  }

  /** The state follows each page, because a user who has lost the permission for some keys gets a page without them, and no error. */
  async #read(after: string): Promise<Omit<ChangePage, 'until'>> {
    const [page, state] = await ask(this.#cluster, [['DURE.CHANGES', 'READ', after], askState]);
    const { coverage } = this.#check(state!);
    if (page instanceof ErrorReply) {
      if (page.code === 'CURSOREXPIRED' || page.code === 'FEEDOFF')
        throw new FeedGap(`the change feed no longer has the records after ${after}`);
      throw new TransferError(`cannot read the change feed: ${page.text}`);
    }
    const [cursor, records] = listOf(page);
    return { cursor: positionOf(cursor), records: listOf(records).map(recordOf), coverage };
  }

  #check(reply: RespValue): FeedState {
    const state = stateOf(this.#cluster, reply);
    if (state !== undefined && isSameFeed(state, this.state)) return state;
    throw new FeedGap('the change feed has been turned off, or has begun again');
  }
}

function ask(cluster: FeedSource, commands: readonly (readonly string[])[]): Promise<RespValue[]> {
  return cluster.pipeline(commands).catch((error: unknown) => {
    throw error instanceof PermissionError ? new FeedDenied(cluster.user) : error;
  });
}

function stateOf({ id: clusterId }: FeedSource, reply: RespValue): FeedState | undefined {
  if (reply instanceof ErrorReply) throw new TransferError(`cannot read the change feed: ${reply.text}`);
  if (reply === null || clusterId === undefined) return undefined;
  const floor = fieldOf(reply, 'floor');
  const textsOf = (name: string): string[] => listOf(fieldOf(reply, name)).map(textOf);
  return {
    clusterId,
    generation: Number(fieldOf(reply, 'generation')),
    time: Number(fieldOf(reply, 'time')),
    floor: floor === null ? undefined : positionOf(floor),
    coverage: {
      prefixes: textsOf('prefixes'),
      policies: [
        ...textsOf('covered').map((prefix) => ({ prefix, isCovered: true })),
        ...textsOf('uncovered').map((prefix) => ({ prefix, isCovered: false })),
      ],
    },
  };
}
