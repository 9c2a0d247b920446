/**
 * What a user must be permitted before a request runs, or before a reply shows something. Every interface describes its requests and
 * replies in these terms, and `Permissions.denialOf` decides.
 *
 * Databases have no rules of their own. A user may use database 0, where connections begin, and those that it may SELECT.
 *
 * Some commands do the work of another: MOVE and DURE.SNAPSHOT reach other databases without SELECT, and a patch changes a document without
 * JSON.SET. The other command is then *implied*. It need not be granted, but a rule that takes it away, such as `-select` or `-@json`, applies.
 */

import { type ByteString, byteString } from '../base/bytes.ts';
import { ALL_DATABASES } from '../ring/databases.ts';
import type { KnownCommand } from './known-command.ts';

/** Running a command. One selector must allow it together with its keys and channels. */
export interface CommandNeed {
  readonly kind: 'command';
  readonly command: KnownCommand;
  /** Including the command name. */
  readonly args: readonly Uint8Array[];
  /** The key arguments, without a database prefix. */
  readonly keys: readonly ByteString[];
  readonly isImplied?: true;
}

export type Need =
  | CommandNeed
  | { readonly kind: 'database'; readonly database: number; readonly isImplied?: true }
  /** Seeing the name of a stored key, which takes its database and any permission on the key. */
  | { readonly kind: 'name'; readonly key: ByteString }
  /** Seeing a prefix, in stored form. It takes its database, and a permission on some key that starts with it. */
  | { readonly kind: 'prefix'; readonly prefix: ByteString }
  /** Reading a stored key that the request does not name. With `via`, the same selector must allow that command. */
  | { readonly kind: 'value'; readonly key: ByteString; readonly via?: KnownCommand }
  /** Reading any key of the databases that the user may use. */
  | { readonly kind: 'all-values'; readonly via?: KnownCommand }
  /** @param isPattern a PSUBSCRIBE pattern, which must equal an allowed pattern literally */
  | { readonly kind: 'channel'; readonly channel: ByteString; readonly isPattern?: boolean };

/** Returns the need to run a command, whatever its arguments. */
export function commandNeed(command: KnownCommand): CommandNeed {
  return { kind: 'command', command, args: [], keys: [] };
}

export function databaseNeed(database: number): Need {
  return { kind: 'database', database };
}

export function impliedDatabaseNeed(database: number): Need {
  return { kind: 'database', database, isImplied: true };
}

/** Reading every key of every database. Only then may a user see names whose database or full text is unknown. */
export const ALL_DATA_NEEDS: readonly Need[] = [{ kind: 'all-values' }, ...ALL_DATABASES.map(databaseNeed)];

/** Returns what it takes to copy all data with a command, as a backup or a replica does. */
export function copyNeeds(via: KnownCommand): readonly Need[] {
  return [commandNeed(via), { kind: 'all-values', via }, ...ALL_DATABASES.map(impliedDatabaseNeed)];
}

/** A command or a denial that a log or MONITOR reports, with what its arguments may reveal. */
export interface Reported {
  readonly user: ByteString;
  /** Undefined if the arguments may hold data of any database. */
  readonly database: number | undefined;
  readonly hasChannels: boolean;
}

/** Returns what it takes to see another user's command. Any argument may be a key or a value, as those of a script are. */
export function reportedNeeds({ database, hasChannels }: Reported, via: KnownCommand): readonly Need[] {
  return [
    { kind: 'all-values', via },
    ...(database === undefined ? ALL_DATABASES : [database]).map(databaseNeed),
    ...(hasChannels ? [{ kind: 'channel', channel: '*', isPattern: true } as const] : []),
  ];
}

const keyspaceChannel = /^__key(space|event)@(\d+)__:/;

/** Returns what a keyspace notification needs beyond its channel. Its key is in the channel's name or in the payload. */
export function notificationNeeds(channel: ByteString, payload?: Uint8Array): readonly Need[] {
  const [start, kind, digits] = keyspaceChannel.exec(channel) ?? [];
  if (start === undefined) return [];
  const database = Number(digits);
  const key = kind === 'space' ? channel.slice(start.length) : payload && byteString(payload);
  if (key === undefined) return [databaseNeed(database)];
  return [databaseNeed(database), { kind: 'name', key }];
}
