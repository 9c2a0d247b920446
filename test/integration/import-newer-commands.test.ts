/** `dure import` of what Redis 8 and Valkey 9 replicate, log and save for the commands that Redis 7.2 lacks. */

import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import type { RespConnection } from '../../src/transfer/resp-connection.ts';
import { TestCluster } from '../support/cluster.ts';
import { contentsOf } from '../support/follow-workload.ts';
import { ImportRun } from '../support/import-run.ts';
import { RedisServer } from '../support/redis-server.ts';
import { skipWithout } from '../support/tools.ts';
import { ask, askAll, connectTo, type PlainReply } from '../support/transfer.ts';
import { until } from '../support/wait.ts';

/** Keys and fields with this time to live are rescued or left to expire before an import of the files. */
const briefMs = 400;

const entries = (key: string, count: number): string[] =>
  Array.from({ length: count }, (_, at) => `XADD ${key} ${at + 1} f v`);

const common = [
  ...['HSETEX h EX 9000 FIELDS 3 a 1 b 2 c 3', 'HSETEX h FNX EXAT 4000000000 FIELDS 1 FIELDS PXAT'],
  ...['HSETEX h FXX KEEPTTL FIELDS 1 a 5', 'HSETEX h FIELDS 3 d 1 e 2 f 3', 'HINCRBYFLOAT h a 1.5'],
  ...['HGETEX h PERSIST FIELDS 1 b', 'HGETEX h EX 8000 FIELDS 2 d missing', 'HGETEX h PXAT 1 FIELDS 1 e'],
  ...['HGETDEL h FIELDS 2 f missing', 'HEXPIRE h 9999 GT FIELDS 1 c', 'HINCRBY h c 1'],
  `HSETEX brief PX ${briefMs} FIELDS 3 rescued 1 expired 1 changed 1`,
  ...['HPERSIST brief FIELDS 1 rescued', 'HSETEX brief FXX KEEPTTL FIELDS 1 changed 2'],
  ...['MSETEX 2 a 1 b 2 EX 9000', 'MSETEX 2 a 3 b PXAT XX KEEPTTL', 'MSETEX 1 c 1 NX EXAT 4000000000'],
  ...[`MSETEX 2 rescued 1 expired 1 PX ${briefMs}`, 'PERSIST rescued'],
  ...['SET word EX', 'SET word PXAT IFEQ EX', 'SET word 1 IFEQ PXAT', 'SET a 4 IFEQ 3 GET EX 7000'],
  ...entries('long', 350),
  ...['XTRIM long MAXLEN ~ 10 LIMIT 100', 'XADD long MINID ~ 300 LIMIT 100 * f v'],
  ...entries('s', 12),
  ...['XGROUP CREATE s g 0', 'XGROUP CREATE s h 0', 'XREADGROUP GROUP g alice COUNT 9 STREAMS s >'],
  'XREADGROUP GROUP h bob COUNT 7 STREAMS s >',
];

const servers = {
  'redis-8': [
    ...['SET c 2 IFNE EX KEEPTTL', 'SET c 3 IFDNE 0000000000000000 KEEPTTL', 'INCREX n BYINT 2 EX 9000'],
    ...['MSET gone 1 too 1', 'DELEX gone IFEQ 1', 'DELEX too', 'HEXPIRE h 9998 FIELDS 1 d GT'],
    ...['DIFF', 'DIFF1', 'ANDOR', 'ONE'].map((operation) => `BITOP ${operation} ${operation} a b c`),
    ...[
      'XACKDEL s g ACKED IDS 2 1 2',
      'XACKDEL s h ACKED IDS 1 1',
      'XDELEX s DELREF IDS 1 3',
      'XDELEX s IDS 1 4',
    ],
    ...[
      'XTRIM s MINID 7 ACKED',
      'XADD s DELREF MINID 6 13 f v',
      'XREADGROUP GROUP g bob CLAIM 0 STREAMS s >',
    ],
    ...['XADD once IDMP p 1 * f v', 'XADD once IDMP p 1 * f v', 'XADD once IDMPAUTO p MAXLEN 5 * f w'],
    'XCFGSET once IDMP-DURATION 900',
  ],
  'valkey-server': ['SET gone 1', 'DELIFEQ gone 1', 'HSETEX h XX EX 9000 FIELDS 1 g 1'],
} as const;

