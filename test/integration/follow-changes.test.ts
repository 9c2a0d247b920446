/** `dure import --follow` while the source fails over, is resharded, or changes what its stream does not show. */

import assert from 'node:assert/strict';
import { after, afterEach, before, describe, it } from 'node:test';
import { inspect, isDeepStrictEqual } from 'node:util';
import type { Argument, RespConnection } from '../../src/transfer/resp-connection.ts';
import { TestCluster } from '../support/cluster.ts';
import { contentsOf } from '../support/follow-workload.ts';
import { textOf } from '../support/guide.ts';
import { ImportRun } from '../support/import-run.ts';
import type { ProcessResult } from '../support/process.ts';
import type { RedisServer } from '../support/redis-server.ts';
import { skipWithout } from '../support/tools.ts';
import { ask, askAll, connectTo, startRedis } from '../support/transfer.ts';
import { delay, until } from '../support/wait.ts';

interface Redis {
  readonly server: RedisServer;
  readonly connection: RespConnection;
}

/** Hash tags of the slots 3300 and 15495. */
const [lowTag, highTag] = ['{b}', '{a}'];

const run = async ({ connection }: Redis, ...args: Argument[]): Promise<string> =>
  String(await ask(connection, ...args));

const shows = (node: Redis, command: string, words: RegExp): Promise<void> =>
  until(async () => words.test(await run(node, ...command.split(' '))), `${words} in ${command}`);

/** No timeout can change the topology, and no PING moves the offset of a paused master. */
const clusterFlags = [
  ...['--cluster-enabled', 'yes', '--cluster-node-timeout', '3600000'],
  ...['--cluster-allow-replica-migration', 'no'],
  ...['--repl-ping-replica-period', '3600', '--repl-timeout', '7200'],
];

