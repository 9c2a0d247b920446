/** The destinations of `dure export`: a file appears whole or not at all, and replaces another only on request. */

import assert from 'node:assert/strict';
import { mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Writable } from 'node:stream';
import { afterEach, beforeEach, describe, it } from 'node:test';
import { FileOutput, StreamOutput } from '../../../src/transfer/export/output.ts';
import { SpooledOutput } from '../../../src/transfer/export/spooled-output.ts';

describe('the output of an export', () => {
  let directory: string;
  let path: string;
  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'dure-export-'));
    path = join(directory, 'dump.rdb');
  });
  afterEach(() => rmSync(directory, { recursive: true, force: true }));

  async function written(text: string, mayReplace: boolean): Promise<FileOutput> {
    const output = new FileOutput(path, mayReplace);
    await output.begin();
    await output.write(Buffer.from(text));
    return output;
  }

  it('is private, appears at the commit, and holds only the last attempt', async () => {
    const output = await written('first attempt', false);
    await output.begin();
    for (const text of ['sec', 'ond']) await output.write(Buffer.from(text));
    assert.ok(!readdirSync(directory).includes('dump.rdb'));
    await output.commit();
    assert.deepEqual(readdirSync(directory), ['dump.rdb']);
    assert.equal(readFileSync(path, 'utf8'), 'second');
    assert.equal(statSync(path).mode & 0o777, 0o600);
  });

  it('keeps a file that exists or appears meanwhile, unless it may replace it', async () => {
    const output = await written('new', false);
    writeFileSync(path, 'old');
    await assert.rejects(output.commit(), /exists.*--force/);
    output.discard();
    assert.throws(() => new FileOutput(path, false), /exists.*--force/);
    (await written('abandoned', true)).discard();
    assert.deepEqual([readdirSync(directory), readFileSync(path, 'utf8')], [['dump.rdb'], 'old']);
    await (await written('new', true)).commit();
    assert.equal(readFileSync(path, 'utf8'), 'new');
  });

  it('names a path that cannot be written', async () => {
    assert.throws(() => new FileOutput(directory, true), /not a regular file/);
    await assert.rejects(
      new FileOutput(join(directory, 'no', 'f'), false).begin(),
      /cannot write .*no\/f: ENOENT/,
    );
  });

  it('fails if a stream breaks or would have to be rewound', async () => {
    const output = new StreamOutput(new Writable({ write: (_, __, done) => done(new Error('EPIPE')) }));
    await output.begin();
    await assert.rejects(output.write(Buffer.from('x')), /EPIPE; the output is incomplete/);
    await assert.rejects(output.begin(), /cannot be rewound/);
  });
});

describe('an export to a stream', () => {
  function spooled(room: () => number) {
    const chunks: Buffer[] = [];
    const warnings: string[] = [];
    const stream = new Writable({ write: (chunk, _, done) => done(void chunks.push(chunk)) });
    const output = new SpooledOutput(new StreamOutput(stream), (message) => warnings.push(message), room);
    return { output, warnings, written: () => Buffer.concat(chunks).toString() };
  }

  it('can start again, because it is held back until it is complete', async () => {
    const { output, warnings, written } = spooled(() => 1e9);
    const large = '0123456'.repeat(400_000);
    await output.begin();
    await output.write(Buffer.from('lost'));
    await output.begin();
    for (const text of ['first', large]) await output.write(Buffer.from(text));
    await output.commit();
    assert.ok(written() === `first${large}`);
    assert.deepEqual(warnings, []);
  });

  it('is passed on, with a warning, if the temporary directory is too small or unusable', async () => {
    for (const room of [() => 5, (): number => assert.fail('EROFS')]) {
      const { output, warnings, written } = spooled(room);
      await output.begin();
      for (const text of ['abc', 'def', 'g']) await output.write(Buffer.from(text));
      assert.equal(written(), 'abcdefg');
      assert.equal(warnings.length, 1);
      await assert.rejects(output.begin(), /cannot be rewound/);
    }
  });
});
