/** Users' text neither ends a line nor controls a terminal, and stays readable in any script. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { ByteReader, ByteWriter, bytesOf, utf8ByteString, utf8Bytes } from '../../../src/base/bytes.ts';
import { escapeControls } from '../../../src/base/control-characters.ts';
import { CodedError } from '../../../src/base/errors.ts';
import { keyLabel } from '../../../src/base/key-label.ts';
import { quotedKey } from '../../../src/base/quoted-key.ts';
import { commandsJson } from '../../../src/commands/changes/record-json.ts';
import { escapeOutput } from '../../../src/main/cli/escaped-output.ts';
import { alignedLines, CLEAR_SCREEN, columnsOf } from '../../../src/main/cli/output.ts';
import { formatPrefix } from '../../../src/main/cli/policy-view.ts';
import { ProgressLine } from '../../../src/main/cli/progress-line.ts';
import { foreignCollectionError } from '../../../src/node/api/foreign-collection.ts';
import { prefixOf } from '../../../src/node/execution/versions/sibling-monitor.ts';
import { rowKeyOf } from '../../../src/rows/key.ts';
import { readError, writeError } from '../../../src/wire/messages.ts';
import { DURE, run } from '../../support/process.ts';

const range = (from: number, to: number): number[] =>
  Array.from({ length: to - from + 1 }, (_, at) => from + at);
const controls = [
  ...range(0, 0x1f),
  ...range(0x7f, 0x9f),
  ...[0x61c, 0x200e, 0x200f],
  ...range(0x2028, 0x202e),
  ...range(0x2066, 0x2069),
].map((code) => String.fromCharCode(code));

function printed(chunk: string | Uint8Array, isTTY: boolean, environment: NodeJS.ProcessEnv = {}): unknown {
  const out = { isTTY, write: (written: unknown): unknown => written };
  escapeOutput(out, environment);
  return out.write(chunk);
}

function progressOf(text: string, isTTY: boolean, columns = 80): string {
  let written = '';
  new ProgressLine({ isTTY, columns, write: (line) => (written += line) }).show(text);
  return written;
}

const views: Readonly<Record<string, (text: string) => string>> = {
  escapeControls,
  quotedKey: (text) => quotedKey(utf8ByteString(text)),
  keyLabel: (text) => keyLabel(text),
  "a policy's prefix": (prefix) => formatPrefix({ prefix }),
  'a prefix in the status': (text) => prefixOf(rowKeyOf(utf8ByteString(text))),
  'a table': (text) => alignedLines([[text, 'end']])[0]!,
  'a progress line': (text) => progressOf(text, false).slice(0, -1),
  'JSON on standard output': (text) => String(printed(JSON.stringify({ text }), true)),
  'a record of the feed': (text) =>
    commandsJson([{ database: 0, name: 'SET', args: [utf8Bytes('두레'), utf8Bytes(text)] }]),
  "another node's error": (text) => {
    const writer = new ByteWriter();
    writeError(writer, new CodedError('invalid', 'fail', text));
    return readError(new ByteReader(writer.view())).message;
  },
};

describe("users' text", () => {
  for (const [name, view] of Object.entries(views))
    it(`is readable and has no control character in ${name}`, () => {
      for (const control of controls) {
        const shown = view(`두레${control}x`);
        assert.ok(
          shown.includes('두레') && !controls.some((each) => shown.includes(each)),
          JSON.stringify(shown),
        );
      }
    });

  it('keeps its value in JSON', () => {
    const text = `두레\\${controls.join('')}`;
    assert.deepEqual(JSON.parse(String(printed(JSON.stringify({ text }, undefined, 2), false))), { text });
    const separators = '\x85\u2028\u202e';
    assert.equal(JSON.parse(views['a record of the feed']!(separators))[0].args[1], separators);
  });

  it('is quoted in any script, with other bytes escaped, and is never cut within a character', () => {
    assert.equal(
      quotedKey(`${utf8ByteString('장바구니 "नमस्ते"')}\xff\xec\x9e`),
      String.raw`"장바구니 \"नमस्ते\"\xff\xec\x9e"`,
    );
    assert.equal(quotedKey(utf8ByteString(`a${'가'.repeat(33)}`)), `"a${'가'.repeat(33)}"`);
    assert.equal(quotedKey(utf8ByteString('가'.repeat(34))), `"${'가'.repeat(33)}"…`);
  });

  it('stays escaped in the refusal that nodes of release 0.6.0 recognize by its text', () =>
    assert.match(foreignCollectionError(utf8ByteString('가')).message, /^"\\xea\\xb0\\x80" is a large/));

  it('takes the columns that a terminal gives it', () => {
    assert.deepEqual(
      ['두레', '두레'.normalize('NFD'), '漢字', 'e\u0301', '👍', '█…'].map(columnsOf),
      [4, 4, 4, 1, 2, 2],
    );
    assert.deepEqual(
      alignedLines([
        ['두레', '1'],
        ['abc', '2'],
      ]),
      ['두레  1', 'abc   2'],
    );
    assert.equal(progressOf('가나다라', true, 6), '\r가나');
  });
});

describe('the output of a command', () => {
  it('keeps its own colours and cursor moves, but only for a terminal', () => {
    const [colored, redrawn] = ['\x1b[32mwell\x1b[0m \x1b[38;5;33mn1\x1b[0m\n', '\r  \r'];
    for (const own of [colored, redrawn, CLEAR_SCREEN + colored]) {
      assert.equal(printed(own, true), own);
      assert.notEqual(printed(own, false), own);
    }
    assert.equal(printed(colored, false, { FORCE_COLOR: '1' }), colored);
    assert.equal(
      printed('key \r\x1b[2J\x1b[8m\x1b]0;', true),
      String.raw`key \u000d\u001b[2J\u001b[8m\u001b]0;`,
    );
  });

  it('keeps the bytes of a file', () => {
    const bytes = bytesOf('REDIS\x00\x1b');
    assert.equal(printed(bytes, false), bytes);
  });

  it('is escaped on both streams', async () => {
    const [result, error] = await Promise.all(
      ['list', 'verify'].map((name) => run([...DURE, 'backup', name, '/두레\x1b\u2028'])),
    );
    for (const text of [result!.stdout, error!.stderr])
      assert.ok(text.includes(String.raw`/두레\u001b\u2028`), text);
  });
});
