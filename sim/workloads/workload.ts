/**
 * The workload: simulated clients that send a plan's requests as Redis commands and record the replies.
 *
 * A client whose node is down uses the next one that is up. If a process exits during a request, the client
 * sees its connection break, and the outcome is unknown, unless the request has an id (`retrying-client.ts`).
 */

import { decodeBase64Url } from '../../src/base/base64.ts';
import { bytesOf } from '../../src/base/bytes.ts';
import { replyOfError } from '../../src/commands/error-replies.ts';
import type { Policy } from '../../src/policy/policy.ts';
import { ErrorReply } from '../../src/resp/value.ts';
import { KIND_TOMBSTONE } from '../../src/rows/row.ts';
import { formatResult, type OpRecord, type Phase, requestText } from '../monitors/history.ts';
import { familyOf } from '../plans/collection-plan.ts';
import { keyOf } from '../plans/keys.ts';
import { type Plan, type PlanOp, policyOfPlan } from '../plans/plan.ts';
import type { Cluster, Machine, SimulatedNode } from '../world/cluster.ts';
import { type Exchange, type Reply, sendPipeline } from '../world/resp.ts';
import type { Micros, Schedule } from '../world/schedule.ts';
import { EVENT, type Trace } from '../world/trace.ts';
import { deadlinesOf, type Observation, requestOf, resultOf, wireCommands } from './commands.ts';
import { RetryingClient } from './retrying-client.ts';

/** The causal context and value ids from a client's last read of a key. */
interface ReadContext {
  readonly context: string;
  readonly seen: readonly number[];
}

/** Returns true for a read of a register. */
export function isReadKind(kind: PlanOp['kind']): boolean {
  return kind === 'read' || kind === 'versions';
}

const readOnlyKinds: ReadonlySet<PlanOp['kind']> = new Set(['exists', 'sum', 'locate', 'check']);

/** Returns true if a request changes nothing. */
export function isReadOnly({ kind, collection }: Pick<OpRecord, 'kind' | 'collection'>): boolean {
  return isReadKind(kind) || readOnlyKinds.has(kind) || collection?.operation === 'read';
}

/** Options for requests that are not part of the plan. */
export interface InvokeOptions {
  readonly phase?: Phase;
  readonly policy?: Policy;
  readonly timeoutMs?: number;
}

/** Splits requests into pipelines: runs of requests with the same time and node. */
function pipelinesOf(ops: readonly PlanOp[]): PlanOp[][] {
  const pipelines: PlanOp[][] = [];
  for (const op of ops) {
    const last = pipelines.at(-1) ?? [];
    if (last[0]?.atMs === op.atMs && last[0].node === op.node) last.push(op);
    else pipelines.push([op]);
  }
  return pipelines;
}

/** Formats the details of a request for the log. */
function formatDetails({ client, plain, collection, command }: PlanOp): string {
  if (command !== undefined) return ` by ${command}`;
  if (collection !== undefined) return ` ${collection.operation} ${collection.name}`;
  if (plain) return ' plain';
  return client === undefined ? '' : ` of client ${client}`;
}

export class Workload {
  readonly history: OpRecord[] = [];
  /** Requests whose elements were re-added. */
  readonly reAdded: Set<number> = new Set();
  /** Number of requests in flight. */
  pending = 0;
  /** Time of the latest reply. */
  answeredAt: Micros = 0;
  readonly #schedule: Schedule;
  readonly #trace: Trace;
  readonly #cluster: Cluster;
  readonly #plan: Plan;
  readonly #retrying: RetryingClient;
  #order = 0;
  #inFlight: Set<OpRecord> = new Set();
  /** The last context of each client and key. */
  readonly #readContexts: Map<string, ReadContext> = new Map();

  constructor(schedule: Schedule, trace: Trace, cluster: Cluster, plan: Plan) {
    this.#plan = plan;
    this.#schedule = schedule;
    this.#trace = trace;
    this.#cluster = cluster;
    this.#retrying = new RetryingClient(schedule, cluster, (index) => this.#machineFor(index), plan);
    cluster.onEnd = (machine) => this.#ended(machine);
  }

