/**
 * Transactions and scripts over several slots under faults. Clients transfer between accounts, and also use them one at a time, so
 * that slots are lent and returned. The accounts share their slots with the keys of the main workload.
 *
 * An account is a ledger, stored as a string or a list. Request k appends `-k` to one account and `+k` to another, or
 * `=k` to a single one. Every reply thus names a version of each account, which `sim/oracles/serializable.ts` checks.
 */

import { Prng } from '../../src/base/prng.ts';
import type { RequestOptions } from '../../src/node/api/api.ts';
import { ErrorReply } from '../../src/resp/value.ts';
import { hashTagOf } from '../../src/ring/internal-keys.ts';
import { WIDE_SLOT } from '../../src/ring/slots.ts';
import { LOG_TIME } from '../monitors/reruns.ts';
import { isLinearizablePlan, type Plan } from '../plans/plan.ts';
import { finalTimeoutMsOf } from '../plans/plan-types.ts';
import type { Cluster, Machine } from '../world/cluster.ts';
import { groupsOf } from '../world/leaders.ts';
import { type CommandLine, type Reply, sendPipeline } from '../world/resp.ts';
import type { Micros, Schedule } from '../world/schedule.ts';
import type { Trace } from '../world/trace.ts';

const entryLength = 5;

/** Each hash tag but one names a key of the main workload. */
const tags = [
  '{key0}',
  '{counter0}',
  '{list}',
  '{key2}',
  hashTagOf(WIDE_SLOT),
  '{hash}',
  '{key1}',
  '{counter1}',
];

export function accountKeyOf(account: number): string {
  return `${tags[account]}account`;
}

/** These two keys are only written together. */
export const PAIR_KEYS: readonly string[] = [`${tags[0]}pair`, `${tags[1]}pair`];

/** Runs the commands in its arguments, each preceded by its length, and returns their replies. */
const script = `${LOG_TIME}
local replies, at = {}, 1
while at <= #ARGV do
  replies[#replies + 1] = redis.call(unpack(ARGV, at + 1, at + ARGV[at]))
  at = at + ARGV[at] + 1
end
return replies`.replaceAll(/\s+/g, ' ');

export interface Access {
  readonly account: number;
  /** The entry that it appends, if any. */
  readonly entry: string | undefined;
  /** The ledger's length after the access, once it is known. */
  length: number | undefined;
  /** The ledger that a read returned. */
  entries: readonly string[] | undefined;
}

export interface TransferRecord {
  readonly number: number;
  readonly node: number;
  /** A `lookup` is a single-key read, which only a linearizable policy orders. */
  readonly kind: 'transfer' | 'append' | 'audit' | 'lookup' | 'pair';
  readonly accesses: readonly Access[];
  /** It is sent between MULTI and EXEC. */
  readonly isMulti: boolean;
  readonly isFinal: boolean;
  readonly sentAt: Micros;
  answeredAt: Micros;
  /** `aborted` by WATCH; `lost` with its node. */
  outcome: 'pending' | 'ok' | 'aborted' | 'fail' | 'unknown' | 'lost';
  error: ErrorReply | undefined;
  /** An MGET returned different values for keys that are only written together. */
  isTorn: boolean;
}

export class Transfers {
  readonly history: TransferRecord[] = [];
  readonly #schedule: Schedule;
  readonly #trace: Trace;
  readonly #cluster: Cluster;
  readonly #plan: Plan;
  readonly #random: Prng;
  readonly #accounts: readonly number[];
  /** The unanswered requests, each with a test of whether its process still runs. */
  readonly #pending: Map<TransferRecord, () => boolean> = new Map();
  #isFinal = false;

  /** @param plan must have `transfers` */
  constructor(schedule: Schedule, trace: Trace, cluster: Cluster, plan: Plan) {
    this.#schedule = schedule;
    this.#trace = trace;
    this.#cluster = cluster;
    this.#plan = plan;
    this.#random = new Prng(plan.seed ^ 0x7f5);
    this.#accounts = Array.from({ length: plan.transfers!.accounts }, (_, account) => account);
  }

  #isList(account: number): boolean {
    return (account + this.#plan.seed) % 3 === 0;
  }

