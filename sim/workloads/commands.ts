/** The Redis commands for each request of a plan, and what a client records from their replies. */

import { assert } from '../../src/base/assert.ts';
import type { Policy } from '../../src/policy/policy.ts';
import { ErrorReply } from '../../src/resp/value.ts';
import { idIn, type OpRecord, requestText } from '../monitors/history.ts';
import { hasTwins, keyOf, twinOf } from '../plans/keys.ts';
import type { Plan, PlanOp } from '../plans/plan.ts';
import type { CommandLine, Reply } from '../world/resp.ts';
import { collectionCommands, collectionResultOf } from './collections.ts';

/** What a client learned from a request that succeeded. */
export type Observation = Partial<Pick<OpRecord, 'seen' | 'seenAll' | 'reply' | 'result' | 'isTorn'>> & {
  /** The causal context that DURE.GET returned. */
  readonly context?: string;
};

export interface Request {
  readonly commands: readonly CommandLine[];
  /** True if the commands are wrapped in MULTI and EXEC. */
  readonly isTransaction?: boolean;
  /** @param replies one for each command */
  observe?(replies: readonly Reply[]): Observation;
}

/** TTL of a renewed key in milliseconds; longer than any run. */
const renewedMs = 7 * 86_400_000;

/**
 * Returns the commands of a request.
 * @param context the causal context to write with, if the client has one
 */
export function requestOf(plan: Plan, op: PlanOp, record: OpRecord, context: string | undefined): Request {
  const key = keyOf(op.kind, op.key);
  switch (op.kind) {
    case 'collection':
      return {
        ...collectionCommands(key, record),
        observe: (replies) => ({ result: collectionResultOf(record, replies) }),
      };
    case 'flush':
      // All keys of a run are in database 0, so both commands have the same effect.
      return { commands: [[plan.seed % 2 === 0 ? 'FLUSHDB' : 'FLUSHALL']] };
    case 'incr':
    case 'sum':
      return counterRequest(op, hasTwins(plan) ? [key, twinOf(key)] : [key]);
    case 'place':
    case 'rename':
    case 'locate':
      return tokenRequest(op, key, twinOf(key));
    case 'open':
    case 'renew':
    case 'check':
      return sessionRequest(op, key);
    default: {
      const value = requestText(record.id, op.padBytes ?? 0);
      if (op.key < (plan.twinned ?? 0)) return twinsRequest(op, key, value);
      return registerRequest(
        op,
        key,
        value,
        plan.siblings === undefined || op.plain ? undefined : { context },
      );
    }
  }
}

/**
 * Returns how many sequential node requests a command may make, each with its own deadline. A read of a large
 * collection queries the replicas and then the coordinator. A snapshot whose transaction fails makes up to
 * four double collects (src/commands/execution/snapshot.ts).
 */
export function deadlinesOf(plan: Plan, { kind, key, command, collection }: PlanOp): number {
  if (kind === 'exists' || command === 'MGET') return 10;
  // A flush pauses the logs, commits its mark, resumes the logs, and sends the mark to all members.
  if (kind === 'flush') return 4;
  // These are pipelines of two GETs.
  if (kind === 'sum' ? hasTwins(plan) : kind === 'read' && command === undefined && key < (plan.twinned ?? 0))
    return 2;
  // Without a majority, the keys of an MSET are written one after the other.
  if (command === 'MSET') return 3;
  // A client that has nothing to re-add reads instead.
  const readsCollection =
    collection?.readsFirst === false &&
    (collection.operation === 'read' || collection.operation === 're-add');
  return readsCollection ? 2 : 1;
}

/** Returns the id of the request that wrote a value: 0 for nil, and -1 if no request wrote it. */
function seenIn(reply: Reply | undefined): number {
  return reply === null ? 0 : idIn(String(reply)) || -1;
}

const observeValue = ([value]: readonly Reply[]): Observation => ({ seen: seenIn(value) });
const observeNumber = ([count]: readonly Reply[]): Observation => ({ reply: Number(count) });

