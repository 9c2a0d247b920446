/**
 * RENAME, RENAMENX, COPY and MOVE: commands on two keys, which may be on different nodes.
 *
 * They run atomically as one transaction (`src/commands/multi-key.ts`).
 *
 * Where no transaction can access both keys, they run in steps: read the source, write the destination
 * with the source's expiry, and, for a rename, delete the source *if it is unchanged*. Between the steps
 * other clients can see both keys. If the source has changed it is kept, as if it had been written after the
 * rename. A crash between the steps loses nothing: at worst both keys remain.
 *
 * Renaming a key with several siblings is rejected, because only one of them would be moved.
 */

import { CodedError } from '../../base/errors.ts';
import type { RequestOptions, UpdateReply } from '../../node/api/api.ts';
import { ErrorReply, OK, type RespValue } from '../../resp/value.ts';
import { DATABASE_COUNT } from '../../ring/databases.ts';
import { KIND_CHUNKED } from '../../rows/names.ts';
import {
  BODY_TOMBSTONE,
  KIND_STRING,
  type Row,
  type RowBody,
  rowExpireAt,
  rowKind,
  rowValue,
} from '../../rows/row.ts';
import { integer32Of, isWord, refuse, syntaxError } from '../arguments.ts';
import { afterSteps } from '../collections/long-commands.ts';
import { ERROR_DB_INDEX, ERROR_NO_KEY, errorReply } from '../error-replies.ts';
import { readRow, silent, updateKey, writeKeyIf } from '../execution/node-requests.ts';
import { withoutValue } from '../session/option-variants.ts';
import { fitsOneRow, readChunkedString, writeLongString } from '../strings/long-strings.ts';
import type { Call, HandlerTable } from '../table/command.ts';
import { FILL_TRANSACTION, fillArguments } from './fill.ts';

const errorSameKey = errorReply('ERR source and destination objects are the same');

function bodyOf(row: Row): RowBody {
  return { kind: rowKind(row), value: rowValue(row), expireAt: rowExpireAt(row) };
}

/** Returns the options for reading the source. In a transaction, `copyTo` reads a chunked string itself, in steps. */
function sourceOptionsOf({ isInTransaction, requestOptions }: Call): RequestOptions {
  return isInTransaction ? withoutValue(requestOptions) : requestOptions;
}

/**
 * Writes the value to the destination key. `then` receives false if `onlyIfNone` is set and the key exists.
 */
function copyTo(call: Call, body: RowBody, onlyIfNone: boolean, then: (copied: boolean) => void): void {
  const destination = call.keys[1]!;
  const { kind, value, expireAt } = body;
  const copyLong = (whole: Uint8Array): void =>
    writeLongString(call, destination, { value: whole, expireAt }, onlyIfNone, (outcome) =>
      then(outcome !== 'kept'),
    );
  if (kind !== KIND_STRING) {
    if (onlyIfNone && call.data.view?.peek(destination) !== undefined) then(false);
    else if (!readChunkedString(call, copyLong)) copyCollection(call, onlyIfNone, then);
    return;
  }
  if (!fitsOneRow(call, destination, value.length)) {
    copyLong(value);
    return;
  }
  if (onlyIfNone) {
    const set = (error: CodedError | undefined, isCopied: boolean): void => {
      if (error !== undefined) call.fail(error);
      else then(isCopied);
    };
    writeKeyIf(call, destination, { kind, value, expireAt }, 'absent', set, silent(call));
    return;
  }
  call.data.write(
    destination,
    { kind, value, expireAt },
    silent(call),
    call.guarded((error, progress) => {
      if (progress !== undefined) call.session.recordWrite(progress);
      if (error !== undefined) call.fail(error);
      else then(true);
    }),
  );
}

/**
 * Copies a collection. A plain read does not return a body that can be written back, so this uses
 * `readCollection`.
 */
