/** The check for UTF-8, against that of Node.js. */

import assert from 'node:assert/strict';
import { isUtf8 } from 'node:buffer';
import { test } from 'node:test';
import { utf8Bytes } from '../../../src/base/bytes.ts';
import { strictUtf8Text } from '../../../src/base/utf8.ts';

test('a replacement character is text, unlike the malformed bytes that it stands for', () => {
  for (const padding of ['', 'x'.repeat(2000)]) {
    const textOf = (...bytes: number[]) => strictUtf8Text(Uint8Array.of(...bytes, ...utf8Bytes(padding)));
    assert.equal(textOf(0xef, 0xbf, 0xbd), `\ufffd${padding}`);
    assert.equal(textOf(0xef, 0xbb, 0xbf), `\ufeff${padding}`);
    assert.equal(textOf(0xef, 0xbf), undefined);
    assert.equal(textOf(0xef, 0xbf, 0xbd, 0xff), undefined);
  }
});

test('short byte sequences are text exactly if they are UTF-8', () => {
  const bytes = [0x00, 0x41, 0x7f, 0x80, 0xa0, 0xbf, 0xc0, 0xc3, 0xe0, 0xed, 0xf0, 0xff];
  for (let number = 0; number < bytes.length ** 4; number++) {
    const sequence = Buffer.from(
      [0, 1, 2, 3].map((at) => bytes[Math.floor(number / bytes.length ** at) % bytes.length]!),
    );
    assert.equal(strictUtf8Text(sequence), isUtf8(sequence) ? sequence.toString() : undefined);
  }
});
