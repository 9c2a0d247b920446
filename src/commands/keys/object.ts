/** OBJECT and MEMORY USAGE: how a key is stored, and when and how often it was accessed. */

import type { KeyAccess } from '../../node/api/eviction.ts';
import type { RespValue } from '../../resp/value.ts';
import { ChunkedString } from '../../rows/chunked-string.ts';
import type { Collection } from '../../rows/collection.ts';
import { KIND_CHUNKED } from '../../rows/names.ts';
import { ROW_HEADER_BYTES, type Row } from '../../rows/row.ts';
import { clampedIntegerOf, isWord, syntaxError } from '../arguments.ts';
import { errorReply } from '../error-replies.ts';
import { readContent, readRow, untouched } from '../execution/node-requests.ts';
import { withoutValue } from '../session/option-variants.ts';
import type { Call, HandlerTable } from '../table/command.ts';
import { executeAsTransaction } from '../transactions/send.ts';
import { encodingOf } from './encodings.ts';

const errorNoFrequency = errorReply(
  'ERR An LFU maxmemory policy is not selected, access frequency not tracked. Please note that when switching between policies at runtime LRU and LFU data will take some time to adjust.',
);
const errorInTransaction = errorReply(
  'ERR the idle time and frequency of a key are not available inside a transaction or script',
);
/** Estimated overhead of a row in the memory engine: a Map entry and two object headers. */
const rowOverheadBytes = 96;
/** The slot prefix and the terminator that a row key adds to the key. */
const rowKeyOverheadBytes = 4;

/** Replies with an access statistic, or null if the key does not exist. */
function replyWithAccess(call: Call, render: (access: KeyAccess) => RespValue): void {
  const onRow = (row: Row | undefined): void => {
    if (row === undefined) call.reply(null);
    else if (call.isInTransaction) call.reply(errorInTransaction);
    else
      call.node.readAccess(
        call.key,
        row,
        call.guarded((access) => call.reply(render(access))),
      );
  };
  readRow(call, onRow, withoutValue(untouched(call)));
}

/**
 * Replies with a property of a key's value. Tools request this for every key, so a large collection or a chunked string is
 * inspected at its leader instead of being transferred.
 */
function describe(call: Call, render: (content: Uint8Array | Collection | ChunkedString) => RespValue): void {
  const answer = (content: Uint8Array | Collection | undefined): void =>
    call.reply(content === undefined ? null : render(content));
  const { view } = call.data;
  if (view?.peek(call.key)?.kind === KIND_CHUNKED) call.reply(render(view.chunks(call.key)));
  else readContent(call, answer, call.key, () => executeAsTransaction([call]), withoutValue(untouched(call)));
}

function memoryUsage(call: Call): void {
  const { args } = call;
  for (let at = 3; at < args.length; at += 2) {
    if (!isWord(args[at]!, 'SAMPLES') || at + 1 === args.length) syntaxError();
    if (clampedIntegerOf(args[at + 1]!) < 0) syntaxError();
  }
  describe(call, (content) => {
    const valueBytes = content instanceof Uint8Array ? content.length : content.bytes;
    return ROW_HEADER_BYTES + valueBytes + call.key.length + rowKeyOverheadBytes + rowOverheadBytes;
  });
}

export const OBJECT_HANDLERS: HandlerTable = {
  'object|encoding': (call) =>
    describe(call, (content) => (content instanceof ChunkedString ? 'raw' : encodingOf(content))),
  'object|refcount': (call) =>
    readRow(call, (row) => call.reply(row === undefined ? null : 1), withoutValue(untouched(call))),
  'object|freq': (call) => replyWithAccess(call, ({ frequency }) => frequency ?? errorNoFrequency),
  'object|idletime': (call) => replyWithAccess(call, ({ idleMs }) => Math.floor(idleMs / 1000)),
  'memory|usage': memoryUsage,
};