function copyCollection(call: Call, onlyIfNone: boolean, then: (copied: boolean) => void): void {
  const destination = call.keys[1]!;
  call.data.readCollection(
    call.key,
    call.requestOptions,
    call.guarded((error, collection) => {
      if (error !== undefined) {
        call.fail(error);
        return;
      }
      // The source was replaced after the first read. The destination's policy may not allow chunks, so copy the whole string.
      if (collection!.kind === KIND_CHUNKED) {
        readRow(call, (row) => {
          if (row === undefined) copyCollection(call, onlyIfNone, then);
          else copyTo(call, bodyOf(row), onlyIfNone, then);
        });
        return;
      }
      const filled = (failure: CodedError | undefined, reply: UpdateReply): void => {
        if (failure !== undefined) call.fail(failure);
        else then(reply !== null);
      };
      afterSteps(call, fillArguments(destination, collection!, onlyIfNone), (args) =>
        updateKey(call, destination, FILL_TRANSACTION, args, filled, silent(call)),
      );
    }),
  );
}

function deleteCopied(call: Call, context: Uint8Array, reply: RespValue): void {
  const deleted = (error: CodedError | undefined): void => {
    const word = call.command.fullName === 'move' ? 'move' : 'rename';
    call.data.notifyKeyspaceEvent(call.keys[1]!, 'new');
    if (error === undefined) call.data.notifyKeyspaceEvent(call.key, `${word}_from`);
    call.data.notifyKeyspaceEvent(call.keys[1]!, `${word}_to`);
    call.reply(error === undefined ? reply : partialRenameError(error));
  };
  writeKeyIf(call, call.key, BODY_TOMBSTONE, { context, isAlive: false }, deleted, silent(call));
}

function partialRenameError(error: CodedError): ErrorReply {
  return new ErrorReply(
    'UNKNOWN',
    `the new key is written, but the old one may still be there: ${error.message}; read the keys to check`,
  );
}

/** @param none the reply if the source does not exist */
function rename(call: Call, onlyIfNone: boolean, none: RespValue = ERROR_NO_KEY): void {
  call.data.readVersions(
    call.key,
    sourceOptionsOf(call),
    call.guarded((error, read) => {
      if (read === undefined) {
        call.fail(error!);
        return;
      }
      const { versions, context } = read;
      const [body] = versions;
      if (body === undefined) call.reply(none);
      else if (call.keys[0] === call.keys[1]) call.reply(onlyIfNone ? 0 : OK);
      else if (versions.length > 1) call.fail(siblingsError(versions.length));
      else {
        copyTo(call, body, onlyIfNone, (copied) => {
          if (copied) deleteCopied(call, context, onlyIfNone ? 1 : OK);
          else call.reply(0);
        });
      }
    }),
  );
}

/** The error for renaming siblings, which would copy one of them and delete all. */
function siblingsError(count: number): CodedError {
  const message = `the key has ${count} siblings, and only one of them would be renamed; nothing was written; read them all with DURE.GET, and write one value with the returned context (DURE.SET) first`;
  return new CodedError('siblings', 'fail', message);
}

/**
 * Validates a database index. If it is valid, the dispatcher has already derived the destination key from it.
 */
function checkDatabase(index: Uint8Array): void {
  const database = integer32Of(index);
  if (database < 0 || database >= DATABASE_COUNT) refuse(ERROR_DB_INDEX);
}

/** MOVE: a RENAMENX to the same key in another database. */
function move(call: Call): void {
  checkDatabase(call.args[2]!);
  if (call.keys[0] === call.keys[1]) refuse(errorSameKey);
  rename(call, true, 0);
}

function copy(call: Call): void {
  const { args } = call;
  let replace = false;
  for (let at = 3; at < args.length; at++) {
    if (isWord(args[at]!, 'REPLACE')) replace = true;
    else if (isWord(args[at]!, 'DB') && at + 1 < args.length) {
      checkDatabase(args[++at]!);
    } else syntaxError();
  }
  if (call.keys[0] === call.keys[1]) refuse(errorSameKey);
  const onRow = (row: Row | undefined): void => {
    if (row === undefined) call.reply(0);
    else {
      copyTo(call, bodyOf(row), !replace, (copied) => {
        if (copied)
          for (const event of ['new', 'copy_to']) call.data.notifyKeyspaceEvent(call.keys[1]!, event);
        call.reply(copied ? 1 : 0);
      });
    }
  };
  readRow(call, onRow, sourceOptionsOf(call));
}

export const COPY_HANDLERS: HandlerTable = {
  rename: (call) => rename(call, false),
  renamenx: (call) => rename(call, true),
  copy,
  move,
};
