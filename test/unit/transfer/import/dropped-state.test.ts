/** What an import reports as dropped from a document, and from the payload of a RESTORE. */

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { bytesOf } from '../../../../src/base/bytes.ts';
import { DROPPED } from '../../../../src/rdb/items.ts';
import { droppedBy } from '../../../../src/transfer/import/dropped-state.ts';
import { documentValue } from '../../../support/document-values.ts';
import { dumpOfValue } from '../../../support/pumped-loader.ts';

function droppedFrom(value: Uint8Array): string[] {
  const args = [...['RESTORE', 'k', '0'].map(bytesOf), dumpOfValue(value)];
  return droppedBy({ name: 'restore', args, database: 0 }).map(({ detail }) => detail);
}

it('a document loses digits only beyond those of a double or a 64-bit integer', () => {
  const kept = [
    '0.10000000000000001',
    '1.50000000000000000000e3',
    '18446744073709551615',
    '-9223372036854775808',
  ];
  for (const text of [...kept, '"\\"0.123456789012345678"', '1000000000000000000000'])
    assert.deepEqual(droppedFrom(documentValue(`[${text}]`)), [], text);
  for (const text of ['0.123456789012345678', '18446744073709551616', '"\\\\",-1.23456789012345678e5'])
    assert.deepEqual(droppedFrom(documentValue(`[${text}]`)), [DROPPED.digits], text);
});
