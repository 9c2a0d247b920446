/**
 * Says what a command needs (`src/users/needs.ts`), for every interface: the command with its keys and channels, the steps of
 * DURE.TRANSACT, and the databases that its arguments name.
 */

import { type ByteString, byteString, bytesOf } from '../../base/bytes.ts';
import { databaseOf } from '../../ring/databases.ts';
import {
  type CommandNeed,
  commandNeed,
  copyNeeds,
  impliedDatabaseNeed,
  type Need,
  type Reported,
} from '../../users/needs.ts';
import { databaseOfStep } from '../load/step.ts';
import type { Session } from '../session/session.ts';
import { type Command, type CommandLookup, findSubcommand } from '../table/command.ts';
import { keysOf, parseDatabase, targetOf } from '../table/key-specs.ts';
import { collectionCommandOf, type StepName } from '../transactions/conditional.ts';

/** The command whose permissions apply to each DURE.TRANSACT step. */
const commandOfStep: Readonly<Record<Exclude<StepName, 'COMMAND'>, string>> = {
  EXISTS: 'exists',
  ABSENT: 'exists',
  VERSION: 'dure.get',
  VALUE: 'get',
  GET: 'get',
  SET: 'set',
  SETJSON: 'set',
  DOCUMENT: 'json.set',
  PEXPIRE: 'pexpire',
  DEL: 'del',
  INCRBY: 'incrby',
  PATCH: 'set',
  KEEPTTL: 'exists',
};

/** Returns the name and the further arguments of a step's command, or undefined if the step is malformed. */
function commandTokensOf(word: string, argument: Uint8Array): readonly Uint8Array[] | undefined {
  if (word === 'COMMAND') return collectionCommandOf(argument);
  if (!Object.hasOwn(commandOfStep, word)) return undefined;
  const name = bytesOf(commandOfStep[word as keyof typeof commandOfStep]);
  if (word === 'DOCUMENT') return [name, bytesOf('$'), argument];
  return ['SET', 'SETJSON', 'PATCH', 'PEXPIRE', 'INCRBY'].includes(word) ? [name, argument] : [name];
}

function keyCommandNeed(table: CommandLookup, name: string, key: Uint8Array): CommandNeed {
  return {
    kind: 'command',
    command: table.findFull(name)!,
    args: [bytesOf(name), key],
    keys: [byteString(key)],
  };
}

/** Returns the needs of the steps of DURE.TRANSACT. A malformed step needs full access to its key. */
function needsOfSteps(table: CommandLookup, transact: Command, args: readonly Uint8Array[]): Need[] {
  const needs: Need[] = [];
  for (let at = 1; at + 2 < args.length; at += 3) {
    const key = args[at]!;
    const word = byteString(args[at + 1]!).toUpperCase();
    const tokens = commandTokensOf(word, args[at + 2]!);
    const command = tokens === undefined ? transact : table.find(tokens[0]!)!;
    needs.push({
      kind: 'command',
      command,
      args: tokens?.toSpliced(1, 0, key) ?? args,
      keys: [byteString(key)],
    });
    // The outcome of a patch reveals the value. Only the leader knows whether that is a document.
    if (word === 'PATCH')
      needs.push(keyCommandNeed(table, 'get', key), {
        ...keyCommandNeed(table, 'json.set', key),
        isImplied: true,
      });
  }
  return needs;
}

/** Returns the databases that a command names in its arguments. An invalid one is undefined, and the handler rejects it. */
function namedDatabasesOf(
  command: Command,
  args: readonly Uint8Array[],
  keys: readonly ByteString[],
): readonly (number | undefined)[] {
  switch (command.fullName) {
    case 'dure.load|exists':
    case 'dure.load|siblings':
    case 'dure.load|isempty':
      return [parseDatabase(args[2]!)];
    case 'dure.load|steps':
    case 'dure.load|overfill':
      // A step follows each key, and the last one ends the command.
      return keys.map((_, at) => databaseOfStep(args[args.length - 1 - 2 * at]!));
    default:
      return command.namesDatabase ? [targetOf(command, args)] : [];
  }
}

/** Returns all needs of a command, except the database of its connection. The argument count must match its arity. */
export function needsOfCommand(table: CommandLookup, args: readonly Uint8Array[]): readonly Need[] {
  const named = table.find(args[0]!)!;
  const command = (args.length > 1 ? findSubcommand(named, args[1]!) : undefined) ?? named;
  if (command.fullName === 'dure.transact')
    return [{ ...commandNeed(command), args }, ...needsOfSteps(table, command, args)];
  const keys = keysOf(command, args);
  const databases = namedDatabasesOf(command, args, keys).filter((database) => database !== undefined);
  return [{ kind: 'command', command, args, keys }, ...databases.map(impliedDatabaseNeed)];
}

/** Returns the need to read the change feed, through any interface. */
export function feedNeed(table: CommandLookup): CommandNeed {
  return commandNeed(table.findFull('dure.changes|read')!);
}

/** Returns the needs of a snapshot, whether a backup, an export or a replica takes it. */
export function snapshotNeeds(table: CommandLookup): readonly Need[] {
  return copyNeeds(table.findFull('dure.snapshot')!);
}

/**
 * Describes a connection's command for the logs and for MONITOR.
 * @param keys in stored form. They say where the command ran, even if the connection has since selected another database
 */
export function reportedOf(
  { account, queued, database }: Session,
  { fullName, spec }: Command,
  keys: readonly ByteString[],
): Reported {
  const first = keys[0] === undefined ? (queued?.database ?? database) : databaseOf(keys[0]);
  const isInOne = !fullName.startsWith('dure.load') && keys.every((key) => databaseOf(key) === first);
  return { user: account.name, database: isInOne ? first : undefined, hasChannels: spec.family === 'pubsub' };
}