  /** Schedules every request of the plan. */
  begin(startMs: number): void {
    for (const ops of pipelinesOf(this.#plan.ops))
      this.#schedule.at((startMs + ops[0]!.atMs) * 1000, () => this.#invokeAll(ops, {}));
  }

  /**
   * Sends a request to the first machine that is up, starting at `op.node`.
   * @returns its record, or undefined if every machine is down
   */
  invoke(op: PlanOp, options: InvokeOptions = {}): OpRecord | undefined {
    return this.#invokeAll([op], options)[0];
  }

  /** Records a flush of this workload's keys that another workload sends. Call the result with the reply. */
  recordForeignFlush(machine: Machine): (reply: Reply) => void {
    const op = { atMs: 0, node: machine.index, kind: 'flush', key: 0 } as const;
    const record = this.#record(machine, op, 1, {});
    // It waits for the earlier commands of its connection, so no deadline applies.
    record.isForeign = true;
    return (reply) => this.#answered(op, record, reply instanceof ErrorReply ? reply : {});
  }

  /** Like `invoke`, for a pipeline. */
  #invokeAll(ops: readonly PlanOp[], options: InvokeOptions): OpRecord[] {
    const machine = this.#machineFor(ops[0]!.node);
    if (machine === undefined) return [];
    let deadlines = 0;
    const records = ops.map((op) => {
      deadlines += deadlinesOf(this.#plan, op);
      return this.#record(machine, op, deadlines, options);
    });
    for (const [at, record] of records.entries()) record.previous = records[at - 1];
    if (ops.length === 1 && this.#trySendWithId(machine, ops[0]!, records[0]!)) return records;
    this.#cluster.input(machine, (node) => {
      const exchanges = ops.flatMap((op, at) => this.#prepare(node, op, records[at]!, options));
      sendPipeline(node, exchanges, { timeoutMs: options.timeoutMs });
    });
    return records;
  }

  /** Sends an update of one command with a request id, if the plan uses them. */
  #trySendWithId(machine: Machine, op: PlanOp, record: OpRecord): boolean {
    const plan = this.#plan;
    const isBlind = op.kind === 'write' || op.kind === 'expire';
    if (!plan.usesRequestIds || record.phase !== 'workload' || isReadOnly(record) || isBlind) return false;
    const request = requestOf(plan, op, record, undefined);
    if (request.isTransaction || request.commands.length !== 1) return false;
    record.hasId = true;
    this.#retrying.send(machine, request.commands[0]!, (reply) =>
      this.#answered(op, record, resultOf(request, [reply])),
    );
    return true;
  }

