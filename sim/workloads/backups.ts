/**
 * Snapshots under faults (P12). Clients send numbered transactions, and snapshots are read meanwhile, by a simulated
 * `dure backup` or through a node. Transaction k adds k to two sets of one database, and sets the string `item k`.
 *
 * A snapshot must contain every transaction that was acknowledged before it began, and before any that it contains was
 * sent. It must contain none in part, and none that was sent after it was opened. In database 0, the keys are in
 * different slots, and some transactions put the string into another database, with SELECT or MOVE.
 */

import { byteString } from '../../src/base/bytes.ts';
import { CodedError } from '../../src/base/errors.ts';
import { Prng } from '../../src/base/prng.ts';
import type { RequestOptions } from '../../src/node/api/api.ts';
import type { SnapshotReader } from '../../src/node/api/snapshot.ts';
import { ClusterSnapshot } from '../../src/node/services/snapshots/cluster-snapshot.ts';
import { decodeRequest } from '../../src/node/services/snapshots/codec.ts';
import { MemoryPartStore } from '../../src/node/services/snapshots/key-assembler.ts';
import { openSnapshot } from '../../src/node/services/snapshots/opening.ts';
import type { SnapshotSend } from '../../src/node/services/snapshots/participants.ts';
import { ErrorReply } from '../../src/resp/value.ts';
import { databasePrefix } from '../../src/ring/databases.ts';
import type { SnapshotKey } from '../../src/rows/snapshot-key.ts';
import { hasDataLoss } from '../faults/faults.ts';
import type { Coverage } from '../monitors/coverage.ts';
import type { Fallback } from '../monitors/fallbacks.ts';
import { isAlwaysExact } from '../oracles/fallbacks.ts';
import type { Finding } from '../oracles/oracle.ts';
import { hasExactTransactions } from '../oracles/serializable.ts';
import { isLinearizablePlan, type Plan } from '../plans/plan.ts';
import { patienceOf } from '../plans/plan-types.ts';
import type { Cluster } from '../world/cluster.ts';
import { sendPipeline } from '../world/resp.ts';
import type { Micros, Schedule } from '../world/schedule.ts';
import type { Trace } from '../world/trace.ts';

/** Their slots have different replicas in clusters of every simulated size. */
const databases = [1, 2, 3, 10, 11];
const replyTimeoutUs = 500_000;
const writeEveryUs = 100_000;

interface Transaction {
  readonly database: number;
  /** That of `item k`. */
  readonly itemDatabase: number;
  readonly sentAt: Micros;
  acknowledgedAt: Micros;
}

/** A transaction that is split for lack of a majority would leave a moved key behind, so only the strict ones use MOVE. */
function itemWritesOf(number: string, { database, itemDatabase }: Transaction, mayMove: boolean): string[][] {
  const set = ['SET', `item ${number}`, number];
  if (itemDatabase === database) return [set];
  if (mayMove && Number(number) % 2 === 0) return [set, ['MOVE', `item ${number}`, String(itemDatabase)]];
  return [['SELECT', String(itemDatabase)], set, ['SELECT', String(database)]];
}

/** What a snapshot holds of each transaction: the names of its keys, without the number. */
type Contents = Map<number, string[]>;

export class Backups {
  readonly #schedule: Schedule;
  readonly #trace: Trace;
  readonly #cluster: Cluster;
  readonly #plan: Plan;
  readonly #coverage: Coverage;
  readonly #random: Prng;
  readonly #transactions: Transaction[] = [];
  readonly #findings: string[] = [];
  /** The findings about database 0, which do not hold if a transaction was split for lack of a majority. */
  readonly #findingsUnlessSplit: string[] = [];
  readonly #databases: readonly number[];
  #untilUs: Micros = 0;

  /** @param plan must have `backups` */
  constructor(schedule: Schedule, trace: Trace, cluster: Cluster, plan: Plan, coverage: Coverage) {
    this.#schedule = schedule;
    this.#trace = trace;
    this.#cluster = cluster;
    this.#plan = plan;
    this.#coverage = coverage;
    this.#random = new Prng(plan.seed ^ 0xbac);
    const spansSlots = plan.transfers !== undefined && hasExactTransactions(plan);
    this.#databases = spansSlots ? [0, 0, 0, 1, 10] : databases;
  }

