/** Redis 8 and Valkey 9 replicate from one node, and hold its data after every write command. `DURE_TEST_RUNS` sets the number of rounds. */

import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { Prng } from '../../src/base/prng.ts';
import { COMMANDS } from '../../src/commands/metadata.ts';
import type { RespConnection } from '../../src/transfer/resp-connection.ts';
import { TestCluster } from '../support/cluster.ts';
import { EveryWrite, LOAD_COMMANDS, SHORT_TTL_MS } from '../support/every-write.ts';
import { randomKeys, writeKeys } from '../support/import-data.ts';
import {
  type Contents,
  contentsOf,
  REPLICA_SERVERS,
  RedisReplica,
  SKIP_WITHOUT_REPLICAS,
} from '../support/redis-replica.ts';
import { seed } from '../support/seed.ts';
import { ask, askAll, connectTo, runDureOk } from '../support/transfer.ts';
import { delay } from '../support/wait.ts';

const rounds = Number(process.env.DURE_TEST_RUNS ?? 8);

describe('a Redis or Valkey replica of one node', { skip: SKIP_WITHOUT_REPLICAS }, () => {
  const random = new Prng(seed);
  const load = new EveryWrite(random);
  const replicas: RedisReplica[] = [];
  let cluster: TestCluster;
  let dure: RespConnection;

  async function assertEqualData(): Promise<Contents> {
    await delay(2 * SHORT_TTL_MS);
    await ask(dure, 'DURE.WAITREPLICAS', 60_000);
    const expected = await contentsOf(dure);
    for (const replica of replicas) await replica.assertHolds(expected, load.history);
    return expected;
  }

  before(async () => {
    cluster = await TestCluster.start({ nodes: 1, hasLongTimeouts: true });
    dure = await connectTo(cluster.respPort(0));
    await ask(dure, 'DURE.CHANGES', 'ENABLE');
    for (const name of REPLICA_SERVERS) replicas.push(await RedisReplica.start(name));
  });
  after(async () => {
    dure?.close();
    await Promise.all([...replicas.map((replica) => replica.end()), cluster?.close()]);
  });

  it('gets a snapshot, and the writes that run meanwhile', async () => {
    await load.changeFunctions(dure);
    await load.write(dure, 600);
    let isLinked = false;
    const linking = Promise.all(replicas.map((replica) => replica.follow(cluster.respPort(0))));
    void Promise.allSettled([linking]).then(() => (isLinked = true));
    while (!isLinked) await load.write(dure, 10);
    await linking;
    await assertEqualData();
  });

  it('gets a copied stream whose entries were trimmed while they were pending', async () => {
    await askAll(dure, [
      ['SELECT', 0],
      ['XGROUP', 'CREATE', 'stream', 'group', 0, 'MKSTREAM'],
      ...[1, 2, 3, 4, 5].map((id) => ['XADD', 'stream', id, 'field', 'value']),
      ['XREADGROUP', 'GROUP', 'group', 'consumer', 'STREAMS', 'stream', '>'],
      ['XACK', 'stream', 'group', 1, 2],
      ['XTRIM', 'stream', 'MAXLEN', 2],
      ['COPY', 'stream', 'trimmed'],
      ['XADD', 'plain', 'MAXLEN', 1, 1, 'field', 'value'],
      ['XADD', 'plain', 'MAXLEN', 1, 2, 'field', 'value'],
      ['RENAME', 'plain', 'renamed'],
      ['XDEL', 'stream', 5],
      ['COPY', 'stream', 'deleted'],
    ]);
    await assertEqualData();
  });

  it('gets a trim that skips a pending entry', async () => {
    for (const key of ['never-deleted', 'deleted-before']) {
      await askAll(dure, [
        ['XGROUP', 'CREATE', key, 'group', 0, 'MKSTREAM'],
        ...[1, 2, 3, 4].map((id) => ['XADD', key, id, 'field', 'value']),
        ['XDEL', 'deleted-before', 1],
        ['XREADGROUP', 'GROUP', 'group', 'consumer', 'STREAMS', key, '>'],
        ['XACK', key, 'group', 3],
        ['XTRIM', key, 'MAXLEN', 0, 'ACKED'],
      ]);
    }
    await assertEqualData();
  });

  it('keeps what was renewed in time, although it applies the renewal after the former expiry', async (t) => {
    const renewals = [
      ['HPERSIST', 'persisted', 'FIELDS', 1, 'a'],
      ['HEXPIRE', 'extended', 9000, 'FIELDS', 1, 'a'],
      ['HSET', 'overwritten', 'a', 'new'],
      ['HSETEX', 'set-again', 'EX', 9000, 'FIELDS', 1, 'a', 'new'],
      ['HSET', 'joined', 'c', 'new'],
    ];
    const hashes = renewals.map(([, key]) => key!);
    await askAll(dure, [
      ['SELECT', 0],
      ['RPUSH', 'list', 'x'],
      ['SADD', 'set', 'x'],
      ...hashes.map((key) => ['HSET', key, 'a', 1, 'b', 2]),
    ]);
    await assertEqualData();
    t.after(() => {
      for (const { server } of replicas) server.signal('SIGCONT');
    });
    for (const { server } of replicas) server.signal('SIGSTOP');
    // In a transaction, no time passes before the renewals.
    await askAll(dure, [
      ['MULTI'],
      ...hashes.map((key) => ['HPEXPIRE', key, SHORT_TTL_MS, 'FIELDS', 2, 'a', 'b']),
      ...['list', 'set'].map((key) => ['PEXPIRE', key, SHORT_TTL_MS]),
      ...renewals,
      ['PERSIST', 'list'],
      ['EXPIRE', 'set', 9000],
      ['EXEC'],
    ]);
    await delay(3 * SHORT_TTL_MS);
    for (const { server } of replicas) server.signal('SIGCONT');
    const held = await assertEqualData();
    assert.ok([...hashes, 'list', 'set'].every((key) => held.has(`0 ${key}`)));
  });

  it('has equal data after every write command', async () => {
    const writes = COMMANDS.flatMap(
      (spec) => spec.subcommands?.map((each) => ({ ...each, name: `${spec.name}|${each.name}` })) ?? spec,
    )
      .filter(({ flags, refusal }) => refusal === undefined && flags.split(' ').includes('write'))
      .map(({ name }) => name)
      // No packaged server has a JSON module.
      .filter((name) => !name.startsWith('json.'));
    const missing = (): string[] =>
      [...writes, 'eval', 'fcall', 'exec'].filter(
        (name) => !load.succeeded.has(name) && !LOAD_COMMANDS.includes(name),
      );
    for (let round = 0; round < rounds || (missing().length > 0 && round < rounds + 30); round++) {
      load.nextGeneration();
      await load.flush(dure, round % 2 === 0 ? undefined : 7);
      await load.changeFunctions(dure);
      for (let step = 0; step < 3; step++) {
        for (let pipeline = 0; pipeline < 25; pipeline++) await load.write(dure, random.between(1, 20));
        await assertEqualData();
      }
    }
    assert.deepEqual(missing(), [], 'test/support/every-write.ts uses every write command');
  });

  it('deletes the keys and fields that have expired', async () => {
    const expected = await assertEqualData();
    for (const replica of replicas) await replica.expiredAreDeleted(expected);
  });

  it('gets the keys of an import', async (t) => {
    const source = await RedisReplica.start('redis-8', ['--repl-diskless-sync-delay', '0']);
    t.after(() => source.end());
    await ask(dure, 'FLUSHALL');
    const { port } = source.server;
    await writeKeys(port, 2, randomKeys(random, 60));
    const members = Array.from({ length: 30_000 }, (_, at) => `member-${at}-`.padEnd(60, 'x'));
    for (const name of ['SADD', 'RPUSH', 'HSET']) await ask(source.connection, name, name, ...members);
    await runDureOk(cluster, ['import', `redis://127.0.0.1:${port}`]);
    assert.ok((await assertEqualData()).size > 60);
  });

  it('has needed one snapshot', () => {
    for (const { syncs } of replicas) assert.deepEqual(syncs, { full: 1, partial: 0 });
  });
});