/** @param causal present under policy `siblings` */
function registerRequest(
  op: PlanOp,
  key: string,
  value: string,
  causal: { readonly context: string | undefined } | undefined,
): Request {
  const seen = causal?.context === undefined ? [] : ['CONTEXT', causal.context];
  switch (op.kind) {
    case 'read':
      return { commands: [['GET', key]], observe: observeValue };
    case 'versions':
      return { commands: [['DURE.GET', key]], observe: observeVersions };
    case 'write':
      return { commands: [[seen.length > 0 ? 'DURE.SET' : 'SET', key, value, ...seen]] };
    case 'expire':
      return {
        commands: [
          [seen.length > 0 ? 'DURE.SET' : 'SET', key, value, 'PX', String(op.ttlMs ?? 100), ...seen],
        ],
      };
    case 'setnx':
      return { commands: [['SETNX', key, value]], observe: observeNumber };
    default:
      assert(op.kind === 'del', 'the other requests on registers are not sent as commands');
      if (op.command === 'GETDEL') return { commands: [['GETDEL', key]], observe: observeValue };
      return { commands: [['DEL', key]] };
  }
}

function observeVersions([reply]: readonly Reply[]): Observation {
  const [, context, , values] = reply as [string, string, string, readonly Reply[]];
  return { context, seenAll: values.map(seenIn).sort((a, b) => a - b) };
}

/**
 * Returns the value for the twin key. The disk monitor does not recognize it, so each request still has one
 * timestamp.
 */
const copyOf = (value: Reply | undefined): string | null => (value === null ? null : `copy of ${value}`);

/**
 * Builds a request on a register that is always written together with its twin. Readers must find both keys
 * equal.
 */
function twinsRequest({ kind, command }: PlanOp, key: string, value: string): Request {
  const twin = twinOf(key);
  const pairs = [key, value, twin, copyOf(value)!];
  const observePair = ([one, other]: readonly Reply[]): Observation => ({
    seen: seenIn(one),
    isTorn: other !== copyOf(one),
  });
  const observeCount = ([count]: readonly Reply[]): Observation => ({ isTorn: count === 1 });
  const gets = [key, twin].map((each) => ['GET', each]);
  switch (kind) {
    case 'read':
      if (command === 'MGET')
        return { commands: [['MGET', key, twin]], observe: ([pair]) => observePair(pair as Reply[]) };
      if (command === 'MULTI') return { commands: gets, isTransaction: true, observe: observePair };
      return { commands: gets, observe: observeValue };
    case 'touch':
      return { commands: [['PEXPIRE', twin, String(renewedMs)]] };
    case 'exists':
      return { commands: [['EXISTS', key, twin]], observe: observeCount };
    case 'write':
      if (command === 'MSET') return { commands: [['MSET', ...pairs]] };
      return { commands: [0, 2].map((at) => ['SET', ...pairs.slice(at, at + 2)]), isTransaction: true };
    case 'setnx':
      return { commands: [['MSETNX', ...pairs]], observe: observeNumber };
    default:
      assert(kind === 'del', 'twins neither expire nor have siblings');
      return { commands: [['DEL', key, twin]], observe: observeCount };
  }
}

function counterRequest({ kind }: PlanOp, keys: readonly string[]): Request {
  if (kind === 'sum') return { commands: keys.map((key) => ['GET', key]), observe: observeNumber };
  return {
    commands: keys.map((key) => ['INCR', key]),
    isTransaction: keys.length > 1,
    observe: (sums) => ({ reply: Number(sums[0]), isTorn: sums.some((sum) => sum !== sums[0]) }),
  };
}

/**
 * A token is one value that moves between two keys of a slot. `seen` is the key that holds it (1 or 2), or 0
 * if neither does.
 */
