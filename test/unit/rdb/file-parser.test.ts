/** The RDB file parser, on files that real servers saved (`test/support/saved-file.ts`) and on crafted ones. */

import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import { describe, it } from 'node:test';
import { brotliDecompressSync, gzipSync, zstdCompressSync } from 'node:zlib';
import { byteString, bytesOf } from '../../../src/base/bytes.ts';
import { Prng } from '../../../src/base/prng.ts';
import { Crc64 } from '../../../src/rdb/crc64.ts';
import { RdbParser } from '../../../src/rdb/file-parser.ts';
import { DROPPED, type RdbItem } from '../../../src/rdb/items.ts';
import { ListpackWriter } from '../../../src/rdb/listpack.ts';
import { RdbError, RdbReader, RdbWriter } from '../../../src/rdb/rdb.ts';
import { piecesOfDump } from '../../../src/rdb/split-value.ts';
import { ValueDecoder } from '../../../src/rdb/values.ts';
import { readRdb } from '../../../src/transfer/rdb-input.ts';
import { assertMatchesDumps, parseRdb, piecesByKey, splitValue } from '../../support/rdb-pieces.ts';
import { seed } from '../../support/seed.ts';

const directory = new URL('../../fixtures/rdb/', import.meta.url);
const files = new Map(
  readdirSync(directory).map((name) => [
    name.replace('.rdb.br', ''),
    brotliDecompressSync(readFileSync(new URL(name, directory))),
  ]),
);
const redis72 = files.get('7.2.11')!;

/** A number is one byte, a string is an RDB string, and bytes are taken as they are. */
type Part = number | string | Uint8Array;

function joined(...parts: readonly Part[]): Uint8Array {
  const writer = new RdbWriter(64);
  for (const part of parts) {
    if (typeof part === 'number') writer.u8(part);
    else if (typeof part === 'string') writer.text(part);
    else writer.raw(part);
  }
  return writer.take();
}

const header = bytesOf('REDIS0012');
const footer = joined(0xff, new Uint8Array(8));
const fileOf = (...parts: readonly Part[]): Uint8Array => joined(header, ...parts, footer);
const time = (ms: number): Uint8Array => new Uint8Array(BigInt64Array.of(BigInt(ms)).buffer);

function length(value: number | bigint): Uint8Array {
  const writer = new RdbWriter(9);
  writer.length(value);
  return writer.take();
}

function dumpOf(version: number, ...parts: readonly Part[]): Uint8Array {
  const writer = new RdbWriter(64);
  writer.raw(joined(...parts));
  return writer.finish(version);
}

function lineOf(item: RdbItem): string {
  if (item.type === 'key') return `${item.database} ${item.key} ${item.expireAt}`;
  if (item.type === 'unsupported') return `${item.key}: ${item.reason}, ${item.detail}`;
  return item.type === 'aux' ? `${item.name}=${byteString(item.value)}` : byteString(item.source);
}

const linesOf = (file: Uint8Array): string[] => parseRdb(file, () => 1).map(lineOf);

describe('CRC-64', () => {
  it('has the check value of CRC-64/Jones, however the input is divided', () => {
    const input = bytesOf('123456789');
    for (let at = 0; at <= input.length; at++) {
      const sum = new Crc64();
      sum.update(input.subarray(0, at));
      sum.digest();
      sum.update(input.subarray(at));
      assert.equal(Buffer.from(sum.digest()).readBigUInt64LE(), 0xe9c6_d914_c4b8_d9can);
    }
  });
});

