/** The shortcuts of the codec for forwarded updates change no value. */

import assert from 'node:assert/strict';
import { it } from 'node:test';
import * as fc from 'fast-check';
import { ByteReader, ByteWriter } from '../../../../src/base/bytes.ts';
import {
  readReply,
  readUpdateCall,
  writeReply,
  writeUpdateCall,
} from '../../../../src/node/execution/remote/call-codec.ts';
import { ScriptRegistry } from '../../../../src/node/execution/script-registry.ts';

it('consecutive updates with similar arguments each decode to their own arguments', async () => {
  const scripts = new ScriptRegistry();
  const args = fc.array(fc.uint8Array({ max: 1, maxLength: 2 }), { maxLength: 5 });
  const call = fc
    .tuple(fc.constantFrom('exec', 'eval', ''), args)
    .map(([operation, args]) => ({ operation, args }));
  await fc.assert(
    fc.property(fc.array(call), (calls) => {
      const decoded = calls.map((each) => {
        const writer = new ByteWriter();
        writeUpdateCall(writer, each, scripts, false);
        return readUpdateCall(new ByteReader(writer.view()), scripts);
      });
      assert.deepEqual(decoded, calls);
    }),
  );
});

it('a reply keeps numbers around the limits of 32 bits', () => {
  for (const reply of [[0], [-0], [-1], [0.5], [2 ** 32 - 1], [2 ** 32], [1n], [1, 2], [null], [], 1]) {
    const writer = new ByteWriter();
    writeReply(writer, reply);
    assert.deepEqual(readReply(new ByteReader(writer.view())), reply);
  }
});
