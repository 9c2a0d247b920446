/** Receipts and request numbers, against plain lists. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import fc from 'fast-check';
import type { ByteWriter } from '../../src/base/bytes.ts';
import {
  nameOf,
  RECEIPT_REPLY_BYTES_MAX,
  ReceiptIndex,
  ReceiptWriter,
  type RequestId,
  withoutAnswered,
  withoutReplies,
} from '../../src/node/consensus/receipts.ts';
import { type RequestNumber, RequestNumbers } from '../../src/node/consensus/request-numbers.ts';
import { SLOT_COUNT } from '../../src/ring/slots.ts';

interface Receipt extends RequestId {
  readonly reply: Uint8Array;
}

const u48 = fc.oneof(fc.nat(3), fc.integer({ min: 0, max: 2 ** 48 - 1 }));
const receipt = fc.record({
  origin: u48,
  number: u48,
  reply: fc.uint8Array({ minLength: 1, maxLength: 300, size: 'max' }),
});
const lists = fc.uniqueArray(receipt, { selector: nameOf });

const writeRaw = (writer: ByteWriter, bytes: Uint8Array): void => writer.raw(bytes);
const receiptWriter = new ReceiptWriter();
const encode = (list: readonly Receipt[]): string => {
  for (const one of list) receiptWriter.add(one, one.reply, writeRaw);
  return receiptWriter.take();
};
const repliesIn = (receipts: string, ids: readonly RequestId[]): (number[] | undefined)[] => {
  const index = new ReceiptIndex(receipts);
  return ids.map((id) => index.replyOf(id)).map((reply) => reply && [...reply]);
};

describe('receipts', () => {
  it('give each request its own reply, and none once it is answered', () =>
    fc.assert(
      fc.property(lists, fc.func(u48), (list, lowestOf) => {
        const isOpen = ({ origin, number }: RequestId) => number >= lowestOf(origin);
        const kept = withoutAnswered(encode(list), lowestOf);
        assert.equal(kept, encode(list.filter(isOpen)));
        assert.deepEqual(
          repliesIn(kept, list),
          list.map((one) => (isOpen(one) ? [...one.reply] : undefined)),
        );
      }),
    ));

  it('still name their requests without the replies', () =>
    fc.assert(
      fc.property(lists, (list) => {
        assert.deepEqual(
          repliesIn(withoutReplies(encode(list)), list),
          list.map(() => []),
        );
      }),
    ));

  it('keep a reply up to the limit, and only the id above it', () => {
    const lengths = [RECEIPT_REPLY_BYTES_MAX, RECEIPT_REPLY_BYTES_MAX + 1, 1];
    const list = lengths.map((length, number) => ({ origin: 1, number, reply: new Uint8Array(length) }));
    const index = new ReceiptIndex(encode(list));
    assert.deepEqual(
      list.map((id) => index.replyOf(id)?.length),
      [RECEIPT_REPLY_BYTES_MAX, 0, 1],
    );
  });
});

describe('request numbers', () => {
  const slots = [0, 1, SLOT_COUNT - 1];
  const step = fc.oneof(fc.record({ open: fc.constantFrom(...slots) }), fc.record({ close: fc.nat() }));

  it('rise, and report the lowest unanswered one, overall and in each slot', () =>
    fc.assert(
      fc.property(fc.array(step, { maxLength: 80, size: 'max' }), (steps) => {
        const numbers = new RequestNumbers();
        const open: RequestNumber[] = [];
        let next = 1;
        for (const one of steps) {
          if ('open' in one) {
            open.push(numbers.open(one.open));
            assert.equal(open.at(-1)!.number, next++);
          } else if (open.length > 0) numbers.close(open.splice(one.close % open.length, 1)[0]!);
          assert.equal(numbers.lowest, open[0]?.number ?? next);
          for (const slot of slots)
            assert.equal(numbers.lowestIn(slot), open.find((each) => each.slot === slot)?.number ?? next);
        }
      }),
    ));
});
