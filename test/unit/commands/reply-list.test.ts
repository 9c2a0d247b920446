/** The replies of a transaction, on their way to its origin. */

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { decodeReplies, ReplyList } from '../../../src/commands/transactions/codec.ts';
import { EncodedReply, PackedReply } from '../../../src/resp/value.ts';

for (const shape of ['array', 'map'] as const) {
  it(`the origin does not decode a packed ${shape} that follows a megabyte of replies`, () => {
    const packed = new PackedReply(shape, [{ bytes: new Uint8Array(600_000), offsets: [0, 1, 1, 600_000] }]);
    const list = new ReplyList(10_000_000);
    for (let i = 0; i < 3; i++) list.add(packed);
    const isEncoded = decodeReplies(list.end()).map((reply) => reply instanceof EncodedReply);
    assert.deepEqual(isEncoded, [false, false, true]);
  });
}