function run(connection: RespConnection, lines: readonly string[]): Promise<PlainReply[]> {
  return askAll(
    connection,
    lines.map((line) => line.split(' ')),
  );
}

async function stateOf(connection: RespConnection): Promise<unknown> {
  const expiries = await run(connection, ['HPEXPIRETIME h FIELDS 6 a b c d g FIELDS']);
  return { contents: await contentsOf(connection, 0), expiries };
}

describe('dure import of newer commands', () => {
  const root = mkdtempSync(join(tmpdir(), 'dure-newer-'));
  let cluster: TestCluster;
  let dure: RespConnection;

  before(async () => {
    cluster = await TestCluster.start({ nodes: 1, hasLongTimeouts: true });
    dure = await connectTo(cluster.respPort(0));
  });

  after(async () => {
    dure?.close();
    await cluster?.close();
    rmSync(root, { recursive: true, force: true });
  });

  async function startImport(...words: string[]): Promise<ImportRun> {
    await ask(dure, 'FLUSHALL');
    return new ImportRun(['--data-dir', cluster.directory, ...words], {});
  }

  async function ended(started: ImportRun, code: number): Promise<string> {
    const result = await started.finished();
    assert.equal(result.code, code, result.stdout + result.stderr);
    return result.stdout + result.stderr;
  }

  for (const name of ['redis-8', 'valkey-server'] as const) {
    it(`follows ${name}, and loads its files`, { skip: skipWithout(name) }, async (t) => {
      const directory = mkdtempSync(join(root, name));
      const files = join(directory, 'appendonlydir');
      const flags = ['--appendonly', 'yes', '--appendfsync', 'always', '--aof-use-rdb-preamble', 'no'];
      const server = await RedisServer.start(
        ['--dir', directory, '--enable-debug-command', 'yes', '--repl-diskless-sync-delay', '0', ...flags],
        name,
      );
      t.after(() => server.end());
      const source = await connectTo(server.port);
      t.after(() => source.close());

      const followed = await startImport(`redis://127.0.0.1:${server.port}`, '--follow');
      t.after(() => followed.signal('SIGTERM'));
      await followed.waitForOutput(/Dure has caught up/);
      await run(source, [...common, ...servers[name]]);
      await sleep(briefMs + 10);
      await until(async () => (await ask(source, 'HLEN', 'brief')) === 1, 'the expiry of the fields');
      let expected = await stateOf(source);
      followed.signal('SIGINT');
      // Only Redis has idempotent producers.
      const code = name === 'redis-8' ? 1 : 0;
      const dropped =
        code === 1 ? /Dropped: 1\n {2}db 0 "once": its idempotent producers/ : /^(?!.*Dropped)/s;
      assert.match(await ended(followed, code), dropped);
      assert.deepEqual(await stateOf(dure), expected, 'followed');

      const load = async (path: string, ...flags: string[]): Promise<void> => {
        assert.match(await ended(await startImport(path, ...flags), flags.length > 0 ? 0 : code), dropped);
        assert.deepEqual(await stateOf(dure), expected, path);
      };
      await load(files);
      await run(source, ['SAVE', 'BGREWRITEAOF']);
      await load(join(directory, 'dump.rdb'));
      await load(join(directory, 'dump.rdb'), '--allow-dropped');
      const isRewritten = async (): Promise<boolean> =>
        /aof_rewrite_in_progress:0/.test(String(await ask(source, 'INFO', 'persistence')));
      await until(isRewritten, 'the rewrite');
      // A rewrite as commands loses the pending entries whose stream entry is deleted, in the server too.
      await ask(source, 'DEBUG', 'LOADAOF');
      expected = await stateOf(source);
      await load(files);
      if (name !== 'redis-8') return;

      await run(source, ['ARSET array 0 x', 'XNACK s g FAIL IDS 1 8']);
      const output = await ended(await startImport(files), 1);
      assert.match(output, /Left out: 2 .*"array": "ARSET" failed.*"s": "XNACK" failed/s);
      await run(source, ['SAVE']);
      assert.match(
        await ended(await startImport(join(directory, 'dump.rdb')), 1),
        /Left out: 1 .*"array".*Dropped: 2.*"s": the release of pending/s,
      );
      assert.equal(await ask(dure, 'XACK', 's', 'g', 8), 1);
    });
  }
});
