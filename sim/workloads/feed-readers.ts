/**
 * Readers of the change feed. Each keeps one cursor, and takes it to any node, with pages of any size. When its cursor has expired, it
 * does what the error asks for: it copies the keys with a snapshot, and follows the feed from there. This records all that they see.
 */

import { byteString } from '../../src/base/bytes.ts';
import type { CodedError } from '../../src/base/errors.ts';
import { Prng } from '../../src/base/prng.ts';
import { CursorExpired, type FeedPage, type FeedRead } from '../../src/node/api/changes.ts';
import type { SnapshotReader } from '../../src/node/api/snapshot.ts';
import { type FeedPosition, POSITION_MIN, positionText } from '../../src/rows/feed-position.ts';
import { hasLargeClockJumps } from '../faults/faults.ts';
import type { Coverage } from '../monitors/coverage.ts';
import type { Start } from '../oracles/changes/replay.ts';
import { type Dataset, storeKeyOf } from '../oracles/changes/replica-model.ts';
import { isBefore, type SeenPage, type SeenRecord } from '../oracles/changes/sequence.ts';
import { CLOCK_UNCERTAINTY_MS, wallOf } from '../oracles/oracle.ts';
import { finalTimeoutMsOf, type Plan, patienceOf } from '../plans/plan-types.ts';
import type { Machine, SimulatedNode } from '../world/cluster.ts';
import type { Trace } from '../world/trace.ts';
import type { Client } from './client.ts';
import { entryOfSnapshotKey } from './datasets.ts';

/** After a failure, a reader tries another node so many milliseconds later. */
export const RETRY_MS = 50;
/** After the faults, one reader polls at this interval, in milliseconds. A reader that waits would keep the cluster from being idle. */
const pollMs = 250;
const snapshotMsMax = 30_000;

/** Called once. Without a result and an error, the node was down or too slow. */
type Done<T> = (result: T | undefined, error?: CodedError) => void;

export class FeedReaders {
  readonly pages: SeenPage[] = [];
  readonly starts: Start[] = [];
  readonly violations: string[] = [];
  /** Of all reads and snapshots. */
  lastError = 'none was answered';
  phase: 'faults' | 'healed' | 'ended' = 'faults';
  readonly #client: Client;
  readonly #trace: Trace;
  readonly #plan: Plan;
  readonly #coverage: Coverage;
  readonly #random: Prng;

  /** @param plan must have `changes` */
  constructor(client: Client, trace: Trace, plan: Plan, coverage: Coverage) {
    this.#client = client;
    this.#trace = trace;
    this.#plan = plan;
    this.#coverage = coverage;
    this.#random = new Prng(plan.seed ^ 0xfeed);
  }

  /** True if no record may be dropped during the run. */
  get keepsAll(): boolean {
    return this.#dropsOnlyByAge && this.#plan.changes!.options.retentionMs === undefined;
  }

  /** A new generation drops all records, and a wrong clock drops them early. */
  get #dropsOnlyByAge(): boolean {
    const { options, restartAfterMs } = this.#plan.changes!;
    return (
      (options.bytesMax ?? restartAfterMs) === undefined &&
      !hasLargeClockJumps(this.#plan) &&
      !this.#client.cluster.wasForced
    );
  }

