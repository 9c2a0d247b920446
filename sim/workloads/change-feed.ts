/**
 * The change feed under faults (P17). An operator enables it, before the requests begin or among them. Readers follow it
 * (`feed-readers.ts`), and clients of its own write to it (`feed-commands.ts`) beside those of the other workloads.
 *
 * - All readers see one sequence (`sim/oracles/changes/sequence.ts`), and after healing a reader from `oldest` sees it again.
 * - It has only covered keys, and agrees with the clients' history (`sim/oracles/changes/history.ts`).
 * - Replayed from no data or from any snapshot, it gives the cluster's data, with the expiry times. That is checked after healing, and
 *   again after all processes were killed.
 * - That includes a write that names a weaker policy, so the node must refuse it or record it. It is sent only to a node that knows
 *   of the feed, since one that is cut off before it learns of it cannot refuse.
 *
 * The plans lose no acknowledged write, unless the operator forces a removal. Every earlier cursor must then expire, so the
 * replays begin with later snapshots.
 */

import { Prng } from '../../src/base/prng.ts';
import { CursorExpired, type FeedRead } from '../../src/node/api/changes.ts';
import { SnapshotOutdated } from '../../src/node/api/snapshot.ts';
import type { FeedPosition } from '../../src/rows/feed-position.ts';
import { hasLargeClockJumps } from '../faults/faults.ts';
import type { Coverage } from '../monitors/coverage.ts';
import { historyViolations, missingPushes } from '../oracles/changes/history.ts';
import { Replay } from '../oracles/changes/replay.ts';
import { hasExpired, keyOf, partsOf } from '../oracles/changes/replica-model.ts';
import {
  ANY_KEY,
  type Request,
  requestOfOp,
  requestOfTransfer,
  requestsOfConnection,
} from '../oracles/changes/requests.ts';
import { describeRecord, type SeenPage, Sequence } from '../oracles/changes/sequence.ts';
import { isFaultFree } from '../oracles/fault-free.ts';
import { CLOCK_UNCERTAINTY_MS, type Finding, type RunRecord, wallOf } from '../oracles/oracle.ts';
import { FEED_PREFIX } from '../plans/changes-plan.ts';
import { isLinearizablePlan } from '../plans/plan.ts';
import { finalTimeoutMsOf, lastRequestMsOf, type Plan, patienceOf } from '../plans/plan-types.ts';
import type { Micros } from '../world/schedule.ts';
import type { Trace } from '../world/trace.ts';
import type { Client } from './client.ts';
import { ReadFailure, readDataset } from './datasets.ts';
import { FeedCommands, TOKEN_KEYS } from './feed-commands.ts';
import { FeedReaders, RETRY_MS } from './feed-readers.ts';
import { Pipelines } from './pipelines.ts';
import { CHANGING_PREFIX } from './policy-changes.ts';
import type { Workload } from './workload.ts';

/** After healing, each step of the check must succeed within so many milliseconds. */
const patienceMs = 20_000;

type Histories = Pick<RunRecord, 'history' | 'transfers' | 'pipelines'>;

/** The check cannot go on. */
class Stuck extends Error {}

export class ChangeFeed {
  readonly writers: Pipelines;
  readonly #client: Client;
  readonly #plan: Plan;
  readonly #coverage: Coverage;
  readonly #readers: FeedReaders;
  readonly #random: Prng;
  readonly #violations: string[] = [];
  #enabledAt: Micros = Infinity;
  #healedAt: Micros = Infinity;

  /** @param plan must have `changes` */
  constructor(client: Client, trace: Trace, workload: Workload, plan: Plan, coverage: Coverage) {
    this.#client = client;
    this.#plan = plan;
    this.#coverage = coverage;
    this.#random = new Prng(plan.seed ^ 0xc4a9);
    this.#readers = new FeedReaders(client, trace, plan, coverage);
    const source = {
      name: 'writer',
      random: this.#random.fork(),
      commands: new FeedCommands(this.#random.fork(), plan),
      rounds: plan.changes!.rounds,
    };
    this.writers = new Pipelines(client, trace, workload, plan, source);
  }

  begin(startMs: number): void {
    const { enableAtMs, restartAfterMs, snapshots } = this.#plan.changes!;
    const client = this.#client;
    this.writers.begin(startMs);
    client.at(enableAtMs === undefined ? 0 : startMs + enableAtMs, () =>
      this.#enable(() => {
        this.#follow(startMs);
        if (restartAfterMs !== undefined) this.#readers.after(restartAfterMs, () => this.#restart());
      }),
    );
    const whileEnabled = (action: () => void): void =>
      client.at(startMs + this.#random.unit() * lastRequestMsOf(this.#plan), () => {
        if (this.#enabledAt < Infinity) action();
      });
    for (let left = snapshots; left > 0; left--) whileEnabled(() => this.#readers.snapshot(() => {}));
    whileEnabled(() => {
      const write = ['DURE.WITH', 'PA/EL', 'DO', 'SET', `${FEED_PREFIX}1:weak`, '1'];
      const machine = this.#random.pick(client.cluster.present);
      if (machine.node?.changes.status !== undefined) client.send(machine, [write]);
    });
  }

