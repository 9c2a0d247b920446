/** `dure import` from servers outside Redis Cluster: failovers, replicas as the source, and commands over several slots. */

import assert from 'node:assert/strict';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, afterEach, before, describe, it, type TestContext } from 'node:test';
import { Source } from '../../src/transfer/import/source.ts';
import type { Argument, RespConnection } from '../../src/transfer/resp-connection.ts';
import { TestCluster } from '../support/cluster.ts';
import { contentsOf } from '../support/follow-workload.ts';
import { ImportRun } from '../support/import-run.ts';
import { freePortBase } from '../support/ports.ts';
import { type ProcessResult, TestProcess } from '../support/process.ts';
import type { RedisServer } from '../support/redis-server.ts';
import { reference, skipWithout } from '../support/tools.ts';
import { ask, askAll, connectTo, startRedis } from '../support/transfer.ts';
import { until } from '../support/wait.ts';

interface Redis {
  readonly server: RedisServer;
  readonly connection: RespConnection;
}

const run = async ({ connection }: Pick<Redis, 'connection'>, ...args: Argument[]): Promise<string> =>
  String(await ask(connection, ...args));

const shows = (node: Pick<Redis, 'connection'>, command: string, words: RegExp): Promise<void> =>
  until(async () => words.test(await run(node, ...command.split(' '))), `${words} in ${command}`);

const runLines = ({ connection }: Redis, ...lines: string[]) =>
  askAll(
    connection,
    lines.map((line) => line.split(' ')),
  );

