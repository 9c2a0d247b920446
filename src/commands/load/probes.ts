/**
 * The subcommands of DURE.LOAD with which `dure restore` inspects the cluster before it writes. They name their database, as
 * load steps do, so that the permission for DURE.LOAD is the only one that a restore needs.
 */

import type { ByteString } from '../../base/bytes.ts';
import type { CountDone } from '../../node/api/api.ts';
import { DATABASE_COUNT, databasePrefix } from '../../ring/databases.ts';
import { clampedIntegerOf, refuse } from '../arguments.ts';
import { ERROR_DB_INDEX } from '../error-replies.ts';
import { gather } from '../execution/node-requests.ts';
import { withoutValue } from '../session/option-variants.ts';
import type { Call, HandlerTable } from '../table/command.ts';

function databaseArgument({ args }: Call): number {
  const database = clampedIntegerOf(args[2]!);
  return database >= 0 && database < DATABASE_COUNT ? database : refuse(ERROR_DB_INDEX);
}

function storedKeys(call: Call): ByteString[] {
  const prefix = databasePrefix(databaseArgument(call));
  return call.keys.map((_, at) => prefix + call.text(3 + at));
}

/** Replies with 1 for each key whose policy keeps siblings, and 0 for the others. */
function siblings(call: Call): void {
  call.reply(storedKeys(call).map((key) => (call.node.policyOf(key).conflicts === 'siblings' ? 1 : 0)));
}

/** Replies with 1 or 0 for each key. */
function exists(call: Call): void {
  gather<number>(
    call,
    storedKeys(call),
    (key, _, done) =>
      call.node.read(key, withoutValue(call.requestOptions), (error, row) =>
        done(error, row === undefined ? 0 : 1),
      ),
    (found) => call.reply(found),
  );
}

/** Replies with 1 if DBSIZE would reply 0 in the database. */
function isEmpty(call: Call): void {
  const { context, node, requestOptions } = call;
  const database = databaseArgument(call);
  const done: CountDone = (error, count) =>
    error === undefined ? call.reply(count === 0 ? 1 : 0) : call.fail(error);
  if (database > 0) node.countDatabase(database, requestOptions, done);
  else context.statistics.keyCount.count(context, requestOptions, done);
}

export const LOAD_PROBE_HANDLERS: HandlerTable = {
  'dure.load|exists': exists,
  'dure.load|isempty': isEmpty,
  'dure.load|siblings': siblings,
};
