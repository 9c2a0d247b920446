/**
 * The updates that nodes of peer protocol 6 forward by name during a rolling upgrade. Each is translated to a
 * command, and the command's reply to the one that such a node expects. That node derives the keyspace events
 * itself. Later nodes never send these names, so this file goes when protocol 6 does.
 *
 * Times are absolute, in decimal milliseconds, and 0 means no expiry.
 */

import { assert } from '../base/assert.ts';
import { type ByteString, byteString, bytesOf } from '../base/bytes.ts';
import { CodedError } from '../base/errors.ts';
import { type KeysView, type TransactionFunction, UpdateError, type UpdateReply } from '../node/api/api.ts';
import { ErrorReply, OK, type RespValue } from '../resp/value.ts';
import { isUnchanged } from './core/write-if.ts';
import type { CommandRunner } from './transactions/conditional-batch.ts';

type Args = readonly Uint8Array[];
type Word = string | Uint8Array;

interface Target {
  readonly view: KeysView;
  readonly key: ByteString;
  /** Executes a command on the key. OK becomes 1. */
  run(name: string, words?: readonly Word[]): UpdateReply;
}

type Update = (target: Target, args: Args) => UpdateReply;

const setFlags: Readonly<Record<string, string>> = { N: 'NX', X: 'XX', G: 'GET', K: 'KEEPTTL' };

function expiryOf(expireAt: Uint8Array): readonly Word[] {
  return byteString(expireAt) === '0' ? [] : ['PXAT', expireAt];
}

/** `set value flags expireAt`. */
const set: Update = ({ run }, [value, flags, expireAt]) =>
  run('SET', [value!, ...[...byteString(flags!)].map((flag) => setFlags[flag]!), ...expiryOf(expireAt!)]);

/** `getex expireAt [error]`. The error is about the arguments, and is reported only if the key exists. */
const getex: Update = ({ run }, [expireAt, error]) => {
  if (error === undefined) {
    const expiry = expiryOf(expireAt!);
    return run('GETEX', expiry.length === 0 ? ['PERSIST'] : expiry);
  }
  const value = run('GET');
  return value instanceof Uint8Array ? new UpdateError(byteString(error)) : value;
};

/** `incr delta`. */
const incr: Update = ({ run }, args) => {
  const sum = run('INCRBY', args);
  return typeof sum === 'number' ? BigInt(sum) : sum;
};

/** `bits step …`, with steps such as `G u8 0 0`, `S i4 7 -3`, `I u2 100 1` and `O SAT`. */
const bits: Update = ({ run }, steps) => {
  const words = steps.flatMap((step) => {
    const [letter, type = '', at = '', value = ''] = byteString(step).split(' ');
    if (letter === 'O') return ['OVERFLOW', type];
    if (letter === 'G') return ['GET', type, at];
    // The sender converted a negative value for an unsigned field to 64 unsigned bits.
    return [letter === 'S' ? 'SET' : 'INCRBY', type, at, String(BigInt.asIntN(64, BigInt(value)))];
  });
  return run('BITFIELD', words);
};

/** `expire expireAt conditions`, with any of `NX XX GT LT`, separated by spaces. */
const expire: Update = ({ run }, [expireAt, conditions]) =>
  run('PEXPIREAT', [expireAt!, ...(byteString(conditions!).match(/\S+/g) ?? [])]);

/** @param flags `X` also requires the key to exist */
function matches({ view, key }: Target, context: Uint8Array, flags: Uint8Array | undefined): boolean {
  return isUnchanged(view, key, { context, isAlive: flags !== undefined && byteString(flags).includes('X') });
}

/** `putmatch context value expireAt [flags]`. */
const putmatch: Update = (target, [context, value, expireAt, flags]) =>
  matches(target, context!, flags) ? target.run('SET', [value!, ...expiryOf(expireAt!)]) : 0;

/** `delmatch context [flags]`. Replies 1 if the context matches, even if the key is absent. */
const delmatch: Update = (target, [context, flags]) => {
  if (!matches(target, context!, flags)) return 0;
  return target.view.get(target.key) === undefined ? 1 : target.run('DEL');
};

/** `delsame value expireAt`. */
const delsame: Update = ({ view, key, run }, [value, expireAt]) => {
  const current = view.get(key);
  if (current === undefined) return run('DEL');
  const isSame =
    current.expireAt === Number(byteString(expireAt!)) && isUnchanged(view, key, { value: value! });
  return isSame ? run('DEL') : 0;
};

/** A blind write, `value expireAt kind`, which only `@looking` sends. */
const write: Update = ({ view, key }, [value, expireAt, kind]) => {
  const body = { kind: Number(byteString(kind!)), value: value!, expireAt: Number(byteString(expireAt!)) };
  view.put(key, body, true);
  return null;
};

/**
 * `@looking key name argument …`: runs an update, or a blind write if the name is empty. Replies with 1 if that
 * created the key or else 0, and with the update's reply.
 */
const looking: Update = (target, [, name, ...args]) => {
  const { view, key } = target;
  const update = name!.length === 0 ? write : updates.get(byteString(name!));
  if (update === undefined) {
    const message = `this node does not know the update '${byteString(name!)}'; nothing was written`;
    throw new CodedError('unsupported', 'fail', message);
  }
  const wasAbsent = view.get(key) === undefined;
  const reply = update(target, args);
  return [wasAbsent && view.get(key) !== undefined ? 1 : 0, reply];
};

/** An update whose name, arguments and reply are those of a command. */
function unchanged(name: string): readonly [string, Update] {
  return [name, ({ run }, args) => run(name, args)];
}

const updates: ReadonlyMap<string, Update> = new Map([
  ...['getdel', 'append', 'setrange', 'incrbyfloat', 'del', 'persist'].map(unchanged),
  ...Object.entries({ set, getex, incr, bits, expire, putmatch, delmatch, delsame, '@looking': looking }),
]);

function updateReplyOf(reply: RespValue): UpdateReply {
  if (reply === OK) return 1;
  if (reply instanceof ErrorReply) return new UpdateError(reply.text);
  if (Array.isArray(reply)) return reply.map(updateReplyOf);
  if (reply === null || reply instanceof Uint8Array) return reply;
  assert(typeof reply === 'number' || typeof reply === 'bigint', 'these commands have no other replies');
  return reply;
}

/** Returns the updates as entries of `NodeOptions.updates`. */
export function protocol6Updates(
  perform: CommandRunner,
): readonly (readonly [string, TransactionFunction])[] {
  const transactionOf = (update: Update): TransactionFunction => ({
    keysOf: (_, key) => [key],
    run(view, args, key) {
      const run: Target['run'] = (name, words = []) => {
        const command = [name, key, ...words].map((word) =>
          typeof word === 'string' ? bytesOf(word) : word,
        );
        const { reply, error } = perform(view, command);
        if (error !== undefined) throw error;
        return updateReplyOf(reply);
      };
      return update({ view, key, run }, args);
    },
  });
  return [...updates].map(([name, update]) => [name, transactionOf(update)]);
}
