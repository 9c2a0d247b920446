/** Determines which keys a replicated command reads and writes, and whether Dure can replay it exactly. */

import { type ByteString, byteString } from '../../../base/bytes.ts';
import { isWord } from '../../../commands/arguments.ts';
import { COMMANDS } from '../../../commands/metadata.ts';
import type { CommandSpec } from '../../../commands/table/command.ts';
import { keysOf } from '../../../commands/table/key-specs.ts';
import { DATABASE_COUNT } from '../../../ring/databases.ts';
import type { Argument } from '../../resp-connection.ts';
import type { DatabaseKey } from '../database-key.ts';
import { streamOptionsOf } from '../simple-commands.ts';
import type { SourceTimeline } from './source-timeline.ts';
import type { StreamCommand } from './stream-parser.ts';

/** A command of the stream, or its effect on one of its keys. */
export interface Write {
  readonly command: StreamCommand;
  /** All keys that it reads or writes. */
  readonly keys: readonly DatabaseKey[];
  readonly written: readonly DatabaseKey[];
  /** The command to send, or undefined if the written keys must be copied instead. */
  readonly replay: readonly Argument[] | undefined;
  /**
   * For a command that moves something from its first key to another, its effect on the first alone. That is the same
   * whatever the other holds, so a doubtful destination does not cost a copy of a long queue.
   */
  readonly removal?: readonly Argument[] | undefined;
  /** True if its effect is not modelled here, as for a script: it may set any expiry. */
  readonly isOpaque: boolean;
}

/**
 * The commands whose result in Dure is that of Redis, byte for byte. Left out are scripts, RESTORE, SORT (it reads
 * keys that it does not name), HyperLogLogs (encoding), JSON commands (the modules' dialects of paths differ) and floating-point results that depend on the platform or on
 * the order of summation.
 */
const replayable: ReadonlySet<string> = new Set(
  `set setnx setex psetex getset append setrange incr decr incrby decrby setbit bitfield bitop
  expire pexpire expireat pexpireat persist rename renamenx copy
  hset hsetex hmset hsetnx hdel hincrby hpexpireat hpersist
  lpush rpush lpushx rpushx lpop rpop linsert lset lrem ltrim lmove rpoplpush
  sadd srem smove sunionstore sinterstore sdiffstore
  zadd zincrby zrem zpopmin zpopmax zremrangebyrank zremrangebyscore zremrangebylex zrangestore zdiffstore
  xadd xdel xdelex xackdel xtrim xsetid xack xclaim xgroup`.split(/\s+/),
);

/** A relative expiry is replayed only if the time of its command is known this exactly. */
const uncertaintyMsMax = 750;

const specs = new Map(COMMANDS.map((spec) => [spec.name, spec]));

/** Returns the writes of a command, or undefined if Dure does not know its keys. */
export function writesOf(command: StreamCommand, timeline: SourceTimeline): Write[] | undefined {
  const { name, args, database } = command;
  const spec = specOf(command);
  if (spec?.keys === undefined || spec.refusal !== undefined) return undefined;
  const keys = keysOf({ spec }, args).map((key) => ({ database, key }));
  const isSelectable = database < DATABASE_COUNT;
  const isDelete = name === 'del' || name === 'unlink';
  if (isDelete || name === 'mset' || name === 'msetnx') {
    // The keys are independent, so one that is dirty does not affect the others.
    return keys.map((key, at) => {
      const replay = isDelete ? ['DEL', args[1 + at]!] : ['SET', args[1 + 2 * at]!, args[2 + 2 * at]!];
      return {
        command,
        keys: [key],
        written: [key],
        replay: isSelectable ? replay : undefined,
        isOpaque: false,
      };
    });
  }
  if (name === 'move') keys.push({ database: numberOf(args[2]), key: keys[0]!.key });
  if (name === 'copy') keys[1] = { database: numberOf(optionOf(args, 3, 'DB'), database), key: keys[1]!.key };
  const canReplay = isSelectable && replayable.has(name) && keys.every((key) => key.database === database);
  const replay = canReplay && !dependsOnBlocks(command) ? withAbsoluteExpiry(command, timeline) : undefined;
  const removal = keys.length === 2 && keys[0]!.key !== keys[1]!.key ? removalOf(command) : undefined;
  const written = writtenKeys(spec, keys);
  return [{ command, keys, written, replay, removal, isOpaque: !replayable.has(name) }];
}

