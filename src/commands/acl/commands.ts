/**
 * The ACL subcommands, compatible with Redis 7.2. Changes apply to all nodes and persist across restarts
 * (`user-registry.ts`).
 */

import { type ByteString, byteString, bytesOf, utf8Text } from '../../base/bytes.ts';
import type { MetadataUpdate } from '../../node/api/api.ts';
import { ErrorReply, MapReply, OK, type RespValue, SetReply, SimpleString } from '../../resp/value.ts';
import { formatDenial } from '../../users/permissions.ts';
import { categoriesOfCommand, type Selector } from '../../users/selector.ts';
import { clampedIntegerOf, isWord, refuse } from '../arguments.ts';
import { arityError, errorReply } from '../error-replies.ts';
import { changeMetadata } from '../execution/metadata-change.ts';
import { type Call, findCommand, type HandlerTable, matchesArity, replying } from '../table/command.ts';
import { CATEGORY_NAMES } from '../table/families.ts';
import { needsOfCommand } from './command-needs.ts';

const errorPassword = errorReply(
  'ERR ACL GENPASS argument must be the number of bits for the output password, a positive number up to 4096',
);
const passwordBits = 256;
const passwordBitsMax = 4096;
const logCountDefault = 10;

/** ACL CAT: lists the categories, or the commands in one category. */
function categories({ args, context }: Call): RespValue {
  if (args.length === 2) return CATEGORY_NAMES;
  const wanted = byteString(args[2]!).toLowerCase();
  const found = context.table.all.filter((command) => categoriesOfCommand(command).has(wanted));
  if (found.length > 0) return found.map(({ fullName }) => fullName);
  return refuse(errorReply(`ERR Unknown category '${utf8Text(args[2]!)}'`));
}

function generatePassword({ args, context }: Call): RespValue {
  const bits = args[2] === undefined ? passwordBits : clampedIntegerOf(args[2]);
  if (bits < 1 || bits > passwordBitsMax) refuse(errorPassword);
  let digits = '';
  while (digits.length * 4 < bits) digits += context.server.random.u32().toString(16).padStart(8, '0');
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
function getUser(call: Call): RespValue {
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

function dryRun({ args, context }: Call): RespValue {
  const [, , name, ...tokens] = args;
  const account = context.users.find(byteString(name!));
  if (account === undefined) refuse(errorReply(`ERR User '${utf8Text(name!)}' not found`));
  const command = findCommand(context.table, tokens);
  if (command === undefined) refuse(errorReply(`ERR Command '${utf8Text(tokens[0]!)}' not found`));
  if (!matchesArity(command, tokens)) refuse(arityError(command));
  const denial = account.denialOf(needsOfCommand(context.table, tokens));
  return denial === undefined ? OK : formatDenial(denial, account.name, true);
}

function aclLog({ args, command, context, node, session }: Call): RespValue {
  const { denials } = context.scripts;
  if (args[2] !== undefined && isWord(args[2], 'RESET')) {
    denials.clear();
    return OK;
  }
  const count = args[2] === undefined ? logCountDefault : clampedIntegerOf(args[2]);
  return denials.last(Math.max(0, count), node.wall(), (entry) =>
    session.account.canSeeReported(entry, command),
  );
}

function describeMissed(missed: readonly string[]): string {
  return `not yet known to ${missed.join(', ')}; the change is applied there once they are reachable`;
}

function set(call: Call): void {
  const tokens = call.args.slice(3).map((word): ByteString => byteString(word));
  changeMetadata(call, call.context.users.settingOf(call.text(2), tokens), ({ missed }) =>
    missed.length === 0 ? OK : new SimpleString(`OK, but ${describeMissed(missed)}`),
  );
}

function deleteUsers(call: Call): void {
  const names = call.args.slice(2).map((name): ByteString => byteString(name));
  const deletion = call.context.users.deletionOf(names);
  let count = 0;
  const counted: MetadataUpdate = (entries) => {
    const changes = deletion(entries);
    count = changes.size;
    return changes;
  };
  // Even if the user is gone already, a missed member may still know it.
  changeMetadata(call, counted, ({ missed }) =>
    missed.length === 0 ? count : new ErrorReply('MISSED', `deleted, but ${describeMissed(missed)}`),
  );
}

export const ACL_HANDLERS: HandlerTable = {
  'acl|cat': replying(categories),
  'acl|whoami': replying(({ session }) => bytesOf(session.account.name)),
  'acl|genpass': replying(generatePassword),
  'acl|list': replying(list),
  'acl|users': replying(({ context }) => context.users.all().map(({ name }) => bytesOf(name))),
  'acl|getuser': replying(getUser),
  'acl|dryrun': replying(dryRun),
  'acl|log': replying(aclLog),
  'acl|setuser': set,
  'acl|deluser': deleteUsers,
  // A no-op: users are persisted when they are changed.
  'acl|save': replying(() => OK),
};
