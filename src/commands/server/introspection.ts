/**
 * COMMAND: exposes the command table. Cluster clients use it to find a command's keys, and redis-cli builds
 * its hints from COMMAND DOCS.
 */

import { byteString, bytesOf } from '../../base/bytes.ts';
import { matchesGlob, PATTERN_CHARS_MAX } from '../../base/glob.ts';
import { memoized } from '../../base/memoized.ts';
import { cacheEncoding } from '../../resp/encoder.ts';
import { MapReply, mapReply, NULL_ARRAY, type RespValue, SetReply, SimpleString } from '../../resp/value.ts';
import { isWord, refuse, syntaxError } from '../arguments.ts';
import { errorReply } from '../error-replies.ts';
import { ONCE_COMMAND_AT } from '../once/commands.ts';
import { commandAtOf } from '../session/policy-prefix.ts';
import {
  type Call,
  type Command,
  type CommandLookup,
  type CommandSpec,
  findSubcommand,
  type HandlerTable,
  type KeySpec,
  matchesArity,
} from '../table/command.ts';
import { keysOf } from '../table/key-specs.ts';
import { type Argument, parseSyntax } from '../table/syntax.ts';
import { JSON_MODULE } from './versions.ts';

const errorNoCommand = errorReply('ERR Invalid command specified');
const errorNoKeys = errorReply('ERR The command has no key arguments');
const errorArguments = errorReply('ERR Invalid number of arguments specified for command');

function tokens(text: string): string[] {
  return text.split(' ').filter((word) => word !== '');
}

function flagSet(flags: string): SetReply {
  return new SetReply(statuses(tokens(flags)));
}

function statuses(names: readonly string[]): SimpleString[] {
  return names.map((name) => new SimpleString(name));
}

/** Returns the ten fields of COMMAND INFO. */
function infoOf(command: Command): RespValue {
  const { spec } = command;
  const { keys } = spec;
  return [
    command.fullName,
    spec.arity,
    flagSet(spec.flags),
    keys?.first ?? 0,
    keys?.last ?? 0,
    keys?.step ?? 0,
    new SetReply(statuses(tokens(spec.categories).map((category) => `@${category}`))),
    new SetReply(tokens(spec.tips ?? '').map(bytesOf)),
    new SetReply(keySpecOf(spec, command.flags)),
    new SetReply([...(command.subcommands?.values() ?? [])].map(infoOf)),
  ];
}

const unknown = mapReply({ type: 'unknown', spec: new MapReply([]) });

/** Returns a key spec for keys that only COMMAND GETKEYS can determine. */
function unknownKeySpec(flags: string, notes: string): RespValue {
  return mapReply({
    notes,
    flags: flagSet(flags),
    begin_search: unknown,
    find_keys: unknown,
  });
}

/** Key flags of DURE.WITH and DURE.ONCE, whose keys are those of the wrapped command. */
const wrappedKeyFlags = 'RW access update variable_flags incomplete';

function keySpecOf({ name, keys }: CommandSpec, flags: ReadonlySet<string>): RespValue[] {
  if (keys !== undefined) return keySpecsOf(keys);
  const notes = `the keys of the command after ${name === 'dure.once' ? 'FIRST or RETRY' : 'DO'}`;
  return flags.has('movablekeys') ? [unknownKeySpec(wrappedKeyFlags, notes)] : [];
}

/** Keys that follow a numkeys argument (EVAL). */
function keysCounted(step: number): MapReply {
  return mapReply({ type: 'keynum', spec: mapReply({ keynumidx: 0, firstkey: 1, keystep: step }) });
}

function keysInRange(last: number, step: number, limit = 0): MapReply {
  const spec = mapReply({ lastkey: last, keystep: step, limit });
  return mapReply({ type: 'range', spec });
}

/** Returns the key spec for the first half of the arguments after a keyword (XREAD). */
function halfSpecOf(flags: string, { word, from }: NonNullable<KeySpec['halfAfter']>): RespValue {
  const search = mapReply({ type: 'keyword', spec: mapReply({ keyword: word, startfrom: from }) });

  return mapReply({
    flags: flagSet(flags),
    begin_search: search,
    find_keys: keysInRange(-1, 1, 2),
  });
}

/**
 * Returns one key spec, or several if the keys are used in different ways (RENAME). The last spec covers all
 * remaining keys, including those counted by numkeys.
 */
function keySpecsOf(keys: KeySpec): RespValue[] {
  const { first, last, step, countAt, after, halfAfter } = keys;
  if (halfAfter !== undefined) return [halfSpecOf(keys.flags, halfAfter)];
  const uses = keys.flags.split('; ');
  return uses.map((flags, index) => {
    if (keys.isIncomplete === true && index > 0)
      return unknownKeySpec(flags, 'named by patterns, or after STORE');
    const isLast = index === uses.length - 1;
    const isCounted = countAt !== undefined && isLast;
    const word = after?.words[index - 1];
    const begin =
      word === undefined
        ? mapReply({ index: isCounted ? countAt : first + index })
        : mapReply({ keyword: word, startfrom: after!.from });
    const lastKey = last < 0 && isLast ? last : uses.length > 1 ? 0 : last - first;
    return mapReply({
      flags: flagSet(flags),
      begin_search: mapReply({ type: word === undefined ? 'index' : 'keyword', spec: begin }),
      find_keys: isCounted ? keysCounted(keys.countedStep ?? 1) : keysInRange(lastKey, step),
    });
  });
}