/** Returns the write of a command that Dure lacks. */
export function foreignWrite(command: StreamCommand, names: readonly ByteString[]): Write {
  const keys = names.map((key) => ({ database: command.database, key }));
  return { command, keys, written: keys, replay: undefined, isOpaque: true };
}

function specOf({ name, args }: StreamCommand): CommandSpec | undefined {
  let spec = specs.get(name);
  if (spec?.subcommands !== undefined && args.length > 1) {
    const subcommand = byteString(args[1]!).toLowerCase();
    spec = spec.subcommands.find((each) => each.name === subcommand);
  }
  return spec !== undefined && args.length >= Math.abs(spec.arity) ? spec : undefined;
}

function writtenKeys(spec: CommandSpec, keys: readonly DatabaseKey[]): readonly DatabaseKey[] {
  // PFCOUNT is replicated when it stores its estimate.
  if (keys.length === 1 || spec.name === 'pfcount') return keys;
  if (spec.keys?.after !== undefined) return keys.slice(1);
  const flags = spec.keys!.flags.split('; ');
  return keys.filter((_, at) => !(flags[at] ?? flags.at(-1)!).startsWith('RO'));
}

/**
 * Returns true for a trim with MAXLEN and ACKED. Redis stops at the end of a block of entries, although it has kept
 * referenced entries and the stream is still too long. Dure has no blocks, and would delete more.
 */
export function dependsOnBlocks({ name, args }: Pick<StreamCommand, 'name' | 'args'>): boolean {
  if (name !== 'xadd' && name !== 'xtrim') return false;
  const options = streamOptionsOf(args).kept.slice(2);
  return ['MAXLEN', 'ACKED'].every((word) => options.some((arg) => isWord(arg, word)));
}

/** A master replicates these commands only if they have moved something. */
function removalOf({ name, args }: StreamCommand): readonly Argument[] | undefined {
  if (name === 'rpoplpush') return ['RPOP', args[1]!];
  if (name === 'lmove') return [isWord(args[3]!, 'LEFT') ? 'LPOP' : 'RPOP', args[1]!];
  if (name === 'smove') return ['SREM', args[1]!, args[3]!];
  return name === 'rename' ? ['DEL', args[1]!] : undefined;
}

/** Redis 5 and 6 replicate relative expiry times, which the lag would extend. */
function withAbsoluteExpiry(
  command: StreamCommand,
  timeline: SourceTimeline,
): readonly Argument[] | undefined {
  const { name, args } = command;
  const ending = (head: readonly Argument[], ttl: Uint8Array | undefined, unitMs: number) => {
    const period = timeline.periodOf(command.offset);
    if (period === undefined || period.latest - period.earliest > uncertaintyMsMax) return undefined;
    return [...head, period.latest + numberOf(ttl) * unitMs];
  };
  if (name === 'expire' || name === 'pexpire') {
    return ending(['PEXPIREAT', args[1]!], args[2], name === 'expire' ? 1000 : 1);
  }
  if (name === 'setex' || name === 'psetex') {
    return ending(['SET', args[1]!, args[3]!, 'PXAT'], args[2], name === 'setex' ? 1000 : 1);
  }
  if (name !== 'set') return args;
  const at = args.findIndex((arg, index) => index >= 3 && (isWord(arg, 'EX') || isWord(arg, 'PX')));
  if (at < 0) return args;
  return ending([...args.toSpliced(at, 2), 'PXAT'], args[at + 1], isWord(args[at]!, 'EX') ? 1000 : 1);
}

/** Returns the argument after the last `word` from index `from` on. */
function optionOf(args: readonly Uint8Array[], from: number, word: string): Uint8Array | undefined {
  const at = args.findLastIndex((arg, index) => index >= from && isWord(arg, word));
  return at < 0 ? undefined : args[at + 1];
}

function numberOf(arg: Uint8Array | undefined, fallback = 0): number {
  return arg === undefined ? fallback : Number(byteString(arg));
}
