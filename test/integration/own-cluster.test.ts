/** A node that has lost its disk, or has that of another cluster, neither founds a second cluster nor mixes two. */

import assert from 'node:assert/strict';
import { cpSync, existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, it, type TestContext } from 'node:test';
import { HandStartedNodes } from '../support/hand-started.ts';
import { DURE, run } from '../support/process.ts';

async function nodesOf(test: TestContext): Promise<HandStartedNodes> {
  const nodes = await HandStartedNodes.open(4);
  test.after(() => nodes.close());
  return nodes;
}

describe('a node that began alone, and has lost its disk', () => {
  it('in plain text', async (test) => {
    const nodes = await nodesOf(test);
    const first = { ...nodes.at(0), standalone: false };
    nodes.start('n1', nodes.at(0));
    await nodes.ask(0, 'SET', 'counter', '100');

    await test.test('has admitted others only after it ceased to be standalone', async () => {
      const { code, stderr } = await nodes.start('n2', nodes.at(1, 0)).finished();
      assert.equal(code, 1);
      assert.match(stderr, /n1 is standalone, so no node can join it.*Set "standalone: false" on n1/);
      await nodes.stop('n1');
      nodes.start('n1', first);
      nodes.start('n2', nodes.at(1, 0));
      nodes.start('n3', nodes.at(2, 0));
      await nodes.steady(0, 1, 2);
    });

    await test.test('does not start as a standalone node again', async () => {
      await nodes.stop('n1');
      const { code, stderr } = await nodes.start('n1', nodes.at(0)).finished();
      assert.equal(code, 2);
      assert.match(stderr, /n1 has peers, but its configuration does not say so/);
      nodes.start('n1', first);
      await nodes.steady(0, 1, 2);
    });

    await test.test('rejoins through the members that dial it', async () => {
      await nodes.stop('n1');
      nodes.loseDisk('n1');
      nodes.start('n1', first);
      await nodes.steady(0, 1, 2);
      assert.equal(await nodes.ask(0, 'INCR', 'counter'), 101);
    });

    await test.test('waits for them if they are down', async () => {
      await nodes.stop('n1', 'n2', 'n3');
      nodes.loseDisk('n1');
      const waiting = nodes.start('n1', first);
      await waiting.waitForOutput(/no member dials it.*--new-cluster/);
      assert.doesNotMatch(waiting.stdout, /node-ready/);
      nodes.start('n2', nodes.at(1, 0));
      nodes.start('n3', nodes.at(2, 0));
      await nodes.steady(0, 1, 2);
      assert.equal(await nodes.ask(0, 'INCRBY', 'counter', '0'), 101);
    });

    const ownId = (await nodes.topology(0)).clusterId!;
    let otherId = '';

    await test.test(
      'founds a cluster of its own with --new-cluster, and both sides then say so',
      async () => {
        await nodes.stop('n1', 'n2', 'n3');
        nodes.loseDisk('n1');
        nodes.startFirst('n1', first);
        assert.equal(await nodes.ask(0, 'INCR', 'counter'), 1);
        otherId = (await nodes.topology(0)).clusterId!;
        nodes.start('n2', nodes.at(1, 0));
        nodes.start('n3', nodes.at(2, 0));
        for (const place of [0, 1]) {
          await nodes.until(async () => {
            const { code, stdout } = await nodes.status(place);
            return code === 2 && stdout.includes(ownId) && stdout.includes(otherId);
          }, `dure status at place ${place} names both clusters`);
        }
        assert.equal(await nodes.ask(1, 'INCR', 'counter'), 102);
      },
    );

    await test.test('then cannot join with that data, but does once it is empty', async () => {
      await nodes.stop('n1');
      const identity = JSON.parse(readFileSync(join(nodes.directory, 'n1', 'identity.json'), 'utf8'));
      assert.deepEqual([identity.clusterId, identity.format], [otherId, 5]);
      const { code, stderr } = await nodes.start('n1', nodes.at(0, 1)).finished();
      assert.equal(code, 1);
      assert.match(stderr, new RegExp(`belongs to cluster ${otherId}, but n2 belongs to cluster ${ownId}`));
      nodes.loseDisk('n1');
      nodes.start('n1', first);
      await nodes.steady(0, 1, 2);
      assert.equal(await nodes.ask(0, 'INCR', 'counter'), 103);
    });
  });

  it('creates no second CA, and rejoins once the first is restored', async (test) => {
    const nodes = await nodesOf(test);
    const first = { ...nodes.at(0), insecure: false, standalone: false };
    const [peers, backup] = [join(nodes.directory, 'n1', 'peers'), join(nodes.directory, 'backup')];
    await nodes.startFirst('n1', first).waitForOutput(/node-ready/);
    const { stdout } = await run([...DURE, 'node', 'token', 'n2', '--node', nodes.http(0)]);
    nodes.start('n2', { ...nodes.at(1), join: [/dure-join-[\w-]+/.exec(stdout)![0]] });
    await nodes.steady(0, 1);
    await nodes.ask(0, 'SET', 'counter', '100');
    await nodes.stop('n1');
    cpSync(peers, backup, { recursive: true, filter: (path) => path === peers || /authority\./.test(path) });
    nodes.loseDisk('n1');
    const { code, stderr } = await nodes.start('n1', first).finished();
    assert.equal(code, 1);
    assert.match(
      stderr,
      /would create a second, empty cluster[\s\S]*Restore authority.crt and authority.key/,
    );
    assert.deepEqual([existsSync(peers), existsSync(join(peers, '..', 'identity.json'))], [false, false]);
    cpSync(backup, peers, { recursive: true });
    nodes.start('n1', first);
    await nodes.steady(0, 1);
    assert.equal(await nodes.ask(0, 'INCR', 'counter'), 101);
  });
});

