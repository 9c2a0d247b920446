/**
 * A last phase: a majority of one group acknowledge a write that the other members miss, and then lose their disks. The operator is
 * away, while clients ask every node and nodes restart at random.
 *
 * If the disks are lost at once, no request may succeed. If they are lost one after the other, a rebuild may have saved the write, so
 * an answer must only be right. Once the operator has accepted the loss, the group must serve, and refuse the feed's old cursors.
 */

import type { CodedError } from '../../src/base/errors.ts';
import { Prng } from '../../src/base/prng.ts';
import { CursorExpired, type FeedRead } from '../../src/node/api/changes.ts';
import { databaseSlot } from '../../src/ring/databases.ts';
import type { FeedPosition } from '../../src/rows/feed-position.ts';
import { hasLargeClockJumps } from '../faults/faults.ts';
import type { Operator } from '../faults/operator.ts';
import type { Finding } from '../oracles/oracle.ts';
import { isLinearizablePlan, type Plan } from '../plans/plan.ts';
import { patienceOf, scaledForSites } from '../plans/plan-types.ts';
import { type Call, type Client, DEFAULT_TIMEOUT_MS, describeCall } from '../workloads/client.ts';
import type { Machine } from '../world/cluster.ts';

/** No other workload uses it. */
const database = 9;
const select = ['SELECT', String(database)];
const [kept, atRisk] = ['kept', 'at risk'];
/** Each with its reply while no write is lost. */
const questions = [
  [['GET', atRisk], 'x'],
  [['MGET', kept, atRisk], 'x,x'],
  [['SETNX', atRisk, 'y'], '0'],
  [['DBSIZE'], '2'],
  [['KEYS', 'at *'], atRisk],
] as const;
const rounds = 5;
const waitMsMax = 20_000;

/** Returns true if the plan has this phase. */
export function hasLostMajority(plan: Plan): boolean {
  if (plan.hasPartialOutage || plan.eviction !== undefined || hasLargeClockJumps(plan)) return false;
  return plan.seed % 3 === 0 && isLinearizablePlan(plan);
}

export function checkLostMajority(client: Client, operator: Operator, plan: Plan): Finding[] {
  const problems = new LostMajorityPhase(client, operator, plan).run();
  return problems.map((text) => ({ oracle: 'loss', text }));
}

class LostMajorityPhase {
  readonly #client: Client;
  readonly #operator: Operator;
  readonly #plan: Plan;
  readonly #random: Prng;
  readonly #problems: string[] = [];

  constructor(client: Client, operator: Operator, plan: Plan) {
    this.#client = client;
    this.#operator = operator;
    this.#plan = plan;
    this.#random = new Prng(plan.seed ^ 0x1057);
  }

