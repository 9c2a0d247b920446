/** Base64url: the encoding of Node.js, and a decoder that accepts only canonical text. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { decodeBase64Url, encodeBase64Url } from '../../../src/base/base64.ts';
import { Prng } from '../../../src/base/prng.ts';

test('bytes of any length and content round-trip, in the encoding of Node.js', () => {
  const random = new Prng(7);
  for (let length = 0; length < 70; length++) {
    const bytes = Uint8Array.from({ length }, () => random.u32() & 0xff);
    const text = encodeBase64Url(bytes);
    assert.equal(text, Buffer.from(bytes).toString('base64url'));
    assert.deepEqual(decodeBase64Url(text), bytes);
  }
  const all = Uint8Array.from({ length: 256 }, (_, i) => i);
  assert.deepEqual(decodeBase64Url(encodeBase64Url(all)), all);
});

test('the decoder rejects text that the encoder would not produce', () => {
  for (const text of [
    'A',
    'AAAAA',
    'AB',
    'AAB',
    'A=',
    'AA==',
    'A+AA',
    'A/AA',
    'AA A',
    'AA\n',
    'é',
    '\x00AAA',
    '"AAA',
  ]) {
    assert.equal(decodeBase64Url(text), undefined, JSON.stringify(text));
  }
});
