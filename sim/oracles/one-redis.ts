/**
 * P6 and P9 under default settings: the connections of `sim/workloads/pipelines.ts` get the answers of one Redis, or
 * errors. No fault, flush, clock or layout exempts a key or a request.
 *
 * - One order of all commands and transactions explains every reply (`sim/oracles/linearizability/serial-order.ts`). It
 *   respects real time and the order of each connection.
 * - A request that got an error has no effect, and its SELECTs have none either.
 * - One that got `UNKNOWN`, or no reply, has all of its effect at one instant, or none. That instant may follow later requests of
 *   its connection.
 * - Inside a transaction, only an oversized command may fail, and it then writes none of its keys.
 * - Without faults, every request succeeds, unless it has an oversized command.
 */

import { INDEPENDENT_KEYS_MAX } from '../../src/commands/execution/transaction-scope.ts';
import { ErrorReply } from '../../src/resp/value.ts';
import type { OpRecord } from '../monitors/history.ts';
import type { Plan } from '../plans/plan-types.ts';
import { plainCommandOf, SMALL_PAIR_BYTES_MAX, WIDE_COMMAND_KEYS } from '../workloads/pipeline-commands.ts';
import type { ConnectionRecord, PipelinedCommand } from '../workloads/pipelines.ts';
import type { CommandLine, Reply } from '../world/resp.ts';
import type { Step } from './linearizability/redis-model.ts';
import { formatReply, type Request, serialOrderViolation } from './linearizability/serial-order.ts';
import { type Finding, findingOfSearch, mayHaveApplied, type RunRecord } from './oracle.ts';

type Run = Pick<RunRecord, 'plan' | 'history' | 'pipelines' | 'coverage'>;

/** A command, or the commands between MULTI and EXEC with the reply to EXEC. */
export interface Unit extends Omit<PipelinedCommand, 'words'> {
  readonly commands: readonly CommandLine[];
  readonly isTransaction: boolean;
}

export function checkOneRedis(run: Run): Finding[] {
  if (run.pipelines.length === 0) return [];
  countPlan(run);
  const findings: Finding[] = [];
  const requests = run.pipelines.flatMap((connection) => requestsOf(run, connection, findings));
  const flushes = run.history.filter((op) => !op.isForeign);
  const violation = serialOrderViolation([...requests, ...flushRequestsOf(run.plan, flushes)]);
  return violation === undefined ? findings : [findingOfSearch('one-redis', violation), ...findings];
}

/** Returns the flushes of the main workload that may have taken effect. */
export function flushRequestsOf(plan: Plan, history: readonly OpRecord[]): Request[] {
  return history
    .filter((op) => op.kind === 'flush' && mayHaveApplied(op))
    .map(({ id, invokedAt, returnedAt, outcome }) => ({
      ...{ sender: `#${id}`, invoke: invokedAt, return: outcome === 'ok' ? returnedAt : Infinity },
      previous: undefined,
      steps: [{ database: 0, words: [plan.seed % 2 === 0 ? 'FLUSHDB' : 'FLUSHALL'], reply: undefined }],
    }));
}

/** Groups the commands of a connection as its server did. A client sees no reply behind a missing one. */
export function unitsOf({ commands }: ConnectionRecord): Unit[] {
  const units: Unit[] = [];
  let queued: CommandLine[] | undefined;
  let isLost = false;
  for (const { words, sentAt, answeredAt, reply: given } of commands) {
    isLost ||= given === undefined;
    const reply = isLost ? undefined : given;
    if (words[0] === 'MULTI' && !(reply instanceof ErrorReply)) queued = [];
    else if (queued !== undefined && words[0] !== 'EXEC') queued.push(words);
    else {
      units.push({
        commands: queued ?? [words],
        isTransaction: queued !== undefined,
        sentAt,
        answeredAt,
        reply,
      });
      queued = undefined;
    }
  }
  return units;
}