function tokenRequest({ kind, command, to }: PlanOp, first: string, second: string): Request {
  if (kind === 'place') {
    const commands = [
      ['DEL', second],
      ['SET', first, 'token'],
    ];
    return { commands, isTransaction: true };
  }
  if (kind === 'rename') {
    return {
      commands: [to === 1 ? ['RENAME', second, first] : ['RENAME', first, second]],
      observe: ([reply]) => ({ reply: reply === 'OK' ? 1 : 0 }),
    };
  }
  const observePlaces = (values: readonly Reply[]): Observation => ({
    seen: values.findIndex((value) => value !== null) + 1,
    isTorn: !values.includes(null),
  });
  if (command === 'MGET')
    return { commands: [['MGET', first, second]], observe: ([values]) => observePlaces(values as Reply[]) };
  // Two separate reads see the same state only when the cluster is idle.
  return { commands: [first, second].map((key) => ['GET', key]), observe: observePlaces };
}

/**
 * A session is a key with a short TTL that its client may renew. `reply` is 1 if it was renewed or exists.
 */
function sessionRequest({ kind, command, ttlMs }: PlanOp, key: string): Request {
  const observe = ([reply]: readonly Reply[]): Observation => ({
    reply: reply === null || reply === 0 ? 0 : 1,
  });
  if (kind === 'open') return { commands: [['SET', key, 'opened', 'PX', String(ttlMs)]] };
  if (kind === 'check') return { commands: [['GET', key]], observe };
  if (command === 'PEXPIRE') return { commands: [['PEXPIRE', key, String(renewedMs)]], observe };
  if (command === 'PERSIST') return { commands: [['PERSIST', key]], observe };
  return { commands: [['SET', key, 'renewed', 'PX', String(renewedMs)]], observe };
}

/**
 * Returns the commands to send, adding MULTI, EXEC and the explicit policy. DURE.WITH is not allowed in a
 * transaction and uses the node's default deadline, so transactions and requests with their own deadline set
 * the connection's policy instead.
 */
export function wireCommands(
  request: Request,
  policy: Policy | undefined,
  hasDeadline: boolean,
): CommandLine[] {
  const commands = request.isTransaction ? [['MULTI'], ...request.commands, ['EXEC']] : [...request.commands];
  if (policy === undefined) return commands;
  const tokens = [`R=${policy.r}`, `W=${policy.w}`, policy.strict ? 'STRICT' : 'SLOPPY'];
  if (policy.leaderless) tokens.push('LEADERLESS');
  if (policy.conflicts !== undefined) tokens.push(policy.conflicts === 'siblings' ? 'SIBLINGS' : 'LWW');
  if (request.isTransaction || hasDeadline) return [['DURE.CONSISTENCY', ...tokens], ...commands];
  return commands.map((command) => ['DURE.WITH', ...tokens, 'DO', ...command]);
}

/** Error replies that are expected results rather than failures. */
const expectedErrors = /^(BUSYGROUP |ERR no such key)/;

/**
 * Interprets the replies to `wireCommands` as an observation or an error. A partly failed transaction has an
 * unknown outcome.
 */
export function resultOf(request: Request, wireReplies: readonly Reply[]): Observation | ErrorReply {
  const last = wireReplies.at(-1)!;
  const isExecuted = request.isTransaction === true && Array.isArray(last);
  const replies: readonly Reply[] = isExecuted ? last : wireReplies.slice(-request.commands.length);
  const errors = (isExecuted ? replies : wireReplies).filter(
    (reply): reply is ErrorReply => reply instanceof ErrorReply && !expectedErrors.test(reply.text),
  );
  const [error] = errors;
  if (error === undefined) return request.observe?.(replies) ?? {};
  const mayHaveWritten = (reply: Reply, at: number): boolean =>
    !(reply instanceof ErrorReply) && writes.has(request.commands[at]![0]!);
  return isExecuted && replies.some(mayHaveWritten) ? new ErrorReply('UNKNOWN', error.text) : error;
}

/** Write commands that may be followed by others in a transaction. */
const writes: ReadonlySet<string> = new Set(['SET', 'DEL', 'INCR', 'XREADGROUP']);
