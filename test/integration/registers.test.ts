/**
 * Histories of keys on real processes, checked for linearizability (`sim/oracles/linearizability`). With a strict quorum and
 * R+W>N, no read is stale or goes backwards under any fault. With a sloppy quorum of the same sizes, a stale read can
 * be produced on purpose. With default settings, the same network partition causes errors instead.
 */

import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, describe, it } from 'node:test';
import { checkHistory } from '../nemesis/checker.ts';
import { SocketClient } from '../nemesis/clients.ts';
import { NemesisCluster, type NemesisNode } from '../nemesis/cluster.ts';
import { Experiment } from '../nemesis/experiment.ts';
import type { Op } from '../nemesis/history.ts';
import { closeHttp } from '../nemesis/http.ts';
import { RegisterLoad } from '../support/register-load.ts';
import { delay, until } from '../support/wait.ts';

/** The policies that guarantee linearizability, by prefix. */
const strict: Readonly<Record<string, string>> = {
  'r2w2:': 'PC/EC',
  'r1w3:': 'R=1 W=3 STRICT',
  'r3w1:': 'R=3 W=1 STRICT',
  'r2w3:': 'R=2 W=3 STRICT',
};
/** Policies that do not. They run under the same faults, to show that the checker can detect a violation. */
const weak: Readonly<Record<string, string>> = { 'r1w1:': 'R=1 W=1 STRICT', 'pael:': 'PA/EL' };
const keysOfPrefix = 4;
const workers = 8;
const successesBetweenFaults = 250;

/** Injects a sequence of faults into nodes and links. */
async function injectFaults(cluster: NemesisCluster, { history }: RegisterLoad): Promise<void> {
  const successes = (): number => history.filter(({ outcome }) => outcome === 'ok').length;
  /** A slow machine takes longer between two faults, so that its history is as long. */
  const withoutFault = async (ms: number): Promise<void> => {
    const wanted = successes() + successesBetweenFaults;
    await delay(ms);
    await until(() => successes() >= wanted, 'requests succeed between the faults', 60_000);
  };
  const [n1, n2, n3] = cluster.nodes as [NemesisNode, NemesisNode, NemesisNode];
  const cut = (mode: 'reset' | 'silent', ...links: [NemesisNode, NemesisNode][]): void => {
    for (const [a, b] of links) {
      cluster.link(a.index, b.index).cut(mode);
      cluster.link(b.index, a.index).cut(mode);
    }
  };
  const killAndRestart = async (node: NemesisNode, ms: number): Promise<void> => {
    await cluster.kill(node);
    await delay(ms);
    await cluster.startNode(node);
  };
  await withoutFault(1000);
  await killAndRestart(n1, 1500);
  await withoutFault(1000);
  cut('reset', [n2, n1], [n2, n3]);
  await delay(2500);
  await cluster.healAll();
  await withoutFault(1000);
  cluster.freeze(n3);
  await delay(2500);
  cluster.thaw(n3);
  await withoutFault(500);
  cut('silent', [n1, n2], [n1, n3]);
  await delay(2500);
  await cluster.healAll();
  cluster.link(n2.index, n3.index).cut('reset');
  await killAndRestart(n1, 500);
  await delay(1000);
  await cluster.healAll();
  await Promise.all(cluster.nodes.map((node) => killAndRestart(node, 300)));
  await delay(500);
  cut('reset', [n1, n2], [n1, n3], [n2, n3]);
  await delay(1000);
  await cluster.healAll();
  await cluster.linked(15_000);
  await withoutFault(1500);
}

