/** `dure import` of append-only files, compared with what a real Redis loads from the same files. */

import assert from 'node:assert/strict';
import { appendFileSync, cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, beforeEach, describe, it } from 'node:test';
import { gzipSync } from 'node:zlib';
import { byteString } from '../../src/base/bytes.ts';
import { Prng } from '../../src/base/prng.ts';
import { auxiliaryField, fileFooter, fileHeader } from '../../src/rdb/file-writer.ts';
import { RdbWriter } from '../../src/rdb/rdb.ts';
import { TestCluster } from '../support/cluster.ts';
import { ask, LIBRARY, randomKeys, send, writeKeys } from '../support/import-data.ts';
import { ImportRun } from '../support/import-run.ts';
import { show } from '../support/redis-client.ts';
import { RedisServer } from '../support/redis-server.ts';
import { seed } from '../support/seed.ts';
import { skipWithout } from '../support/tools.ts';
import { startDure } from '../support/transfer.ts';
import { until } from '../support/wait.ts';

/** Encodes commands as Redis logs them. */
function logOf(...lines: string[]): string {
  return lines
    .map((line) => line.split(' '))
    .map((words) => `*${words.length}\r\n${words.map((word) => `$${word.length}\r\n${word}\r\n`).join('')}`)
    .join('');
}

/** Returns every key of databases 0 to 3 as a line, with its expiry and value. */
async function everything(port: number): Promise<string[]> {
  const lines: string[] = [];
  for (let database = 0; database < 4; database++) {
    const select = ['SELECT', database];
    const keys = (await send(port, [select, ['KEYS', '*']]))[1] as Uint8Array[];
    const types = (await send(port, [select, ...keys.map((key) => ['TYPE', key])])).slice(1).map(show);
    for (const [at, key] of keys.entries()) {
      const reads = {
        '+string': [['GET', key]],
        '+list': [['LRANGE', key, 0, -1]],
        '+hash': [['HGETALL', key]],
        '+set': [['SMEMBERS', key]],
        '+zset': [['ZRANGE', key, 0, -1, 'WITHSCORES']],
        '+stream': [
          ['XRANGE', key, '-', '+'],
          ['XPENDING', key, 'workers'],
        ],
      }[types[at]!]!;
      const [, expiry, ...values] = await send(port, [select, ['PEXPIRETIME', key], ...reads]);
      const items = Array.isArray(values[0]) ? values[0].map(show) : [];
      const pairs = items.flatMap((item, index) => (index % 2 === 0 ? item + items[index + 1] : []));
      const value = { '+hash': pairs.sort(), '+set': items.sort() }[types[at]!] ?? values.map(show);
      lines.push(`${database} ${show(key)} ${show(expiry!)} ${value.join()}`);
    }
  }
  return lines.sort();
}

