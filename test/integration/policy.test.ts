/**
 * Run-time policies on real processes. A policy set at one node applies on all, survives kill -9 and restarts, and
 * converges after concurrent changes. Also covers existing data whose policy changes.
 */

import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { after, before, describe, it } from 'node:test';
import { Redis } from 'ioredis';
import { createClient } from 'redis';
import { connect as connectDure } from '../../client/index.ts';
import type { PoliciesStatus } from '../../src/node/api/status.ts';
import { FREEZE_TIMEOUT_FLAGS, TestCluster } from '../support/cluster.ts';
import { DURE } from '../support/process.ts';
import { untilConnected } from '../support/reachability.ts';
import { until } from '../support/wait.ts';

type Pairs = Readonly<Record<string, unknown>>;

/** Converts a map reply from its flat RESP2 form. */
function mapOf(reply: unknown): Pairs {
  const flat = reply as readonly unknown[];
  return Object.fromEntries(flat.flatMap((name, i) => (i % 2 === 0 ? [[String(name), flat[i + 1]]] : [])));
}

describe('policies at run time', () => {
  let cluster: TestCluster;
  const clients: Redis[] = [];

  before(async () => {
    cluster = await TestCluster.start({ flags: FREEZE_TIMEOUT_FLAGS });
    for (const index of [0, 1, 2]) await connect(index);
  });
  after(async () => {
    for (const client of clients) client.disconnect();
    await cluster.close();
  });

  async function connect(index: number): Promise<Redis> {
    clients[index]?.disconnect();
    const client = new Redis({
      host: '127.0.0.1',
      port: cluster.respPort(index),
      lazyConnect: true,
      maxRetriesPerRequest: 0,
      enableOfflineQueue: false,
      retryStrategy: () => 50,
    });
    client.on('error', () => {});
    await client.connect();
    clients[index] = client;
    return client;
  }

  const at = (index: number): Redis => clients[index]!;

  async function set(index: number, prefix: string, ...words: readonly string[]): Promise<Pairs> {
    return mapOf(await at(index).call('DURE.POLICY', 'SET', prefix, ...words));
  }

  /** Returns the text of the policy that a node applies to a key. */
  async function policyAt(index: number, key: string): Promise<string> {
    return String(mapOf(await at(index).call('DURE.POLICY', 'GET', key)).policy);
  }

  async function listAt(index: number): Promise<string> {
    return JSON.stringify(await at(index).call('DURE.POLICY', 'LIST'));
  }

  async function policyStatusAt(index: number): Promise<PoliciesStatus> {
    const response = await fetch(`http://127.0.0.1:${cluster.node(index).httpPort}/status`);
    return ((await response.json()) as { policies: PoliciesStatus }).policies;
  }

  async function agree(): Promise<boolean> {
    const lists = await Promise.all([0, 1, 2].map(listAt));
    const known = await Promise.all([0, 1, 2].map(policyStatusAt));
    return new Set(lists).size === 1 && new Set(known.map(({ inForce }) => inForce)).size === 1;
  }

  function dure(...words: readonly string[]): { code: number | null; stdout: string; stderr: string } {
    const [program, ...first] = DURE;
    const args = [...first, ...words, '--data-dir', cluster.directory];
    const { status, stdout, stderr } = spawnSync(program!, args, { encoding: 'utf8', timeout: 20_000 });
    return { code: status, stdout, stderr };
  }

  async function valuesAt(index: number, key: string): Promise<{ values: string[]; context: Buffer }> {
    const reply = (await at(index).callBuffer('DURE.GET', key)) as unknown as readonly unknown[];
    return {
      context: reply[1] as Buffer,
      values: (reply[3] as readonly Buffer[]).map(String).sort(),
    };
  }

  it('apply on all nodes as soon as the change is acknowledged', async (test) => {
    const began = performance.now();
    assert.deepEqual(await set(0, 'short:', 'PA/EC', 'TTL=90s'), {
      acknowledged: ['n1', 'n2', 'n3'],
      missed: [],
    });
    const tookMs = performance.now() - began;
    for (const index of [0, 1, 2]) {
      await at(index).set(`short:${index}`, 'v');
      const left = await at(index).ttl(`short:${index}`);
      assert.ok(left > 80 && left <= 90, `TTL ${left} at n${index + 1}`);
    }
    assert.ok(tookMs < 1000, `${tookMs} ms`);
    test.diagnostic(`set on three nodes in ${tookMs.toFixed(1)} ms`);
    assert.equal(await at(1).ttl('other'), -2);
  });

  it('are the same through the command line and HTTP, with clear errors', async () => {
    const set = dure('policy', 'set', 'cart:', 'PA/EC', 'siblings');
    assert.equal(set.stderr, '');
    assert.equal(set.stdout, 'PA/EC SIBLINGS for keys that begin with cart:, on n1, n2, n3.\n');
    assert.equal(await policyAt(2, 'cart:1'), 'PA/EC SIBLINGS');
    const impossible = dure('policy', 'set', 'cart:', 'R=1', 'W=4');
    assert.deepEqual(
      [impossible.code, impossible.stderr],
      [1, 'dure: W=4 is impossible with N=3: it must be from 1 to 3\n'],
    );
    const url = `http://127.0.0.1:${cluster.node(1).httpPort}/v1/policies`;
    const headers = { 'content-type': 'application/json' };
    const put = await fetch(`${url}/item:`, { method: 'PUT', headers, body: '{"policy": "PC/EL"}' });
    assert.deepEqual(await put.json(), {
      prefix: 'item:',
      policy: 'PC/EL',
      acknowledged: ['n1', 'n2', 'n3'],
      missed: [],
    });
    const list = dure('policy', 'list');
    assert.match(list.stdout, /cart: +PA\/EC SIBLINGS .*run-time, .* ago\nitem: +PC\/EL .* strict /);
    const view = JSON.parse(dure('policy', 'list', '--json').stdout);
    assert.equal(view.agreed, true);
    assert.deepEqual(
      view.policies.map(({ prefix }: { prefix: string }) => prefix),
      ['', 'cart:', 'item:', 'short:'],
    );
    await assert.rejects(
      at(2).config('SET', 'dure-policy', 'PC/EC'),
      /can't set immutable config: DURE\.POLICY SET changes it$/,
    );
    const [, words] = (await at(2).config('GET', 'dure-policies')) as string[];
    assert.equal(words, 'cart: PA/EC SIBLINGS; item: PC/EL; short: PA/EC TTL=90s');
    assert.equal((await fetch(`${url}/item:`, { method: 'DELETE' })).status, 200);
    assert.equal(await policyAt(0, 'item:'), 'PC/EC');
  });

  it('converge after concurrent changes at different nodes', async () => {
    const rounds = 20;
    for (let round = 0; round < rounds; round++) {
      const both = ['PA/EL', 'PC/EL', 'PA/EC'].map((words, index) => set(index, 'race:', words));
      const own = [0, 1, 2].map((index) => set(index, `own${index}:`, 'PC/EC', `TTL=${round + 1}s`));
      await Promise.all([...both, ...own]);
    }
    await until(agree, 'all nodes have the same policies');
    const winner = await policyAt(0, 'race:');
    assert.ok(['PA/EL', 'PC/EL', 'PA/EC'].includes(winner), winner);
    for (const index of [0, 1, 2]) assert.equal(await policyAt(1, `own${index}:`), `PC/EC TTL=${rounds}s`);
    await at(2).call('DURE.POLICY', 'UNSET', 'race:');
    assert.deepEqual(await Promise.all([0, 1, 2].map((index) => policyAt(index, 'race:'))), [
      'PC/EC',
      'PC/EC',
      'PC/EC',
    ]);
  });

  it('reach a node that was killed while they were set', async (test) => {
    let last = 0;
    let stop = false;
    const missed: string[] = [];
    const setting = (async () => {
      for (let i = 1; !stop; i++) {
        const change = await set(0, 'count:', 'PA/EC', `TTL=${i}s`);
        missed.push(...(change.missed as readonly string[]));
        last = i;
      }
    })();
    await until(() => last >= 3, 'all nodes have received some changes');
    await cluster.kill(2);
    await until(() => missed.length >= 3, 'n3 has missed some changes');
    const before = last;
    await cluster.restart(2);
    const began = performance.now();
    await connect(2);
    await until(() => last > before + 3, 'the changes continue');
    stop = true;
    await setting;
    await until(async () => (await policyAt(2, 'count:')) === `PA/EC TTL=${last}s`, 'n3 has the last change');
    test.diagnostic(`${last} changes, known ${(performance.now() - began).toFixed(0)} ms after n3 was ready`);
    assert.deepEqual(new Set(missed), new Set(['n3']));
    await until(agree, 'all nodes have the same policies');
  });

  it('keep their acknowledged changes when the node that accepted them is killed', async () => {
    let acknowledged = 0;
    const setting = (async () => {
      try {
        for (let i = 1; ; i++) {
          await set(1, 'taken:', 'PA/EC', `TTL=${i}s`);
          acknowledged = i;
        }
      } catch {
        // The connection closed when the node was killed.
      }
    })();
    await until(() => acknowledged >= 20, '20 changes are acknowledged');
    await cluster.kill(1);
    await setting;
    const at0 = Number(/TTL=(\d+)s/.exec(await policyAt(0, 'taken:'))![1]);
    // The change in flight at the kill may or may not have been replicated.
    assert.ok(at0 === acknowledged || at0 === acknowledged + 1, `${at0} of ${acknowledged} answered`);
    assert.match(
      dure('policy', 'set', 'absent:', 'PC/EL').stdout,
      /Missed: n2\. It uses the previous policy/,
    );
    await cluster.restart(1);
    await connect(1);
    await until(agree, 'all nodes have the same policies');
    assert.equal(await policyAt(1, 'absent:'), 'PC/EL', 'n2 has the policy that was set while it was down');
  });

  it('survive kill -9 of all nodes', async () => {
    const before = await listAt(0);
    const { fingerprint } = await policyStatusAt(0);
    await Promise.all([0, 1, 2].map((index) => cluster.kill(index)));
    await Promise.all([0, 1, 2].map((index) => cluster.restart(index)));
    for (const index of [0, 1, 2]) await connect(index);
    for (const index of [0, 1, 2]) {
      assert.equal(await listAt(index), before);
      assert.equal((await policyStatusAt(index)).fingerprint, fingerprint);
    }
  });

  it('lose no existing data when they switch from last-write-wins to siblings and back', async () => {
    const keys = Array.from({ length: 50 }, (_, i) => `doc:${i}`);
    await Promise.all(keys.map((key, i) => at(i % 3).set(key, 'old')));
    await set(0, 'doc:', 'PA/EC', 'SIBLINGS');
    for (const [i, key] of keys.entries()) assert.deepEqual((await valuesAt(i % 3, key)).values, ['old']);

    // A blind write has not seen the earlier value, so both remain.
    await Promise.all(keys.map((key, i) => at((i + 1) % 3).set(key, 'new')));
    for (const [i, key] of keys.entries()) {
      assert.deepEqual((await valuesAt(i % 3, key)).values, ['new', 'old'], key);
    }
    // A write with a context replaces the values that the context has seen.
    const { context } = await valuesAt(0, 'doc:0');
    await at(1).call('DURE.SET', 'doc:0', 'merged', 'CONTEXT', context);
    assert.deepEqual((await valuesAt(2, 'doc:0')).values, ['merged']);

    await set(2, 'doc:', 'PA/EC', 'LWW');
    for (const [i, key] of keys.slice(1).entries()) {
      assert.deepEqual(
        (await valuesAt(i % 3, key)).values,
        ['new', 'old'],
        'DURE.GET still returns both siblings',
      );
      assert.equal(await at(i % 3).get(key), 'new', 'GET returns the newest sibling');
    }
    // The first write under last-write-wins is later than both siblings, and replaces them.
    await at(0).set('doc:1', 'last');
    assert.deepEqual((await valuesAt(1, 'doc:1')).values, ['last']);
    assert.equal(await at(1).del('doc:2'), 1);
    assert.deepEqual((await valuesAt(0, 'doc:2')).values, []);
    assert.equal(await at(2).append('doc:3', '!'), 4, 'an update starts from the newest sibling');
    assert.deepEqual((await valuesAt(0, 'doc:3')).values, ['new!']);
    // After switching back to siblings, the existing value is one sibling.
    await set(1, 'doc:', 'PA/EC', 'SIBLINGS');
    await at(2).set('doc:1', 'beside');
    assert.deepEqual((await valuesAt(0, 'doc:1')).values, ['beside', 'last']);
  });

  it('are overridden for one command, in pipelines, RESP3 and the TypeScript client, with one node down', async () => {
    await cluster.kill(2);
    await until(
      async () => (await unreachableAt(0)) === 1 && (await unreachableAt(1)) === 1,
      'n3 is detected as unreachable',
    );
    const resp3 = createClient({ url: `redis://127.0.0.1:${cluster.respPort(1)}`, RESP: 3 });
    const own = await connectDure<string>({ nodes: [`127.0.0.1:${cluster.respPort(0)}`] });
    try {
      // A strict write that needs all three replicas is rejected, while the same command under the policy succeeds.
      const all = ['DURE.WITH', 'R=1', 'W=3', 'STRICT', 'DO'] as const;
      const replies = await at(0)
        .pipeline()
        .call(...all, 'SET', 'with:a', '1')
        .set('with:a', '2')
        .call('DURE.WITH', 'PC/EC', 'DO', 'INCR', 'with:a')
        .call('DURE.WITH', 'PA/EL', 'DO', 'GET', 'with:a')
        .call('DURE.WITH', 'nonsense', 'DO', 'GET', 'with:a')
        .get('with:a')
        .exec();
      assert.match(String(replies![0]![0]), /TRYAGAIN/);
      assert.deepEqual(
        [1, 2, 3, 5].map((i) => replies![i]![1]),
        ['OK', 3, '3', '3'],
      );
      assert.match(String(replies![4]![0]), /ERR expected PA\/EL.*found "nonsense"/);

      await resp3.connect();
      assert.equal(await resp3.sendCommand(['DURE.WITH', 'PC/EC', 'DO', 'GET', 'with:a']), '3');
      assert.deepEqual(await resp3.sendCommand(['COMMAND', 'GETKEYS', ...all, 'MSET', 'a', '1', 'b', '2']), [
        'a',
        'b',
      ]);
      const versions = await resp3.sendCommand(['DURE.WITH', 'PC/EC', 'DO', 'DURE.GET', 'with:a']);
      assert.deepEqual((versions as unknown as Record<string, unknown>).values, ['3']);

      await own.put('with:own', 'v', { consistency: 'PC/EC' });
      assert.equal(await own.get('with:own', { consistency: { r: 1, w: 1 } }), 'v');
      await assert.rejects(
        own.put('with:own', 'w', { consistency: { r: 1, w: 4 } }),
        /W=4 is impossible with N=3/,
      );
      await assert.rejects(
        own.put('with:own', 'w', { consistency: { r: 1, w: 3, quorum: 'strict' }, deadlineMs: 700 }),
      );
    } finally {
      resp3.destroy();
      await own.close();
    }
    await cluster.restart(2);
    await connect(2);
  });

  it('serve all earlier writes after a switch to strict that missed no node and was followed by a repair', async () => {
    await set(0, 'gap:', 'PA/EL');
    await Promise.all([1, 2].map((index) => cluster.kill(index)));
    await until(async () => (await unreachableAt(0)) === 2, 'n1 has detected both peers as unreachable');
    const keys = Array.from({ length: 30 }, (_, i) => `gap:${i}`);
    await Promise.all(keys.map((key) => at(0).set(key, 'early')));
    await Promise.all([1, 2].map((index) => cluster.restart(index)));
    for (const index of [1, 2]) await connect(index);
    await untilConnected([0, 1, 2].map((index) => cluster.node(index).httpPort));
    assert.deepEqual((await set(1, 'gap:', 'PC/EC')).missed, []);
    const repair = dure('repair');
    assert.equal(repair.code, 0, repair.stderr);
    await cluster.kill(0);
    for (const key of keys) assert.equal(await at(2).get(key), 'early', key);
    await cluster.restart(0);
    await connect(0);
  });

  it('let a strict read miss an earlier write with W=1 only if the change is forced, and until its replica returns', async () => {
    await set(0, 'early:', 'PA/EL');
    const frozen = [1, 2].map((index) => cluster.node(index));
    // Earlier tests restarted these nodes, so their pids are no longer those in cluster.json.
    const pids = frozen.map(({ httpPort }) => pidAt(httpPort));
    for (const pid of pids) process.kill(await pid, 'SIGSTOP');
    try {
      await until(async () => (await unreachableAt(0)) === 2, 'n1 has detected both peers as unreachable');
      assert.equal(
        await at(0).set('early:k', 'acknowledged'),
        'OK',
        'n1 alone acknowledges a write with W=1',
      );
      await cluster.kill(0);
    } finally {
      for (const pid of pids) process.kill(await pid, 'SIGCONT');
    }
    await until(
      async () => (await unreachableAt(1)) === 1 && (await unreachableAt(2)) === 1,
      'n2 and n3 reach each other',
    );
    await assert.rejects(set(1, 'early:', 'PC/EC'), /n1 cannot be told/);
    assert.deepEqual(await set(1, 'early:', 'PC/EC', 'FORCE'), {
      acknowledged: ['n2', 'n3'],
      missed: ['n1'],
    });
    assert.equal(await at(2).get('early:k'), null, 'the quorum of n2 and n3 never received the write');
    await cluster.restart(0);
    await connect(0);
    assert.equal(await policyAt(0, 'early:k'), 'PC/EC');
    // The write is not in the log, so it reaches each replica on its own, and a read does not copy it.
    for (const index of [0, 1, 2]) {
      await until(
        async () => (await at(index).get('early:k')) === 'acknowledged',
        `the write is readable at n${index + 1} once n1 is back`,
      );
    }
    for (const index of [0, 1, 2]) assert.equal(await at(index).get('early:k'), 'acknowledged');
  });

  async function unreachableAt(index: number): Promise<number> {
    const response = await fetch(`http://127.0.0.1:${cluster.node(index).httpPort}/status`);
    const { members } = (await response.json()) as { members: readonly { reachable: boolean }[] };
    return members.filter(({ reachable }) => !reachable).length;
  }

  async function pidAt(httpPort: number): Promise<number> {
    const index = [0, 1, 2].find((each) => cluster.node(each).httpPort === httpPort)!;
    const info = await at(index).info('server');
    return Number(/process_id:(\d+)/.exec(info)![1]);
  }
});
