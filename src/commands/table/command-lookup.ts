/**
 * The command table: prepares all commands and looks them up by name.
 *
 * It is a hash table with a case-insensitive hash and byte-wise comparison, so looking up a known command
 * allocates no string.
 */

import { assert } from '../../base/assert.ts';
import { refuse } from '../arguments.ts';
import { errorReply } from '../error-replies.ts';
import type { WriteRank } from '../session/order-rules.ts';
import type { Command, CommandLookup, CommandSpec, FastPathHandler, Handler } from './command.ts';

const tableSize = 1024;
/** The bit that distinguishes lower from upper case in ASCII. */
const caseBit = 0x20;

interface BucketEntry {
  readonly name: Uint8Array;
  readonly command: Command;
  readonly next: BucketEntry | undefined;
}

export class CommandTable implements CommandLookup {
  /** Top-level commands, in the order of the specs. */
  readonly commands: readonly Command[];
  /** All commands and subcommands, by `index`. */
  readonly all: readonly Command[];
  readonly #buckets: (BucketEntry | undefined)[] = new Array(tableSize).fill(undefined);

  /**
   * @param handlers by full name, such as `get` or `client|list`
   * @param fastPaths the fast paths, by full name
   */
  constructor(
    specs: readonly CommandSpec[],
    handlers: ReadonlyMap<string, Handler>,
    fastPaths: ReadonlyMap<string, FastPathHandler>,
  ) {
    const all: Command[] = [];
    this.commands = specs.map((spec) => prepare(spec, spec.name, handlers, fastPaths, all));
    this.all = all;
    for (const command of this.commands) {
      const name = Uint8Array.from(command.fullName, (letter) => letter.charCodeAt(0));
      const at = hashOf(name);
      this.#buckets[at] = { name, command, next: this.#buckets[at] };
    }
  }

  /** Looks up a command by name, ignoring case. */
  find(name: Uint8Array): Command | undefined {
    for (let entry = this.#buckets[hashOf(name)]; entry !== undefined; entry = entry.next) {
      if (equalIgnoringCase(entry.name, name)) return entry.command;
    }
    return undefined;
  }

  /** Looks up a command by full name, such as `get` or `client|list`, ignoring case. */
  findFull(fullName: string): Command | undefined {
    const parts = fullName.toLowerCase().split('|');
    const command = this.find(Uint8Array.from(parts[0]!, (letter) => letter.charCodeAt(0) & 0xff));
    return parts.length === 1 || command === undefined
      ? command
      : command.subcommands?.get(parts.slice(1).join('|'));
  }
}

/** Returns the handler of an unsupported command, which replies with its `refusal`. */
function rejectionHandler({ refusal }: CommandSpec): Handler | undefined {
  if (refusal === undefined) return undefined;
  const reply = errorReply(`ERR ${refusal}`);
  return () => refuse(reply);
}

/** A script may write data as well as a queue. */
function rankOf({ rank, family }: CommandSpec): WriteRank {
  return rank ?? (family === 'scripting' ? 1 : 0);
}

function prepare(
  spec: CommandSpec,
  fullName: string,
  handlers: ReadonlyMap<string, Handler>,
  fastPaths: ReadonlyMap<string, FastPathHandler>,
  all: Command[],
): Command {
  const flags = new Set(spec.flags.split(' ').filter((flag) => flag !== ''));
  const subcommands = new Map<string, Command>();
  const order = spec.order ?? 'free';
  const isKeyMode = order === 'read' || order === 'write' || order === 'update';
  const command: Command = {
    spec,
    fullName,
    index: all.length,
    handler: handlers.get(fullName) ?? rejectionHandler(spec),
    fastPath: fastPaths.get(fullName),
    subcommands: spec.subcommands === undefined ? undefined : subcommands,
    flags,
    mode: isKeyMode ? order : order === 'plain-write' ? 'write' : 'read',
    plainArguments: order === 'plain-write' ? Math.abs(spec.arity) : Infinity,
    // A pipelined read that overtook WATCH could return an older value than the watched one.
    barrier:
      order === 'barrier' ||
      fullName === 'watch' ||
      flags.has('blocking') ||
      spec.keys?.isIncomplete === true,
    afterWrites: order === 'after-writes',
    rank: rankOf(spec),
    beforeAuth: flags.has('no_auth'),
    isLogged: !flags.has('blocking') && !flags.has('no_auth') && !/^(wait|acl|config)/.test(fullName),
    selects: fullName === 'select' || fullName === 'reset',
    namesDatabase: fullName === 'copy' || fullName === 'move',
    readsRows: readsRows(spec, fullName),
    readsValue:
      order === 'read' && (rowReadingFamilies.has(spec.family) || valueReadingCommands.has(fullName)),
    hasOneKey: hasOneKey(spec),
    readsFeed: false,
    takesPolicy:
      (spec.keys !== undefined && spec.keys.flags !== 'not_key') ||
      spec.categories.split(' ').includes('keyspace'),
  };
  all.push(command);
  for (const subcommand of spec.subcommands ?? []) {
    subcommands.set(
      subcommand.name,
      prepare(subcommand, `${fullName}|${subcommand.name}`, handlers, fastPaths, all),
    );
  }
  assert(command.handler !== undefined || subcommands.size > 0, 'every command has a handler');
  return command;
}

function hashOf(name: Uint8Array): number {
  let hash = name.length;
  const length = Math.min(name.length, 16);
  for (let i = 0; i < length; i++) hash = Math.imul(hash, 31) + (name[i]! | caseBit);
  return (hash ^ (hash >>> 10)) & (tableSize - 1);
}

/** Compares names, ignoring case. `known` must be lower case. */
function equalIgnoringCase(known: Uint8Array, name: Uint8Array): boolean {
  if (known.length !== name.length) return false;
  for (let i = 0; i < known.length; i++) {
    const byte = name[i]!;
    const lower = byte >= 0x41 && byte <= 0x5a ? byte | caseBit : byte;
    if (lower !== known[i]) return false;
  }
  return true;
}

/** The read commands of other families run as transactions, or ask other nodes. */
const rowReadingFamilies: ReadonlySet<string> = new Set([
  'string',
  'bitmap',
  'hash',
  'list',
  'set',
  'sorted-set',
  'stream',
  'geo',
  'hyperloglog',
  'json',
]);

const rowReadingCommands: ReadonlySet<string> = new Set([
  'exists',
  'touch',
  'type',
  'ttl',
  'pttl',
  'expiretime',
  'pexpiretime',
]);

const valueReadingCommands: ReadonlySet<string> = new Set([
  'dump',
  'dure.dump',
  'dure.get',
  'memory|usage',
  'object|encoding',
  'sort_ro',
]);

function readsRows({ order, keys, family, flags }: CommandSpec, fullName: string): boolean {
  const isOfRows = rowReadingFamilies.has(family) || rowReadingCommands.has(fullName);
  return order === 'read' && keys !== undefined && isOfRows && !flags.includes('blocking');
}

function hasOneKey({ keys }: CommandSpec): boolean {
  return keys?.first === 1 && keys.last === 1 && keys.countAt === undefined && keys.after === undefined;
}