describe('an import from a standalone server', { skip: skipWithout('redis-server') }, () => {
  let cluster: TestCluster;
  let dure: RespConnection;
  const started: Redis[] = [];

  async function start(...flags: string[]): Promise<Redis> {
    const server = await startRedis(flags);
    started.push({ server, connection: await connectTo(server.port) });
    return started.at(-1)!;
  }

  /** Returns a master and its replica, which both have the key `before`. */
  async function startPair(): Promise<[Redis, Redis]> {
    const master = await start();
    const replica = await start('--replicaof', '127.0.0.1', String(master.server.port));
    await shows(replica, 'INFO replication', /master_link_status:up/);
    await runLines(master, 'SET before 1', 'WAIT 1 0');
    return [master, replica];
  }

  async function startSentinel(t: TestContext, { server }: Redis): Promise<Pick<Redis, 'connection'>> {
    const directory = await mkdtemp(join(tmpdir(), 'dure-sentinel-'));
    const [file, port] = [join(directory, 'sentinel.conf'), await freePortBase(1)];
    // With a quorum of two, Sentinel fails over only on request. It then waits until it considers the import a dead
    // replica.
    const monitor = `sentinel monitor shop 127.0.0.1 ${server.port} 2\nsentinel down-after-milliseconds shop 5000`;
    await writeFile(file, `port ${port}\nbind 127.0.0.1\ndir ${directory}\n${monitor}\n`);
    const process = new TestProcess([reference('redis-server'), file, '--sentinel']);
    t.after(() => process.end('SIGKILL').then(() => rm(directory, { recursive: true })));
    await process.waitForOutput(/\+slave/);
    const sentinel = { connection: await connectTo(port) };
    t.after(() => sentinel.connection.close());
    await shows(sentinel, 'SENTINEL REPLICAS shop', /flags,slave,.*master-link-status,ok/);
    // Sentinel demotes an old master at its first INFO after four publish periods.
    await run(sentinel, 'SENTINEL', 'DEBUG', 'PUBLISH-PERIOD', 500, 'INFO-PERIOD', 2000);
    return sentinel;
  }

  function importFrom({ server }: Redis, ...flags: string[]): ImportRun {
    return new ImportRun([`redis://127.0.0.1:${server.port}`, '--data-dir', cluster.directory, ...flags], {});
  }

  async function follow(source: Redis): Promise<ImportRun> {
    const followed = importFrom(source, '--follow');
    await followed.waitForOutput(/Dure has caught up/);
    return followed;
  }

  async function ended(imported: ImportRun, code: number): Promise<ProcessResult> {
    const result = await imported.finished();
    assert.equal(result.code, code, result.stdout + result.stderr);
    return result;
  }

  async function cutsOverTo(followed: ImportRun, master: Redis): Promise<ProcessResult> {
    followed.signal('SIGINT');
    const result = await ended(followed, 0);
    assert.match(result.stdout, /Switch the clients/);
    assert.deepEqual(await contentsOf(dure, 0), await contentsOf(master.connection, 0));
    return result;
  }

  async function refusesCutOver(followed: ImportRun, reason: RegExp): Promise<void> {
    followed.signal('SIGINT');
    const { stdout, stderr } = await ended(followed, 1);
    assert.doesNotMatch(stdout, /Switch the clients/);
    assert.match(stderr, reason);
    assert.match(stderr, /so writes could be missed.*\n.*do not switch the clients/);
  }

  async function cutLink(replica: Redis): Promise<void> {
    await runLines(replica, 'CONFIG SET masterauth wrong', 'CLIENT KILL TYPE master');
  }

  const arrives = (key: string): Promise<void> =>
    until(async () => (await ask(dure, 'EXISTS', key)) === 1, `the key ${key}`);

  before(async () => {
    cluster = await TestCluster.start({ nodes: 1, hasLongTimeouts: true });
    dure = await connectTo(cluster.respPort(0));
  });

  afterEach(async () => {
    for (const { server, connection } of started.splice(0)) {
      connection.close();
      await server.end();
    }
    await ask(dure, 'FLUSHALL');
  });

  after(async () => {
    dure.close();
    await cluster.close();
  });

  it('cuts over at the master that Sentinel has chosen, although the old one still claims that role', async (t) => {
    const [old, promoted] = await startPair();
    const sentinel = await startSentinel(t, old);
    const followed = await follow(old);
    await run(sentinel, 'SENTINEL', 'FAILOVER', 'shop');
    await until(() => !promoted.connection.isOpen, 'the promotion, which disconnects the clients');
    const master = { ...promoted, connection: await connectTo(promoted.server.port) };
    t.after(() => master.connection.close());
    await run(master, 'SET', 'after', 1);
    await cutsOverTo(followed, master);
  });

  it('moves to the replica that replaces a dead master, without loading again', async () => {
    const [old, promoted] = await startPair();
    await run(old, 'CONFIG', 'SET', 'repl-ping-replica-period', 3600);
    const followed = await follow(old);
    await runLines(old, 'INCR before', 'WAIT 1 0');
    await old.server.end();
    await runLines(promoted, 'REPLICAOF NO ONE', 'INCR before', 'SET after 1');
    await arrives('after');
    assert.doesNotMatch((await cutsOverTo(followed, promoted)).stderr, /loading all its keys again/);
  });

  it('repeats its passes at the new master if the source refuses replication', async () => {
    const [old, promoted] = await startPair();
    for (const node of [old, promoted])
      await runLines(node, 'ACL SETUSER reader on >secret ~* +@all -psync -sync');
    const url = `redis://reader:secret@127.0.0.1:${old.server.port}`;
    const passes = new ImportRun([url, '--follow', '--data-dir', cluster.directory], {});
    await passes.waitForOutput(/Pass 1 took/);
    await runLines(promoted, 'REPLICAOF NO ONE', 'SET after 1');
    await runLines(old, 'CONFIG SET masterauth wrong', `REPLICAOF 127.0.0.1 ${promoted.server.port}`);
    await cutsOverTo(passes, promoted);
  });

  it('assumes that it has missed writes if the source is demoted during a single copy', async (t) => {
    const [old, promoted] = await startPair();
    const endpoint = { host: '127.0.0.1', port: old.server.port };
    const source = await Source.open({ endpoint, database: undefined }, assert.fail);
    t.after(() => source.close());
    const hasWrites = await source.watchWrites();
    assert.equal(await hasWrites(), false);
    await runLines(promoted, 'REPLICAOF NO ONE', 'SET after 1');
    await run(old, 'REPLICAOF', '127.0.0.1', promoted.server.port);
    assert.equal(await hasWrites(), true);
  });

  it('does not cut over at a demoted master if it cannot ask the new one', async () => {
    const [old, promoted] = await startPair();
    const followed = await follow(old);
    await runLines(promoted, 'CONFIG SET requirepass secret', 'REPLICAOF NO ONE', 'SET after 1');
    await run(old, 'REPLICAOF', '127.0.0.1', promoted.server.port);
    await refusesCutOver(followed, /is a replica, and its master \S+ refuses INFO \(NOAUTH/);
  });

  it('follows a replica, and fetches the missing writes from its master at the cut-over', async () => {
    const [master, replica] = await startPair();
    const followed = await follow(replica);
    assert.match(await run(master, 'INFO', 'replication'), /connected_slaves:1/);
    await cutLink(replica);
    await run(master, 'SET', 'after', 1);
    await cutsOverTo(followed, master);
  });

  it('neither cuts over nor starts at a replica whose master it cannot ask', async () => {
    const [master, replica] = await startPair();
    const followed = await follow(replica);
    await runLines(master, 'CONFIG SET requirepass secret', 'CLIENT KILL TYPE replica', 'SET after 1');
    await refusesCutOver(followed, /is a replica, and its master/);
    const { stderr } = await ended(importFrom(replica, '--follow', '--replace'), 1);
    assert.match(stderr, /is a replica, and its master.*REPLICAOF NO ONE/);
  });

  it('copies once from a replica that has lost its master', async () => {
    const [master, replica] = await startPair();
    await master.server.end();
    await shows(replica, 'INFO replication', /master_link_status:down/);
    const { stderr } = await ended(importFrom(replica), 0);
    assert.match(stderr, /its data may be stale.*NOMASTERLINK.*SCAN and DUMP/s);
    assert.equal(await ask(dure, 'GET', 'before'), '1');
  });

  it('waits for a replica that has not yet received any data', async () => {
    const master = await start();
    await run(master, 'SET', 'before', 1);
    const replica = await start('--masterauth', 'wrong', '--replicaof', '127.0.0.1', `${master.server.port}`);
    const imported = importFrom(replica);
    await imported.waitForOutput(/not yet received its master's data/);
    await run(replica, 'CONFIG', 'SET', 'masterauth', '');
    await ended(imported, 0);
    assert.equal(await ask(dure, 'GET', 'before'), '1');
  });

  it('warns that it counts towards min-replicas-to-write', async () => {
    const master = await start('--min-replicas-to-write', '1');
    const { stderr } = await cutsOverTo(await follow(master), master);
    assert.equal(stderr.match(/counts this import towards its min-replicas-to-write.*by one/g)?.length, 1);
  });

  it('replays commands over several slots, and copies no key', async () => {
    const source = await start();
    const jobs = Array.from({ length: 2000 }, (_, at) => `${at}:${'x'.repeat(100)}`);
    await run(source, 'RPUSH', 'waiting', ...jobs);
    await runLines(source, 'SADD a 1 2 3', 'SADD b 3 4', 'ZADD z 1 a 2 b', 'SET text abc', 'EXPIRE a 9000');
    const followed = await follow(source);
    for (let round = 0; round < 100; round++)
      await runLines(source, 'RPOPLPUSH waiting active', 'LMOVE active done LEFT RIGHT');
    await runLines(
      source,
      ...['BRPOPLPUSH waiting active 1', 'BLMOVE waiting active LEFT LEFT 1', 'RENAME waiting later'],
      ...['SMOVE a b 1', 'SUNIONSTORE union a b', 'SINTERSTORE both a b', 'SDIFFSTORE rest a b'],
      ...['ZRANGESTORE top z 0 0', 'ZDIFFSTORE others 2 z top', 'BITOP NOT bits text', 'COPY a twin'],
      ...['MULTI', 'INCR moves', 'RPOPLPUSH later active', 'LPOP active', 'RENAMENX moves count', 'EXEC'],
    );
    await arrives('count');
    await cutsOverTo(followed, source);
    assert.doesNotMatch(await run(source, 'INFO', 'commandstats'), /cmdstat_dump/);
  });

  it('copies the keys of such commands if cross-slot is split, and says how to avoid that', async (t) => {
    await ask(dure, 'CONFIG', 'SET', 'cross-slot', 'split');
    t.after(() => ask(dure, 'CONFIG', 'SET', 'cross-slot', 'atomic'));
    const source = await start();
    const followed = await follow(source);
    await runLines(source, 'RPUSH waiting 1 2 3', 'RPOPLPUSH waiting active', 'RENAME active done');
    assert.match((await cutsOverTo(followed, source)).stderr, /CONFIG SET cross-slot atomic/);
  });
});
