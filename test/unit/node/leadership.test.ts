/** What a lead makes of the record that it found, after a flush, and what it tells the round that wrote it. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { bytesOf } from '../../../src/base/bytes.ts';
import { LatestVersions, Leadership } from '../../../src/node/consensus/leadership.ts';
import type { ConsensusRecord } from '../../../src/replica/consensus-record.ts';
import { databasePrefix, databaseSlot } from '../../../src/ring/databases.ts';
import { rowKeyOf } from '../../../src/rows/key.ts';
import { encodeRow, encodeTimestamp, KIND_STRING } from '../../../src/rows/row.ts';

/** Keys of two databases in one slot. */
const keys = { 0: rowKeyOf('{db07}count'), 7: rowKeyOf(`${databasePrefix(7)}count`) };
const slot = databaseSlot(7);
const ballotOf = (round: number) => ({ round, node: 'n1', draw: 0 });
const at = (time: number) => ({ time, logical: 0, actor: 1, counter: 1 });
const body = { kind: KIND_STRING, value: bytesOf('6'), expireAt: 0 };

function recordOf(databases: readonly (0 | 7)[]): ConsensusRecord {
  const rows = new Map(databases.map((one) => [keys[one], encodeRow(keys[one], body, at(20))]));
  return { ballot: ballotOf(2), number: 3, ancestors: [], flushes: [], rows };
}

/** The keys that the first record of a lead carries, and the fate of `own` once that is decided. */
function decided(found: ConsensusRecord, own: ConsensusRecord, flushed: number | undefined) {
  const won = {
    ballot: ballotOf(9),
    epoch: 1,
    preparedAt: 0,
    allowsBlindWrites: true,
    isContested: false,
    leaderships: [],
  };
  const lead = new Leadership({ ...won, recovered: new Map([[slot, found]]) }, slot, new LatestVersions());
  if (flushed !== undefined) lead.adoptFlushes([{ database: flushed, timestamp: encodeTimestamp(at(10)) }]);
  const record = lead.nextRecord(new Map(), 0);
  lead.onCommitted(record);
  return [[...record.rows.keys()], lead.outcomeOf(own)];
}

describe('a lead that finds the record of its own node', () => {
  for (const [what, databases, flushed, carried, fate] of [
    ['decides it where nothing was flushed', [0, 7], undefined, [0, 7], 'committed'],
    ['drops it after a flush of its database, so that it is carried out anew', [7], 7, [], 'aborted'],
    [
      'leaves it in doubt after a flush of the other database, of which its round may have read',
      [0],
      7,
      [0],
      undefined,
    ],
    ['leaves it in doubt where only some of its rows are dropped', [0, 7], 7, [0], undefined],
  ] as const) {
    it(what, () => {
      const own = recordOf(databases);
      assert.deepEqual(decided(own, own, flushed), [carried.map((one) => keys[one]), fate]);
    });
  }

  it('leaves it in doubt where another leader came in between, and may have shown it before the flush', () => {
    const own = recordOf([7]);
    assert.deepEqual(decided({ ...own, ballot: ballotOf(5), number: 1, ancestors: [own] }, own, 7), [
      [],
      undefined,
    ]);
  });
});