describe('a node with the volume of its namesake in another cluster', () => {
  it('exits before it serves, and names both clusters', async (test) => {
    const nodes = await nodesOf(test);
    const settings = { members: nodes.members(0, 1, 2) };
    const staging = (id: string) => ({ ...settings, dataDir: join(nodes.directory, `staging-${id}`) });
    for (const id of ['n1', 'n2', 'n3']) nodes.start(id, staging(id));
    await nodes.steady(0, 1, 2);
    const stagingId = (await nodes.topology(2)).clusterId;
    await nodes.stop('n1', 'n2', 'n3');
    for (const id of ['n1', 'n2', 'n3']) nodes.start(id, settings);
    await nodes.steady(0, 1, 2);
    await nodes.stop('n3');
    const { code, stdout, stderr } = await nodes.start('n3', staging('n3')).finished();
    assert.equal(code, 1);
    assert.doesNotMatch(stdout, /node-ready/);
    const { clusterId } = await nodes.topology(0);
    assert.match(
      stderr,
      new RegExp(`belongs to cluster ${stagingId}, but n1, n2 belong to cluster ${clusterId}`),
    );
  });
});

describe('a new cluster of which one listed member never starts', () => {
  it('serves nobody, until that member is removed from the configurations', async (test) => {
    const nodes = await nodesOf(test);
    const started = ['n1', 'n2'].map((id) => nodes.start(id, { members: nodes.members(0, 1, 2) }));
    await Promise.all(started.map((each) => each.waitForOutput(/node-ready/)));
    assert.equal((await nodes.topology(0)).isEmpty, true);
    assert.match((await nodes.status(0)).stdout, /never start, remove it from members/);
    await nodes.stop('n1', 'n2');
    for (const id of ['n1', 'n2']) nodes.start(id, { members: nodes.members(0, 1) });
    await nodes.steady(0, 1);
    assert.equal(await nodes.ask(1, 'INCR', 'counter'), 1);
  });
});

describe('bootstrap nodes that have all lost their disks', () => {
  it('rejoin a node that joined later, instead of founding their cluster again', async (test) => {
    const nodes = await nodesOf(test);
    const settings = { members: nodes.members(0, 1) };
    for (const id of ['n1', 'n2']) nodes.start(id, settings);
    nodes.start('n3', nodes.at(2, 0));
    await nodes.steady(0, 1, 2);
    await nodes.ask(2, 'SET', 'counter', '100');
    await nodes.stop('n1', 'n2');
    for (const id of ['n1', 'n2']) {
      nodes.loseDisk(id);
      nodes.start(id, settings);
    }
    const accept = [...DURE, 'node', 'accept-loss', '--yes', '--node', nodes.http(2)];
    await nodes.until(async () => (await run(accept)).code === 0, 'the loss is accepted');
    await nodes.steady(0, 1, 2);
    assert.equal(await nodes.ask(0, 'INCR', 'counter'), 101);
  });
});