describe('RdbParser', () => {
  for (const [version, file] of files) {
    it(`reads every key that ${version} saved, in pieces and in any chunks`, () => {
      const prng = new Prng(seed);
      const items = parseRdb(file, undefined, { pieceBytes: 40 });
      assert.deepEqual(
        parseRdb(file, () => prng.between(1, 12), { pieceBytes: 40 }),
        items,
      );
      const counts = assertMatchesDumps(items, 40);
      assert.ok(counts.size >= 14);
      for (const key of ['long-list', 'long-set', 'long-hash', 'many-scores', 'stream'])
        assert.ok(counts.get(key)!.length > 1, key);
      const lines = items.map(lineOf);
      // The files of 8.8 and 9.1 are from cluster nodes.
      const database = Number.parseInt(version, 10) < 8 ? 3 : 0;
      assert.ok(lines.includes(`${database} list 7258118400123`) && lines.includes(`${database} set 0`));
      assert.equal(
        lines.some((line) => line.startsWith('#!lua name=library\n')),
        !version.startsWith('6.'),
      );
    });
  }

  it('names the values that Dure lacks', () => {
    const items = parseRdb(files.get('8.8.0')!).filter(({ type }) => type === 'unsupported');
    assert.deepEqual(items.map(lineOf).sort(), [
      'array: unsupported, an array of Redis 8.8',
      'vectors: unsupported, a value of the module type vectorset',
    ]);
  });

  it('reads expiries, and applies each to one key', () => {
    const seconds = Uint8Array.of(0x00, 0x94, 0x35, 0x77);
    const file = fileOf(
      ...[253, seconds, 248, length(70_000), 0, 'seconds', 'v', 0, 'none', 'v'],
      ...[254, length(300), 252, time(0), 0, 'epoch', 'v', 252, time(-1), 0, 'never', 'v'],
      ...[252, time(5), 28, 'array', 0, 0, 0, 0xc1, 0x39, 0x30, 'v'],
    );
    assert.deepEqual(linesOf(file), [
      '0 seconds 2000000000000',
      '0 none 0',
      '300 epoch 1',
      '300 never 0',
      'array: unsupported, an array of Redis 8.8',
      '300 12345 0',
    ]);
  });

  it('skips the opcodes of Redis Enterprise', () => {
    assert.deepEqual(linesOf(fileOf(121, length(16_000), 107, length(70_000), 0, 'key', 'v')), ['0 key 0']);
  });

  it('reads a zipmap, with long values and unused bytes', () => {
    const long = new Uint8Array(300).fill(0x78);
    const zipmap = joined(2, 'a', 1, 2, bytesOf('bxx'), 'long', 0xfe, 44, 1, 0, 0, 0, long, 0xff);
    const [piece] = parseRdb(fileOf(9, 'key', length(zipmap.length), zipmap));
    assert.ok(piece?.type === 'key');
    const { elements } = new ValueDecoder().decode(piece.version, new RdbReader(piece.payload, 0));
    assert.deepEqual(
      Array.from(elements, ({ name, value }) => `${name}=${byteString(value)}`),
      ['a=b', `long=${byteString(long)}`],
    );
  });

  it('takes the length of a stream from its entries', () => {
    const decoder = new ValueDecoder();
    const { streamItems } = decoder.decode(9, new RdbReader(joined(15, 0, 2, 5, 0, 0), 0));
    assert.deepEqual(
      Array.from(streamItems!, (item) => item.type === 'metadata' && item.metadata.entriesAdded),
      [0],
    );
  });

  it('skips and reports module data outside values', () => {
    const fields = joined(
      1,
      length(2n ** 63n),
      2,
      7,
      3,
      new Uint8Array(4),
      4,
      new Uint8Array(8),
      5,
      'text',
      0,
    );
    const id = length(Buffer.from('ft/index0AAA', 'base64').readBigUInt64BE());
    const className = Buffer.from('KMT1', 'base64').reverse();
    const file = fileOf(247, id, 2, 1, fields, 252, time(5), 243, 1, 1, className, fields, 0, 'key', 'v');
    assert.deepEqual(linesOf(file), ['dure-module-data=ft_index0', 'dure-module-data=META-KMT1', '0 key 5']);
    const importing = joined(bytesOf('VALKEY080'), 243, 'job', 1, 0, 5, footer);
    assert.throws(() => parseRdb(importing), /during a slot migration/);
  });

  it('attaches siblings to the next key, in their order', () => {
    const sibling = (ms: number, value: string): Part[] => [
      250,
      'dure-sibling',
      byteString(time(ms)) + value,
    ];
    const keys = piecesByKey(
      parseRdb(fileOf(...sibling(0, 'b'), ...sibling(9, ''), 0, 'k', 'a', 0, 'l', 'a')),
    );
    assert.deepEqual(keys.get('k')![0]!.siblings, [
      { value: bytesOf('b'), expireAt: 0 },
      { value: bytesOf(''), expireAt: 9 },
    ]);
    assert.equal(keys.get('l')![0]!.siblings, undefined);
    assert.throws(() => parseRdb(fileOf(250, 'dure-sibling', 'short', 0, 'k', 'a')), RdbError);
  });

  it('reports the pieces of a collection before its end, and its declared size reserves nothing', () => {
    const parser = new RdbParser();
    parser.push(joined(header, 2, 'set', length(2 ** 40)));
    const pieces = parser.push(joined(...Array.from({ length: 4500 }, (_, at) => `${at}`)));
    assert.deepEqual(
      pieces.map((piece) => piece.type === 'key' && [...piece.payload.subarray(0, 3), piece.isLast]),
      [0, 1].map(() => [2, ...length(2000), false]),
    );
  });

  it('counts the uncompressed size, and the elements inside nodes', () => {
    // A literal and four back-references: 1,057 bytes.
    const compressed = joined(0xc3, 14, length(1057), 0, 0x61, ...[0, 1, 2, 3].flatMap(() => [0xe0, 255, 0]));
    const counts = (value: Uint8Array): number[] =>
      [...splitValue(12, value, 5000)].map(({ payload }) => payload[1]!);
    assert.deepEqual(counts(joined(1, 12, ...new Array(12).fill(compressed))), [5, 5, 2]);
    const pack = new ListpackWriter('short');
    for (let at = 0; at < 700; at++) pack.integer(1n);
    const node = joined(2, byteString(pack.take()));
    assert.deepEqual(counts(joined(18, 7, ...new Array(7).fill(node))), [3, 3, 1]);
  });

  it('skips a string of more than 64 MiB without buffering it, and goes on', () => {
    const parser = new RdbParser({ pieceBytes: 1, verifyChecksum: false });
    const items = parser.push(joined(header, 1, 'large', 3, 'first', length(2 ** 26 + 1), 0));
    const chunk = new Uint8Array(2 ** 20);
    const before = process.memoryUsage().arrayBuffers;
    for (let at = 0; at < 64; at++) items.push(...parser.push(chunk));
    assert.ok(process.memoryUsage().arrayBuffers - before < 2 ** 24);
    items.push(
      ...parser.push(joined('last', 0, 'packed', 0xc3, 1, length(2 ** 30), 0, 0, 'next', 'v', footer)),
    );
    parser.end();
    assert.deepEqual(items.map(lineOf), [
      '0 large 0',
      'large: too-large, a string or element of more than 64 MiB',
      'packed: too-large, a string or element of more than 64 MiB',
      '0 next 0',
    ]);
    assert.equal(items[0]!.type === 'key' && items[0]!.isLast, false);
  });

  it('keeps consumer groups of more than 64 MiB', () => {
    const parser = new RdbParser({ verifyChecksum: false });
    const consumer = joined(length(2 ** 20), new Uint8Array(2 ** 20), time(1), 0);
    parser.push(joined(header, 15, 'stream', 0, 0, 0, 0, 1, 'group', 0, 0, 0, length(66)));
    const items = Array.from({ length: 66 }, () => parser.push(consumer)).flat();
    assert.deepEqual(items.map(lineOf), ['0 stream 0']);
    assert.ok(items[0]!.type === 'key' && items[0]!.payload.length > 66 * consumer.length);
  });

  it('takes linear time for a long string in small chunks', () => {
    const cpuMs = (bytes: number): number => {
      const file = fileOf(0, 'key', length(bytes), new Uint8Array(bytes));
      const start = process.threadCpuUsage();
      parseRdb(file, () => 512);
      const { user, system } = process.threadCpuUsage(start);
      return (user + system) / 1000;
    };
    // Copying all earlier chunks for each new one would move 64 GiB.
    assert.ok(cpuMs(2 ** 23) < 2000);
  });

  it('stops at the checksum, and returns what follows', () => {
    const parser = new RdbParser();
    parser.push(redis72.subarray(0, -1));
    assert.equal(parser.isComplete, false);
    parser.push(joined(redis72.subarray(-1), bytesOf('*1\r\n')));
    assert.deepEqual(
      [parser.isComplete, byteString(parser.rest), parser.offset],
      [true, '*1\r\n', redis72.length],
    );
  });

  it('detects every truncation and every change, and throws nothing but RdbError', () => {
    const prng = new Prng(seed);
    for (let round = 0; round < 400; round++) {
      const whole = prng.pick([...files.values()]);
      const file = new Uint8Array(whole);
      const at = prng.below(file.length - 8);
      const isTruncated = prng.chance(0.1);
      if (!isTruncated) file[at]! ^= prng.between(1, 255);
      const input = isTruncated ? file.subarray(0, at) : file;
      assert.throws(() => parseRdb(input, () => prng.between(1, 9000)), RdbError, `round ${round}`);
    }
  });

  it('gives the same result for any chunks of a damaged value', () => {
    const prng = new Prng(seed);
    const values = [...files.values()]
      .flatMap((file) => parseRdb(file))
      .flatMap((item) => (item.type === 'key' && item.payload.length < 400 ? [item.payload] : []));
    for (let round = 0; round < 1500; round++) {
      const value = prng.pick(values).slice();
      for (let left = prng.between(1, 3); left > 0; left--)
        value[prng.below(value.length)] = prng.pick([
          prng.below(30),
          prng.below(256),
          0x80,
          0x81,
          0xc3,
          0xff,
        ]);
      const file = fileOf(value[0]!, 'key', value.subarray(1));
      const outcome = (chunkBytes: number): unknown => {
        try {
          return parseRdb(file, () => chunkBytes, { pieceBytes: 20 });
        } catch (error) {
          assert.ok(error instanceof RdbError, error as Error);
          return error.message;
        }
      };
      assert.deepEqual(outcome(prng.between(1, 9)), outcome(1000), `round ${round}`);
    }
  });
});

