/** Nodes that start at other addresses with their data: one, several, or all at once. */

import assert from 'node:assert/strict';
import { cpSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, it, type TestContext } from 'node:test';
import { isDeepStrictEqual } from 'node:util';
import { HandStartedNodes } from '../support/hand-started.ts';
import { DURE, run } from '../support/process.ts';

async function nodesOf(test: TestContext, places = 9): Promise<HandStartedNodes> {
  const nodes = await HandStartedNodes.open(places);
  test.after(() => nodes.close());
  return nodes;
}

/** Waits until the CLUSTER SLOTS of the first place names exactly these places. */
async function slotsName(nodes: HandStartedNodes, ...places: readonly number[]): Promise<void> {
  await nodes.until(async () => {
    const ranges = (await nodes.ask(places[0]!, 'CLUSTER', 'SLOTS')) as unknown[][][];
    const ports = new Set(ranges.flatMap((range) => range.slice(2).map((node) => node[1])));
    return isDeepStrictEqual(ports, new Set(places.map((place) => nodes.respPort(place))));
  }, `CLUSTER SLOTS names the places ${places}`);
}

describe('a change of address', () => {
  it('of a cluster that has grown by joins', async (test) => {
    const nodes = await nodesOf(test);
    nodes.startFirst('n1', nodes.at(0));
    nodes.start('n2', nodes.at(1, 0));
    nodes.start('n3', nodes.at(2, 0));
    await nodes.steady(0, 1, 2);
    await nodes.ask(0, 'SET', 'key', '7');

    await test.test('all move, and the node that `join` names starts last', async () => {
      await nodes.stop('n1', 'n2', 'n3');
      const joined = [nodes.start('n2', nodes.at(4, 3)), nodes.start('n3', nodes.at(5, 3))];
      await Promise.all(joined.map((each) => each.waitForOutput(/node-ready/)));
      nodes.start('n1', { ...nodes.at(3), standalone: false });
      await nodes.steady(3, 4, 5);
      assert.equal(await nodes.ask(5, 'INCR', 'key'), 8);
      await slotsName(nodes, 4, 3, 5);
      const file = join(nodes.directory, 'n2', 'members.json');
      await nodes.until(
        async () => readFileSync(file, 'utf8').includes(nodes.http(5)),
        'members.json follows',
      );
    });

    await test.test('two swap their addresses', async () => {
      await nodes.stop('n2', 'n3');
      nodes.start('n2', nodes.at(5, 3));
      nodes.start('n3', nodes.at(4, 3));
      const hasSwapped = async () => (await nodes.topology(3)).members[1]!.respPort === nodes.respPort(5);
      await nodes.until(hasSwapped, 'n2 has the address of n3');
      await nodes.steady(3, 4, 5);
      assert.equal(await nodes.ask(4, 'INCR', 'key'), 9);
    });

    await test.test(
      'a second process with the id of a running member is refused, with or without data',
      async () => {
        await nodes.stop('n3');
        cpSync(join(nodes.directory, 'n3'), join(nodes.directory, 'copy'), { recursive: true });
        nodes.start('n3', nodes.at(4, 3));
        await nodes.steady(3, 4, 5);
        for (const name of ['copy', 'empty']) {
          const { code, stderr } = await nodes.start(name, { ...nodes.at(6, 3), nodeId: 'n3' }).finished();
          assert.equal(code, 1);
          assert.match(stderr, /duplicate id: the cluster has a running node n3/);
        }
        await nodes.steady(3, 4, 5);
      },
    );

    await test.test('a member that was down finds the others, which have moved meanwhile', async () => {
      await nodes.stop('n1', 'n2', 'n3');
      nodes.start('n1', { ...nodes.at(0), standalone: false });
      nodes.start('n2', nodes.at(1, 0));
      const isConnected = async () => (await nodes.topology(1)).members[0]!.live === true;
      await nodes.until(isConnected, 'n2 reaches n1');
      nodes.start('n3', nodes.at(4, 3));
      await nodes.steady(0, 1, 4);
      assert.equal(await nodes.ask(4, 'INCR', 'key'), 10);
    });
  });

  it('of a bootstrap node, which only its own configuration names', async (test) => {
    const nodes = await nodesOf(test);
    for (const id of ['n1', 'n2', 'n3']) nodes.start(id, { members: nodes.members(0, 1, 2) });
    await nodes.steady(0, 1, 2);
    await nodes.stop('n3');
    nodes.start('n3', { members: nodes.members(0, 1, 3) });
    await nodes.steady(0, 1, 3);
    await slotsName(nodes, 0, 1, 3);
  });

  it('of all nodes of a cluster with its own CA, to another host too', async (test) => {
    const nodes = await nodesOf(test);
    nodes.startFirst('n1', { ...nodes.at(0), insecure: false });
    await nodes.steady(0);
    const token = await run([...DURE, 'node', 'token', '--node', nodes.http(0)]);
    nodes.start('n2', { ...nodes.at(1), join: [token.stdout.trim()] });
    await nodes.steady(0, 1);
    await nodes.ask(0, 'SET', 'key', '7');
    await nodes.stop('n1', 'n2');
    nodes.start('n1', { ...nodes.at(3), host: 'localhost', insecure: false, standalone: false });
    nodes.start('n2', { ...nodes.at(4, 3), host: 'localhost' });
    await nodes.steady(3, 4);
    assert.equal(await nodes.ask(4, 'INCR', 'key'), 8);
    assert.match(
      await (await fetch(`http://${nodes.http(4)}/metrics`)).text(),
      /^dure_peer_certificate_expiry/m,
    );
  });

  it('of a machine with two processes', async (test) => {
    const nodes = await nodesOf(test, 22);
    nodes.start('n1', { ...nodes.at(0), processes: 2 });
    await nodes.steady(0, 20);
    await nodes.ask(0, 'SET', 'key', '7');
    await nodes.stop('n1');
    nodes.start('n1', { ...nodes.at(1), processes: 2 });
    await nodes.steady(1, 21);
    assert.equal(await nodes.ask(21, 'INCR', 'key'), 8);
    await nodes.stop('n1');
  });
});
