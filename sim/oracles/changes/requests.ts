/** The requests of several workloads in one form: what each wrote to its keys, and what it saw of them. */

import { ErrorReply } from '../../../src/resp/value.ts';
import { type OpRecord, requestText } from '../../monitors/history.ts';
import { familyOf } from '../../plans/collection-plan.ts';
import { isOnRegister, keyOf, twinOf } from '../../plans/keys.ts';
import type { Plan } from '../../plans/plan-types.ts';
import type { ConnectionRecord } from '../../workloads/pipelines.ts';
import { accountKeyOf, type TransferRecord } from '../../workloads/transfers.ts';
import { isReadOnly } from '../../workloads/workload.ts';
import type { Micros } from '../../world/schedule.ts';
import { isRead, keysMissedBy, type Step, tokensOf, valuesReadBy } from '../linearizability/redis-model.ts';
import { formatReply } from '../linearizability/serial-order.ts';
import { stepsOf, unitsOf } from '../one-redis.ts';
import { describeOp } from '../oracle.ts';
import { describeTransfer } from '../serializable.ts';
import type { Version } from './replay.ts';
import { storeKeyOf } from './replica-model.ts';

/** Stands for all keys. */
export const ANY_KEY = '*';

export interface Access {
  /** A result of `storeKeyOf`, or `ANY_KEY`. */
  readonly key: string;
  /** An `append` keeps what the key held. So does a `push`, whose token is a whole element of a list. */
  readonly kind: 'read' | 'append' | 'push' | 'replace';
  /** A text that only this request writes to the key. A semicolon at its start also matches the start of the content. */
  readonly token?: string;
  /** Returns true if the reply agrees with this state of the key after the access. */
  readonly fits?: (version: Version) => boolean;
  /** The expiry time that it gives the key, if any. */
  readonly expireAt?: number;
}

export interface Request {
  readonly name: string;
  /** The requests of a connection are listed in the order in which it sent them. */
  readonly connection: string;
  readonly node: number;
  /** True for a plain SET, which may share a transaction with those of other connections of its node. */
  readonly isSet: boolean;
  /** `fail` also if it succeeded without writing its tokens. */
  readonly outcome: 'ok' | 'fail' | 'unknown';
  readonly sentAt: Micros;
  /** Infinity if the outcome is unknown. */
  readonly answeredAt: Micros;
  readonly accesses: readonly Access[];
}

const isAbsent = ({ content, expires }: Version): boolean => content === undefined || expires;

export function requestOfOp(plan: Plan, op: OpRecord): Request {
  const isIdle =
    op.outcome === 'fail' ||
    op.outcome === 'none' ||
    (op.outcome === 'ok' && op.kind === 'setnx' && op.reply === 0);
  const outcome = isIdle ? 'fail' : op.outcome === 'ok' ? 'ok' : 'unknown';
  return {
    name: describeOp(op),
    // The operations of a pipeline are sent at one time. One with a request id may be retried elsewhere.
    connection: op.isForeign || op.hasId || op.kind === 'delete' ? `#${op.id}` : `${op.node} ${op.invokedAt}`,
    node: op.node,
    isSet: op.kind === 'write' || op.kind === 'expire' || op.kind === 'delete',
    outcome,
    sentAt: op.invokedAt,
    answeredAt: outcome === 'unknown' ? Infinity : op.returnedAt,
    accesses: accessesOfOp(plan, op),
  };
}

function accessesOfOp(plan: Plan, op: OpRecord): Access[] {
  if (op.kind === 'flush') return [{ key: ANY_KEY, kind: 'replace' }];
  const key = storeKeyOf(0, keyOf(op.kind, op.key));
  const token = requestText(op.id, 0);
  const kind = isReadOnly(op) ? 'read' : 'replace';
  if (op.collection !== undefined) {
    const family = familyOf(op.key);
    // A member of a set may be added again, and a sorted set has its ids as scores.
    if (op.collection.operation.startsWith('add') && family !== 'set' && family !== 'sorted')
      return [{ key, kind: family === 'hash' ? 'replace' : 'append', token }];
    const seen = op.result?.before?.map(({ id }) => requestText(id, 0));
    if (kind !== 'read' || seen === undefined || family === 'sorted') return [{ key, kind }];
    const textOf = (tokens: readonly string[]): string =>
      String(family === 'list' ? tokens : tokens.toSorted());
    const fits = (version: Version): boolean =>
      seen.length === 0 && version.expires
        ? true
        : textOf(version.content?.match(/v\d+\./g) ?? []) === textOf(seen);
    return [{ key, kind, fits }];
  }
  if (op.kind === 'incr') return [{ key, kind, fits: ({ content }) => content === String(op.reply) }];
  if (op.kind === 'del' || op.kind === 'delete' || (op.kind === 'read' && op.seen === 0))
    return [{ key, kind, fits: isAbsent }];
  if (op.kind === 'read')
    return [{ key, kind, fits: ({ content }) => content?.startsWith(requestText(op.seen, 0)) === true }];
  if (!isOnRegister(op) || kind === 'read' || op.kind === 'touch') return [{ key, kind }];
  const twins = op.key < (plan.twinned ?? 0) ? [storeKeyOf(0, twinOf(keyOf(op.kind, op.key)))] : [];
  return [key, ...twins].map((each) => ({
    key: each,
    kind,
    token,
    ...(op.expireAt === 0 ? {} : { expireAt: op.expireAt }),
  }));
}