describe('dure import of append-only files', { skip: skipWithout('redis-server') }, () => {
  const root = mkdtempSync(join(tmpdir(), 'dure-append-only-'));
  const random = new Prng(seed);
  let cluster: TestCluster;
  let dure: number;

  async function imported(code: number, ...words: string[]): Promise<string> {
    const result = await new ImportRun(['--data-dir', cluster.directory, ...words], {}).finished();
    assert.equal(result.code, code, result.stdout + result.stderr);
    return result.stdout + result.stderr;
  }

  /** Redis repairs and converts the files, so call it after the import. */
  async function assertAsRedis(directory: string, keysMin: number): Promise<void> {
    const redis = await RedisServer.start(['--dir', directory, '--appendonly', 'yes']);
    const expected = await everything(redis.port).finally(() => redis.end());
    assert.ok(expected.length >= keysMin, `${expected.length} keys`);
    assert.deepEqual(await everything(dure), expected);
  }

  /** Lets Redis write a base and an incremental file. */
  async function written(name: string, hasPreamble: boolean): Promise<string> {
    const directory = join(root, name);
    mkdirSync(directory);
    const preamble = ['--aof-use-rdb-preamble', hasPreamble ? 'yes' : 'no'];
    const flags = ['--appendonly', 'yes', '--aof-timestamp-enabled', 'yes', ...preamble];
    const redis = await RedisServer.start(['--dir', directory, ...flags]);
    try {
      await writeKeys(redis.port, 0, randomKeys(random, 24));
      await send(redis.port, [['FUNCTION', 'LOAD', LIBRARY], ['SET', 'deleted', 1], ['BGREWRITEAOF']]);
      const isRewritten = async (): Promise<boolean> =>
        /aof_rewrite_in_progress:0/.test(await ask(redis.port, ['INFO', 'persistence']));
      await until(isRewritten, 'the rewrite');
      await writeKeys(redis.port, 2, randomKeys(random, 16));
      const list = (): string => `list:${random.below(4)}`;
      const moves = Array.from({ length: 100 }, (_, at) => [
        ['LPUSH', list(), at],
        ['RPOPLPUSH', list(), list()],
        ['COPY', list(), `copy:${at % 9}`, 'REPLACE'],
        ['SUNIONSTORE', 'union', 'union', 'set'],
        ['SADD', 'set', at],
        ['SPOP', 'union'],
      ]);
      await send(redis.port, [
        ...moves.flat(),
        ...[['DEL', 'deleted'], ['MULTI'], ['INCRBYFLOAT', 'n', 1.5], ['SELECT', 1], ['INCR', 'n'], ['EXEC']],
        ['EVAL', "redis.call('SET', 'scripted', 'v', 'EX', 9000)", 0],
        ['SWAPDB', 1, 2],
        ['SET', 'moved', 1],
        ['MOVE', 'moved', 2],
        ...[['SELECT', 3], ['SET', 'flushed', 1], ['FLUSHDB'], ['SET', 'kept', 1]],
      ]);
    } finally {
      await redis.end();
    }
    return directory;
  }

  before(async () => {
    cluster = await TestCluster.start({ nodes: 1, hasLongTimeouts: true });
    dure = cluster.respPort(0);
  });

  beforeEach(() => send(dure, [['FLUSHALL'], ['FUNCTION', 'FLUSH']]));

  after(async () => {
    await cluster?.close();
    rmSync(root, { recursive: true, force: true });
  });

  it('loads the whole directory if its base is named, and fails for a base alone', async () => {
    const directory = await written('preamble', true);
    const base = join(directory, 'appendonlydir', 'appendonly.aof.2.base.rdb');
    const unfinished = `${logOf('MULTI', 'SET uncommitted 1')}*3\r\n$3\r\nSE`;
    appendFileSync(base.replace('base.rdb', 'incr.aof'), unfinished);
    const output = await imported(0, base, '--compare', 'full', '--allow-dropped');
    assert.match(
      output,
      new RegExp(`Dropped: 1\n.*ignores its last ${unfinished.length} bytes[^]*no differences`),
    );
    assert.equal(await ask(dure, ['FCALL', 'greet', 0]), '"hello"');
    await assertAsRedis(directory, 45);

    cpSync(base, join(root, 'copy.rdb'));
    const alone = await imported(1, join(root, 'copy.rdb'), '--replace');
    assert.match(alone, /only one file of an append-only directory/);
    assert.doesNotMatch(alone, /no differences/);
  });

  it('loads a base of commands, and writes nothing if an earlier file is truncated or one is damaged', async () => {
    const directory = await written('commands', false);
    const files = join(directory, 'appendonlydir');
    const base = join(files, 'appendonly.aof.2.base.aof');
    const intact = readFileSync(base);
    for (const [tail, message] of [
      ['*2\r\n', /is not the last.*\nNothing was written/],
      ['\0\0', new RegExp(`damaged after offset ${intact.length} `)],
    ] as const) {
      appendFileSync(base, tail);
      assert.match(await imported(1, files), message);
      writeFileSync(base, intact);
    }
    assert.deepEqual(await everything(dure), []);
    await imported(0, files);
    await assertAsRedis(directory, 45);
  });

  /** An RDB with one key that expired in 1970. */
  function preambleOf(type: number, writeValue: (writer: RdbWriter) => void): Uint8Array {
    const writer = new RdbWriter(64);
    writer.rawText(`REDIS00${type === 0 ? '09' : '12'}\xfa\x0caof-preamble\xc0\x01\xfc`);
    writer.time(1000);
    writer.u8(type);
    writer.text('old');
    writeValue(writer);
    writer.rawText(`\xff${'\0'.repeat(8)}`);
    return writer.take();
  }

  it('expires no key before the end of a single file with a preamble, read from standard input', async () => {
    const directory = join(root, 'single');
    mkdirSync(directory);
    const commands = logOf(
      ...['PEXPIREAT old 4000000000000', 'SET persisted v PXAT 1000', 'PERSIST persisted'],
      ...['SET expired 1', 'PEXPIREAT expired 1000', 'INCR expired'],
      ...['RPUSH refilled a', 'EXPIREAT refilled 1', 'LPOP refilled', 'RPUSH refilled b'],
    );
    const log = Buffer.concat([preambleOf(0, (writer) => writer.text('v')), Buffer.from(commands)]);
    writeFileSync(join(directory, 'appendonly.aof'), log);
    const started = startDure(cluster, ['import', '-']);
    started.child.stdin!.end(gzipSync(log));
    const { code, stderr } = await started.finished();
    assert.equal(code, 0, stderr);
    await assertAsRedis(directory, 3);
  });

  it('reports what a command sets that Dure cannot hold, and a trim that may go further', async () => {
    const path = join(root, 'dropped.aof');
    writeFileSync(
      path,
      logOf(
        ...['SET blessed 1', 'BLESS SET blessed NO-EVICT', 'XADD once IDMP p 1 1-1 f v'],
        ...['XADD trimmed 1-1 f v', 'XTRIM trimmed MAXLEN = 1 ACKED', 'XADD plain 1-1 MAXLEN ACKED IDMP 1'],
        'JSON.SET price $ 0.123456789012345678',
      ),
    );
    const listed =
      /ropped: 4\n.*"blessed".*BLESS.*\n.*"once".*IDMP.*\n.*"trimmed".*ACKED.*\n.*"price".*digits.*\n.*--allow-dropped/;
    assert.match(await imported(1, path, '--check'), listed);
    assert.match(await imported(1, path), listed);
    assert.equal(await ask(dure, ['EXISTS', 'blessed', 'once', 'trimmed', 'plain']), '4');
  });

  it('replays JSON commands as the module of their server ran them, or leaves the key out', async () => {
    const far = 4_000_000_000_000;
    const commands = logOf(
      ...['JSON.SET emptied $ {"a":1}', `PEXPIREAT emptied ${far}`, 'JSON.DEL emptied .a'],
      ...['JSON.SET replaced $ 1', `PEXPIREAT replaced ${far}`, 'JSON.MSET replaced . 2 plain $ {"a":[1]}'],
      ...['JSON.SET cleared $ ["text",true]', 'JSON.CLEAR cleared $[0]', 'JSON.CLEAR cleared $[-1]'],
      ...['JSON.SET sum $ 1.5', 'JSON.NUMINCRBY sum $ 0.5', "JSON.ARRAPPEND plain $['a'] 2"],
      ...[
        'JSON.SET cut $ "a"',
        'JSON.STRAPPEND cut "\\u0000b"',
        'JSON.SET slash $ {}',
        'JSON.SET slash $["a/b"] 1',
      ],
      ...['JSON.SET descent $ {"a":1,"b":2}', 'JSON.DEL descent $..a'],
      ...['JSON.MERGE merged $ {"a":null,"b":1}', 'JSON.SET trimmed $ [1,2]', 'JSON.ARRTRIM trimmed $ -1 9'],
    );
    const documentsOf = async (field: string, code: number): Promise<Record<string, string>> => {
      const path = join(root, 'documents.aof');
      const preamble = field === '' ? [] : [fileHeader(11), auxiliaryField(field, '9.1.0'), fileFooter()];
      writeFileSync(path, Buffer.concat([...preamble, Buffer.from(commands)]));
      await send(dure, [['FLUSHALL']]);
      await imported(code, path);
      const documents: Record<string, string> = {};
      for (const key of (await send(dure, [['KEYS', '*']]))[0] as Uint8Array[]) {
        const [text, expiry] = await send(dure, [
          ['JSON.GET', key],
          ['PEXPIRETIME', key],
        ]);
        documents[byteString(key)] = `${byteString(text as Uint8Array)} ${expiry}`;
      }
      return documents;
    };
    const plain = '{"a":[1,2]} -1';
    // These are the results of valkey-json 1.1.
    assert.deepEqual(await documentsOf('valkey-ver', 1), {
      emptied: `{} ${far}`,
      replaced: '2 -1',
      cleared: '["",false] -1',
      sum: '2 -1',
      merged: '{"b":1} -1',
      plain,
    });
    assert.deepEqual(await documentsOf('redis-ver', 0), {
      replaced: `2 ${far}`,
      cleared: '["text",true] -1',
      sum: '2.0 -1',
      merged: '{"a":null,"b":1} -1',
      trimmed: '[2] -1',
      plain,
      cut: '"a\\u0000b" -1',
      slash: '{"a/b":1} -1',
      descent: '{"b":2} -1',
    });
    assert.deepEqual(await documentsOf('', 1), { plain });
  });

  it('expires no field before the end, and lists the keys of commands that Dure lacks', async () => {
    const hash = preambleOf(22, (writer) => {
      writer.length(2);
      for (const field of ['extended', 'expired']) {
        writer.length(1000);
        writer.text(field);
        writer.text('v');
      }
    });
    const commands = logOf(
      ...['PERSIST old', 'HPEXPIREAT old 4000000000000 FIELDS 1 extended'],
      ...['SET stale 1', 'NEWSET stale 2', 'COPY stale derived', 'JSON.SET gone $ 1', 'DEL gone'],
      ...['SELECT 16', 'SET far 1'],
    );
    writeFileSync(join(root, 'newer.aof'), Buffer.concat([hash, Buffer.from(commands)]));
    const output = await imported(1, join(root, 'newer.aof'));
    assert.match(output, /Left out: 3 .*\n.*"stale": "NEWSET" failed.*\n.*"derived".*\n.*db 16 "far"/);
    assert.deepEqual(await everything(dure), ['0 "old" -1 "extended""v"']);
    assert.equal(await ask(dure, ['HPEXPIRETIME', 'old', 'FIELDS', 1, 'extended']), '[4000000000000]');
  });
});