describe('RDB versions 15 to 17 and 81', () => {
  function listpack(...values: readonly string[]): string {
    const pack = new ListpackWriter('short');
    for (const value of values) pack.text(bytesOf(value));
    return byteString(pack.take());
  }

  function fieldsOf(version: number, payload: Uint8Array): string[] {
    const { elements } = new ValueDecoder().decode(version, new RdbReader(payload, 0));
    return Array.from(elements, ({ name, value }) => `${name}=${byteString(value)}`);
  }

  function contentsOf(items: Iterable<RdbItem>): string[] {
    return Array.from(items, (item) =>
      item.type === 'key'
        ? `${lineOf(item)} ${fieldsOf(item.version, item.payload)} ${item.isLast}`
        : lineOf(item),
    );
  }

  const versioned = (magic: string, ...parts: readonly Part[]): Uint8Array =>
    joined(bytesOf(magic), ...parts, footer);
  const templates = [242, 5, 2, 'a', 'bb', 242, 0, 1, 'other'];
  const inline = [
    joined(29, 0, listpack('a', 'bb'), listpack('9', '1', 'x')),
    joined(29, 1, 2, 'a', 'bb', listpack('9', '1', 'x')),
    joined(31, 0, listpack('a', 'bb'), 0xc0, 1, 'x'),
    joined(31, 1, 2, 'a', 'bb', 0xc0, 1, 'x'),
  ];

  it('converts hashes with templates to plain ones, in pieces', () => {
    for (const value of [joined(30, listpack('5', '1', 'x')), joined(32, 5, 0xc0, 1, 'x'), ...inline]) {
      const file = versioned(
        'REDIS0015',
        ...templates,
        252,
        time(7),
        value[0]!,
        'h',
        value.subarray(1),
        0,
        'k',
        'v',
      );
      assert.deepEqual(contentsOf(parseRdb(file, () => 1)), ['0 h 7 a=1,bb=x true', '0 k 0 =v true']);
      assert.deepEqual(contentsOf(parseRdb(file, () => 99, { pieceBytes: 1 })).slice(0, 2), [
        '0 h 7 a=1 false',
        '0 h 7 bb=x true',
      ]);
    }
  });

  it('reads them from dumps, also behind the mark of BLESS', () => {
    for (const value of [...inline, joined(241, inline[0]!)]) {
      assert.deepEqual(fieldsOf(17, value), ['a=1', 'bb=x']);
      assert.deepEqual(contentsOf(piecesOfDump(0, 'h', 0, dumpOf(17, value))), ['0 h 0 a=1,bb=x true']);
    }
  });

  it('rejects a hash that does not match its template', () => {
    for (const [parts, message] of [
      [[30, 'h', listpack('4', '1', 'x')], /unknown hash template/],
      [[32, 'h', 4, '1', 'x'], /unknown hash template/],
      [[30, 'h', listpack('5', '1')], /does not match/],
      [[30, 'h', listpack('5', '1', 'x', 'y')], /does not match/],
      [[31, 'h', 2, 1, 'a', 'x'], /invalid hash template/],
      [[31, 'h', 0, listpack()], /empty hash template/],
      [[242, 5, 1, 'a'], /duplicate hash template/],
    ] as const)
      assert.throws(() => parseRdb(versioned('REDIS0015', ...templates, ...parts)), message);
    assert.throws(
      () => fieldsOf(15, joined(29, 0, listpack('a', 'bb'), listpack('0', '1'))),
      /does not match/,
    );
  });

  it('keeps the expiry that precedes the mark of BLESS', () => {
    assert.deepEqual(linesOf(versioned('REDIS0017', 252, time(7), 241, 0, 'k', 'v')), ['0 k 7']);
  });

  it('reports the mark of BLESS with its key alone, in a file and in a dump', () => {
    const droppedOf = (items: Iterable<RdbItem>) =>
      Array.from(items, (item) => item.type === 'key' && item.dropped);
    const file = versioned('REDIS0017', 241, 0, 'blessed', 'v', 0, 'next', 'v');
    assert.deepEqual(droppedOf(parseRdb(file)), [[DROPPED.noEviction], undefined]);
    assert.deepEqual(droppedOf(piecesOfDump(0, 'k', 0, dumpOf(17, 241, 0, 'v'))), [[DROPPED.noEviction]]);
  });

  it("gives Valkey's own types their meaning in version 81", () => {
    const file = versioned('VALKEY081', 22, 'h', 1, 'a', 'x', time(-1));
    assert.deepEqual(contentsOf(parseRdb(file)), ['0 h 0 a=x true']);
    assert.throws(() => fieldsOf(81, joined(23, listpack('a', 'x', '0'))), /unknown RDB type/);
  });
});