  /** Half of the requests come in bursts, some of them at the start of a fault. */
  begin(startMs: number): void {
    const { forMs, requests } = this.#plan.transfers!;
    const random = this.#random;
    const faults = (this.#plan.liveness ?? this.#plan).faults.filter(
      ({ atMs }) => atMs > 20 && atMs < forMs - 20,
    );
    for (let left = requests; left > 0;) {
      const isAtFault = faults.length > 0 && random.chance(this.#plan.liveness === undefined ? 0.3 : 0.1);
      const atMs = isAtFault ? random.pick(faults).atMs - 15 : random.unit() * Math.max(0, forMs - 20);
      for (let burst = random.pick([1, 1, 1, 2, 6]); burst > 0; burst--, left--) {
        const atUs = Math.round((startMs + atMs) * 1000) + random.below(20_000);
        this.#schedule.after(atUs - this.#schedule.now, () => this.#request());
      }
    }
  }

  #request(): void {
    const random = this.#random;
    const machine = random.pick(this.#cluster.present);
    if (!machine.ready) return;
    const from = random.pick(this.#accounts);
    const to = random.pick(this.#accounts.filter((account) => account !== from));
    const third = this.#accounts.filter((account) => account !== from && account !== to);
    if (random.chance(this.#plan.transfers!.singleShare)) {
      if (random.chance(0.5)) this.#append(machine, from);
      else this.#read(machine, 'lookup', [from]);
    } else if (random.chance(0.25))
      this.#read(machine, 'audit', random.chance(0.5) ? this.#accounts : [from, to]);
    else if (random.chance(0.15)) this.#pair(machine, random.chance(0.5));
    else
      this.#transfer(
        machine,
        from,
        to,
        third.length > 0 && random.chance(0.5) ? random.pick(third) : undefined,
      );
  }

  #access(account: number, sign?: '+' | '-' | '='): Access {
    const entry = sign && sign + String(this.history.length).padStart(entryLength - 1, '0');
    return { account, entry, length: undefined, entries: undefined };
  }

  #commandOf({ account, entry }: Access): CommandLine {
    const key = accountKeyOf(account);
    if (entry !== undefined) return [this.#isList(account) ? 'RPUSH' : 'APPEND', key, entry];
    return this.#isList(account) ? ['LRANGE', key, '0', '-1'] : ['GET', key];
  }

  #observe(access: Access, reply: Reply): void {
    if (typeof reply === 'number') access.length = this.#isList(access.account) ? reply : reply / entryLength;
    else {
      const text = Array.isArray(reply) ? reply.join('') : String(reply ?? '');
      access.entries = text.match(new RegExp(`.{1,${entryLength}}`, 'g')) ?? [];
      access.length = access.entries.length;
    }
  }

  /** @param checked an account that the transfer reads, inside MULTI or under WATCH */
  #transfer(machine: Machine, from: number, to: number, checked: number | undefined): void {
    const writes = [this.#access(from, '-'), this.#access(to, '+')];
    const read = checked === undefined ? [] : [this.#access(checked)];
    const isWatched = read.length > 0 && this.#random.chance(0.5);
    const inside = isWatched ? writes : [...read, ...writes];
    const watch = isWatched ? [['WATCH', accountKeyOf(checked!)], this.#commandOf(read[0]!)] : [];
    const each = inside.map((access) => this.#commandOf(access));
    const isScript = !isWatched && this.#random.chance(0.4);
    const commands = isScript ? [this.#scriptOf(each)] : [...watch, ['MULTI'], ...each, ['EXEC']];
    // A pipeline goes on after a failed WATCH or read, and an available read may be older than the watched version.
    const isGuarded = (replies: readonly Reply[]): boolean =>
      isWatched && isLinearizablePlan(this.#plan) && !replies.some((reply) => reply instanceof ErrorReply);
    this.#send(machine, 'transfer', [...writes, ...read], commands, (replies) => {
      if (isGuarded(replies)) this.#observe(read[0]!, replies[1]!);
      for (const [at, access] of inside.entries()) this.#observe(access, (replies.at(-1) as Reply[])[at]!);
    });
  }

  /** It declares none, some or all of its keys. Some first list keys, which pauses their batch. */
  #scriptOf(commands: readonly CommandLine[]): CommandLine {
    const keys = commands.slice(0, this.#random.between(0, commands.length)).map(([, key]) => key!);
    const args = commands.flatMap((command) => [String(command.length), ...command]);
    const listing = !this.#isFinal && this.#random.chance(0.1) ? "redis.call('KEYS', '*account') " : '';
    return ['EVAL', listing + script, String(keys.length), ...keys, ...args];
  }

  #append(machine: Machine, account: number): void {
    const access = this.#access(account, '=');
    this.#send(machine, 'append', [access], [this.#commandOf(access)], ([reply]) =>
      this.#observe(access, reply!),
    );
  }

  #read(machine: Machine, kind: 'audit' | 'lookup', accounts: readonly number[]): void {
    const accesses = accounts.map((account) => this.#access(account));
    const each = accesses.map((access) => this.#commandOf(access));
    const isMget = !accounts.some((account) => this.#isList(account));
    const together = isMget ? [['MGET', ...each.map(([, key]) => key!)]] : [['MULTI'], ...each, ['EXEC']];
    this.#send(machine, kind, accesses, kind === 'lookup' ? each : together, (replies) => {
      const values = kind === 'lookup' ? replies : (replies.at(-1) as Reply[]);
      for (const [at, access] of accesses.entries()) this.#observe(access, values[at]!);
    });
  }

  /** Blind writes take another path than updates. */
  #pair(machine: Machine, isWrite: boolean): void {
    const value = String(this.history.length);
    const keys = PAIR_KEYS;
    const command = isWrite ? ['MSET', ...keys.flatMap((key) => [key, value])] : ['MGET', ...keys];
    this.#send(machine, 'pair', [], [command], ([reply], record) => {
      record.isTorn = Array.isArray(reply) && reply[0] !== reply[1];
    });
  }

  #send(
    machine: Machine,
    kind: TransferRecord['kind'],
    accesses: readonly Access[],
    commands: readonly CommandLine[],
    onSuccess: (replies: readonly Reply[], record: TransferRecord) => void,
  ): void {
    const schedule = this.#schedule;
    const { index: node, incarnation, id } = machine;
    const isMulti = commands.at(-1)![0] === 'EXEC';
    const record: TransferRecord = {
      ...{ number: this.history.length, node, kind, accesses, isMulti, isFinal: this.#isFinal },
      ...{ sentAt: schedule.now, answeredAt: Infinity, outcome: 'pending', error: undefined, isTorn: false },
    };
    this.history.push(record);
    this.#pending.set(record, () => machine.up && machine.incarnation === incarnation);
    const text = commands.map((command) => command.join(' ').replace(script, '…')).join('; ');
    this.#trace.log(schedule.now, () => `${id} ← ${kind} ${record.number}: ${text}`);
    const done = (replies: readonly Reply[]): void => {
      const last = replies.at(-1)!;
      record.answeredAt = schedule.now;
      record.error = [last].flat().find((reply) => reply instanceof ErrorReply);
      record.outcome = outcomeOf(last, record.error, kind);
      this.#pending.delete(record);
      if (record.outcome === 'ok') onSuccess(replies, record);
      const result = record.error?.text ?? accesses.map(({ length }) => length).join(' ');
      this.#trace.log(schedule.now, () => `${id} → ${kind} ${record.number} ${record.outcome} ${result}`);
    };
    const options = this.#isFinal ? { timeoutMs: finalTimeoutMsOf(this.#plan) } : {};
    this.#cluster.input(machine, (api) => sendPipeline(api, [{ commands, done }], options));
  }

  /** Waits until every request is answered or lost with its process, or for twice the longest timeout. */
  settle(): void {
    const schedule = this.#schedule;
    for (const deadline = schedule.now + 4000 * finalTimeoutMsOf(this.#plan); schedule.now < deadline;) {
      for (const [record, isRunning] of this.#pending) {
        if (isRunning()) continue;
        record.outcome = 'lost';
        this.#pending.delete(record);
      }
      if (this.#pending.size === 0) return;
      schedule.runUntil(schedule.now + 2000);
    }
  }

  /** Call after recovery. Transfers at every node, which must succeed. */
  probe(): void {
    this.settle();
    this.#isFinal = true;
    const { length } = this.#accounts;
    for (const machine of this.#cluster.present) {
      this.#transfer(machine, machine.index % length, (machine.index + 1) % length, undefined);
      this.settle();
      this.#awaitDeliveries();
    }
  }

  /** With a small limit of the backlog, a leader rightly refuses a write while a few earlier ones are undelivered. */
  #awaitDeliveries(): void {
    const schedule = this.#schedule;
    const isDelivering = ({ node }: Machine): boolean =>
      node !== undefined &&
      [...groupsOf(node).members.replicas].some(({ state }) =>
        state.deliveries.values().some(({ length }) => length > 0),
      );
    const deadline = schedule.now + 1000 * finalTimeoutMsOf(this.#plan);
    while (this.#cluster.present.some(isDelivering) && schedule.now < deadline)
      schedule.runUntil(schedule.now + 2000);
    // A leader measures its backlog on its ticks.
    schedule.runUntil(schedule.now + 1000 * this.#plan.tickMs);
  }

  /** Reads all accounts in one transaction, as the last request of the history. */
  audit(): void {
    this.#read(this.#cluster.present[0]!, 'audit', this.#accounts);
    this.settle();
  }

  /** Reads each key at each node, one at a time, so that damaged rows are found and repaired. */
  readKeys(options: RequestOptions): void {
    const schedule = this.#schedule;
    for (const key of [...this.#accounts.map((account) => accountKeyOf(account)), ...PAIR_KEYS]) {
      for (const machine of this.#cluster.present) {
        let until = schedule.now + finalTimeoutMsOf(this.#plan) * 1000;
        const answered = (): void => {
          until = 0;
        };
        this.#cluster.input(machine, (node) => node.read(key, options, answered));
        while (schedule.now < until) schedule.runUntil(schedule.now + 1000);
      }
    }
  }
}

function outcomeOf(
  last: Reply,
  error: ErrorReply | undefined,
  kind: TransferRecord['kind'],
): TransferRecord['outcome'] {
  if (error === undefined) return last === null && kind === 'transfer' ? 'aborted' : 'ok';
  // A transaction that was split has a reply for each part.
  return error === last && error.code !== 'UNKNOWN' ? 'fail' : 'unknown';
}
