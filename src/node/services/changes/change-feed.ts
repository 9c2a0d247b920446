/** The node's entry point for the change feed: its settings, its readers and its retention. See docs/internals/change-feed.md. */

import { CodedError } from '../../../base/errors.ts';
import type { Storage } from '../../../ports/storage.ts';
import type { FeedPosition } from '../../../rows/feed-position.ts';
import { timestampAt } from '../../../rows/feed-rows.ts';
import type { MetadataUpdate, PolicyDone } from '../../api/api.ts';
import type {
  ChangesApi,
  FeedChangeDone,
  FeedOptions,
  FeedPageDone,
  FeedRead,
  FeedStatus,
} from '../../api/changes.ts';
import type { NodeListener } from '../../cluster/peers/handler.ts';
import {
  encodeFeedSetting,
  FEED_ENTRY,
  FEED_NEVER_USED,
  type FeedSetting,
  feedSettingIn,
  uncoveredPrefixesOf,
} from '../../cluster/policies/feed-setting.ts';
import type { Entries } from '../../cluster/state/cluster-state.ts';
import type { ChangesContext } from './dependencies.ts';
import { disabled, enabled, inEpoch, settled, trimmed } from './feed-edits.ts';
import { FeedReaders } from './feed-reader.ts';
import { FeedRetention } from './feed-retention.ts';
import { findEnd } from './group-pages.ts';

/** The interval between checks of the floor. */
const upkeepEveryMs = 250;
/** A node's turn to change the setting lasts this long, and this many round trips. */
const turn = { ms: 50, roundTrips: 8 } as const;

const errorUnsettled = new CodedError(
  'quorum-unreachable',
  'unknown',
  'the setting of the change feed is stored, but a replica set has no majority to follow it; it takes effect once all have one',
);

/** A change of the setting that waits for all groups to follow it. */
interface Waiter {
  readonly deadline: number;
  readonly done: FeedChangeDone;
}

export class ChangeFeed implements ChangesApi, NodeListener {
  readonly retention: FeedRetention;
  readonly #context: ChangesContext;
  readonly #changeState: (update: MetadataUpdate, done: PolicyDone) => void;
  readonly #readers: FeedReaders;
  #waiters: Waiter[] = [];
  #setting: FeedSetting = FEED_NEVER_USED;
  /** Infinite while this node is raising the floor. */
  #upkeepAt = 0;
  /** When this node makes the change that is due, unless another one has changed the setting by then. */
  #turnAt: number | undefined = undefined;

  constructor(
    context: ChangesContext,
    storage: Storage,
    changeState: (update: MetadataUpdate, done: PolicyDone) => void,
  ) {
    this.#context = context;
    this.#changeState = changeState;
    this.#readers = new FeedReaders(context);
    this.retention = new FeedRetention(context, storage);
    context.policies.onMetadata(() => this.#follow(context.policies.feed));
  }

  #follow(setting: FeedSetting): void {
    if (setting === this.#setting) return;
    this.#setting = setting;
    this.#turnAt = undefined;
    this.#context.replica.flushes.feedFloor = timestampAt(setting.floor);
    this.retention.floorChanged(setting.floor);
  }

  get status(): FeedStatus | undefined {
    const { feed, table } = this.#context.policies;
    const { isOn, isSettled, floor, epoch: _, ...rest } = feed;
    if (!isOn) return undefined;
    const uncovered = uncoveredPrefixesOf(feed, table);
    const isCutShort = isSettled && feed.isCutShort && floor.time > this.#context.wall() - feed.retentionMs;
    const { bytes } = this.retention;
    return { ...rest, floor: isSettled ? floor : undefined, isCutShort, uncovered, bytes };
  }

  /** True if no work depends on frequent ticks. */
  get isQuiet(): boolean {
    return this.#readers.size + this.#waiters.length === 0 && this.retention.isQuiet;
  }

  enable(options: Partial<FeedOptions>, done: FeedChangeDone): void {
    const { policies, topology } = this.#context;
    this.#change(
      (setting, entries) =>
        enabled(inEpoch(setting, topology.epoch), options, policies.tableOf(entries), entries),
      done,
    );
  }

