/** JSON documents in DUMP, RESTORE, the loader and the commands on keys of any type. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { byteString, bytesOf } from '../../../src/base/bytes.ts';
import { encodeStep, OUTCOME_CONFLICT, STEP_LAST, type Step } from '../../../src/commands/load/step.ts';
import { DOCUMENT_BYTES_MAX } from '../../../src/json/splices.ts';
import { policyFor } from '../../../src/policy/policy.ts';
import { fileFooter, fileHeader } from '../../../src/rdb/file-writer.ts';
import { LOAD_MARK_FIRST } from '../../../src/rows/load-mark.ts';
import { KIND_HASH, KIND_JSON } from '../../../src/rows/names.ts';
import { documentValue, rdbRecord } from '../../support/document-values.ts';
import { dumpOfValue, type Plain, PumpedLoad, piecesOf } from '../../support/pumped-loader.ts';
import { parseRdb } from '../../support/rdb-pieces.ts';

const text = '{"z":2.0,"a":[9007199254740993,{},[]],"s":"\xc3\xa9\\n"}';
const padded = (json: string): string => json + ' '.repeat(1000);
const stringOf = (bytes: number): string => `"${'x'.repeat(bytes - 2)}"`;

describe('DUMP and RESTORE of a document', () => {
  it('writes the module type ReJSON-RL in encoding version 3', () => {
    const world = new PumpedLoad();
    world.ask('JSON.SET', 'doc', '$', '[1]');
    const dump = Buffer.from(world.ask('DUMP', 'doc') as string, 'latin1');
    assert.equal(dump.subarray(0, -8).toString('hex'), '078145e25238df912c0305035b315d000900');
  });

  it('stores the canonical text, in place of any type and with its expiry', () => {
    const world = new PumpedLoad();
    const loose = '{ "z": 1, "a": [9007199254740993, {}, []], "s": "\\u00e9\\n", "z": 2e0 }';
    const values = [
      documentValue(loose),
      documentValue(padded(loose)),
      documentValue(loose, 2, '\x02\x00'),
      documentValue(loose, 2, '\x02\x01\x05\x01i\x05\x01j'),
    ];
    for (const value of values) {
      world.ask('DEL', 'doc');
      world.ask('HSET', 'doc', 'f', 'v');
      assert.match(String(world.ask('RESTORE', 'doc', 0, dumpOfValue(value))), /^BUSYKEY/);
      assert.equal(world.ask('RESTORE', 'doc', 4e12, dumpOfValue(value), 'REPLACE', 'ABSTTL'), 'OK');
      assert.deepEqual([world.ask('JSON.GET', 'doc'), world.ask('PEXPIRETIME', 'doc')], [text, 4e12]);
    }
  });

  it('refuses what is no valid document, and keeps the key', () => {
    const world = new PumpedLoad();
    world.ask('JSON.SET', 'doc', '$', text);
    const cases: readonly (readonly [Uint8Array, RegExp])[] = [
      [documentValue('{"a":}'), /^ERR Bad data format: expected value at line 1 column 6$/],
      [documentValue(padded('{"a":}')), /^ERR Bad data format: expected value at line 1 column 6$/],
      [documentValue(''), /^ERR Bad data format: expected value/],
      [documentValue('"\xff"'), /^ERR Bad data format: invalid UTF-8/],
      [documentValue('['.repeat(129) + ']'.repeat(129)), /more than 128 levels/],
      [documentValue('1', 4), /binary encoding.*JSON\.GET/],
      [documentValue('1', 3, '\x05\x012'), /^ERR Bad data format$/],
      [documentValue('1').subarray(0, -1), /^ERR Bad data format$/],
      [documentValue('1').with(2, 0x46), /^ERR Bad data format$/],
      [documentValue(stringOf(DOCUMENT_BYTES_MAX + 1)), /the limit is 8388608/],
    ];
    for (const [value, error] of cases)
      assert.match(String(world.ask('RESTORE', 'doc', 0, dumpOfValue(value), 'REPLACE')), error);
    assert.equal(world.ask('JSON.GET', 'doc'), text);
  });

  it('moves a document of the largest size', async () => {
    const world = new PumpedLoad({ nodes: 1, replicas: 1 });
    await world.load(piecesOf('a', documentValue(stringOf(DOCUMENT_BYTES_MAX))));
    assert.deepEqual(world.skipped, []);
    assert.equal(world.ask('RESTORE', 'b', 0, bytesOf(world.ask('DUMP', 'a') as string)), 'OK');
    assert.equal(world.ask('RENAME', 'b', 'c'), 'OK');
    assert.equal(world.ask('JSON.STRLEN', 'c'), DOCUMENT_BYTES_MAX - 2);
  });
});

describe('documents in an RDB file', () => {
  it('are pieces in a text encoding and are named in any other, wherever the chunks end', () => {
    const values = { text: documentValue(text), binary: documentValue('x', 4), old: documentValue('x', 0) };
    const records = Object.entries(values).map(([key, value]) => rdbRecord(key, value));
    const file = Buffer.concat([fileHeader(11), ...records, rdbRecord('last', values.text), fileFooter()]);
    for (const chunkBytes of [1, 7, file.length]) {
      const seen = parseRdb(file, () => chunkBytes).map((item) =>
        item.type === 'key' ? byteString(item.payload) : item.type === 'unsupported' && item.isBinaryDocument,
      );
      assert.deepEqual(seen, [byteString(values.text), true, true, byteString(values.text)]);
    }
  });
});

describe('loading documents', () => {
  it('finds an equal document equal, and names each one that it leaves out', async () => {
    const world = new PumpedLoad();
    world.ask('JSON.SET', 'equal', '$', text);
    world.ask('JSON.SET', 'other', '$', '1');
    const keys = {
      new: text,
      equal: padded(text),
      other: text,
      broken: '{',
      grows: `[${'1e15,'.repeat(DOCUMENT_BYTES_MAX / 18)}0]`,
    };
    await world.load(Object.entries(keys).flatMap(([key, json]) => piecesOf(key, documentValue(json))));
    assert.deepEqual(world.skipped.map(({ key, reason }) => `${key} ${reason}`).sort(), [
      'broken invalid',
      'grows too-large',
      'other exists',
    ]);
    assert.deepEqual([world.ask('JSON.GET', 'new'), world.ask('JSON.GET', 'other')], [text, '1']);
  });

  it('names a document whose policy promises siblings', async () => {
    const world = new PumpedLoad({ policy: { ...policyFor('PA/EC', 3), conflicts: 'siblings' } });
    await world.load(piecesOf('doc', documentValue(text)));
    assert.match(world.skipped[0]!.detail, /promises siblings/);
    assert.match(
      String(world.ask('RESTORE', 'doc', 0, dumpOfValue(documentValue(text)))),
      /promises siblings/,
    );
  });

  it('takes no step that would store anything but one canonical text', () => {
    const world = new PumpedLoad();
    const element = (json: string, name = '', expireAt = 0) => ({ name, value: bytesOf(json), expireAt });
    const load = (changes: Partial<Step>): Plain => {
      const header = { database: 0, expireAt: 0, token: 0, index: 0, earlierCount: 0, earlierUntil: 0 };
      const step = { ...header, flags: STEP_LAST, kind: KIND_JSON, elements: [element('1')], ...changes };
      return world.ask('DURE.LOAD', 'STEPS', Math.floor(world.wall) + 5000, 'doc', encodeStep(step));
    };
    const lists = [[element('{')], [element(' 1')], [element('1', 'f')], [element('1', '', 4e12)]];
    for (const changes of [
      ...[...lists, [element('1'), element('2')]].map((elements) => ({ elements })),
      { flags: 0 },
      { index: 1 },
    ])
      assert.match(String(load(changes)), /malformed/);
    assert.equal(world.ask('EXISTS', 'doc'), 0);

    // This expiry marks a collection that awaits its second step.
    load({ expireAt: LOAD_MARK_FIRST + 1 });
    const [, outcomes] = load({ kind: KIND_HASH, index: 1, elements: [element('{')] }) as Plain[];
    assert.deepEqual([outcomes, world.ask('JSON.GET', 'doc')], [[OUTCOME_CONFLICT], '1']);
  });
});

describe('commands on keys of any type', () => {
  for (const policy of ['PC/EC', 'PA/EL'] as const) {
    it(`handle a document under ${policy}`, () => {
      const world = new PumpedLoad({ policy: policyFor(policy, 3) });
      world.ask('JSON.SET', 'a', '$', text);
      world.ask('PEXPIREAT', 'a', 4e12);
      world.ask('HSET', 'b', 'f', 'v');
      assert.deepEqual([world.ask('COPY', 'a', 'b'), world.ask('COPY', 'a', 'b', 'REPLACE')], [0, 1]);
      assert.deepEqual([world.ask('RENAME', 'b', 'c'), world.ask('MOVE', 'a', 1)], ['OK', 1]);
      assert.deepEqual([world.ask('JSON.GET', 'c'), world.ask('PEXPIRETIME', 'c')], [text, 4e12]);
      assert.deepEqual((world.ask('SCAN', 0, 'TYPE', 'ReJSON-RL', 'COUNT', 1000) as Plain[])[1], ['c']);
      assert.equal(world.ask('OBJECT', 'ENCODING', 'c'), 'raw');
      assert.match(
        String(world.ask('DEBUG', 'OBJECT', 'c')),
        RegExp(`serializedlength:${text.length + 12} `),
      );
      assert.match(String(world.ask('SORT', 'c')), /^WRONGTYPE/);
      const small = world.ask('MEMORY', 'USAGE', 'c') as number;
      world.ask('JSON.SET', 'c', '$.more', stringOf(5000));
      const growth = (world.ask('MEMORY', 'USAGE', 'c') as number) - small;
      assert.ok(growth >= 5000 && growth < 5100, `${growth} bytes`);
      world.ask('SELECT', 1);
      assert.equal(world.ask('JSON.GET', 'a'), text);
    });
  }
});
