/** Metadata records that are large enough for the value log, where the engine itself detects their damage. */

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { CodedError } from '../../../src/base/errors.ts';
import { readExpected } from '../../../src/node/repair/recovery/expected-records.ts';
import type { Storage } from '../../../src/ports/storage.ts';
import { FlushMarks } from '../../../src/replica/flush-marks.ts';
import { PartitionReadiness } from '../../../src/replica/partition-readiness.ts';

const failing = (code: 'corrupt' | 'storage-failed'): Storage =>
  ({
    get: () => {
      throw new CodedError(code, 'none', 'a value in file 3 is damaged, at byte 16');
    },
  }) as unknown as Storage;

it('metadata that the engine reports as corrupt loads as lost, but a storage failure is thrown', () => {
  const damaged = failing('corrupt');
  assert.equal(new FlushMarks().load(damaged).length, 2);
  assert.equal(new PartitionReadiness(1024).load(damaged), false);
  assert.equal(readExpected(damaged), undefined);
  assert.throws(() => new FlushMarks().load(failing('storage-failed')), { code: 'storage-failed' });
});
