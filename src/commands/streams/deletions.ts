/** XDELEX and XACKDEL, which delete entries with regard to consumer groups, and report an outcome for each ID. */

import type { RespValue } from '../../resp/value.ts';
import { KIND_STREAM } from '../../rows/names.ts';
import { Stream } from '../../rows/stream.ts';
import { clampedIntegerOf, isWord, refuse, syntaxError } from '../arguments.ts';
import { writing } from '../collections/collections.ts';
import { errorReply } from '../error-replies.ts';
import { emit } from '../execution/updates.ts';
import type { Call, HandlerTable } from '../table/command.ts';
import { strictIdOf } from './ids.ts';
import { type ReferenceOption, References, referenceOptionOf } from './references.ts';

const errorIdCount = errorReply('ERR Number of IDs must be a positive integer');
const errorFewIds = errorReply('ERR The `numids` parameter must match the number of arguments');
const errorNoIds = errorReply('ERR IDS option is required');

const outcomes = { missing: -1, deleted: 1, referenced: 2 } as const;

interface DeleteOptions {
  readonly references: ReferenceOption;
  readonly ids: readonly Uint8Array[];
}

/** Parses the options from an index on. They may come in any order, and the last IDS counts. */
function deleteOptionsOf(args: readonly Uint8Array[], from: number): DeleteOptions {
  let references: ReferenceOption | undefined;
  let ids: readonly Uint8Array[] | undefined;
  for (let at = from; at < args.length; at++) {
    if (isWord(args[at]!, 'IDS') && at + 1 < args.length) {
      const count = clampedIntegerOf(args[++at]!, errorIdCount);
      if (count < 1) refuse(errorIdCount);
      if (at + count >= args.length) refuse(errorFewIds);
      ids = args.slice(at + 1, at + 1 + count);
      at += count;
    } else if (references === undefined) references = referenceOptionOf(args[at]!) ?? syntaxError();
    else syntaxError();
  }
  return { references: references ?? 'KEEPREF', ids: ids ?? refuse(errorNoIds) };
}

/** @param group for XACKDEL, the consumer group in which an entry must be pending, and is acknowledged first */
function deleteEntries(call: Call, stream: Stream, group: string | undefined): RespValue {
  const options = deleteOptionsOf(call.args, group === undefined ? 2 : 3);
  const exists = group === undefined ? stream.exists : stream.group(group) !== undefined;
  if (!exists) return options.ids.map(() => outcomes.missing);
  const ids = options.ids.map((id) => strictIdOf(id));
  const references = new References(stream, options.references);
  const lengthBefore = stream.length;
  const reply = ids.map((id) => {
    if (group !== undefined && !stream.acknowledge(group, id)) return outcomes.missing;
    // Both sides of a network partition may have generated the ID. As with XDEL, only the first entry is deleted,
    // because the caller may not have seen the other.
    const [entry] = stream.range(id, id, 1);
    if (!references.release(id, entry)) return outcomes.referenced;
    if (entry === undefined) return group === undefined ? outcomes.missing : outcomes.deleted;
    stream.remove(entry);
    stream.recordDeleted(id);
    return outcomes.deleted;
  });
  if (stream.length < lengthBefore) emit(call, 'xdel');
  return reply;
}

export const STREAM_DELETIONS_HANDLERS: HandlerTable = {
  xdelex: writing(KIND_STREAM, (call, values) => deleteEntries(call, new Stream(values), undefined)),
  xackdel: writing(KIND_STREAM, (call, values) => deleteEntries(call, new Stream(values), call.text(2))),
};
