/**
 * Updates that run one of the product's commands, for tests that call `Node.update` by name. Times are Unix milliseconds,
 * and 0 means no expiry. OK becomes 1.
 */

import { byteString, bytesOf } from '../../src/base/bytes.ts';
import { runToEnd } from '../../src/base/steps.ts';
import { type WriteCondition, writeIf } from '../../src/commands/execution/write-if.ts';
import {
  decodeReplies,
  EXEC_TRANSACTION,
  encodePlainCommand,
} from '../../src/commands/transactions/codec.ts';
import { FixedInputs } from '../../src/commands/transactions/fixed-inputs.ts';
import { TransactionKeys } from '../../src/commands/transactions/transaction-keys.ts';
import { type TransactionFunction, UpdateError, type UpdateReply } from '../../src/node/api/api.ts';
import { ErrorReply, SimpleString } from '../../src/resp/value.ts';
import { BODY_TOMBSTONE, KIND_STRING, type RowBody } from '../../src/rows/row.ts';

const setFlags: Readonly<Record<string, string>> = { N: 'NX', X: 'XX', G: 'GET', K: 'KEEPTTL' };

/** Each returns a command without its key. */
const commands: Readonly<Record<string, (...args: string[]) => string[]>> = {
  set: (value, flags, at) => [
    'SET',
    value,
    ...[...flags].map((flag) => setFlags[flag]!),
    ...(at === '0' ? [] : ['PXAT', at]),
  ],
  getex: (at) => (at === '0' ? ['GETEX', 'PERSIST'] : ['GETEX', 'PXAT', at]),
  expire: (at, condition) => ['PEXPIREAT', at, ...(condition === '' ? [] : [condition])],
  incr: (delta) => ['INCRBY', delta],
  append: (value) => ['APPEND', value],
  del: () => ['DEL'],
  getdel: () => ['GETDEL'],
  persist: () => ['PERSIST'],
};

/** Each replies 1 if its condition held, and otherwise 0. */
const conditionalWrites: Readonly<Record<string, (...args: Uint8Array[]) => [RowBody, WriteCondition]>> = {
  putmatch: (context, value) => [
    { kind: KIND_STRING, value, expireAt: 0 },
    { context, isAlive: false },
  ],
  delmatch: (context) => [BODY_TOMBSTONE, { context, isAlive: false }],
  delsame: (value) => [BODY_TOMBSTONE, { value }],
};

export function withShortUpdates(
  operations: ReadonlyMap<string, TransactionFunction>,
): ReadonlyMap<string, TransactionFunction> {
  const all = new Map(operations);
  const add = (name: string, run: TransactionFunction['run']) =>
    all.set(name, { keysOf: (_, key) => [key], run });
  for (const [name, commandOf] of Object.entries(commands)) {
    add(name, (view, args, key) => {
      const command = commandOf(...args.map((arg) => byteString(arg))).toSpliced(1, 0, key);
      const encoded = encodePlainCommand(0, 2, command.map(bytesOf));
      const [reply] = decodeReplies(runToEnd(operations.get(EXEC_TRANSACTION)!.run(view, encoded, key)));
      if (reply instanceof ErrorReply) return new UpdateError(reply.text);
      if (reply instanceof SimpleString) return 1;
      return name === 'incr' ? BigInt(reply as number) : (reply as UpdateReply);
    });
  }
  for (const [name, writeOf] of Object.entries(conditionalWrites)) {
    add(name, (view, args, key) => {
      let reply = 0;
      writeIf(
        new TransactionKeys(view, operations, 0, [], new FixedInputs({ seed: () => 1 })),
        key,
        ...writeOf(...args),
        {},
        (error, isApplied) => {
          if (error !== undefined) throw error;
          reply = Number(isApplied);
        },
      );
      return reply;
    });
  }
  return all;
}