  after(ms: number, action: () => void): void {
    this.#client.schedule.after(Math.round(ms * 1000), () => {
      if (this.phase !== 'ended') action();
    });
  }

  /** Runs a request at some node. `done` is called once: with its result, or when its process has exited, or after `patienceMs`. */
  ask<T>(
    patienceMs: number,
    request: (node: SimulatedNode, machine: Machine, done: Done<T>) => void,
    done: Done<T>,
  ): void {
    const { cluster, schedule } = this.#client;
    const machine = this.#random.pick(cluster.present);
    const { incarnation } = machine;
    const deadline = schedule.now + patienceMs * 1000;
    let isEnded = false;
    const end: Done<T> = (result, error) => {
      if (error !== undefined) this.lastError = error.message;
      // The caller continues outside of the node's input.
      if (!isEnded) schedule.after(0, () => done(result, error));
      isEnded = true;
    };
    const watch = (): void => {
      if (!machine.ready || machine.incarnation !== incarnation || schedule.now >= deadline) end(undefined);
      else if (!isEnded) schedule.after(100_000, watch);
    };
    if (machine.ready) cluster.input(machine, (node) => request(node, machine, end));
    watch();
  }

  /** A page that arrives after its reader has given up is recorded too. */
  read(read: FeedRead, done: Done<SeenPage>): void {
    const { schedule } = this.#client;
    const patienceMs =
      (read.waitMs ?? 0) + finalTimeoutMsOf(this.#plan) / (this.phase === 'faults' ? 3 : 0.5);
    const request = (node: SimulatedNode, { index, id }: Machine, end: Done<SeenPage>): void => {
      const sentAt = schedule.now;
      const name = `the read of the feed after ${typeof read.after === 'string' ? read.after : positionText(read.after)} at ${id} (${sentAt / 1000} ms)`;
      let answers = 0;
      node.changes.read(read, (error, page) => {
        const result =
          error?.message ?? `${page!.records.length} records, up to ${positionText(page!.cursor)}`;
        this.#trace.log(schedule.now, () => `→ ${name}: ${result}`);
        if (++answers > 1) this.violations.push(`${name} was answered twice`);
        if (error instanceof CursorExpired) this.#checkExpiry(name, read, error);
        if (page === undefined) return end(undefined, error);
        if (page.records.length > read.countMax) this.violations.push(`${name} exceeds its count`);
        const isLatest = read.after === 'latest' && read.waitMs === undefined;
        const [after, records] = [this.#beginningOf(read, page), recordsOf(page)];
        this.pages.push({
          node: index,
          sentAt,
          answeredAt: schedule.now,
          isLatest,
          after,
          records,
          cursor: page.cursor,
        });
        end(this.pages.at(-1));
      });
    };
    this.ask(patienceMs, request, done);
  }

  /** Returns a position after which a page must have every record. */
  #beginningOf({ after }: FeedRead, { records: [first], cursor }: FeedPage): FeedPosition {
    if (typeof after !== 'string') return after;
    if (after === 'oldest' && this.keepsAll) return POSITION_MIN;
    return first === undefined
      ? cursor
      : { time: first.position.time, sequence: first.position.sequence - 1 };
  }

  #checkExpiry(name: string, { after, waitMs = 0 }: FeedRead, { floor }: CursorExpired): void {
    const { retentionMs } = this.#plan.changes!.options;
    this.#coverage.tally('expired cursors of the change feed');
    const ageMs = wallOf(this.#client.schedule.now) - floor.time;
    const isEarly = this.#dropsOnlyByAge && ageMs < (retentionMs ?? Infinity) - CLOCK_UNCERTAINTY_MS;
    // A read that waits has a cursor of its own after its first empty page.
    const mayExpire = typeof after === 'string' ? waitMs > 0 : isBefore(after, floor);
    if (isEarly || !mayExpire)
      this.violations.push(
        `${name} was told that its cursor has expired, with the floor ${positionText(floor)}`,
      );
  }

  /** Takes a cursor, and then a snapshot with it. */
  snapshot(done: Done<Start>): void {
    const { cluster, schedule } = this.#client;
    this.read({ after: 'latest', countMax: 1 }, (page) => {
      if (page === undefined) return done(undefined);
      const request = (node: SimulatedNode, machine: Machine, end: Done<Start>): void => {
        const { incarnation } = machine;
        const dataset: Dataset = new Map();
        const readOn = (reader: SnapshotReader, takenAt: number): void =>
          reader.next((error, keys) => {
            for (const key of keys ?? [])
              dataset.set(storeKeyOf(key.database, key.key), entryOfSnapshotKey(key));
            if (keys !== undefined) {
              return schedule.after(0, () => {
                if (machine.incarnation === incarnation)
                  cluster.input(machine, () => readOn(reader, takenAt));
              });
            }
            const { changes } = reader;
            reader.close();
            if (error !== undefined) return end(undefined, error);
            const name = `the snapshot of ${takenAt / 1000} ms`;
            if (changes === undefined) {
              if (!this.#mayHaveDropped(page.cursor))
                this.violations.push(`the feed cannot continue ${name}, although nothing was being loaded`);
              return end(undefined);
            }
            this.#trace.log(
              schedule.now,
              () =>
                `${name} has the feed up to ${positionText(changes.after)}, and [${changes.included.map(positionText)}]`,
            );
            this.starts.push({ name, dataset, changes, takenAt });
            end(this.starts.at(-1));
          });
        node.readSnapshot(
          (error, reader) => (reader === undefined ? end(undefined, error) : readOn(reader, schedule.now)),
          page.cursor,
        );
      };
      this.ask(patienceOf(this.#plan, snapshotMsMax), request, done);
    });
  }

  /** A node that is down, or between two generations, shows no floor, and may have had a later one. */
  #mayHaveDropped(cursor: FeedPosition): boolean {
    if (this.keepsAll) return false;
    const floors = this.#client.cluster.present.map(({ node }) => node?.changes.status?.floor);
    return floors.some((floor) => floor === undefined || isBefore(cursor, floor));
  }

  /**
   * Follows the feed. The first reader keeps up, and continues after the faults. The others pause, so that their cursors may expire.
   * @param from undefined to begin with a snapshot
   */
  follow(reader: number, from: FeedRead['after'] | undefined): void {
    const random = this.#random;
    const isHealed = this.phase !== 'faults';
    if (isHealed && reader > 0) return;
    const followFrom = (next: FeedRead['after'] | undefined, pauseMs: number): void =>
      this.after(pauseMs, () => this.follow(reader, next));
    if (from === undefined) {
      this.snapshot((start) => followFrom(start?.changes.after, start === undefined ? 4 * RETRY_MS : 0));
      return;
    }
    if (!isHealed && this.#plan.changes!.readers === 0) {
      followFrom(from, pollMs);
      return;
    }
    const read: FeedRead = {
      after: from,
      countMax: random.pick(reader === 0 ? [7, 1000, 1000] : [1, 2, 7, 1000]),
      ...(random.chance(0.2) ? { bytesMax: random.pick([1, 2000]) } : {}),
      ...(!isHealed && random.chance(0.5) ? { waitMs: random.pick([20, 300]) } : {}),
    };
    this.read(read, (page, error) => {
      if (error instanceof CursorExpired)
        return followFrom(reader === 0 || random.chance(0.5) ? undefined : 'oldest', 0);
      if (page === undefined) return followFrom(from, RETRY_MS);
      const pausesMs =
        reader > 0
          ? [0, 0, 20, 20, 200, 2500]
          : page.records.length === read.countMax
            ? [0]
            : isHealed
              ? [pollMs]
              : [5, 60];
      followFrom(page.cursor, random.unit() * random.pick(pausesMs));
    });
  }
}

/** Copies the records, whose bytes belong to the node. */
function recordsOf({ records }: FeedPage): SeenRecord[] {
  return records.map(({ position, time, commands }) => ({
    position: { time: position.time, sequence: position.sequence },
    time,
    commands: commands.map(({ database, name, args }) => ({
      database,
      words: [name, ...args.map((arg) => byteString(arg))],
    })),
  }));
}