describe('registers on real processes', () => {
  after(closeHttp);

  it('a strict quorum with R+W>N is linearizable through kills, network partitions and freezes', async (test) => {
    const directory = mkdtempSync(join(tmpdir(), 'dure-registers-'));
    test.after(() => rmSync(directory, { recursive: true, force: true, maxRetries: 3 }));
    const policies = Object.entries({ ...strict, ...weak }).map(([prefix, policy]) => ({ prefix, policy }));
    const cluster = await NemesisCluster.start({
      ...{ nodes: 3, directory, smallDisks: [], links: true },
      settings: { clusterName: 'registers', policies },
    });
    test.after(() => cluster.close());
    const clients = cluster.nodes.map(({ index, respPort }) => new SocketClient(index, respPort));
    test.after(() => {
      for (const client of clients) client.close();
    });
    await until(() => clients.every((client) => client.isUp()), 'every client is connected');
    const keys = policies.flatMap(({ prefix }) => Array.from({ length: keysOfPrefix }, (_, i) => prefix + i));
    const load = new RegisterLoad(7, clients, keys);
    load.begin(workers);
    await injectFaults(cluster, load);
    await load.end();
    assert.deepEqual(cluster.crashes, []);

    const isOf = (op: Op, prefixes: Readonly<Record<string, string>>): boolean =>
      Object.keys(prefixes).some((prefix) => op.key.startsWith(prefix));
    for (const [prefix, policy] of Object.entries(strict)) {
      const ops = load.history.filter(({ key }) => key.startsWith(prefix));
      const good = ops.filter(({ outcome }) => outcome === 'ok').length;
      test.diagnostic(`${policy}: ${ops.length} requests, ${good} ok`);
      assert.deepEqual(checkHistory(ops, []).violations, [], policy);
      // Policies that need all three replicas succeed only between the faults.
      const goodMin = policy === 'PC/EC' ? 200 : 40;
      assert.ok(good > goodMin, `${policy}: only ${good} of ${ops.length} requests were answered`);
    }
    const control = checkHistory(
      load.history.filter((op) => isOf(op, weak)),
      [],
    );
    const { readsBackwards, strictViolated } = control;
    test.diagnostic(
      `R=1 W=1: ${readsBackwards} stale or backward reads, ${strictViolated} of 8 keys violated`,
    );
    assert.ok(
      strictViolated > 0 && readsBackwards > 0,
      'the checker detects violations under the weak policies',
    );
  });

  it('a sloppy quorum with R+W>N serves a stale read during a network partition', async (test) => {
    const policies = { 'sloppy:': 'R=2 W=2 SLOPPY', 'strict:': 'R=2 W=2 STRICT' };
    await Experiment.run({ nodes: 5, policies, print: () => {} }, async (experiment) => {
      const clients = experiment.cluster.nodes.map(
        ({ index, respPort }) => new SocketClient(index, respPort),
      );
      test.after(() => {
        for (const client of clients) client.close();
      });
      await until(() => clients.every((client) => client.isUp()), 'every client is connected');
      const sloppy = 'sloppy:{account}';
      const other = 'strict:{account}';
      const replicas = await experiment.replicasOf(sloppy);
      assert.deepEqual(
        await experiment.replicasOf(other),
        replicas,
        'the tag puts both keys on the same nodes',
      );
      const others = [1, 2, 3, 4, 5].filter((node) => !replicas.includes(node));
      const [replica, fallback] = [clients[replicas[0]! - 1]!, clients[others[0]! - 1]!];
      const load = new RegisterLoad(1, clients, [sloppy, other]);
      for (const key of [sloppy, other]) assert.equal((await load.request(replica, key, true)).outcome, 'ok');

      await experiment.partition(replicas, others);
      const write = await load.request(fallback, sloppy, true);
      const read = await load.request(replica, sloppy, false);
      assert.equal(write.outcome, 'ok', 'two fallback nodes acknowledge the write, which meets W=2');
      assert.deepEqual(
        [read.outcome, read.seen],
        ['ok', 'v0.'],
        'two replicas meet R=2, and return the previous value',
      );
      const refused = await load.request(fallback, other, true);
      assert.deepEqual(
        [refused.outcome, refused.code],
        ['fail', 'TRYAGAIN'],
        'fallback nodes do not count towards a strict quorum',
      );
      await load.request(replica, other, false);

      await experiment.heal();
      const healed = await load.request(replica, sloppy, false);
      assert.equal(healed.seen, write.value, 'the hint was delivered, so the acknowledged write is not lost');
      const byKey = (key: string): Op[] => load.history.filter((op) => op.key === key);
      assert.deepEqual(
        checkHistory(byKey(sloppy), []).violations.map(({ guarantee }) => guarantee),
        ['a strict read went backwards', 'a strict key is not linearizable'],
      );
      assert.deepEqual(checkHistory(byKey(other), []).violations, []);
    });
  });

  it('by default, the small side of five nodes refuses what it cannot know, and nothing is lost', async () => {
    await Experiment.run({ nodes: 5, print: () => {} }, async (experiment) => {
      /** Returns the code of an error, or else the reply. */
      const ask = async (node: number, command: string): Promise<string> => {
        const { code, text } = await experiment.ask(node, ...command.split(' '));
        return code || text;
      };
      // The small side has no replica of `user`, and one replica of each key with the tag.
      const large = await experiment.replicasOf('user');
      const small = [1, 2, 3, 4, 5].filter((node) => !large.includes(node));
      const replicasOnSmallSide = async (key: string): Promise<number> =>
        (await experiment.replicasOf(key)).filter((node) => small.includes(node)).length;
      let tag = 0;
      while ((await replicasOnSmallSide(`{${tag}}`)) !== 1) assert.ok(++tag < 1000, 'no such slot');
      const [lock, counter, session] = ['lock', 'counter', 'session'].map((name) => `{${tag}}${name}`);
      const [near, far] = [large[0]!, small[0]!];
      for (const command of [`SET ${counter} 100`, `SET ${session} ann`, 'SET user bob'])
        assert.equal(await ask(near, command), 'OK');

      await experiment.partition(large, small);
      const updates = [`SET ${lock} holder NX`, `INCR ${counter}`, `DEL ${session}`];
      const served: string[] = [];
      for (const command of updates) served.push(await ask(near, command));
      assert.deepEqual(served, ['OK', '(integer) 101', '(integer) 1']);
      for (const command of [...updates, `GET ${session}`, 'GET user'])
        assert.equal(await ask(far, command), 'TRYAGAIN', command);

      await experiment.heal();
      const reads = [`GET ${lock}`, `GET ${counter}`, `EXISTS ${session}`, 'GET user'];
      const seen: string[] = [];
      for (const command of reads) seen.push(await ask(far, command));
      assert.deepEqual(seen, ['holder', '101', '(integer) 0', 'bob']);
    });
  });
});
