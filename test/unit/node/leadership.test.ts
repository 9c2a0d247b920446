/** What a new leader keeps of a recovered record after a flush: its rows, and the replies in its receipts. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { bytesOf } from '../../../src/base/bytes.ts';
import { LatestVersions, Leadership } from '../../../src/node/consensus/leadership.ts';
import { ReceiptIndex, ReceiptWriter, type RequestId } from '../../../src/node/consensus/receipts.ts';
import type { ConsensusRecord } from '../../../src/replica/consensus-record.ts';
import { NO_ROWS } from '../../../src/replica/record-rows.ts';
import { databasePrefix, databaseSlot } from '../../../src/ring/databases.ts';
import { rowKeyOf } from '../../../src/rows/key.ts';
import { encodeRow, encodeTimestamp, KIND_STRING } from '../../../src/rows/row.ts';

/** Keys of two databases in one slot. */
const keys = { 0: rowKeyOf('{db07}count'), 7: rowKeyOf(`${databasePrefix(7)}count`) };
const slot = databaseSlot(7);
const ballotOf = (round: number) => ({ round, node: 'n1', draw: 0 });
const at = (time: number) => ({ time, logical: 0, actor: 1, counter: 1 });
const body = { kind: KIND_STRING, value: bytesOf('6'), expireAt: 0 };

const request = { origin: 1, number: 1 };

function receiptOf(id: RequestId, reply: number): string {
  const receipts = new ReceiptWriter();
  receipts.add(id, reply, (writer) => writer.u8(reply));
  return receipts.take();
}

function recordOf(databases: readonly (0 | 7)[]): ConsensusRecord {
  const rows = databases.map((one) => ({
    rowKey: keys[one],
    row: encodeRow(keys[one], body, at(20)),
    base: undefined,
  }));
  const receipts = receiptOf(request, 6);
  return { ballot: ballotOf(2), number: 3, flushes: [], rows, receipts, loan: 0 };
}

function leadershipAfter(found: ConsensusRecord): Leadership {
  const prepared = {
    ballot: ballotOf(9),
    epoch: 1,
    preparedAt: 0,
    fence: 1,
    allowsBlindWrites: true,
    isContested: false,
    recovered: new Map([[slot, found]]),
  };
  return new Leadership(prepared, slot, new LatestVersions());
}

describe('the first record of a new leader', () => {
  for (const [what, databases, flushed, carried, reply] of [
    ['carries the recovered rows and replies if nothing was flushed', [0, 7], undefined, [0, 7], [6]],
    ['carries neither rows nor replies after a flush of their database', [7], 7, [], []],
    ['carries both after a flush of another database', [0], 7, [0], [6]],
    ['carries no replies if some of the rows are dropped', [0, 7], 7, [0], []],
  ] as const) {
    it(what, () => {
      const leadership = leadershipAfter(recordOf(databases));
      if (flushed !== undefined)
        leadership.adoptFlushes([{ database: flushed, timestamp: encodeTimestamp(at(10)) }]);
      const { rows, receipts } = leadership.nextRecord({
        rows: NO_ROWS,
        receipts: leadership.receipts,
        loan: 0,
      });
      assert.deepEqual(
        rows.map(({ rowKey }) => rowKey),
        carried.map((one) => keys[one]),
      );
      // Without its reply, the receipt still keeps a retry from being executed.
      assert.deepEqual([...new ReceiptIndex(receipts).replyOf(request)!], reply);
    });
  }
});

it('a withdrawn record takes its rows and receipts with it', () => {
  const found = recordOf([0]);
  const leadership = leadershipAfter(found);
  const receipts = found.receipts + receiptOf({ origin: 1, number: 2 }, 7);
  leadership.withdraw(leadership.nextRecord({ ...recordOf([7]), receipts }));
  assert.deepEqual([leadership.pending, leadership.receipts], [found.rows, found.receipts]);
});
