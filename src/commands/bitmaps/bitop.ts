/** BITOP: opens its sources, and writes the result. `operations.ts` computes that. */

import { type ByteString, byteString } from '../../base/bytes.ts';
import { forEachInSteps, mapInSteps, type Steps } from '../../base/steps.ts';
import type { ValuesView } from '../../node/api/api.ts';
import { ChunkedString, PlainString, type StringBytes } from '../../rows/chunked-string.ts';
import { KIND_CHUNKED } from '../../rows/names.ts';
import { BODY_TOMBSTONE, KIND_STRING, type Row, rowKind, rowValue } from '../../rows/row.ts';
import { refuse } from '../arguments.ts';
import { afterSteps } from '../collections/long-commands.ts';
import { ERROR_WRONG_TYPE, gatherValues, writeKeyIf } from '../execution/node-requests.ts';
import { emit } from '../execution/updates.ts';
import { fitsOneRow, writeLongString } from '../strings/long-strings.ts';
import { STRING_EMPTY } from '../strings/ranges.ts';
import type { Call } from '../table/command.ts';
import { applyBitOperation, checkOperation, withoutDuplicates } from './operations.ts';

export function bitop(call: Call): void {
  const { data, requestOptions } = call;
  const name = byteString(call.args[1]!).toUpperCase();
  checkOperation(name, call.keys.length - 1);
  const keys = withoutDuplicates(name, call.keys.slice(1));
  const combine = (sources: readonly StringBytes[]): void =>
    afterSteps(call, applyBitOperation(name, sources), (value) =>
      store(
        call,
        value,
        sources.some((source) => source instanceof ChunkedString),
      ),
    );
  if (data.view !== undefined) {
    afterSteps(call, openSources(call, data.view, keys), combine);
    return;
  }
  gatherValues<Row | undefined>(
    call,
    keys,
    (key, _, done) => data.read(key, requestOptions, done),
    (rows) => {
      if (rows.some((row) => row !== undefined && rowKind(row) !== KIND_STRING)) call.reply(ERROR_WRONG_TYPE);
      else combine(rows.map((row) => (row === undefined ? STRING_EMPTY : new PlainString(rowValue(row)))));
    },
  );
}

/**
 * Opens all sources before any is read. The transaction runs again for each one whose index must be loaded first, and would
 * otherwise read the earlier ones each time.
 */
function* openSources({ data }: Call, view: ValuesView, keys: readonly ByteString[]): Steps<StringBytes[]> {
  const bodies = yield* mapInSteps(keys, (key) => view.peek(key));
  yield* forEachInSteps(bodies, (body, at) => {
    if (body === undefined) data.notifyKeyspaceEvent(keys[at]!, 'keymiss');
    else if (body.kind !== KIND_STRING && body.kind !== KIND_CHUNKED) refuse(ERROR_WRONG_TYPE);
  });
  return yield* mapInSteps(bodies, (body, at) => {
    if (body === undefined) return STRING_EMPTY;
    return body.kind === KIND_CHUNKED ? view.chunks(keys[at]!) : new PlainString(body.value);
  });
}

/** @param isFromChunks a source is chunked, so the result is likely to be used in ranges too */
function store(call: Call, value: Uint8Array, isFromChunks: boolean): void {
  const { key, data, session } = call;
  const body = { kind: KIND_STRING, value, expireAt: 0 };
  if (value.length === 0) {
    writeKeyIf(call, key, BODY_TOMBSTONE, 'present', (error) => {
      if (error !== undefined) call.fail(error);
      else call.reply(0);
    });
  } else if (!isFromChunks && fitsOneRow(call, key, value.length)) {
    data.write(key, body, call.requestOptions, (error, progress) => {
      if (progress !== undefined) session.recordWrite(progress);
      if (error !== undefined) call.fail(error);
      else call.reply(value.length);
    });
  } else {
    writeLongString(call, key, body, false, (outcome) => {
      if (outcome === 'created') emit(call, 'new');
      emit(call, 'set');
      call.reply(value.length);
    });
  }
}
