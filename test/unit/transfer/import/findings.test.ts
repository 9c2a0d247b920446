/** The report of an import: each finding is one line, in which a key is readable. */

import assert from 'node:assert/strict';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { it } from 'node:test';
import { utf8ByteString } from '../../../../src/base/bytes.ts';
import { droppedOfSource, Findings } from '../../../../src/transfer/import/findings.ts';

it('a report has keys as text unless they are binary, no control characters, and dropped state once', (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'dure-findings-'));
  t.after(() => rmSync(directory, { recursive: true }));
  const findings = new Findings(join(directory, 'report.jsonl'));
  const detail = 'a\u2028b\x1b';
  for (const key of [utf8ByteString('주문:1'), utf8ByteString('a\n\x7f\x85\u2029'), '\xff'])
    findings.add({ reason: 'exists', database: 0, key, detail });
  for (const _ of [1, 2]) findings.drop(droppedOfSource('an index'));
  const escaped = String.raw`a\u2028b\u001b`;
  assert.deepEqual(readFileSync(findings.close()!, 'utf8').split('\n'), [
    `{"reason":"exists","database":0,"key":"주문:1","detail":"${escaped}"}`,
    String.raw`{"reason":"exists","database":0,"key":"a\n\u007f\u0085\u2029","detail":"${escaped}"}`,
    `{"reason":"exists","database":0,"keyBase64":"/w==","detail":"${escaped}"}`,
    '{"reason":"dropped","detail":"an index"}',
    '',
  ]);
  assert.ok(findings.shown.leftOut.every((line) => line.endsWith(`: ${escaped}`)));
  assert.deepEqual(findings.shown.dropped, ['an index']);
});
