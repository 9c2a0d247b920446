/** Fetches the whole value of a chunked string from its leader or coordinator, for a read that has found its head row. */

import { byteString } from '../../../base/bytes.ts';
import { KIND_CHUNKED } from '../../../rows/names.ts';
import { KIND_STRING, rowOfBody } from '../../../rows/row.ts';
import type { TransactionFunction } from '../../api/api.ts';

/** Reserved: it must not collide with the update names of embedding applications. */
export const FETCH_STRING_NAME = '@string';

/** Its only argument is the key, which may have changed since the read. It replies with the live row, or null. */
export const FETCH_STRING: TransactionFunction = {
  keysOf: ([key]) => [byteString(key!)],
  *run(view, [bytes]) {
    const key = byteString(bytes!);
    const body = view.peek(key);
    if (body === undefined) return null;
    if (body.kind !== KIND_CHUNKED) return rowOfBody(body);
    const value = yield* view.chunks(key).wholeInSteps();
    return rowOfBody({ kind: KIND_STRING, value, expireAt: body.expireAt });
  },
};