function requestsOf(run: Run, connection: ConnectionRecord, findings: Finding[]): Request[] {
  const requests: Request[] = [];
  let previous: Request | undefined;
  // There are several only behind a transaction without a reply, whose SELECTs may or may not have run.
  let databases = [0];
  for (const unit of unitsOf(connection)) {
    const { commands, sentAt, answeredAt, reply } = unit;
    const isFailed = reply instanceof ErrorReply && reply.code !== 'UNKNOWN';
    const isOk = reply !== undefined && !(reply instanceof ErrorReply);
    const mayBeRefused = commands.some(isOversized);
    count(run, unit, isOk, isFailed && mayBeRefused);
    if (reply instanceof ErrorReply && connection.mustSucceed && !(isFailed && mayBeRefused)) {
      const text = `${commands.map(formatReply).join(', ')} of ${connection.name} (${sentAt / 1000} ms)`;
      findings.push({ oracle: 'availability', text: `${text} got ${formatReply(reply)}` });
    }
    if (isFailed) continue;
    const replies = isOk ? (unit.isTransaction && Array.isArray(reply) ? reply : [reply]) : [];
    for (const database of databases) {
      const steps = stepsOf(commands, database, isOk ? replies : undefined);
      if (steps.length === 0) continue;
      requests.push({
        sender: connection.name,
        invoke: sentAt,
        return: isOk ? answeredAt : Infinity,
        previous,
        steps,
      });
      if (isOk) previous = requests.at(-1);
    }
    const selected = commands.findLast(([name]) => name === 'SELECT')?.[1];
    if (selected === undefined || reply instanceof ErrorReply) continue;
    databases = [...new Set([Number(selected), ...(isOk || !unit.isTransaction ? [] : databases)])];
  }
  return requests;
}

export function stepsOf(
  commands: readonly CommandLine[],
  first: number,
  replies: readonly Reply[] | undefined,
): Step[] {
  let database = first;
  return commands.flatMap((sent, at) => {
    const words = plainCommandOf(sent);
    if (words === undefined) return [];
    const reply = replies && (at < replies.length ? replies[at]! : new ErrorReply('ERR', 'no reply'));
    if (words[0] === 'SELECT') database = Number(words[1]);
    const fails = isOversized(words) && (reply === undefined || isDefiniteError(reply));
    return words[0] === 'SELECT' || fails ? [] : [{ database, words, reply }];
  });
}

const isDefiniteError = (reply: Reply): boolean => reply instanceof ErrorReply && reply.code !== 'UNKNOWN';

function isOversized(words: CommandLine): boolean {
  const keys = (words.length - 1) / (words[0] === 'MSET' ? 2 : 1);
  return keys > INDEPENDENT_KEYS_MAX || words.some(({ length }) => length > SMALL_PAIR_BYTES_MAX);
}

const isFlush = ([name]: CommandLine): boolean => name === 'FLUSHDB' || name === 'FLUSHALL';

const isListing = ([name]: CommandLine): boolean => name === 'DBSIZE' || name === 'KEYS';

function count(
  { coverage }: Run,
  { commands, isTransaction, reply }: Unit,
  isOk: boolean,
  isRefused: boolean,
): void {
  coverage.tally('pipelined commands', commands.length);
  if (isRefused) coverage.tally('refusals');
  else if (reply instanceof ErrorReply || reply === undefined)
    coverage.tally(
      reply !== undefined && isDefiniteError(reply) ? 'failed requests' : 'requests of unknown outcome',
    );
  if (!isOk) return;
  if (commands.some(isOversized)) coverage.tally('oversized commands that failed alone in their transaction');
  else if (commands.some(({ length }) => length > WIDE_COMMAND_KEYS))
    coverage.tally('commands with thousands of keys');
  if (!isTransaction) return;
  coverage.tally('committed transactions');
  if (commands.some(isFlush)) coverage.tally('committed transactions with a flush');
  if (commands.some(isListing)) coverage.tally('committed transactions with DBSIZE or KEYS');
}

function countPlan({ plan, coverage }: Run): void {
  const name = 'plans with default settings';
  coverage.tally(name);
  if (plan.sites !== undefined) coverage.tally(`${name} and sites`);
  else if (plan.nodes >= 5) coverage.tally(`${name} and five or more nodes, without sites`);
  const unpowered = new Set(plan.faults.flatMap(({ kind, node }) => (kind === 'power' ? node : [])));
  if (unpowered.size >= Math.max(2, plan.nodes)) coverage.tally(`${name} and a power loss of every node`);
}