  #record(machine: Machine, op: PlanOp, deadlines: number, options: InvokeOptions): OpRecord {
    const isReAdd = op.collection?.operation === 're-add';
    const target = op.to ?? (isReAdd ? this.#reAddTarget(op) : this.#targetOf(op));
    // A client that has nothing to re-add reads instead.
    const isIdle = isReAdd && target === 0;
    if (isReAdd && !isIdle) this.reAdded.add(target);
    const record: OpRecord = {
      id: this.history.length + 1,
      kind: op.kind,
      key: op.key,
      node: machine.index,
      invokedAt: this.#schedule.now,
      invokeOrder: this.#order++,
      phase: options.phase ?? 'workload',
      returnedAt: 0,
      returnOrder: Number.POSITIVE_INFINITY,
      outcome: 'pending',
      code: '',
      seen: 0,
      isTorn: false,
      deadlines,
      seenAll: [],
      basis: [],
      plain: op.plain === true,
      expireAt: 0,
      collection: isIdle ? { ...op.collection!, operation: 'read' } : op.collection,
      target,
      result: undefined,
      reply: 0,
      answers: 0,
    };
    this.history.push(record);
    this.pending++;
    this.#inFlight.add(record);
    this.#trace.events++;
    this.#trace.add(this.#schedule.now, EVENT.opInvoke, machine.index, record.id, op.key);
    this.#trace.log(
      this.#schedule.now,
      () => `${machine.id} ← #${record.id} ${op.kind} ${keyOf(op.kind, op.key)}${formatDetails(op)}`,
    );
    return record;
  }

  /** Picks the element to remove from a set or list, among all adds sent so far. */
  #targetOf({ key, collection }: PlanOp): number {
    if (collection?.operation !== 'remove') return 0;
    const added = this.history.filter((op) => op.key === key && op.collection?.operation.startsWith('add'));
    return added[collection.choice % added.length]?.id ?? 0;
  }

  /**
   * Picks an acknowledged element to re-add. It prefers a sorted-set member's latest score, or the set
   * element that was removed last, whose removal may not have reached every replica.
   */
  #reAddTarget({ key, collection }: PlanOp): number {
    const { name, choice } = collection!;
    const isSet = familyOf(key) === 'set';
    const ops = this.history.filter((op) => op.kind === 'collection' && op.key === key);
    const added = ops
      .filter((op) => op.collection!.operation === 'add' && op.outcome === 'ok')
      .filter((op) => isSet || op.collection!.name === name)
      .map(({ id }) => id);
    const removed = ops
      .map((op) => (op.collection!.operation === 'remove' ? op.target : op.result?.popped[0]?.id))
      .findLast((id) => id !== undefined && added.includes(id));
    const likely = isSet ? removed : added.at(-1);
    return (choice < 600 ? likely : undefined) ?? added[choice % added.length] ?? 0;
  }

  #machineFor(start: number): Machine | undefined {
    const { machines } = this.#cluster;
    for (let i = 0; i < machines.length; i++) {
      const machine = machines[(start + i) % machines.length]!;
      if (machine.up && machine.ready) return machine;
    }
    return undefined;
  }

  /** Returns the request's explicit policy, if any. */
  #policyOf(op: PlanOp, options: InvokeOptions): Policy | undefined {
    if (op.plain) return { ...policyOfPlan(this.#plan), conflicts: 'last-write-wins' };
    return options.policy ?? (op.namesPolicy ? policyOfPlan(this.#plan) : undefined);
  }

  /** Returns the commands of a request. A `delete` has none, and is sent directly. */
  #prepare(node: SimulatedNode, op: PlanOp, record: OpRecord, options: InvokeOptions): Exchange[] {
    const policy = this.#policyOf(op, options);
    const usesContext = op.client !== undefined && op.kind !== 'versions';
    const readContext = usesContext ? this.#readContexts.get(`${op.client} ${op.key}`) : undefined;
    record.basis = readContext?.seen ?? [];
    const ttlMs = op.collection?.ttlMs ?? op.ttlMs ?? 0;
    if (ttlMs > 0) record.expireAt = node.wall() + ttlMs;
    if (op.kind === 'delete') {
      this.#delete(node, op, record, policy, readContext);
      return [];
    }
    const request = requestOf(this.#plan, op, record, readContext?.context);
    const commands = wireCommands(request, policy, options.timeoutMs !== undefined);
    return [{ commands, done: (replies) => this.#answered(op, record, resultOf(request, replies)) }];
  }

  /**
   * Calls the node directly, because no command writes a tombstone with a value, which the disk monitor needs to
   * identify the request.
   */
  #delete(
    node: SimulatedNode,
    op: PlanOp,
    record: OpRecord,
    policy?: Policy,
    readContext?: ReadContext,
  ): void {
    const body = {
      kind: KIND_TOMBSTONE,
      value: bytesOf(requestText(record.id, op.padBytes ?? 0)),
      expireAt: 0,
    };
    const options = {
      ...(policy === undefined ? {} : { policy }),
      ...(readContext === undefined ? {} : { context: decodeBase64Url(readContext.context)! }),
    };
    node.write(keyOf(op.kind, op.key), body, options, (error) =>
      this.#answered(op, record, error === undefined ? {} : replyOfError(error)),
    );
  }

  #answered(op: PlanOp, record: OpRecord, result: Observation | ErrorReply): void {
    record.answers++;
    if (record.outcome !== 'pending') return;
    if (result instanceof ErrorReply) {
      record.code = result.code;
      this.#trace.log(this.#schedule.now, () => `#${record.id} ${result.text}`);
      // As for any Redis client, only the error prefix shows whether something may have been written.
      this.#settle(record, isReadOnly(record) ? 'none' : result.code === 'UNKNOWN' ? 'unknown' : 'fail');
      return;
    }
    const { context, ...observed } = result;
    Object.assign(record, observed);
    if (context !== undefined && op.client !== undefined)
      this.#readContexts.set(`${op.client} ${op.key}`, { context, seen: record.seenAll });
    this.#settle(record, 'ok');
  }

  #settle(record: OpRecord, outcome: OpRecord['outcome']): void {
    record.outcome = outcome;
    record.returnedAt = this.#schedule.now;
    this.answeredAt = this.#schedule.now;
    record.returnOrder = this.#order++;
    this.pending--;
    this.#inFlight.delete(record);
    this.#trace.add(this.#schedule.now, EVENT.opReturn, record.node, record.id, record.seen ^ outcome.length);
    this.#trace.log(this.#schedule.now, () => {
      let seen = '';
      if (outcome === 'ok' && record.kind === 'read')
        seen = ` → ${record.seen === 0 ? 'nothing' : `v${record.seen}`}`;
      if (outcome === 'ok' && record.kind === 'versions') seen = ` → [${record.seenAll.join(' ')}]`;
      if (record.reply !== 0) seen = ` → ${record.reply}`;
      if (record.result !== undefined) seen = ` → ${formatResult(record.result)}`;
      return `${this.#cluster.machines[record.node]!.id} → #${record.id} ${outcome} ${record.code}${seen}`;
    });
  }

  #ended(machine: Machine): void {
    this.#retrying.connectionLost(machine);
    for (const record of [...this.#inFlight]) {
      if (record.node !== machine.index || record.hasId) continue;
      record.code = 'connection-lost';
      this.#settle(record, isReadOnly(record) ? 'none' : 'unknown');
    }
  }
}
