/** Measures an engine's disk usage while its rows are overwritten repeatedly. */

import assert from 'node:assert/strict';
import type { ByteString } from '../../../src/base/bytes.ts';
import { SPACE_POLICY_DEFAULT, type SpacePolicy } from '../../../src/engine/compaction-policy.ts';
import { EngineWorld } from './engine-world.ts';

const logBytes = 32 * 1024;

export function keyOf(n: number): ByteString {
  return String.fromCharCode(n % 3, n % 7, n & 0xff, (n >> 8) & 0xff);
}

/** Returns the peak disk use, its bounds by amplification and by the allowance, and the bytes that the engine wrote. */
export function measureDiskUsage(
  seed: number,
  valueBytes: number,
  options: { space?: SpacePolicy; dataBytes?: number; diskBytes?: number } = {},
): { peak: number; allowed: number; allowedIfSmall: number; written: number } {
  const {
    space = SPACE_POLICY_DEFAULT,
    dataBytes = 1_000_000,
    diskBytes = Number.POSITIVE_INFINITY,
  } = options;
  const keys = Math.floor(dataBytes / valueBytes);
  const world = new EngineWorld(seed, { logBytes, space });
  const { prng, volume } = world;
  volume.bytesMax = diskBytes;
  const noise = Uint8Array.from({ length: 20_000 }, () => prng.u32());
  const live = keys * (valueBytes + keyOf(0).length + 10);
  world.open();
  let peak = 0;
  for (let written = 0; written < 5_000_000 / valueBytes; written += 20) {
    const batch = Array.from({ length: 20 }, (_, i) => {
      const at = prng.below(noise.length - valueBytes);
      const n = written < keys ? (written + i) % keys : prng.below(keys);
      return { key: `${keyOf(n)}${String(n).padStart(10)}`, value: noise.subarray(at, at + valueBytes) };
    });
    assert.equal(world.write(batch), undefined);
    if (written < keys || written % 400 !== 0) continue;
    let bytes = 0;
    for (const content of volume.files().values()) bytes += content.length;
    peak = Math.max(peak, bytes);
  }
  const written = world.engine.stats().files!.bytesWritten;
  const allowedIfSmall = live + (space.allowanceWalFiles + 4) * logBytes;
  return { peak, allowed: space.amplification * live + 4 * logBytes, allowedIfSmall, written };
}