describe('piecesOfDump', () => {
  const lines = (dump: Uint8Array): string[] => [...piecesOfDump(2, 'key', 7, dump)].map(lineOf);

  it('numbers the pieces', () => {
    const dump = dumpOf(9, 1, length(2001), ...new Array(2001).fill('a'));
    assert.equal(piecesByKey([...piecesOfDump(2, 'key', 7, dump)]).get('key')!.length, 2);
    assert.deepEqual(lines(dump), ['2 key 7', '2 key 7']);
  });

  it('reports a dump that it cannot read, where splitValue throws', () => {
    for (const [dump, detail] of [
      [dumpOf(18, 0, 'v'), 'a dump of the unknown RDB version 18'],
      [dumpOf(17, 34, 'v'), 'a set whose members expire'],
      [dumpOf(81, 23, 'v'), 'a path hash'],
      [dumpOf(9, 0, 'v').with(2, 0), 'a dump with a wrong checksum'],
      [dumpOf(9, 1, 2, 'v'), 'a malformed dump (truncated)'],
      [dumpOf(80, 24, time(1), 0), 'a value of the unknown RDB type 24'],
      [dumpOf(14, 243, 1), 'a key with metadata of a module'],
    ] as const)
      assert.deepEqual(lines(dump), [`key: unsupported, ${detail}`]);
    assert.throws(() => [...splitValue(9, joined(1, 2, 'v'))], RdbError);
    assert.throws(() => [...splitValue(14, joined(28, 0, 0))], RdbError);
  });
});

