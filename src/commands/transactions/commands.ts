/** MULTI, EXEC, DISCARD, WATCH and UNWATCH. The dispatcher queues the commands between MULTI and EXEC, and `execution.ts` runs them. */

import { KEY_BYTES } from '../../node/api/request-cost.ts';
import { OK } from '../../resp/value.ts';
import { refuse } from '../arguments.ts';
import { errorReply } from '../error-replies.ts';
import { gather } from '../execution/node-requests.ts';
import { areInOneSlot, maySpanSlots, mixedKeysErrorOf } from '../execution/transaction-scope.ts';
import { transactionSizeErrorOf } from '../session/admission.ts';
import { withoutValue } from '../session/option-variants.ts';
import type { Call, HandlerTable } from '../table/command.ts';
import type { WatchedKey } from './codec.ts';
import { ERROR_WATCH_SLOTS } from './division.ts';
import { Execution } from './execution.ts';

const errorNested = errorReply('ERR MULTI calls can not be nested');
const errorWatchInside = errorReply('ERR WATCH inside MULTI is not allowed');
const errorNoExec = errorReply('ERR EXEC without MULTI');
const errorNoDiscard = errorReply('ERR DISCARD without MULTI');
const errorExecAbort = errorReply('EXECABORT Transaction discarded because of previous errors.');

function multi(call: Call): void {
  if (call.session.queued !== undefined) refuse(errorNested);
  call.session.beginTransaction();
  call.reply(OK);
}

function discard(call: Call): void {
  const { session } = call;
  if (session.queued === undefined) refuse(errorNoDiscard);
  session.endTransaction();
  call.reply(OK);
}

function watch(call: Call): void {
  const { session, keys } = call;
  if (session.queued !== undefined) refuse(errorWatchInside);
  const first = session.watched.keys().next().value ?? call.key;
  const all = [first, ...keys];
  if (!areInOneSlot(all) && !maySpanSlots(call, all))
    refuse(mixedKeysErrorOf(call, all) ?? ERROR_WATCH_SLOTS);
  const addedBytes = keys.reduce(
    (sum, key) => sum + (session.watched.has(key) ? 0 : KEY_BYTES + key.length),
    0,
  );
  const tooLarge = transactionSizeErrorOf(session, addedBytes);
  if (tooLarge !== undefined) refuse(tooLarge);
  gather<WatchedKey | undefined>(
    call,
    keys,
    (key, _, done) => {
      // A mark taken after the read could be that of a flush which followed both the read and a write.
      const flushMark = call.node.flushMarkOf(key);
      call.data.readVersions(key, withoutValue(call.requestOptions), (error, read) =>
        done(error, read && { key, context: read.context, exists: read.versions.length > 0, flushMark }),
      );
    },
    (seen) => {
      for (const watched of seen) session.watch(watched!);
      call.reply(OK);
    },
  );
}

function unwatch(call: Call): void {
  call.session.unwatch();
  call.reply(OK);
}

function exec(call: Call): void {
  const { session } = call;
  const { queued } = session;
  if (queued === undefined) refuse(errorNoExec);
  const watched = [...session.watched.values()];
  session.endTransaction();
  if (queued.isAborted) refuse(errorExecAbort);
  session.link.awaitExec?.(queued.list.length);
  new Execution(call, queued, watched).start();
}

export const TRANSACTIONS_HANDLERS: HandlerTable = { multi, exec, discard, watch, unwatch };

/** Commands that run immediately between MULTI and EXEC instead of being queued. */
export const NOT_QUEUED: ReadonlySet<string> = new Set([
  'multi',
  'exec',
  'discard',
  'watch',
  'reset',
  'quit',
]);
