/** The table of abandoned series is bounded, and a scan finds the series that did not fit. */

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { isHeadKey, isRowKey, rowKeyOf } from '../../../../src/rows/key.ts';
import { isTombstone } from '../../../../src/rows/row.ts';
import { PumpedCluster } from '../../../support/pumped-cluster.ts';
import { PumpedClient } from '../../../support/pumped-commands.ts';
import { OPERATIONS } from '../../../support/scripts.ts';

/** The table has room for 131 series whose keys have this length. */
const keyBytes = 32_000;

/** Lets large hashes expire, whose series then wait in the table for a minute, and deletes another one. */
function deleteAfterExpiries(count: number): { cluster: PumpedCluster; partsUnder(prefix: string): number } {
  const limits = { parts: { headBytes: 150, partBytes: 4000, standbyBytes: 10_000 } };
  const cluster = new PumpedCluster({ nodes: 1, partitionCount: 4, updates: OPERATIONS, limits });
  const client = new PumpedClient(cluster, 'n1');
  const expiring = Array.from({ length: count }, (_, at) => `${at}`.padEnd(keyBytes, '.'));
  const fields = Array.from({ length: 40 }, (_, at) => `field${at} value`).join(' ');
  for (const key of [...expiring, 'deleted'])
    assert.equal(client.askAndWait(`HSET ${key} ${fields}`), ':40|');
  for (const key of expiring) assert.equal(client.askAndWait(`PEXPIRE ${key} 100`), ':1|');
  cluster.advance(2000, 20);
  const partsUnder = (prefix: string): number =>
    [...cluster.machine('n1').storage.entries].filter(
      ([key, row]) => key.startsWith(prefix) && isRowKey(key) && !isHeadKey(key) && !isTombstone(row),
    ).length;
  assert.ok(partsUnder(rowKeyOf('deleted')) > 0);
  assert.equal(client.askAndWait('DEL deleted'), ':1|');
  cluster.advance(2000, 20);
  return { cluster, partsUnder };
}

it('empties a deleted hash at once while the table has room', () => {
  assert.equal(deleteAfterExpiries(130).partsUnder(rowKeyOf('deleted')), 0);
});

it('empties the series that did not fit the table once the expired ones have left it', () => {
  const { cluster, partsUnder } = deleteAfterExpiries(135);
  assert.ok(partsUnder(rowKeyOf('deleted')) > 0);
  cluster.advance(55_000, 500);
  cluster.advance(15_000, 50);
  assert.equal(partsUnder(''), 0);
});