  run(): readonly string[] {
    const { cluster } = this.#client;
    const operator = this.#operator;
    const ids = cluster.topology!.read.preferenceList(databaseSlot(database));
    const others = cluster.present.filter(({ id }) => ids.includes(id));
    if (others.length < ids.length) return [];
    const victims = Array.from(
      { length: (ids.length >> 1) + 1 },
      () => others.splice(this.#random.below(others.length), 1)[0]!,
    );
    // Some node must remember the cluster.
    if (victims.length === cluster.present.length || !this.#succeeds(victims[0]!, ['SET', kept, 'x']))
      return [];
    const cursor = this.#readFeed(victims[0]!, 'latest');
    // A quorum above a majority needs the other members for the write.
    const isMissed = this.#plan.w <= victims.length && this.#plan.r <= victims.length;
    for (const { index } of isMissed ? others : []) cluster.crash(index);
    if (!this.#succeeds(victims[0]!, ['SET', atRisk, 'x'])) return [];

    operator.isAway = true;
    operator.hasSeenRefusal = false;
    const isAtOnce = victims.length === 1 || this.#random.chance(0.5);
    this.#loseDisks(victims, isAtOnce);
    this.#askWhileAway(isAtOnce);
    this.#until(() => operator.hasSeenRefusal || (!isAtOnce && this.#isRebuilt));
    if (isAtOnce && !operator.hasSeenRefusal) return [...this.#problems, 'no node reports the lost majority'];
    operator.isAway = false;
    if (!this.#until(() => this.#isRebuilt))
      return [...this.#problems, 'the nodes do not rebuild after the acceptance'];
    for (const machine of cluster.present) {
      if (!this.#succeeds(machine, ['GET', atRisk]))
        this.#problems.push(`${machine.id} does not serve after the acceptance`);
      // A refusal ends without an acceptance if the first node's rebuild turns out to have fetched everything.
      if (isAtOnce && cursor !== undefined && !(cursor instanceof Error)) this.#checkCursor(machine, cursor);
    }
    return this.#problems;
  }

  #loseDisks(victims: readonly Machine[], isAtOnce: boolean): void {
    const { cluster } = this.#client;
    const startAll = (): void => {
      // An empty node whose configuration names no survivor waits a second for one to dial it (`src/main/process/former-members.ts`).
      const unlisted = cluster.present.filter(
        (each) => each.joinedWith !== undefined && !victims.includes(each),
      );
      for (const { index } of unlisted) cluster.start(index);
      this.#until(() => unlisted.every(({ ready }) => ready));
      for (const { index } of cluster.present) cluster.start(index);
    };
    for (const { index } of victims) {
      cluster.wipe(index);
      if (isAtOnce) continue;
      startAll();
      this.#client.advance(
        this.#random.below(scaledForSites(this.#plan, this.#random.pick([50, 300, 1500]))),
      );
    }
    startAll();
  }

  #askWhileAway(isAtOnce: boolean): void {
    const client = this.#client;
    const { cluster } = client;
    const asked: [Call, string][] = [];
    for (let round = 0; round < rounds; round++) {
      for (const [command, expected] of questions)
        asked.push([
          client.send(this.#random.pick(cluster.present), [select, command], DEFAULT_TIMEOUT_MS),
          expected,
        ]);
      client.advance(this.#random.below(800));
      if (!this.#random.chance(0.4)) continue;
      const { index } = this.#random.pick(cluster.present);
      cluster.crash(index);
      cluster.start(index);
    }
    client.settle();
    for (const [call, expected] of asked)
      if (call.outcome === 'ok' && (isAtOnce || String(call.reply) !== expected))
        this.#problems.push(
          `${describeCall(call)} got ${JSON.stringify(call.reply)}, but no operator has accepted the loss`,
        );
  }

  #checkCursor(machine: Machine, cursor: FeedPosition): void {
    this.#until(() => machine.node?.changes.status?.floor !== undefined);
    const result = this.#readFeed(machine, cursor);
    if (!(result instanceof CursorExpired))
      this.#problems.push(
        `a cursor from before the loss gets ${result instanceof Error ? result.message : 'a page'} at ${machine.id}`,
      );
  }

  /** Returns the page's cursor, or the error. */
  #readFeed(machine: Machine, after: FeedRead['after']): FeedPosition | CodedError | undefined {
    let result: FeedPosition | CodedError | undefined;
    this.#client.cluster.input(machine, (node) =>
      node.changes.read({ after, countMax: 1 }, (error, page) => {
        result = error ?? page?.cursor;
      }),
    );
    this.#until(() => result !== undefined);
    return result;
  }

  get #isRebuilt(): boolean {
    return this.#client.cluster.present.every(({ ready, node }) => ready && node?.status().past?.whole);
  }

  /** Repeats an idempotent command. Returns false if it never succeeds, or an attempt may still take effect. */
  #succeeds(machine: Machine, command: readonly string[]): boolean {
    let outcome: Call['outcome'] = 'fail';
    this.#until(() => {
      ({ outcome } = this.#client.call(machine, select, command));
      return outcome !== 'fail';
    });
    return (outcome as Call['outcome']) === 'ok';
  }

  /** Returns false if the condition does not hold in time. */
  #until(isReached: () => boolean): boolean {
    const { schedule } = this.#client;
    const deadline = schedule.now + patienceOf(this.#plan, waitMsMax) * 1000;
    for (; !isReached(); this.#client.advance(50)) if (schedule.now >= deadline) return false;
    return true;
  }
}