/** Returns the ACL rules in the table rows of a page whose first cell matches. */
function rulesIn(page: string, name: RegExp): string[] {
  const rows = textOf(page)
    .split('\n')
    .map((line) => line.split(' | '));
  const cells = rows.filter(([first]) => name.test(first!)).map(([, rules]) => rules!.replaceAll('\\|', '|'));
  return cells.flatMap((cell) => cell.match(/[+~][^ `]+/g) ?? []);
}

const login = ['reset', 'on', '>secret'];
const sourceRules = rulesIn(
  'docs/operating/migrating-from-redis.md',
  /^\| (any import|a snapshot|`--follow`)/,
);
const dureRules = rulesIn('docs/operating/users.md', /^\| \[?`dure import/);

const libraryOf = (name: string, result: number): string =>
  `#!lua name=${name}\nredis.register_function('${name}', function() return ${result} end)`;

describe('a live import', { skip: skipWithout('redis-server') }, () => {
  let cluster: TestCluster;
  let dure: RespConnection;
  const started: Redis[] = [];

  async function start(flags: readonly string[] = []): Promise<Redis> {
    const server = await startRedis(['--repl-backlog-size', '64mb', ...flags]);
    const redis = { server, connection: await connectTo(server.port) };
    started.push(redis);
    return redis;
  }

  /** Returns the masters of the lower and the upper slots, then the replicas of the first. */
  async function startCluster(replicas: number): Promise<[Redis, Redis, ...Redis[]]> {
    const nodes = await Promise.all(Array.from({ length: 2 + replicas }, () => start(clusterFlags)));
    const [low, high, ...others] = nodes as [Redis, Redis, ...Redis[]];
    await run(low, 'CLUSTER', 'ADDSLOTSRANGE', 0, 8191);
    await run(high, 'CLUSTER', 'ADDSLOTSRANGE', 8192, 16_383);
    for (const [at, node] of nodes.entries()) {
      await run(node, 'CLUSTER', 'SET-CONFIG-EPOCH', at + 1);
      for (const { server } of nodes.slice(0, at))
        await run(node, 'CLUSTER', 'MEET', '127.0.0.1', server.port, server.port + 1);
    }
    const isUp = new RegExp(`cluster_state:ok.*cluster_known_nodes:${nodes.length}`, 's');
    for (const node of nodes) await shows(node, 'CLUSTER INFO', isUp);
    for (const node of others) await run(node, 'CLUSTER', 'REPLICATE', await run(low, 'CLUSTER', 'MYID'));
    for (const node of others) await replicates(node, low);
    return [low, high, ...others];
  }

  function replicates(replica: Redis, { server }: Redis): Promise<void> {
    return shows(
      replica,
      'INFO replication',
      new RegExp(`master_port:${server.port}\\s+master_link_status:up`),
    );
  }

  /** The steps of a manual failover, which loses no write. Redis's own would resume the writes after 5 s. */
  async function failOver(master: Redis, replica: Redis): Promise<void> {
    await run(master, 'CLIENT', 'PAUSE', 3_600_000, 'WRITE');
    const [offset] = /master_repl_offset:\d+\s/.exec(await run(master, 'INFO', 'replication'))!;
    await shows(replica, 'INFO replication', new RegExp(offset));
    await run(replica, 'CLUSTER', 'FAILOVER', 'TAKEOVER');
    await shows(master, 'ROLE', /^slave/);
    await run(master, 'CLIENT', 'UNPAUSE');
  }

  /** Both users have only the rules that the manual lists, less `denied` at the source. */
  async function follow({ server }: Redis, flags: string[] = [], ...denied: string[]): Promise<ImportRun> {
    for (const node of started)
      await run(node, 'ACL', 'SETUSER', 'reader', ...login, ...sourceRules, ...denied);
    const url = `redis://reader:secret@127.0.0.1:${server.port}`;
    return new ImportRun([url, '--follow', '--data-dir', cluster.directory, '--user', 'writer', ...flags], {
      DURE_PASSWORD: 'secret',
    });
  }

  async function ended(followed: ImportRun, code: number): Promise<ProcessResult> {
    const result = await followed.finished();
    assert.equal(result.code, code, result.stdout + result.stderr);
    return result;
  }

  /** Listings and function libraries show a committed write only once the replicas have applied it. */
  async function becomes(read: () => Promise<unknown>, expected: unknown): Promise<void> {
    let actual: unknown;
    const isEqual = async (): Promise<boolean> => {
      actual = await read();
      return isDeepStrictEqual(actual, expected);
    };
    await until(isEqual, () => `${inspect(expected)} instead of ${inspect(actual)}`);
  }

  async function atEachNode(
    read: (node: RespConnection) => Promise<unknown>,
    expected: unknown,
  ): Promise<void> {
    for (let node = 0; node < cluster.count; node++) {
      const connection = await connectTo(cluster.respPort(node));
      await becomes(() => read(connection), expected).finally(() => connection.close());
    }
  }

  async function mirrors(...masters: Redis[]): Promise<void> {
    const shares = await Promise.all(masters.map(({ connection }) => contentsOf(connection, 0)));
    await becomes(() => contentsOf(dure, 0), new Map(shares.flatMap((share) => [...share])));
  }

  /**
   * Sends increments, which are replayed, and PFADD, which is copied, to all `nodes` until `task` ends. Nodes that do
   * not own a key refuse it. A counter is soon left alone, so that no later copy can hide an error.
   */
  async function underLoad(name: string, nodes: readonly Redis[], task: () => Promise<void>): Promise<void> {
    let hasEnded = false;
    const write = async ({ server }: Redis): Promise<void> => {
      const connection = await connectTo(server.port);
      for (let round = 0; !hasEnded && connection.isOpen; round++, await delay(20)) {
        const commands = [lowTag, highTag].flatMap((tag) => [
          ...Array(5).fill(['INCR', `${tag}${name}:${round >> 4}`]),
          ['PFADD', `${tag}${name}`, round],
        ]);
        await connection.pipeline(commands).catch(() => {});
      }
      connection.close();
    };
    const isLoaded = async () => (await ask(dure, 'EXISTS', `${lowTag}${name}`)) === 1;
    const tasks = until(isLoaded, 'the first writes').then(task);
    await Promise.all([tasks.finally(() => (hasEnded = true)), ...nodes.map(write)]);
  }

  before(async () => {
    cluster = await TestCluster.start({ hasLongTimeouts: true });
    dure = await connectTo(cluster.respPort(0));
    await ask(dure, 'ACL', 'SETUSER', 'writer', ...login, ...dureRules);
    await atEachNode(async (node) => String(await ask(node, 'ACL', 'USERS')).includes('writer'), true);
  });

  afterEach(async () => {
    for (const { server, connection } of started.splice(0)) {
      connection.close();
      await server.end();
    }
    await askAll(dure, [['SELECT', 0], ['FLUSHALL']]);
  });

  after(async () => {
    dure.close();
    await cluster.close();
  });

  it('resumes at the new master of a shard, or loads the shard again if writes were lost', async () => {
    const [first, other, second, third] = (await startCluster(2)) as [Redis, Redis, Redis, Redis];
    const followed = await follow(other, ['--compare', 'full']);
    const moves = ({ server }: Redis) =>
      followed.waitForOutput(new RegExp(`:${server.port} is the master; following it`));
    await followed.waitForOutput(/Dure has caught up/);

    await underLoad('planned', [first, second, other], async () => {
      await failOver(first, second);
      await moves(second);
    });
    await mirrors(second, other);

    await replicates(third, second);
    await underLoad('crashed', [second, third, other], async () => {
      await run(third, 'CONFIG', 'SET', 'masterauth', 'wrong');
      await run(third, 'CLIENT', 'KILL', 'TYPE', 'master');
      await run(second, 'SET', `${lowTag}lost`, 1);
      await until(
        async () => (await ask(dure, 'EXISTS', `${lowTag}lost`)) === 1,
        'Dure has the write that the failover will lose',
      );
      await second.server.end();
      await run(third, 'CLUSTER', 'FAILOVER', 'TAKEOVER');
      await moves(third);
      await until(
        async () => (await ask(dure, 'EXISTS', `${lowTag}lost`)) === 0,
        'the lost write is deleted from Dure',
      );
    });

    // The import looks for failovers every 2 s, so the cut-over is likely to be the first to see this one.
    await replicates(first, third);
    await mirrors(third, other);
    await failOver(third, first);
    await run(first, 'INCR', `${lowTag}last`);
    followed.signal('SIGINT');
    const { stdout, stderr } = await ended(followed, 0);
    assert.match(stdout, /Switch the clients to Dure now.*keys: no differences/s);
    assert.deepEqual(stderr.match(/\d+(?= cannot resume)/g), [String(third.server.port)]);
    await mirrors(first, other);
  });

  it('repeats its passes at a new master, and does not cut over after a resharding', async () => {
    const [first, other, second] = (await startCluster(1)) as [Redis, Redis, Redis];
    const passes = await follow(other, [], '-psync');
    await passes.waitForOutput(/Pass 1 took/);
    await failOver(first, second);
    await run(second, 'SET', `${lowTag}key`, 1);
    await until(async () => (await ask(dure, 'EXISTS', `${lowTag}key`)) === 1, 'a pass at the new master');
    passes.signal('SIGINT');
    await ended(passes, 0);

    // The slot is empty, so Redis's streams do not show its move. Valkey replicates SETSLOT, and times out on the import.
    const followed = await follow(other, ['--replace']);
    await followed.waitForOutput(/Dure has caught up/);
    const id = await run(other, 'CLUSTER', 'MYID');
    for (const { connection } of [second, other])
      await connection.call(['CLUSTER', 'SETSLOT', 7, 'NODE', id]);
    followed.signal('SIGINT');
    const { stdout, stderr } = await ended(followed, 1);
    assert.match(
      stderr,
      /(has been resharded.*Let the resharding finish|is moving slots).*\n.*do not switch the clients/,
    );
    assert.doesNotMatch(stdout, /Switch the clients/);
  });

  it("ends with the source's function libraries, and keeps those of Dure", async () => {
    const redis = await start();
    await ask(dure, 'FUNCTION', 'LOAD', libraryOf('own', 1));
    for (const name of ['kept', 'gone']) await run(redis, 'FUNCTION', 'LOAD', libraryOf(name, 2));
    const followed = await follow(redis);
    await followed.waitForOutput(/Dure has caught up/);
    await askAll(redis.connection, [
      ['MULTI'],
      ['CLIENT', 'KILL', 'TYPE', 'replica'],
      ['FUNCTION', 'DELETE', 'gone'],
      ['DEBUG', 'CHANGE-REPL-ID'],
      ['SET', 'reloaded', 1],
      ['EXEC'],
    ]);
    await until(async () => (await ask(dure, 'EXISTS', 'reloaded')) === 1, 'a full synchronization');
    // Simulates a stalled node that executes an earlier attempt late.
    await ask(dure, 'FUNCTION', 'LOAD', 'REPLACE', libraryOf('kept', 1));
    followed.signal('SIGINT');
    await ended(followed, 0);
    const call = (name: string) =>
      ask(dure, 'FCALL', name, 0).catch(({ message }) => /not found/.test(message));
    await becomes(() => Promise.all(['own', 'kept', 'gone'].map(call)), [1, 2, true]);
  });

  it("stops before it applies the source's writes to a database that has Dure's own keys", async () => {
    const redis = await start();
    await ask(dure, 'SET', 'counter', 10);
    await atEachNode((node) => ask(node, 'KEYS', '*'), ['counter']);
    const followed = await follow(redis, ['--replace']);
    await followed.waitForOutput(/Dure has caught up/);
    await run(redis, 'INCR', 'counter');
    followed.signal('SIGINT');
    assert.match((await ended(followed, 1)).stderr, /begun to use database 0.*save those keys/);
    assert.equal(await ask(dure, 'GET', 'counter'), '10');
  });
});
