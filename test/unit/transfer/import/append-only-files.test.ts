/** The manifest and the commands of append-only files. */

import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { describe, it } from 'node:test';
import { byteString, bytesOf } from '../../../../src/base/bytes.ts';
import { CommandParser } from '../../../../src/transfer/import/append-only/command-parser.ts';
import { findManifest } from '../../../../src/transfer/import/append-only/manifest.ts';

describe('append-only files', () => {
  const encoded = (line: string): string => {
    const words = line.split(' ');
    return `*${words.length}\r\n${words.map((word) => `$${word.length}\r\n${word}\r\n`).join('')}`;
  };

  it('yield only complete commands and transactions, wherever they are split', () => {
    const first = `#TS:1\r\n${encoded('SET a #\r\n*')}`;
    const log = first + ['MULTI', 'SELECT 3', 'SET b ', 'EXEC'].map(encoded).join('');
    const parser = new CommandParser();
    const seen = [...log].flatMap((byte, at) =>
      parser
        .push(bytesOf(byte))
        .map(({ database, args }) => [at + 1, database, args.map((arg) => byteString(arg))]),
    );
    assert.deepEqual(seen, [
      [first.length, 0, ['SET', 'a', '#\r\n*']],
      [log.length, 3, ['SET', 'b', '']],
    ]);
    assert.equal(parser.incompleteBytes, 0);
    for (const damage of ['\0', 'SET a b\r\n', '*0\r\n', '*1\r\n$1\r\nab\r\n', '*1\r\n$9999999999\r\n'])
      assert.throws(() => new CommandParser().push(bytesOf(first + damage)), damage);
  });

  it('are listed by a manifest, with the base first and without history', (context) => {
    const directory = mkdtempSync(join(tmpdir(), 'dure-manifest-'));
    context.after(() => rmSync(directory, { recursive: true }));
    for (const name of ['é 1', 'i1', 'i2']) writeFileSync(join(directory, name), '');
    const filesOf = (...lines: string[]): string[] => {
      writeFileSync(join(directory, 'a.manifest'), `${lines.join('\n')}\n`);
      return findManifest(directory)!.files.map((file) => basename(file));
    };
    const [first, second] = ['file i1 seq 1 type i', 'type i seq 2 file i2 startoffset 9'];
    const base = 'file "\\xc3\\xa9 1" seq 2 type b';
    assert.deepEqual(filesOf('# note', 'file old seq 1 type h', first, base, second), ['é 1', 'i1', 'i2']);
    assert.throws(() => filesOf(second, first), /line 2 .* is invalid/);
    assert.throws(() => filesOf('file ../i1 seq 1 type i'), /line 1 .* is invalid/);
    assert.throws(() => filesOf(base, 'file i3 seq 3 type i'), /i3 is missing/);
  });
});
