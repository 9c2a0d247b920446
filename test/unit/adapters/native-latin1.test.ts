import assert from 'node:assert/strict';
import { it } from 'node:test';
import * as fc from 'fast-check';
import { installNativeLatin1 } from '../../../src/adapters/native-latin1.ts';
import { byteString, writeText } from '../../../src/base/bytes.ts';

it('the native codec converts every byte exactly, and stays within a view', async () => {
  installNativeLatin1();
  const long = fc.uint8Array({ minLength: 60, maxLength: 600, size: 'max' });
  const every = Uint8Array.from({ length: 256 }, (_, byte) => byte);
  await fc.assert(
    fc.property(long, fc.nat(9), fc.nat(9), (bytes, offset, at) => {
      const text = String.fromCharCode(...bytes);
      const memory = new Uint8Array(offset + at + bytes.length + 5).fill(7);
      const expected = memory.slice();
      expected.set(bytes, offset + at);
      const view = memory.subarray(offset, memory.length - 2);
      writeText(view, at, text);
      assert.deepEqual(memory, expected);
      assert.equal(byteString(view, at, at + bytes.length), text);
    }),
    { examples: [[every, 3, 1]] },
  );
});
