/** A power loss is detected on a system that has no boot id. */

import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { it } from 'node:test';
import { BootMarker, bootTime } from '../../../src/adapters/storage/boot-marker.ts';

it('the boot time distinguishes a reboot from a killed process', (test) => {
  const directory = mkdtempSync(join(tmpdir(), 'dure-mark-'));
  test.after(() => rmSync(directory, { recursive: true }));
  const boot = bootTime();
  const lossAfter = (seconds: number) => new BootMarker(directory, String(Number(boot) + seconds)).loss;
  const mark = new BootMarker(directory, boot);
  mark.set(true);
  assert.deepEqual([lossAfter(-1), lossAfter(0), lossAfter(1)], [undefined, undefined, undefined]);
  assert.match(lossAfter(30) ?? '', /the machine went down/);
  mark.set(false);
  assert.equal(lossAfter(30), undefined);
});
