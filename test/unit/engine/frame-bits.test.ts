/** A frame with any flipped bit is rejected, without an exception. */

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { FRAME_KIND, frameOf, parseFrame } from '../../../src/engine/frame.ts';

it('a frame with one flipped bit is rejected, even if it is the highest bit of its length', () => {
  const frame = frameOf(Uint8Array.of(1, 2, 3, 4), { salt: 7, at: 0, kind: FRAME_KIND.commit, number: 1 });
  assert.deepEqual(parseFrame(frame, 0, frame.length, 7, 0)?.payload, Uint8Array.of(1, 2, 3, 4));
  for (let bit = 0; bit < 8 * frame.length; bit++) {
    const damaged = frame.slice();
    damaged[bit >> 3]! ^= 1 << (bit & 7);
    assert.equal(parseFrame(damaged, 0, damaged.length, 7, 0), undefined, `bit ${bit}`);
  }
});