  disable(done: FeedChangeDone): void {
    this.#change(disabled, done);
  }

  #change(edit: (setting: FeedSetting, entries: Entries) => FeedSetting, done: FeedChangeDone): void {
    const { now, limits } = this.#context;
    this.#edit(edit, (error) => {
      if (error !== undefined) return done(error);
      this.#waiters.push({ deadline: now() + 2 * limits.requestTimeoutMs, done });
      if (this.#upkeepAt !== Number.POSITIVE_INFINITY) this.#upkeepAt = 0;
    });
  }

  #edit(edit: (setting: FeedSetting, entries: Entries) => FeedSetting, done: FeedChangeDone): void {
    this.#changeState((entries) => {
      const before = feedSettingIn(entries);
      const after = edit(before, entries);
      return new Map(after === before ? [] : [[FEED_ENTRY, encodeFeedSetting(after)]]);
    }, done);
  }

  read(read: FeedRead, done: FeedPageDone): void {
    this.#readers.add(read, done);
  }

  tick(now: number): void {
    if (this.#setting.generation === 0) return;
    this.#readers.tick(now);
    if (this.#waiters.length > 0) this.#answerWaiters(now);
    if (now >= this.#upkeepAt) this.#keepFloor(now);
  }

  #answerWaiters(now: number): void {
    const { isSettled } = this.#setting;
    for (const waiter of this.#waiters.splice(0)) {
      if (isSettled) waiter.done(undefined);
      else if (now >= waiter.deadline) waiter.done(errorUnsettled);
      else this.#waiters.push(waiter);
    }
  }

  /** Trims the feed, or settles a new generation. Any node may do either, so neither depends on the node that began it. */
  #keepFloor(now: number): void {
    const context = this.#context;
    const { generation, isSettled, bytesMax } = this.#setting;
    const ended = (): void => {
      this.#upkeepAt = context.now() + upkeepEveryMs;
    };
    const edit = (change: (setting: FeedSetting) => FeedSetting): void =>
      this.#edit((setting) => (setting.generation === generation ? change(setting) : setting), ended);
    const { epoch } = context.topology;
    const due = this.retention.dueFloor();
    const isCutShort = this.retention.bytes > bytesMax;
    const isInEpoch = inEpoch(this.#setting, epoch) === this.#setting;
    if (isInEpoch && due === undefined && isSettled) {
      this.#turnAt = undefined;
      this.#upkeepAt = now + upkeepEveryMs;
      return;
    }
    this.#turnAt ??= now + this.#turnInMs;
    const isOwnTurn = now >= this.#turnAt || this.#waiters.length > 0;
    this.#upkeepAt = isOwnTurn ? Number.POSITIVE_INFINITY : this.#turnAt;
    if (!isOwnTurn) return;
    if (!isInEpoch) edit((setting) => inEpoch(setting, epoch));
    else if (due !== undefined) edit((setting) => trimmed(setting, due, isCutShort));
    else {
      // A leader answers only once its log has the generation, so every write after this position is recorded as the generation says.
      const found = (end: FeedPosition | CodedError): void =>
        end instanceof CodedError ? ended() : edit((setting) => settled(setting, end));
      findEnd(context, found, true);
    }
  }

  /** All nodes notice at about the same time what is due. If each proposed it, the operator's changes would wait for all those decrees. */
  get #turnInMs(): number {
    const { topology, self, links } = this.#context;
    const ahead = topology.members.filter(({ id }) => id < self && links.isLive(id)).length;
    return (ahead + 1) * (turn.ms + turn.roundTrips * links.farthestRoundTripMs);
  }

  topologyChanged(): void {
    if (this.#context.topology.phase === 'steady') this.retention.measureAgain();
  }

  stop(): void {
    this.#readers.stop();
    for (const { done } of this.#waiters.splice(0)) done(errorUnsettled);
  }
}
