/**
 * OBJECT and MEMORY: what can be told of how a key is kept.
 */

import type { ByteString } from '../../base/bytes.ts';
import type { RespValue } from '../../resp/value.ts';
import type { Collection } from '../../rows/collection.ts';
import { ROW_HEADER_BYTES } from '../../rows/row.ts';
import { clampedIntegerOf, isWord, syntaxError } from '../core/arguments.ts';
import type { Call, HandlerTable } from '../core/command.ts';
import { encodingOf } from '../core/encodings.ts';
import { errorReply } from '../core/error-replies.ts';
import { readContent, readRow } from '../core/node-requests.ts';
import { performTogether } from '../transactions/commands.ts';

const errorNoFrequency = errorReply(
  'ERR An LFU maxmemory policy is not selected, access frequency not tracked. Please note that when switching between policies at runtime LRU and LFU data will take some time to adjust.',
);
const errorNoIdleTime = errorReply(
  'ERR idle time is not tracked here: only a memory engine with an LRU policy that holds a replica of the key does',
);
/** What a row costs a memory engine beside its bytes: an entry of a Map, two object headers. Estimated. */
const rowOverheadBytes = 96;
/** The slot before a key in its row key, and the end mark after it. */
const rowKeyOverheadBytes = 4;

/** Answers with a figure of the engine on this node, where the key is there. */
function figure(
  call: Call,
  ask: (key: ByteString) => number | undefined,
  otherwise: ReturnType<typeof errorReply>,
): void {
  // Asked before the key is read, which would be a use of it.
  const value = ask(call.key);
  readRow(call, (row) => call.reply(row === undefined ? null : (value ?? otherwise)));
}

/** Answers with something about what a key holds. Tools ask that of every key: a large collection is looked at where it is. */
function describe(call: Call, tell: (content: Uint8Array | Collection) => RespValue): void {
  const answer = (content: Uint8Array | Collection | undefined): void =>
    call.reply(content === undefined ? null : tell(content));
  readContent(call, answer, call.key, () => performTogether([call]));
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
  'object|encoding': (call) => describe(call, encodingOf),
  'object|refcount': (call) => readRow(call, (row) => call.reply(row === undefined ? null : 1)),
  'object|freq': (call) => figure(call, (key) => call.data.frequency(key), errorNoFrequency),
  'object|idletime': (call) => figure(call, (key) => call.data.idleSeconds(key), errorNoIdleTime),
  'memory|usage': memoryUsage,
};