describe('readRdb', () => {
  async function read(file: Uint8Array, verifyChecksum = true): Promise<number> {
    const chunks = (async function* (): AsyncGenerator<Uint8Array> {
      for (let at = 0; at < file.length; at += 1000) yield file.subarray(at, at + 1000);
    })();
    let count = 0;
    for await (const items of readRdb(chunks, 'my.rdb', { verifyChecksum })) count += items.length;
    return count;
  }

  const flipped = new Uint8Array(redis72).with(-1, redis72.at(-1)! ^ 1);
  const end = redis72.length;
  const commands = bytesOf('*2\r\n$6\r\nSELECT\r\n$1\r\n0\r\n');

  it('accepts zeros after the end, and nothing after them', async () => {
    const padded = joined(redis72, new Uint8Array(3000));
    assert.equal(await read(padded), await read(redis72));
    await assert.rejects(read(joined(padded, 1)), /unexpected data after its end/);
  });

  it('names the file, the offset and the cause', async () => {
    for (const [file, start] of [
      [new Uint8Array(0), 'cannot read my.rdb: it is empty'],
      [bytesOf('hi\n'), 'cannot read my.rdb: it does not start with REDIS or VALKEY'],
      [bytesOf('REDIS00'), 'my.rdb is truncated or damaged: it ends at offset 7,'],
      [redis72.subarray(0, 2500), 'my.rdb is truncated or damaged: it ends at offset 2500,'],
      [flipped, `my.rdb is damaged at or before offset ${end} (checksum mismatch)`],
      [fileOf(0, 'k', 'v', 99), 'my.rdb is damaged at or before offset 15 (unknown type or opcode 99)'],
      [gzipSync(redis72), 'cannot read my.rdb: it is compressed with gzip'],
      [zstdCompressSync(redis72), 'cannot read my.rdb: it is compressed with zstd'],
      [
        joined(bytesOf('VCS'), 1, 1, 0, 1, 4, 34),
        "cannot read my.rdb: it has Valkey's whole-file compression",
      ],
      [commands, 'cannot read my.rdb: it is an append-only file'],
      [bytesOf('file appendonly.aof.1.base.rdb seq 1'), 'cannot read my.rdb: it is an append-only file'],
      [joined(redis72, commands), `my.rdb is an append-only file: the commands from offset ${end} on`],
      [joined(redis72, redis72), `my.rdb has unexpected data after its end at offset ${end}`],
      [
        bytesOf('REDIS0018'),
        'cannot read my.rdb: it has RDB version 18, and this release reads up to version 17',
      ],
      [bytesOf('VALKEY082'), 'cannot read my.rdb: it has RDB version 82'],
      [
        joined(bytesOf('REDIS0017'), 254, 3, 33, 'seen'),
        'cannot read my.rdb: key "seen" of database 3 is a Roaring bitmap, which',
      ],
      [
        joined(bytesOf('VALKEY081'), 23, 'tree'),
        'cannot read my.rdb: key "tree" of database 0 is a path hash, which',
      ],
      [joined(bytesOf('VALKEY081'), 242), 'cannot read my.rdb: it has write commands between its keys'],
      [fileOf(33, 'k'), 'my.rdb is damaged at or before offset 10 (unknown type or opcode 33)'],
    ] as const) {
      await assert.rejects(read(file), (error: Error) => {
        assert.deepEqual([error.name, error.message.slice(0, start.length)], ['TransferError', start]);
        return true;
      });
    }
  });

  it('accepts a zero checksum, an unverified one, and the end mark of a diskless synchronization', async () => {
    const count = await read(redis72);
    assert.equal(await read(new Uint8Array(redis72).fill(0, -8)), count);
    assert.equal(await read(flipped, false), count);
    assert.equal(await read(joined(redis72, bytesOf('0123abcd'.repeat(5)))), count);
  });
});