export function requestOfTransfer(record: TransferRecord): Request {
  const { outcome: given, node, sentAt, answeredAt } = record;
  const outcome = given === 'ok' ? 'ok' : given === 'fail' || given === 'aborted' ? 'fail' : 'unknown';
  const accesses = record.accesses.map(({ account, entry, length, entries }): Access => {
    const key = storeKeyOf(0, accountKeyOf(account));
    if (entry !== undefined)
      return {
        key,
        kind: 'append',
        token: entry,
        fits: ({ content }) => content?.length === length! * entry.length,
      };
    return {
      key,
      kind: 'read',
      ...(entries && { fits: ({ content = '' }) => content === entries.join('') }),
    };
  });
  const name = describeTransfer(record);
  return {
    name,
    connection: name,
    node,
    isSet: false,
    outcome,
    sentAt,
    answeredAt: outcome === 'unknown' ? Infinity : answeredAt,
    accesses,
  };
}

/** @param hasTokens returns true for the keys whose values consist of tokens */
export function requestsOfConnection(
  connection: ConnectionRecord,
  hasTokens: (key: string) => boolean,
): Request[] {
  // It is unknown behind a transaction without a reply, whose SELECTs may or may not have run.
  let database: number | undefined = 0;
  return unitsOf(connection).map(({ commands, isTransaction, sentAt, answeredAt, reply }) => {
    const isError = reply instanceof ErrorReply;
    const outcome =
      reply === undefined || (isError && reply.code === 'UNKNOWN') ? 'unknown' : isError ? 'fail' : 'ok';
    const replies = outcome === 'ok' ? (isTransaction && Array.isArray(reply) ? reply : [reply!]) : undefined;
    const accesses: readonly Access[] =
      database === undefined
        ? [{ key: ANY_KEY, kind: 'replace' }]
        : stepsOf(commands, database, replies).flatMap((step) => accessesOfStep(step, hasTokens));
    const selected = commands.findLast(([name]) => name === 'SELECT')?.[1];
    if (selected !== undefined && !isError)
      database = reply === undefined && isTransaction ? undefined : Number(selected);
    return {
      name: `${commands.map(formatReply).join(', ').slice(0, 200)} (${connection.name}, ${(sentAt / 1000).toFixed(3)} ms)`,
      connection: connection.name,
      node: connection.node,
      isSet: !isTransaction && commands[0]![0] === 'SET',
      outcome,
      sentAt,
      answeredAt: outcome === 'unknown' ? Infinity : answeredAt,
      // A command with thousands of keys names the same few again and again.
      accesses:
        accesses.length < 100
          ? accesses
          : [...new Map(accesses.map((one) => [`${one.key} ${one.kind} ${one.token}`, one])).values()],
    };
  });
}

function accessesOfStep(step: Step, hasTokens: (key: string) => boolean): Access[] {
  const { database, words, reply } = step;
  const [name, ...args] = words as [string, ...string[]];
  if (name.startsWith('FLUSH')) return [{ key: ANY_KEY, kind: 'replace' }];
  if (!hasTokens(args[0] ?? '')) return [];
  if (isRead(step)) {
    return [
      ...valuesReadBy(step).map(
        ([key, value]): Access => ({ key, kind: 'read', fits: ({ content }) => content === value }),
      ),
      ...keysMissedBy(step).map((key): Access => ({ key, kind: 'read', fits: isAbsent })),
    ];
  }
  const key = storeKeyOf(database, args[0]!);
  if (name === 'DEL')
    return args.map((each) => ({ key: storeKeyOf(database, each), kind: 'replace', fits: isAbsent }));
  if (name === 'INCR') return [{ key, kind: 'replace', fits: ({ content }) => content === String(reply) }];
  if (name === 'MSET')
    return args.flatMap((each, at) =>
      at % 2 === 1 ? [] : { key: storeKeyOf(database, each), kind: 'replace', token: `;${args[at + 1]}` },
    );
  const token = `;${args.at(-1)}`;
  if (name === 'SET' || name === 'HSET') return [{ key, kind: 'replace', token }];
  const lengthOf = (content: string): number => (name === 'APPEND' ? content : tokensOf(content)).length;
  return [
    {
      key,
      kind: name === 'APPEND' ? 'append' : 'push',
      token,
      fits: ({ content = '' }) => lengthOf(content) === reply,
    },
  ];
}
