/**
 * Pins the bytes of the protocol version. Nodes use each other's messages and rows without conversion. A change to
 * their bytes must therefore raise `PROTOCOL_VERSION` (`src/wire/frame.ts`), record the new version's checksum here,
 * and keep writing the previous format to peers of the previous version.
 */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ByteWriter, bytesOf } from '../../../src/base/bytes.ts';
import { crc32 } from '../../../src/base/crc32.ts';
import { CodedError } from '../../../src/base/errors.ts';
import { writeRules } from '../../../src/node/cluster/former-rules/format.ts';
import { FORMER_RULES } from '../../../src/node/cluster/former-rules/former-rules.ts';
import {
  writeReply,
  writeUpdateCall,
  writeWriteCall,
} from '../../../src/node/execution/remote/call-codec.ts';
import { ScriptRegistry } from '../../../src/node/execution/script-registry.ts';
import { rowKeyOf } from '../../../src/rows/key.ts';
import { encodeRow, encodeTimestamp, KIND_STRING, rowTimestamp } from '../../../src/rows/row.ts';
import { rowOfVersions } from '../../../src/rows/siblings.ts';
import { PROTOCOL_VERSION } from '../../../src/wire/frame.ts';
import { writeHint } from '../../../src/wire/hint-messages.ts';
import * as messages from '../../../src/wire/messages.ts';

const checksums: Readonly<Record<number, number>> = { 10: 118100114, 11: 118100114 };

/** Encodes one of each message that contains more than numbers. */
function sample(): Uint8Array {
  const writer = new ByteWriter(4096);
  const rowKey = rowKeyOf('cart');
  const event = { time: 1_700_000_000_000, logical: 3, actor: 77, counter: 9 };
  const body = { kind: KIND_STRING, value: bytesOf('milk'), expireAt: 1_700_000_100_000 };
  const plain = encodeRow(rowKey, body, event);
  const register = { event: { ...event, time: 1, actor: 2 }, expireAt: 0, value: undefined };
  const set = { vector: [event], register, siblings: [{ event, value: body }] };
  const siblings = rowOfVersions(rowKey, set)!;
  messages.writeRead(writer, 1, 500, false, rowKey, rowTimestamp(plain), true);
  messages.writeReadRow(writer, 2, siblings, 7);
  messages.writeWrite(writer, 3, rowKey, plain);
  messages.writeReadRepair(writer, 4, rowKey, siblings, 8);
  messages.writeFlushedUpTo(writer, 5, encodeTimestamp(event));
  const head = { id: 6, timeoutMs: 900, r: 2, w: 3, strict: true, siblings: true, siblingsError: true };
  for (const kind of [messages.FORWARD_READ, messages.FORWARD_WRITE, messages.FORWARD_UPDATE]) {
    const at = messages.writeForwardHeader(writer, { ...head, ttlMs: 5000, kind, key: 'cart' });
    if (kind === messages.FORWARD_WRITE) writeWriteCall(writer, body, bytesOf('context'));
    if (kind === messages.FORWARD_UPDATE)
      writeUpdateCall(
        writer,
        { operation: 'set', args: [bytesOf('x'), bytesOf('N')] },
        new ScriptRegistry(),
        false,
      );
    writer.blobEnd(at);
  }
  const at = messages.writeForwardReplyHeader(writer, 7, 3);
  writeReply(writer, ['text', 1, 2n, null, bytesOf('x')]);
  writer.blobEnd(at);
  messages.writeError(writer, new CodedError('siblings', 'none', 'two'));
  writeHint(writer, 8, 'n2', rowKey, siblings);
  const policy = {
    r: 1,
    w: 2,
    strict: true,
    conflicts: 'siblings',
    siblingsRead: 'error',
    ttlMs: 9,
  } as const;
  const unset = { name: 'cart:', time: event.time, logical: 1, node: 'n1' };
  // No node sends this type any more, but the checksum covers it.
  messages.writeFamilyHeader(writer, FORMER_RULES - 4, 9);
  writeRules(writer, [{ ...unset, policy }]);
  // A last page of rules that asks for the receiver's, and a digest.
  messages.writeFamilyHeader(writer, FORMER_RULES, 0);
  writer.raw(Uint8Array.of(3, 0, 0, 0, 1, 0, 0, 0, 2));
  writeRules(writer, [{ ...unset, policy }, unset]);
  return writer.take();
}

test('messages and rows have the bytes that belong to the protocol version', () => {
  const found = crc32(sample());
  const message = `bytes between nodes changed: raise PROTOCOL_VERSION, and record ${found} for it`;
  assert.equal(found, checksums[PROTOCOL_VERSION], message);
});
