/**
 * The rolling upgrade of `docs/operating/upgrading.md`, on processes of a release that serve counters, locks, queues and
 * transactions. Each node is stopped as soon as the previous one is ready. Its clients leave it before the stop, and return
 * once it is ready, as behind a load balancer. No client may get an error, and all results must be exact.
 */

import assert from 'node:assert/strict';
import { join } from 'node:path';
import { after, before, it } from 'node:test';
import { Terminal } from '../nemesis/terminal.ts';
import { ExactLoad } from '../support/exact-load.ts';
import { DURE, run } from '../support/process.ts';
import { delay, until } from '../support/wait.ts';
import { installReleased, type Release } from './package.ts';
import { temporaryNodes } from './stored.ts';

/** A node that rebuilt from its peers would hide that it could not read its data. */
const damage =
  /disk-lost-rows|storage-quarantined|storage-set-aside|-damaged|upgrade-stalled|"event":"crashed"/;

/** Adds the tests to the enclosing suite. */
export function testRollingUpgrade(release: Release, count: number): void {
  const names = Array.from({ length: count }, (_, at) => `n${at + 1}`);
  // Without hash tags, the keys of a transaction span groups if there are several.
  const load = new ExactLoad([
    ...['{a}', 'plain:', 'available:'].map((prefix) => ({ database: 0, prefix, hasTransactions: true })),
    { database: 1, prefix: '', hasTransactions: true },
  ]);
  after(() => load.detachAll());
  const settings = {
    partitions: 64,
    policies: [{ prefix: 'available:', policy: 'PA/EC' }],
    // A busy machine may stall a node for a second, which would be a second fault.
    limits: { requestTimeoutMs: '10s', silenceMaxMs: '3s' },
  };
  const { directory, nodes } = temporaryNodes({ nodes: names, settings });
  const released = installReleased(release, join(directory, 'program')).command;
  let clusterId: string | undefined;
  let patches = 0;

  async function attachWhenReady(name: string): Promise<void> {
    const isReady = async (): Promise<boolean> =>
      (await fetch(nodes.url(name, '/health/ready?rebuilt=true'))).ok || delay(20, false);
    await until(isReady, `${name} is ready`, 90_000);
    load.attach(nodes.redisPort(name));
  }

  async function restart(name: string, command: readonly string[]): Promise<void> {
    await load.detach(nodes.redisPort(name));
    const { stdout, stderr } = await nodes.stop(name);
    assert.doesNotMatch(stdout + stderr, damage);
    // The node misses these writes, and must catch up from peers of either release.
    await load.progress();
    await nodes.start([name], command);
    await attachWhenReady(name);
  }

  /** Changes a chunked string through each node, which must see the changes of the others. */
  async function useChunks(key: string): Promise<void> {
    for (const [at, name] of names.entries()) {
      assert.equal(await nodes.ask(name, 'SETBIT', key, `${400_000 - 50_000 * at}`, '1'), '(integer) 0');
      assert.equal(await nodes.ask(name, 'BITCOUNT', key), `(integer) ${at + 1}`);
    }
  }

  /** Fills a database through each node, by a pipeline and an MSET across groups, and flushes it again. */
  async function fillAndFlush(): Promise<void> {
    const keys = Array.from({ length: 24 }, (_, at) => `key:${at}`);
    for (const name of names) {
      const terminal = await Terminal.open(nodes.redisPort(name));
      const pipeline: readonly (readonly [words: readonly string[], reply: string])[] = [
        [['SELECT', '2'], 'OK'],
        [['MSET', ...keys.flatMap((key) => [key, '1'])], 'OK'],
        ...keys.map((key) => [['INCR', key], '(integer) 2'] as const),
        ...keys.map((key) => [['GET', key], '2'] as const),
        [['KEYS', '*:23'], '[key:23]'],
        [['DBSIZE'], `(integer) ${keys.length}`],
        [['FLUSHDB'], 'OK'],
        [['EXISTS', ...keys], '(integer) 0'],
      ];
      try {
        const answers = await Promise.all(pipeline.map(([words]) => terminal.ask(...words)));
        assert.deepEqual(
          answers.map(({ text }) => text),
          pipeline.map(([, reply]) => reply),
          name,
        );
      } finally {
        terminal.close();
      }
    }
  }

  /** Changes a document through each node. The feed of each must then have every change since the start, in order. */
  async function patchAndFollow(): Promise<void> {
    for (const name of names)
      assert.equal(await nodes.ask(name, 'JSON.NUMINCRBY', 'document', '$.count', '1'), `[${++patches}]`);
    for (const name of names) {
      const records = await nodes.ask(name, 'XRANGE', '__changes__', '-', '+');
      const counts = [...records.matchAll(/count\\":(\d+)/g)].map(([, count]) => Number(count));
      assert.deepEqual(counts, [...Array(patches + 1).keys()], name);
    }
  }

  /** Checks the users, the policy and the function that `before` stores. */
  async function assertRulesAt(name: string): Promise<void> {
    const terminal = await Terminal.open(nodes.redisPort(name));
    const ask = async (line: string): Promise<string> => (await terminal.ask(...line.split(' '))).text;
    try {
      assert.match(await ask('DURE.POLICY GET cart:1'), /siblings/i, name);
      assert.equal(await ask('FCALL greet 0'), 'hello', name);
      assert.match(await ask('AUTH former secret'), /WRONGPASS/, name);
      assert.equal(await ask('AUTH reader secret'), 'OK', name);
      assert.match(await ask('SET shop:1 x'), /NOPERM/, name);
    } finally {
      terminal.close();
    }
  }

  before(async () => {
    await nodes.startAll(released);
    await nodes.connected();
    const library = "#!lua name=shop\nredis.register_function('greet', function() return 'hello' end)";
    assert.equal(await nodes.ask('n1', 'FUNCTION', 'LOAD', library), 'shop');
    for (const [name, line] of [
      ['n2', 'ACL SETUSER reader on >secret ~shop:* +@read'],
      ['n2', 'ACL SETUSER former on >secret +@all'],
      ['n2', 'ACL DELUSER former'],
      ['n3', 'DURE.POLICY SET cart: PA/EC SIBLINGS'],
      ['n3', 'DURE.CHANGES ENABLE PREFIX document'],
      ['n1', 'JSON.SET document $ {"count":0}'],
    ] as const)
      assert.doesNotMatch(await nodes.ask(name, ...line.split(' ')), /error/);
    clusterId = (await nodes.status('n1')).clusterState!.id;
    for (const name of names) await attachWhenReady(name);
    await load.progress();
  });

  it('serves with one upgraded node, and changes users through either release', async () => {
    await restart('n1', DURE);
    await load.progress();
    await assertRulesAt('n1');
    assert.equal(await nodes.ask('n1', 'ACL', 'SETUSER', 'late'), 'OK');
    assert.equal(await nodes.ask('n2', 'ACL', 'DELUSER', 'late'), '(integer) 1');
    await patchAndFollow();
    await useChunks('chunks:mixed');
    await fillAndFlush();
  });

  it('lets that node roll back on the same data', async () => {
    await restart('n1', released);
    await load.progress();
    assert.equal(await nodes.ask('n1', 'BITCOUNT', 'chunks:mixed'), `(integer) ${count}`);
  });

  it('serves while each node is upgraded in turn', async () => {
    for (const name of names) {
      await restart(name, DURE);
      // The last node of the release then has only upgraded peers.
      if (name === names.at(-2)) await fillAndFlush();
      await patchAndFollow();
    }
    await load.progress();
  });

  it('has lost no command, run none twice, and torn no transaction', async (test) => {
    await load.detachAll();
    for (const name of names.slice(1)) await load.verify(nodes.redisPort(name));
    test.diagnostic(await load.verify(nodes.redisPort('n1')));
    await nodes.settled();
    for (const { stdout, stderr } of nodes.processes.values()) assert.doesNotMatch(stdout + stderr, damage);
  });

  it('keeps the users, policies and functions, and changes them again', async () => {
    for (const name of names) await assertRulesAt(name);
    assert.equal(await nodes.ask('n1', 'ACL', 'DELUSER', 'reader'), '(integer) 1');
    for (const name of names) assert.match(await nodes.ask(name, 'AUTH', 'reader', 'secret'), /WRONGPASS/);
  });

  it('ends with the same cluster id, and nothing outstanding', async () => {
    assert.match(clusterId!, /^[0-9a-f]{32}$/);
    for (const name of names) assert.equal((await nodes.status(name)).clusterState?.id, clusterId);
    const { code, stdout } = await run([...DURE, 'status', '--node', `127.0.0.1:${nodes.httpPort('n1')}`]);
    assert.equal(code, 0, stdout);
  });
}