function docsOf({ spec, subcommands }: Command): MapReply {
  const args = parseSyntax(spec.syntax);
  return mapReply({
    summary: spec.summary,
    since: spec.since,
    group: spec.family,
    complexity: spec.complexity,
    arguments: args.length === 0 ? undefined : args.map(argumentDocs),
    subcommands:
      subcommands && new MapReply([...subcommands.values()].map((sub) => [sub.fullName, docsOf(sub)])),
  });
}

function argumentDocs(argument: Argument): MapReply {
  const flags: string[] = [];
  if (argument.optional) flags.push('optional');
  if (argument.multiple) flags.push('multiple');
  if (argument.multipleToken === true) flags.push('multiple_token');
  return mapReply({
    name: argument.name,
    type: argument.type,
    key_spec_index: argument.type === 'key' ? 0 : undefined,
    token: argument.token,
    flags: flags.length === 0 ? undefined : new SetReply(statuses(flags)),
    arguments: argument.arguments.length === 0 ? undefined : argument.arguments.map(argumentDocs),
  });
}

/**
 * Returns the commands named in the arguments, or all commands if none is named. An unknown name yields
 * undefined.
 */
function namedCommands(call: Call): readonly (Command | undefined)[] {
  const names = call.args.slice(2);
  const { table } = call.context;
  return names.length === 0 ? table.commands : names.map((name) => table.findFull(byteString(name)));
}

/** Memoized, because a request may name the same command a million times. */
const cachedDocsOf = memoized(docsOf);
const cachedInfoOf = memoized(infoOf);

function docs(call: Call): void {
  const known = namedCommands(call).filter((command) => command !== undefined);
  call.reply(
    new MapReply(known.map((command): [RespValue, RespValue] => [command.fullName, cachedDocsOf(command)])),
  );
}

function list(call: Call): void {
  const { args } = call;
  let commands = call.context.table.all;
  if (args.length === 5 && isWord(args[2]!, 'FILTERBY')) {
    const text = byteString(args[4]!).toLowerCase();
    if (isWord(args[3]!, 'MODULE')) {
      const isJson = text === JSON_MODULE.name.toLowerCase();
      commands = commands.filter(({ spec }) => isJson && spec.family === 'json');
    } else if (isWord(args[3]!, 'ACLCAT')) {
      commands = commands.filter(({ spec }) => tokens(spec.categories).includes(text));
    } else if (isWord(args[3]!, 'PATTERN')) {
      const pattern = text.slice(0, PATTERN_CHARS_MAX);
      commands = commands.filter(({ fullName }) => matchesGlob(pattern, fullName));
    } else syntaxError();
  } else if (args.length === 2) {
    commands = call.context.table.commands;
  } else syntaxError();
  call.reply(commands.map((command) => command.fullName));
}

/** Returns the command passed to COMMAND GETKEYS, with its arguments. */
function targetCommandOf(call: Call): { readonly command: Command; readonly args: readonly Uint8Array[] } {
  let args = call.args.slice(2);
  let command = call.context.table.find(args[0]!);
  if (command?.fullName === 'dure.once') {
    if (args.length <= ONCE_COMMAND_AT) refuse(errorArguments);
    args = args.slice(ONCE_COMMAND_AT);
    command = call.context.table.find(args[0]!);
  }
  if (command?.flags.has('movablekeys') === true && command.spec.keys === undefined) {
    const at = commandAtOf(args);
    if (at === undefined) refuse(errorArguments);
    args = args.slice(at);
    command = call.context.table.find(args[0]!);
    // DURE.WITH cannot be nested.
    if (command?.flags.has('movablekeys') === true && command.spec.keys === undefined) refuse(errorNoCommand);
  }
  if (command?.subcommands !== undefined && args.length > 1) command = findSubcommand(command, args[1]!);
  if (command === undefined) refuse(errorNoCommand);
  if (command.spec.keys === undefined) refuse(errorNoKeys);
  if (!matchesArity(command, args)) refuse(errorArguments);
  return { command, args };
}

function getkeys(call: Call): void {
  const { command, args } = targetCommandOf(call);
  call.reply(keysOf(command, args).map(bytesOf));
}

/**
 * If a command has several sets of key flags, the first applies to the first key and the last to all others.
 */
function getkeysandflags(call: Call): void {
  const { command, args } = targetCommandOf(call);
  const uses = command.spec.keys!.flags.split('; ');
  call.reply(
    keysOf(command, args).map((key, at) => [bytesOf(key), flagSet(at === 0 ? uses[0]! : uses.at(-1)!)]),
  );
}

/** The reply to COMMAND, which some cluster clients send on every connection. */
const cachedInfoOfAll = memoized(({ commands }: CommandLookup) => cacheEncoding(commands.map(infoOf)));

export const COMMAND_HANDLERS: HandlerTable = {
  command: (call) => call.reply(cachedInfoOfAll(call.context.table)),
  'command|count': (call) => call.reply(call.context.table.commands.length),
  'command|info': (call) =>
    call.reply(
      namedCommands(call).map((command) => (command === undefined ? NULL_ARRAY : cachedInfoOf(command))),
    ),
  'command|docs': docs,
  'command|list': list,
  'command|getkeys': getkeys,
  'command|getkeysandflags': getkeysandflags,
};
