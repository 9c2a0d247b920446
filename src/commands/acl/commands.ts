/**
 * The ACL subcommands, compatible with Redis 7.2. Changes apply to all nodes and persist across restarts
 * (`user-registry.ts`).
 */

import { type ByteString, byteString, bytesOf, utf8Text } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import type { PolicyChange } from '../../node/api/api.ts';
import { ErrorReply, MapReply, OK, type RespValue, SetReply, SimpleString } from '../../resp/value.ts';
import { wordsOfDenial } from '../../users/permissions.ts';
import { categoriesOfCommand, type Selector } from '../../users/selector.ts';
import { clampedIntegerOf, isWord, refuse } from '../core/arguments.ts';
import { type Call, findSubcommand, type HandlerTable } from '../core/command.ts';
import { errorReply } from '../core/error-replies.ts';
import { askedBy, firstDenial, mayReadAll } from './permission.ts';

const errorPassword = errorReply(
  'ERR ACL GENPASS argument must be the number of bits for the output password, a positive number up to 4096',
);
const passwordBits = 256;
const passwordBitsMax = 4096;
const deniedShown = 10;

/** ACL categories, in the order that Redis lists them. */
const categoryNames = [
  ...['keyspace', 'read', 'write', 'set', 'sortedset', 'list', 'hash', 'string', 'bitmap', 'hyperloglog'],
  ...['geo', 'stream', 'pubsub', 'admin', 'fast', 'slow', 'blocking', 'dangerous', 'connection'],
  ...['transaction', 'scripting'],
];

/** ACL CAT: lists the categories, or the commands in one category. */
function categories({ args, context }: Call): RespValue {
  if (args.length === 2) return categoryNames;
  const wanted = byteString(args[2]!).toLowerCase();
  const found = context.table.all.filter((command) => categoriesOfCommand(command).has(wanted));
  if (found.length > 0) return found.map(({ fullName }) => fullName);
  return refuse(errorReply(`ERR Unknown category '${utf8Text(args[2]!)}'`));
}

function passwordOf({ args, context }: Call): RespValue {
  const bits = args[2] === undefined ? passwordBits : clampedIntegerOf(args[2]);
  if (bits < 1 || bits > passwordBitsMax) refuse(errorPassword);
  let digits = '';
  while (digits.length * 4 < bits) digits += context.facts.random.u32().toString(16).padStart(8, '0');
  return digits.slice(0, Math.ceil(bits / 4));
}

function list({ context }: Call): RespValue {
  return context.users
    .all()
    .flatMap(({ name, rules }) => rules.map(({ line }) => bytesOf(`user ${name} ${line}`)));
}

function fieldsOf({ commands, keys, channels }: Selector): [RespValue, RespValue][] {
  return [
    ['commands', commands],
    ['keys', bytesOf(keys)],
    ['channels', bytesOf(channels)],
  ];
}

/** ACL GETUSER. If the user was changed concurrently on two nodes, returns the most recent rules. */
function rightsOf(call: Call): RespValue {
  const rules = call.context.users.find(call.text(2))?.rules.at(-1);
  if (rules === undefined) return null;
  const [own, ...others] = rules.selectors;
  return new MapReply([
    ['flags', new SetReply(rules.flags)],
    ['passwords', rules.passwords],
    ...fieldsOf(own!),
    ['selectors', others.map((selector) => new MapReply(fieldsOf(selector)))],
  ]);
}

function mayGive({ args, context }: Call): RespValue {
  const [, , name, ...words] = args;
  const account = context.users.find(byteString(name!));
  if (account === undefined) refuse(errorReply(`ERR User '${utf8Text(name!)}' not found`));
  const found = context.table.find(words[0]!);
  const command =
    found?.subcommands === undefined || words.length === 1 ? found : findSubcommand(found, words[1]!);
  if (command === undefined) refuse(errorReply(`ERR Command '${utf8Text(words[0]!)}' not found`));
  const { arity } = command.spec;
  if (arity < 0 ? words.length < -arity : words.length !== arity)
    refuse(errorReply(`ERR wrong number of arguments for '${command.fullName}' command`));
  const { rights } = account;
  const denial = rights === undefined ? undefined : firstDenial(rights, askedBy(context.table, words));
  return denial === undefined ? OK : wordsOfDenial(denial, account.name, true);
}

/** ACL LOG. Entries contain key names, so a user who may not read all keys sees only their own denials. */
function denied(call: Call): RespValue {
  const { args, context, node, session } = call;
  const { denials } = context.scripts;
  if (args[2] !== undefined && isWord(args[2], 'RESET')) {
    denials.clear();
    return OK;
  }
  const count = args[2] === undefined ? deniedShown : clampedIntegerOf(args[2]);
  return denials.last(Math.max(0, count), node.wall(), mayReadAll(call) ? undefined : session.account.name);
}

/**
 * Returns a callback that replies once a change has propagated. The reply names any nodes that were not
 * reached.
 */
function answer(call: Call, reply: RespValue): (error?: CodedError, change?: PolicyChange) => void {
  return (error, change) => {
    if (error !== undefined || change === undefined) {
      call.fail(error ?? new CodedError('unavailable', 'unknown', 'the change returned no result'));
      return;
    }
    const { missed } = change;
    if (missed.length === 0) call.reply(reply);
    else if (reply === OK) call.reply(new SimpleString(`OK, but ${missedWords(missed)}`));
    else call.reply(new ErrorReply('MISSED', `deleted, but ${missedWords(missed)}`));
  };
}

function missedWords(missed: readonly string[]): string {
  return `not yet known to ${missed.join(', ')}; the change is applied there once they are reachable`;
}

function set(call: Call): void {
  const words = call.args.slice(3).map((word): ByteString => byteString(word));
  call.context.users.set(call.text(2), words, answer(call, OK));
}

function drop(call: Call): void {
  const names = call.args.slice(2).map((name): ByteString => byteString(name));
  const { users } = call.context;
  const known = new Set(names.filter((name) => users.find(name) !== undefined)).size;
  users.delete(names, answer(call, known));
}

function answering(answerOf: (call: Call) => RespValue): (call: Call) => void {
  return (call) => call.reply(answerOf(call));
}

export const ACL_HANDLERS: HandlerTable = {
  'acl|cat': answering(categories),
  'acl|whoami': answering(({ session }) => bytesOf(session.account.name)),
  'acl|genpass': answering(passwordOf),
  'acl|list': answering(list),
  'acl|users': answering(({ context }) => context.users.all().map(({ name }) => bytesOf(name))),
  'acl|getuser': answering(rightsOf),
  'acl|dryrun': answering(mayGive),
  'acl|log': answering(denied),
  'acl|setuser': set,
  'acl|deluser': drop,
  // A no-op: users are persisted when they are changed.
  'acl|save': answering(() => OK),
};
