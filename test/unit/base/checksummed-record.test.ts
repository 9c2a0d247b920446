/** Checksummed records: corruption is detected, and the records of earlier releases are still read. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { verifiedBody, verifiedFixedBody, withChecksum } from '../../../src/base/checksummed-record.ts';
import { Prng } from '../../../src/base/prng.ts';
import { Identity, identityKey } from '../../../src/node/cluster/identity/identity.ts';
import type { Storage } from '../../../src/ports/storage.ts';

const bytes = (hex: string): Uint8Array => new Uint8Array(Buffer.from(hex, 'hex'));
const hexOf = (record: Uint8Array | undefined): string | undefined =>
  record === undefined ? undefined : Buffer.from(record).toString('hex');

describe('a checksummed record', () => {
  it('is its body followed by the CRC-32 of the body', () => {
    // The check value of CRC-32: https://reveng.sourceforge.io/crc-catalogue/all.htm
    assert.equal(hexOf(withChecksum(new TextEncoder().encode('123456789'))), '313233343536373839cbf43926');
  });

  it('is rejected if any bit flips or it is truncated', () => {
    const record = withChecksum(bytes('0102030405'));
    assert.equal(hexOf(verifiedBody(record)), '0102030405');
    assert.equal(hexOf(verifiedFixedBody(record, 5)), '0102030405');
    for (let bit = 0; bit < record.length * 8; bit++) {
      const damaged = record.slice();
      damaged[bit >> 3]! ^= 1 << (bit & 7);
      assert.equal(verifiedBody(damaged), undefined, `bit ${bit}`);
      assert.equal(verifiedFixedBody(damaged, 5), undefined, `bit ${bit}`);
    }
    for (let length = 0; length < record.length; length++) {
      assert.equal(verifiedBody(record.subarray(0, length)), undefined);
    }
  });
});

describe('the identity on disk', () => {
  const clockKey = identityKey.replace('identity', 'clock');

  function opened(identity: string, clock: string): Identity {
    const entries = new Map([
      [identityKey, bytes(identity)],
      [clockKey, bytes(clock)],
    ]);
    const storage = { get: (key: string) => entries.get(key) } as unknown as Storage;
    const random = new Prng(1);
    const result = new Identity();
    result.open(storage, { u32: () => random.u32() });
    return result;
  }

  it('is read in its original format', () => {
    const { opened: found } = opened(
      '0000000000a7' + '000000100000' + '00000002' + 'bd2d197c',
      '018bcfe56800' + '0003' + '44880b67',
    );
    assert.equal(found.isDamaged, false);
    assert.deepEqual([found.actor, found.reserved, found.generation], [0xa7, 0x100000, 2]);
    assert.deepEqual(found.mark, { time: 0x018bcfe56800, logical: 3 });
  });
});
