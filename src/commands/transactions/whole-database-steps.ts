/** Executes the commands on all keys of a database at the leader of their transaction, which has locked that database. */

import type { Steps } from '../../base/steps.ts';
import type { KeysApi } from '../../node/api/api.ts';
import { OK, type RespValue } from '../../resp/value.ts';
import { ALL_DATABASES } from '../../ring/databases.ts';
import type { Account } from '../../users/account.ts';
import { CommandError } from '../error-replies.ts';
import { ListingNeeded, Listings } from '../scripting/listings.ts';
import { checkFlushArguments } from '../server/commands.ts';
import type { Command } from '../table/command.ts';

const flushes: ReadonlySet<string> = new Set(['flushdb', 'flushall']);
const commands: ReadonlySet<string> = new Set([...flushes, 'dbsize', 'keys', 'scan', 'randomkey']);

export function accessesAllKeys({ fullName }: Command): boolean {
  return commands.has(fullName);
}

export function isFlush({ fullName }: Command): boolean {
  return flushes.has(fullName);
}

/** Returns the databases that a command accesses if it is sent in `database`. */
export function databasesOf({ fullName }: Command, database: number): readonly number[] {
  return fullName === 'flushall' ? ALL_DATABASES : [database];
}

/** Only an error in its arguments is a reply. Any other aborts the transaction. */
export function* performOnAllKeys(
  data: Required<Pick<KeysApi, 'keyspace' | 'nextSeed'>>,
  account: Account,
  database: number,
  command: Command,
  args: readonly Uint8Array[],
): Steps<RespValue> {
  const { keyspace } = data;
  // Its work grows with the keys of the transaction, or of a listing.
  yield;
  try {
    if (isFlush(command)) {
      checkFlushArguments(args);
      for (const each of databasesOf(command, database)) keyspace.flush(each);
      return OK;
    }
    const listings = new Listings(keyspace, database, account);
    return command.fullName === 'randomkey'
      ? listings.randomKey(() => data.nextSeed())
      : listings.reply(command.fullName, args);
  } catch (error) {
    if (error instanceof ListingNeeded) return yield* error.load;
    if (error instanceof CommandError) return error.reply;
    throw error;
  }
}