  begin(startMs: number): void {
    const { forMs, transactions, snapshots } = this.#plan.backups!;
    this.#untilUs = (startMs + forMs) * 1000;
    this.#repeat(this.#untilUs / transactions, () => this.#transact(1));
    this.#repeat(this.#untilUs / snapshots, () => this.#snapshot(this.#random.chance(0.3)));
  }

  #repeat(meanUs: Micros, action: () => void): void {
    this.#schedule.after(this.#random.between(1, Math.round(2 * meanUs)), () => {
      if (this.#schedule.now > this.#untilUs) return;
      action();
      this.#repeat(meanUs, action);
    });
  }

  #log(line: () => string): void {
    this.#trace.log(this.#schedule.now, line);
  }

  /** Sends `count` transactions, each after the previous one was acknowledged. */
  #transact(count: number): void {
    if (count === 0 || this.#schedule.now > this.#untilUs) return;
    const machine = this.#random.pick(this.#cluster.present);
    if (!machine.ready) return;
    const database = this.#random.pick(this.#databases);
    const itemDatabase = database === 0 && this.#transactions.length % 3 === 0 ? 10 : database;
    const transaction = { database, itemDatabase, sentAt: this.#schedule.now, acknowledgedAt: Infinity };
    const number = String(this.#transactions.push(transaction) - 1);
    const writes = [
      ['SADD', 'first', number],
      ...itemWritesOf(number, transaction, isLinearizablePlan(this.#plan)),
      ['SADD', 'last', number],
    ];
    const commands = [['SELECT', String(database)], ['MULTI'], ...writes, ['EXEC']];
    this.#log(() => `${machine.id} ← transaction ${number} in database ${database}`);
    this.#cluster.input(machine, (node) => {
      const done = (replies: readonly unknown[]): void => {
        const results = replies.at(-1);
        const isAcknowledged =
          Array.isArray(results) && !results.some((reply) => reply instanceof ErrorReply);
        this.#log(
          () => `${machine.id} → transaction ${number} ${isAcknowledged ? 'ok' : 'not acknowledged'}`,
        );
        if (!isAcknowledged) return;
        transaction.acknowledgedAt = this.#schedule.now;
        this.#schedule.after(1, () => this.#transact(count - 1));
      };
      sendPipeline(node, [{ commands, done }]);
    });
  }

  /** Returns the one-way delay that a node's site adds. `dure backup` runs in the first site. */
  #interSiteDelayUs(id: string): Micros {
    const { interSite } = this.#plan.network;
    const index = this.#cluster.machines.findIndex((machine) => machine.id === id);
    return interSite === undefined || interSite.ofNode[index] === interSite.ofNode[0] ? 0 : interSite.delayUs;
  }

  /** The connections of `dure backup`: slow and uneven, with a timeout. */
  readonly #send: SnapshotSend = (id, request, done) => {
    let isAnswered = false;
    const answer: typeof done = (error, reply) => {
      if (!isAnswered) {
        isAnswered = true;
        done(error, reply);
      }
    };
    const slowShare = decodeRequest(request).request.type === 'open' ? 0.3 : 0.05;
    const interSiteUs = this.#interSiteDelayUs(id);
    const delay = (): Micros =>
      interSiteUs + this.#random.between(50, this.#random.chance(slowShare) ? 40_000 : 2000);
    const fail = (): void => answer(new CodedError('unavailable', 'none', 'no reply'), undefined);
    this.#schedule.after(replyTimeoutUs + 2 * interSiteUs, fail);
    this.#schedule.after(delay(), () => {
      const machine = this.#cluster.machines.find((each) => each.id === id)!;
      if (!machine.ready) return fail();
      this.#cluster.input(machine, (node) =>
        node.snapshotRequest(id, request, (error, reply) =>
          this.#schedule.after(delay(), () => answer(error, reply)),
        ),
      );
    });
  };

  #snapshot(isThroughNode: boolean, onEnd: (error: CodedError | undefined) => void = () => {}): void {
    const beganAt = this.#schedule.now;
    // These race with the opening, which follows one round trip.
    this.#schedule.after(this.#random.between(1, 8000), () => this.#transact(4));
    const read = (reader: SnapshotReader, run: (step: () => void) => void): void => {
      const openedAt = this.#schedule.now;
      const contents: Contents = new Map();
      const next = (): void =>
        reader.next((error, keys) => {
          for (const key of keys ?? []) this.#collect(key, contents);
          if (keys !== undefined) return this.#schedule.after(0, () => run(next));
          reader.close();
          if (error === undefined) this.#verify(contents, beganAt, openedAt, reader.missing.size);
          onEnd(error);
        });
      next();
    };
    if (isThroughNode) {
      const machine = this.#random.pick(this.#cluster.present);
      const { incarnation } = machine;
      const run = (step: () => void): void => {
        if (machine.incarnation === incarnation) this.#cluster.input(machine, step);
      };
      if (!machine.ready) return;
      this.#cluster.input(machine, (node) =>
        node.readSnapshot((error, reader) => (reader === undefined ? onEnd(error) : read(reader, run))),
      );
      return;
    }
    const nodes = this.#cluster.topology?.members.map(({ id }) => id) ?? [];
    openSnapshot({ nodes, send: this.#send, random: this.#random }, (error, opened) => {
      if (opened === undefined) return onEnd(error);
      // Small pages, so that a slot takes several and nodes fail in between.
      const pageRows = this.#random.pick([4, 16, 1024]);
      read(new ClusterSnapshot(opened, new MemoryPartStore(Infinity), pageRows), (step) => step());
    });
  }

  #collect({ database, key, content }: SnapshotKey, contents: Contents): void {
    if (!this.#databases.includes(database) || !/^(first|last|item \d+)$/.test(key)) return;
    const numbers = content instanceof Uint8Array ? [byteString(content)] : content.names();
    for (const number of numbers.map(Number)) {
      const transaction = this.#transactions[number];
      if ((key.startsWith('item') ? transaction?.itemDatabase : transaction?.database) !== database)
        this.#findings.push(
          `a snapshot has ${number} in ${key} of database ${database}, where it was never written`,
        );
      contents.set(number, [...(contents.get(number) ?? []), key.split(' ')[0]!]);
    }
  }

  /** @param missing the number of nodes that the snapshot could not read */
  #verify(contents: Contents, beganAt: Micros, openedAt: Micros, missing: number): void {
    const plan = this.#plan;
    const name = `the snapshot of ${beganAt / 1000} ms, without ${missing} nodes,`;
    this.#log(() => `${name} has ${contents.size} transactions`);
    const report = (text: string, database?: number): void => {
      (database === 0 && !isLinearizablePlan(plan) ? this.#findingsUnlessSplit : this.#findings).push(
        `${name} ${text}`,
      );
    };
    // A disk that lost data counts as one more missing copy.
    const copiesMissing = missing + (hasDataLoss(plan) ? 1 : 0);
    const hasAllAcknowledged = copiesMissing < plan.w || (isLinearizablePlan(plan) && !hasDataLoss(plan));
    // Under siblings, each row is merged into the coordinator's own, and fails alone if that one is corrupt.
    const mayRejectOneRow =
      plan.siblings !== undefined && plan.faults.some(({ kind }) => kind === 'rot' || kind === 'decay');
    let latestSentAt = beganAt;
    for (const number of contents.keys())
      latestSentAt = Math.max(latestSentAt, this.#transactions[number]!.sentAt);
    if (latestSentAt > openedAt) report('has a transaction that was sent after it was opened');
    for (const [number, { acknowledgedAt, database }] of this.#transactions.entries()) {
      const found = contents.get(number) ?? [];
      const isRequired = hasAllAcknowledged && acknowledgedAt < latestSentAt;
      // Handoff and repair copy row by row, so the rest of a transaction may be only on a missing node.
      const isAtomic =
        (copiesMissing === 0 && !mayRejectOneRow) ||
        isLinearizablePlan(plan) ||
        (hasAllAcknowledged && acknowledgedAt < Infinity);
      this.#coverage.count('backups', isAtomic || found.length === 3);
      if (found.length === 3) continue;
      if (isRequired)
        report(
          `has only [${found}] of transaction ${number}, acknowledged at ${acknowledgedAt / 1000} ms`,
          database,
        );
      else if (found.length > 0 && isAtomic) report(`has only [${found}] of transaction ${number}`, database);
    }
  }

  /** Reads each key of the transactions at each node, one at a time, so that damaged rows are found and repaired. */
  readKeys(options: RequestOptions): void {
    const keys = this.#transactions.flatMap(({ database, itemDatabase }, number) => [
      `${databasePrefix(database)}first`,
      `${databasePrefix(itemDatabase)}item ${number}`,
      `${databasePrefix(database)}last`,
    ]);
    for (const key of new Set(keys)) {
      for (const machine of this.#cluster.present) {
        let isAnswered = false;
        const answered = (): void => {
          isAnswered = true;
        };
        this.#cluster.input(machine, (node) => node.read(key, options, answered));
        this.#runUntil(() => isAnswered, replyTimeoutUs, 1000);
      }
    }
  }

  /** Call after recovery. A snapshot must then succeed, at the latest when abandoned ones have expired. */
  check(fallbacks: readonly Fallback[]): Finding[] {
    let failure: string | undefined;
    if (this.#plan.backups!.awaitsLeases || this.#finalSnapshot() !== undefined) {
      const isClean = (): boolean => this.#cluster.present.every(({ disk }) => disk.openSnapshots === 0);
      if (!this.#runUntil(isClean, 70_000_000, 1_000_000))
        this.#findings.push('an engine snapshot is open after every lease has expired');
      failure = this.#finalSnapshot();
    }
    if (isAlwaysExact({ fallbacks }, ['first', 'last'])) this.#findings.push(...this.#findingsUnlessSplit);
    return [...this.#findings.map((text) => ({ oracle: 'P12', text })), ...failureOf('a snapshot', failure)];
  }

  /** Call after `check`. A snapshot must also open while a client writes all the time. */
  checkUnderWrites(): Finding[] {
    const { present } = this.#cluster;
    let result: { readonly error: CodedError | undefined } | undefined;
    const write = (): void => {
      if (result !== undefined) return;
      const exchange = { commands: [['SET', 'busy', '']], done: () => {} };
      this.#cluster.input(present[0]!, (node) => sendPipeline(node, [exchange]));
      this.#schedule.after(writeEveryUs, write);
    };
    write();
    const nodes = present.map(({ id }) => id);
    openSnapshot({ nodes, send: this.#send, random: this.#random }, (error, opened) => {
      opened?.participants.close();
      result = { error };
    });
    this.#runUntil(() => result !== undefined, patienceOf(this.#plan, 30_000_000), 10_000);
    const failure = result === undefined ? 'it never ended' : result.error?.message;
    // Ends the writes.
    result ??= { error: undefined };
    return failureOf('a snapshot under writes', failure);
  }

  /** Reads a snapshot to its end. Returns why it failed, if it did. */
  #finalSnapshot(): string | undefined {
    let result: { readonly error: CodedError | undefined } | undefined;
    this.#snapshot(false, (error) => {
      result = { error };
    });
    // Each of its small pages takes a round trip.
    this.#runUntil(() => result !== undefined, patienceOf(this.#plan, 30_000_000), 50_000);
    return result === undefined ? 'it never ended' : result.error?.message;
  }

  #runUntil(isDone: () => boolean, forUs: Micros, stepUs: Micros): boolean {
    const schedule = this.#schedule;
    const deadline = schedule.now + forUs;
    while (!isDone() && schedule.now < deadline) schedule.runUntil(schedule.now + stepUs);
    return isDone();
  }
}

/** Returns the finding for a snapshot that had to succeed, if it failed. */
function failureOf(what: string, failure: string | undefined): Finding[] {
  if (failure === undefined) return [];
  return [{ oracle: 'P12', text: `after recovery ${what} failed: ${failure}` }];
}