  /** Tries until it succeeds. */
  #enable(done: () => void): void {
    const readers = this.#readers;
    readers.ask<true>(
      finalTimeoutMsOf(this.#plan),
      (node, _, end) =>
        node.changes.enable(this.#plan.changes!.options, (error) => end(error ? undefined : true, error)),
      (isEnabled) => {
        if (!isEnabled) return readers.after(RETRY_MS, () => this.#enable(done));
        this.#enabledAt = Math.min(this.#enabledAt, this.#client.schedule.now);
        done();
      },
    );
  }

  /** The feed is enabled again whatever the outcome of disabling it. */
  #restart(): void {
    if (this.#readers.phase !== 'faults') return;
    this.#readers.ask<true>(
      finalTimeoutMsOf(this.#plan),
      (node, _, end) => node.changes.disable((error) => end(true, error)),
      () => this.#enable(() => {}),
    );
  }

  /** A reader needs no snapshot if it has a cursor before the first request is sent. */
  #follow(startMs: number): void {
    const readers = this.#readers;
    const { schedule } = this.#client;
    readers.read({ after: 'latest', countMax: 1 }, (page) => {
      // The transactions of `backups.ts` begin as soon as a node is ready.
      const isEarly = schedule.now < startMs * 1000 && this.#plan.backups === undefined;
      if (isEarly && page === undefined) return readers.after(RETRY_MS / 5, () => this.#follow(startMs));
      if (isEarly) {
        const changes = { after: page!.cursor, included: [] };
        readers.starts.push({
          name: 'the empty cluster',
          dataset: new Map(),
          changes,
          takenAt: schedule.now,
        });
      }
      readers.follow(0, isEarly ? page!.cursor : undefined);
      for (let reader = 1; reader < this.#plan.changes!.readers; reader++)
        readers.follow(reader, this.#random.pick(['oldest', 'oldest', 'latest'] as const));
    });
  }

  /** Call it when the faults end. */
  healed(): void {
    this.#readers.phase = 'healed';
    this.#healedAt = this.#client.schedule.now;
  }

  /** Call it after recovery, while no client writes. */
  checkHistory(histories: Histories): void {
    const readers = this.#readers;
    this.#check((replay, sequence) => {
      this.#coverage.count('feed-replay', replay.start.takenAt < this.#healedAt);
      const covered = (request: Request): Request => ({
        ...request,
        accesses: request.accesses.filter(({ key }) => key === ANY_KEY || this.#isCovered(partsOf(key).key)),
      });
      const own = this.writers.history
        .flatMap((one) => requestsOfConnection(one, (key) => TOKEN_KEYS.has(key)))
        .map(covered);
      const others = [
        ...histories.history.map((op) => requestOfOp(this.#plan, op)),
        ...histories.transfers.map(requestOfTransfer),
        ...histories.pipelines.flatMap((one) => requestsOfConnection(one, () => true)),
      ];
      const requests = [...own, ...others.map(covered)];
      const hasWrongClocks = hasLargeClockJumps(this.#plan);
      const { pages } = sequence;
      this.#violations.push(
        ...historyViolations({
          requests,
          replay,
          pages,
          hasWrongClocks,
          keepsPipelineOrder: !this.#plan.isSplit,
          coverage: this.#coverage,
        }),
      );
      if (readers.keepsAll)
        this.#violations.push(
          ...missingPushes(
            own.filter(({ sentAt }) => sentAt > this.#enabledAt),
            sequence.records,
          ),
        );
      this.#coverage.tally('records of the change feed', sequence.records.length);
    });
  }

  /** Call it after the restart, while no client writes. It stops the readers. */
  checkAgain(): Finding[] {
    if (this.#violations.length === 0) this.#check(() => {});
    this.#readers.phase = 'ended';
    const texts = new Set([...this.#readers.violations, ...this.#violations, ...this.writers.faults]);
    return [...texts].map((text) => ({ oracle: 'P17', text }));
  }

  /** @param withReplay receives the replay from the earliest start, unless the sequence itself is wrong */
  #check(withReplay: (replay: Replay, sequence: Sequence) => void): void {
    const readers = this.#readers;
    try {
      this.#await('enabling the feed', (done) => this.#enable(() => done(true)));
      const { sequence, replays, differences } = this.#compare(this.#readToEnd('oldest'));
      const stray = sequence.records.find(({ commands }) =>
        commands.some((command) => this.#isStray(keyOf(command))),
      );
      if (stray !== undefined)
        this.#violations.push(`${describeRecord(stray)} has a key that the feed does not cover`);
      this.#violations.push(...sequence.violations);
      if (sequence.violations.length > 0) return;
      withReplay(replays[0]!, sequence);
      this.#violations.push(...replays.flatMap(({ violations }) => violations), ...differences);
      this.#coverage.tally(
        'replays of the change feed from a snapshot',
        replays.filter(({ start }) => start.dataset.size > 0).length,
      );
    } catch (error) {
      if (!(error instanceof Stuck)) throw error;
      this.#violations.push(...new Sequence(readers.pages).violations, `after healing, ${error.message}`);
    }
  }

  /** Keys go on expiring and being evicted, and their records follow soon. So a difference counts only if it lasts. */
  #compare(from: FeedPosition): { sequence: Sequence; replays: Replay[]; differences: string[] } {
    const client = this.#client;
    const deadline = client.schedule.now + patienceOf(this.#plan, patienceMs) * 1000;
    const isCompared = (key: string): boolean => this.#isCovered(partsOf(key).key);
    for (let end = from, pauseMs = 200; ; pauseMs *= 2) {
      const isLast = client.schedule.now >= deadline;
      try {
        const data = readDataset(client, this.#plan, (key) => this.#isCovered(key));
        const before = end;
        end = this.#readToEnd(end);
        const sequence = new Sequence(this.#readers.pages);
        const replays = this.#replays(sequence, end);
        const differences = replays.flatMap((replay) => replay.differencesFrom(data, isCompared));
        if (replays.length === 0 && isLast) throw new Stuck('the feed continued no snapshot');
        const wall = hasLargeClockJumps(this.#plan)
          ? Infinity
          : wallOf(client.schedule.now) + CLOCK_UNCERTAINTY_MS;
        const mayChange =
          sequence.between(before, end).length > 0 ||
          replays.some(({ dataset }) => hasExpired(dataset, wall));
        if (replays.length === 0) this.#await('a snapshot', (done) => this.#readers.snapshot(done));
        else if (differences.length === 0 || !mayChange || isLast) return { sequence, replays, differences };
        else client.advance(pauseMs);
      } catch (error) {
        if (!(error instanceof ReadFailure)) throw error;
        if (isLast) throw new Stuck(error.message);
        client.advance(pauseMs);
      }
    }
  }

  /** Replays the feed from each start that the readers have followed to the end, the earliest first. */
  #replays(sequence: Sequence, end: FeedPosition): Replay[] {
    const starts = this.#readers.starts.toSorted((a, b) => a.takenAt - b.takenAt);
    return starts.flatMap((start) => {
      if (
        !sequence.covers(start.changes.after, end) ||
        start.takenAt > sequence.pages.findLast(({ cursor }) => cursor === end)!.sentAt
      )
        return [];
      try {
        return new Replay(start, sequence, end);
      } catch (error) {
        if (!(error instanceof SnapshotOutdated)) throw error;
        // Only a leader that is replaced abandons an entry.
        if (isFaultFree(this.#plan) && this.#plan.churn === undefined)
          this.#violations.push(`${start.name}: ${error.message}`);
        return [];
      }
    });
  }

  /** Returns the end of the feed, which is after every acknowledged write. */
  #readToEnd(from: FeedRead['after']): FeedPosition {
    const readers = this.#readers;
    this.#await<SeenPage>('a read of the latest cursor', (done) =>
      readers.read({ after: 'latest', countMax: 1 }, done),
    );
    let after = from;
    const readOn = (done: (end: FeedPosition | undefined) => void): void =>
      readers.read({ after, countMax: this.#random.pick([50, 1000]) }, (page, error) => {
        after = error instanceof CursorExpired ? 'oldest' : (page?.cursor ?? after);
        if (page === undefined || page.records.length === 0) done(page?.cursor);
        else readOn(done);
      });
    return this.#await('reading the feed to its end', readOn);
  }

  /** Repeats a step until it has a result. @throws Stuck */
  #await<T>(what: string, step: (done: (result: T | undefined) => void) => void): T {
    const client = this.#client;
    const deadline = client.schedule.now + patienceOf(this.#plan, patienceMs) * 1000;
    let result: T | undefined;
    const attempt = (): void =>
      step((given) => {
        result = given;
        if (given === undefined && client.schedule.now < deadline) this.#readers.after(RETRY_MS, attempt);
      });
    attempt();
    while (result === undefined && client.schedule.now < deadline) client.advance(2);
    if (result === undefined) throw new Stuck(`${what} did not succeed: ${this.#readers.lastError}`);
    return result;
  }

  #hasPrefix(key: string): boolean {
    return this.#plan.changes!.options.prefixes?.some((prefix) => key.startsWith(prefix)) ?? true;
  }

  /** A key that changes to a weaker policy leaves the feed. */
  #isCovered(key: string): boolean {
    const { uncovered = [] } = this.#client.cluster.present[0]!.node?.changes.status ?? {};
    if (key.startsWith(CHANGING_PREFIX) && uncovered.includes(CHANGING_PREFIX)) return false;
    return this.#hasPrefix(key) && (isLinearizablePlan(this.#plan) || key.startsWith(FEED_PREFIX));
  }

  #isStray(key: string | undefined): boolean {
    return (
      key !== undefined && !(key.startsWith(CHANGING_PREFIX) ? this.#hasPrefix(key) : this.#isCovered(key))
    );
  }
}
