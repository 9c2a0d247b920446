/** `dure restore --at`, and the archive of the change feed, on real nodes. */

import assert from 'node:assert/strict';
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, beforeEach, describe, it } from 'node:test';
import { ByteWriter, bytesOf } from '../../src/base/bytes.ts';
import { Prng } from '../../src/base/prng.ts';
import { encodeReply } from '../../src/resp/encoder.ts';
import { replyOfRecord } from '../../src/transfer/archive/records.ts';
import { listSegments, writeSegment } from '../../src/transfer/archive/segment.ts';
import { DirectoryStore } from '../../src/transfer/backup/directory-store.ts';
import type { RespConnection } from '../../src/transfer/resp-connection.ts';
import { TestCluster } from '../support/cluster.ts';
import { contentsOf, randomOperation, WORKLOAD_DATABASES } from '../support/follow-workload.ts';
import { randomKeys, writeKeys } from '../support/import-data.ts';
import { DURE, run } from '../support/process.ts';
import { seed } from '../support/seed.ts';
import {
  ask,
  askAll,
  connectTo,
  instant,
  type PlainReply,
  runDure,
  runDureOk,
  startDure,
} from '../support/transfer.ts';
import { until } from '../support/wait.ts';

describe('a restore to a point in time', () => {
  const folder = mkdtempSync(join(tmpdir(), 'dure-restore-at-'));
  let cluster: TestCluster;
  let client: RespConnection;
  let location: string;

  before(async () => {
    cluster = await TestCluster.start({ hasLongTimeouts: true });
    client = await connectTo(cluster.port);
    await ask(client, 'DURE.CHANGES', 'ENABLE');
  });
  beforeEach(async () => {
    location = mkdtempSync(join(folder, 'backups-'));
    await askAll(client, [
      ['SELECT', 0],
      ['DURE.CHANGES', 'DISABLE'],
      ['FLUSHALL'],
      ['DURE.CHANGES', 'ENABLE', 'ALL'],
    ]);
  });
  after(async () => {
    client?.close();
    await cluster?.close();
    rmSync(folder, { recursive: true, force: true });
  });

  const backUp = (...flags: string[]) => runDureOk(cluster, ['backup', location, ...flags]);
  const restore = (at: string, ...flags: string[]) =>
    runDureOk(cluster, ['restore', location, '--at', at, '--yes', ...flags]);
  const inspect = (command: string) => run([...DURE, 'backup', command, location]);

  async function refusal(at: string, ...flags: string[]): Promise<string> {
    const { code, stderr } = await runDure(cluster, ['restore', location, '--at', at, ...flags]);
    assert.equal(code, 1, stderr);
    return stderr;
  }

  async function contents(connection: RespConnection): Promise<Map<string, PlainReply>[]> {
    const databases = [];
    for (const database of WORKLOAD_DATABASES) databases.push(await contentsOf(connection, database));
    return databases;
  }

  it('undoes a FLUSHALL although a shrunk backup has followed it, and a counter repeats no number', async () => {
    await askAll(client, [
      ['INCRBY', 'order', 100],
      ['SET', 'old', 1],
    ]);
    await backUp();
    await askAll(client, [
      ['INCR', 'order'],
      ['DEL', 'old'],
    ]);
    await backUp('--changes-only');
    const cursor = ((await ask(client, 'DURE.CHANGES', 'READ', 'LATEST')) as string[])[0]!;
    assert.equal(await ask(client, 'INCR', 'order'), 102);
    await ask(client, 'FLUSHALL');
    await ask(client, 'SET', 'newer', 1);
    const [, records] = (await ask(client, 'DURE.CHANGES', 'READ', cursor)) as [
      string,
      [string, number, PlainReply][],
    ];
    const [flush] = records.find((record) => JSON.stringify(record).includes('FLUSHALL'))!;
    await ask(client, 'DEL', 'newer');
    assert.equal((await runDure(cluster, ['backup', location])).code, 6);
    await ask(client, 'SET', 'newer', 2);

    const asked = await refusal(flush);
    assert.match(
      asked,
      /restore +1 key +"order"\n +change +no keys\n +delete +1 key +"newer"\n.*confirm with --yes/s,
    );
    assert.deepEqual(await ask(client, 'KEYS', '*'), ['newer']);
    assert.match(
      await refusal(
        flush.replace(/\d+$/, (sequence) => String(Number(sequence) - 1)),
        '--yes',
      ),
      /has no record/,
    );
    await restore(flush);
    assert.deepEqual(await ask(client, 'KEYS', '*'), ['order']);
    assert.equal(await ask(client, 'INCR', 'order'), 103);
  });

  it('restores writes of every type into the running cluster, and into a new one', async (context) => {
    const random = new Prng(seed);
    const write = async (count: number): Promise<void> => {
      const commands = Array.from({ length: count }, () => randomOperation(random, 0)).flat();
      // A short expiry would pass between two readings.
      await client.pipeline(commands.filter(([name, , ms]) => name !== 'PEXPIRE' || Number(ms) > 1000));
    };
    await writeKeys(cluster.port, 1, randomKeys(random, 24));
    await write(300);
    await backUp();
    await write(600);
    await writeKeys(cluster.port, 0, randomKeys(random, 24));
    await askAll(client, [
      ['SELECT', 0],
      ['SETRANGE', 'long', 3_000_000, 'end'],
      ['SETRANGE', 'long', 9, 'x'],
    ]);
    const expected = await contents(client);
    const time = await instant();
    await backUp('--changes-only');
    await write(300);
    await ask(client, 'FLUSHDB');
    await restore(time);
    assert.deepEqual(await contents(client), expected);
    assert.match((await restore(time)).stderr, /restore +no keys\n +change +no keys\n +delete +no keys/);

    const other = await TestCluster.start({ nodes: 1, hasLongTimeouts: true });
    context.after(() => other.close());
    await runDureOk(other, ['restore', location, '--at', 'latest', '--yes']);
    const connection = await connectTo(other.port);
    context.after(() => connection.close());
    assert.deepEqual(await contents(connection), expected);
  });

  it('puts back only the keys of --prefix or --database, and with --skip-existing only the absent ones', async () => {
    const set = (database: number, ...pairs: string[]) =>
      askAll(client, [
        ['SELECT', database],
        ['MSET', ...pairs],
      ]);
    const state = async (): Promise<string[]> =>
      (await contents(client)).map((keys) =>
        [...keys].map(([key, value]) => `${key}=${(value as string[])[2]}`).join(' '),
      );
    await set(0, 'a:1', 'old', 'b:1', 'old');
    await backUp();
    await set(0, 'a:2', 'old');
    await set(1, 'a:1', 'old', 'b:1', 'old');
    const time = await instant();
    await set(1, 'a:1', 'new', 'b:1', 'new', 'b:2', 'new');
    await set(0, 'a:1', 'new', 'a:3', 'new', 'b:1', 'new');
    await ask(client, 'DEL', 'a:2');

    await restore(time, '--skip-existing');
    assert.deepEqual(await state(), ['a:1=new a:2=old a:3=new b:1=new', 'a:1=new b:1=new b:2=new', '']);
    const { plan } = JSON.parse((await restore(time, '--prefix', 'a:', '--json')).stdout) as {
      plan: Record<string, { count: number }>;
    };
    assert.deepEqual([plan.restore!.count, plan.change!.count], [0, 2]);
    assert.deepEqual(plan.delete, { count: 1, examples: [{ database: 0, key: 'a:3' }] });
    assert.deepEqual(await state(), ['a:1=old a:2=old b:1=new', 'a:1=old b:1=new b:2=new', '']);
    await restore(time, '--database', '1');
    assert.deepEqual(await state(), ['a:1=old a:2=old b:1=new', 'a:1=old b:1=old', '']);
  });

  it('restores every --prefix, with and without --at, and fails if one matches no key', async () => {
    const names = ['a:1', '장바구니:1', 'c:1'];
    const setAll = (value: string) =>
      ask(client, 'MSET', ...names.flatMap((name) => [Buffer.from(name), value]));
    const values = () => ask(client, 'MGET', ...names.map((name) => Buffer.from(name)));
    await setAll('old');
    await backUp();
    const time = await instant();
    const prefixes = ['--prefix', 'a:', '--prefix', '장바구니:'];
    await setAll('new');
    assert.match((await restore(time, ...prefixes)).stderr, /change +2 keys .*"장바구니:1"/);
    assert.deepEqual(await values(), ['old', 'old', 'new']);
    for (const flags of [['--replace'], ['--at', time, '--yes']]) {
      await setAll('new');
      const { code, stdout } = await runDure(cluster, [
        'restore',
        location,
        ...flags,
        ...prefixes,
        '--prefix',
        '오타:',
      ]);
      assert.equal(code, 1);
      assert.match(stdout, /only in part.*\n.*\n +no key matches --prefix "오타:"\n(?! +no key)/);
      assert.deepEqual(await values(), ['old', 'old', 'new']);
    }
  });

  it('replays commands that exceed the size of a request or a reply, and its plan names the keys that a cluster would refuse', async (context) => {
    await backUp();
    const [last] = (await listSegments(new DirectoryStore(location))).slice(-1);
    const values = Array.from({ length: 26 }, (_, at) => Buffer.alloc(1_000_000, at));
    const commands = [
      {
        database: 0,
        name: 'HSET',
        args: [bytesOf('hash'), ...values.flatMap((value, at) => [bytesOf(`f${at}`), value])],
      },
      { database: 0, name: 'RPUSH', args: [bytesOf('list'), ...values, ...values] },
      { database: 0, name: 'LPOP', args: [bytesOf('list'), bytesOf('40')] },
      { database: 0, name: 'RPOP', args: [bytesOf('list'), bytesOf('2')] },
      { database: 0, name: 'SET', args: [bytesOf('large'), Buffer.alloc(2000)] },
    ] as const;
    const until = last!.until + 1;
    const end = { time: Math.max(until, last!.end.time + 1), sequence: 0 };
    const records = new ByteWriter();
    encodeReply(records, replyOfRecord({ position: end, time: until, commands }), 2);
    const coverage = { prefixes: [], policies: [{ prefix: '', isCovered: true }] };
    const range = { ...last!, after: last!.end, end, until, isFirst: false };
    await writeSegment(new DirectoryStore(location), range, coverage, records.view());

    const flags = ['--limits-pair-bytes-max', '1KiB'];
    const other = await TestCluster.start({ nodes: 1, hasLongTimeouts: true, flags });
    context.after(() => other.close());
    const { code, stderr } = await runDure(other, ['restore', location, '--at', 'latest', '--yes']);
    assert.equal(code, 1);
    assert.match(stderr, /It will be incomplete: it cannot restore 1 key \("large"\).*left out "large"/s);
    const connection = await connectTo(other.port);
    context.after(() => connection.close());
    assert.deepEqual(
      await askAll(connection, [
        ['HLEN', 'hash'],
        ['HSTRLEN', 'hash', 'f25'],
        ['LLEN', 'list'],
        ['LPOS', 'list', values[14]!],
      ]),
      [26, 1_000_000, 10, 0],
    );
  });

  it('asks before the options of the feed delete changes that are not archived', async () => {
    const changes = (words: string) => runDure(cluster, ['changes', ...words.split(' ')]);
    await backUp();
    await ask(client, 'SET', 'order:1', 'paid');
    const before = await ask(client, 'DURE.CHANGES', 'READ', 'OLDEST');
    const dropping = ['disable', 'enable --prefix order:', 'enable --retention 1m', 'enable --max-size 1MiB'];
    for (const { code, stderr } of await Promise.all(dropping.map(changes))) {
      assert.equal(code, 1);
      assert.match(stderr, /No backup has archived the changes since .*confirm with --yes/s);
    }
    assert.deepEqual(
      ((await ask(client, 'DURE.CHANGES', 'READ', 'OLDEST')) as PlainReply[])[1],
      (before as PlainReply[])[1],
    );
    assert.equal((await changes('enable --all --retention 1h --max-size 2GiB')).code, 0);
    await backUp('--changes-only');
    assert.equal((await changes('enable --prefix order:')).code, 0);
    await ask(client, 'SET', 'order:2', 'paid');
    assert.equal((await changes('disable --yes')).code, 0);
  });

  it('lets nothing expire during the replay, and leaves out what has expired since', async () => {
    const far = Date.now() + 3_600_000;
    await askAll(client, [
      ['SET', 'renewed', 'v', 'PXAT', far],
      ['SET', 'lapsed', 'v'],
      ['HSET', 'hash', 'kept', 1, 'lapsed', 2],
    ]);
    await backUp();
    // Separate requests make separate records. They are repeated if the machine stalls between the two.
    for (let renewed: PlainReply[] = []; renewed.join() !== '1,1';) {
      await askAll(client, [
        ['SET', 'renewed', 'v', 'PX', 1500],
        ['HSET', 'hash', 'kept', 1],
        ['HPEXPIRE', 'hash', 1500, 'FIELDS', 1, 'kept'],
      ]);
      renewed = await askAll(client, [
        ['PEXPIREAT', 'renewed', far],
        ['HPERSIST', 'hash', 'FIELDS', 1, 'kept'],
      ]);
    }
    await askAll(client, [
      ['PEXPIRE', 'lapsed', 1500],
      ['HPEXPIRE', 'hash', 1500, 'FIELDS', 1, 'lapsed'],
    ]);
    const time = await instant();
    await until(() => Date.now() > Date.parse(time) + 1500, 'the short expiry times have passed');
    await askAll(client, [['FLUSHALL'], ['SET', 'lapsed', 'again']]);
    await restore(time);
    assert.deepEqual(
      await askAll(client, [
        ['PEXPIRETIME', 'renewed'],
        ['EXISTS', 'lapsed'],
        ['HGETALL', 'hash'],
      ]),
      [far, 0, ['kept', '1']],
    );
  });

  it('names the keys that the feed does not cover, restores them as of the backup, and neither changes nor deletes them', async () => {
    await askAll(client, [
      ['DURE.CHANGES', 'DISABLE'],
      ['DURE.POLICY', 'SET', 's:cache:', 'PA/EC LEADERLESS'],
      ['DURE.POLICY', 'SET', 's:cache:exact:', 'PC/EC'],
      ['DURE.CHANGES', 'ENABLE', 'PREFIX', 's:'],
    ]);
    const keys = ['s:', 's:cache:exact:', 's:cache:', 'other:'].flatMap((prefix) =>
      [1, 2, 3].map((at) => prefix + at),
    );
    const set = (ending: string, value: string) =>
      askAll(
        client,
        keys.filter((key) => key.endsWith(ending)).map((key) => ['SET', key, value]),
      );
    await set('1', 'backup');
    await set('2', 'backup');
    await backUp();
    await set('1', 'then');
    await set('2', 'then');
    const time = await instant();
    await ask(client, 'FLUSHALL');
    await set('2', 'now');
    await set('3', 'now');
    const { stderr } = await restore(time);
    assert.match(
      stderr,
      /does not cover keys without one of the feed's prefixes \("s:"\), the prefix "s:cache:"\.\n +The backup has 4 such keys/,
    );
    const [covered, uncovered] = [
      ['then', 'then', null],
      ['backup', 'now', 'now'],
    ];
    assert.deepEqual(
      await askAll(
        client,
        keys.map((key) => ['GET', key]),
      ),
      [covered, covered, uncovered, uncovered].flat(),
    );
  });

  it('fails if a client writes a restored key meanwhile', async () => {
    await backUp();
    const time = await instant();
    const restoring = startDure(cluster, ['restore', location, '--at', time, '--yes']);
    let isFinished = false;
    const finished = restoring.finished().finally(() => (isFinished = true));
    for (let at = 0; !isFinished; at++) await ask(client, 'SET', `busy:${at}`, at);
    const { code, stdout } = await finished;
    assert.equal(code, 1);
    assert.match(stdout, /only in part.*Different from that state after the restore: .*"busy:/s);
  });

  it('takes a damaged or missing file from the cluster, and without the cluster refuses the times after it', async () => {
    await backUp();
    const times: string[] = [];
    const files: string[] = [];
    for (const value of ['first', 'second', 'third']) {
      const earlier = readdirSync(join(location, 'changes'));
      await ask(client, 'RPUSH', 'list', value);
      times.push(await instant());
      await backUp('--changes-only');
      files.push(
        join(
          location,
          'changes',
          readdirSync(join(location, 'changes')).find((name) => !earlier.includes(name))!,
        ),
      );
    }
    const last = (await ask(client, 'DURE.BACKUP', 'LAST')) as PlainReply[];
    assert.ok(Number(last[last.indexOf('archived-until') + 1]) >= Date.parse(times[2]!));
    const bytes = readFileSync(files[1]!);
    bytes[20]! ^= 1;
    writeFileSync(files[1]!, bytes);
    await ask(client, 'DEL', 'list');
    assert.match((await restore(times[2]!)).stderr, /is damaged: its checksum does not match/);
    assert.deepEqual(await ask(client, 'LRANGE', 'list', 0, -1), ['first', 'second', 'third']);

    await ask(client, 'DURE.CHANGES', 'DISABLE');
    assert.match(
      await refusal(times[2]!, '--yes'),
      /checksum does not match.*neither the archive nor the cluster has.*Nothing was written/s,
    );
    const verified = await inspect('verify');
    assert.equal(verified.code, 1);
    assert.ok(verified.stdout.includes(`${files[1]} is damaged`), verified.stdout);
    rmSync(files[1]!);
    assert.equal((await inspect('verify')).code, 1);
    const [, range] = /\n( {2}\S+Z to \S+Z)\n\n.*lacks a file/.exec((await inspect('list')).stdout)!;
    assert.ok((await refusal(times[2]!, '--yes')).includes(`These times can be restored:\n${range}`));
    await restore(times[0]!);
    assert.deepEqual(await ask(client, 'LRANGE', 'list', 0, -1), ['first']);
  });

  it('reports a gap after an expired cursor or a new generation, and restores no time within it', async () => {
    const archive = () => runDure(cluster, ['backup', location, '--changes-only']);
    await backUp();
    await ask(client, 'SET', 'a', 'dropped');
    const inGap = await instant();
    const [cursor] = (await ask(client, 'DURE.CHANGES', 'READ', 'LATEST')) as string[];
    await ask(client, 'DURE.CHANGES', 'ENABLE', 'RETENTION', 1000);
    await until(async () => {
      await ask(client, 'INCR', 'b');
      return await ask(client, 'DURE.CHANGES', 'READ', cursor!).then(
        () => false,
        (error: Error) => error.message.startsWith('CURSOREXPIRED'),
      );
    }, 'the cursor has expired');
    await ask(client, 'DURE.CHANGES', 'ENABLE', 'RETENTION', 3_600_000);
    const expired = await archive();
    assert.equal(expired.code, 1);
    assert.match(
      expired.stderr,
      /has a gap: it ends at .*no longer has the records.*until you make a backup/s,
    );
    assert.match((await backUp()).stderr, /has a gap.*cannot be restored/);
    assert.equal((await archive()).code, 0);
    assert.match(await refusal(inGap, '--yes'), /These times can be restored:(\n {2}\S+ to \S+){2}\n$/);
    assert.equal((await inspect('verify')).code, 0);
    assert.match(await refusal('2999-01-01T00:00Z', '--yes'), /These times can be restored/);

    await askAll(client, [
      ['DURE.CHANGES', 'DISABLE'],
      ['DURE.CHANGES', 'ENABLE'],
    ]);
    const begunAgain = await archive();
    assert.equal(begunAgain.code, 1);
    assert.match(begunAgain.stderr, /has a gap: the change feed has begun again/);
  });
});
