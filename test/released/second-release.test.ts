/**
 * A cluster of 0.2.0, with TLS between its nodes, upgraded one node at a time to the present code while it is read
 * and written. Releases are mixed for as long as one likes, so at each step the cluster does all that the release could: strict
 * and siblings, policies, FLUSHALL, members that join. A node goes back to the release too, by the steps of
 * `docs/operating/upgrading.md`.
 *
 * Clients and embedded nodes of the release are used with present nodes, and present clients with nodes of the release.
 */

import assert from 'node:assert/strict';
import { after, before, describe, it, type TestContext } from 'node:test';
import { DURE } from '../support/process.ts';
import { until } from '../support/wait.ts';
import { SECOND_RELEASE } from './package.ts';
import { FOUNDERS, RollingUpgrade } from './rolling-upgrade.ts';

describe('an upgrade from 0.2.0, one node at a time', () => {
  const upgrade = new RollingUpgrade(SECOND_RELEASE);
  const { nodes, load, updates, installed } = upgrade;
  before(() => upgrade.start());
  after(() => upgrade.end());

  /**
   * Checks the load's writes so far. While releases are mixed, the default policy may lose increments, and an update
   * whose leader changes may get UNKNOWN. Both are only reported.
   */
  async function verifyMixed(test: TestContext): Promise<void> {
    await load.pausedFor(async () => {
      for (const [key, value] of load.acknowledged)
        assert.equal(await nodes.ask('n1', 'DURE.WITH', 'PC/EC', 'DO', 'GET', key), value);
      const { acknowledged, wrong } = await updates.verify('n1');
      const errors = updates.errors.splice(0);
      test.diagnostic(
        `${wrong} of ${acknowledged} increments under the default policy lost; errors: [${errors}]`,
      );
    });
  }

  it('begins with the release alone, and the present client is served by it', async () => {
    await upgrade.useCommands('a');
    await upgrade.usePresentClient('a:');
  });

  it('goes on with the first node', async () => {
    await upgrade.replace('n1', DURE);
    await upgrade.useCommands('b');
    await upgrade.usePresentClient('b:');
  });

  it('goes back on the same data, and forth again', async () => {
    await upgrade.replace('n1', installed.command);
    assert.doesNotMatch(nodes.processes.get('n1')!.stdout, /disk-lost-rows/);
    await upgrade.useCommands('c');
    await upgrade.replace('n1', DURE);
    assert.doesNotMatch(
      nodes.processes.get('n1')!.stdout,
      /disk-lost-rows|storage-quarantined|storage-set-aside|row-damaged/,
    );
  });

  it('rebuilds a node that goes back after a crash, since the release cannot read the journal', async () => {
    await upgrade.useCommands('e');
    await load.pausedFor(async () => {
      await nodes.stop('n1', 'SIGKILL');
      nodes.spawn('n1', installed.command, FOUNDERS);
      await nodes.ready('n1');
      await nodes.settled();
    });
    assert.match(nodes.processes.get('n1')!.stdout, /disk-lost-rows/);
    await upgrade.replace('n1', DURE);
    assert.doesNotMatch(nodes.processes.get('n1')!.stdout, /disk-lost-rows/);
  });

  it('takes in a member while both are there, which the release could', async () => {
    nodes.spawn('n4', DURE, FOUNDERS);
    await nodes.ready('n4');
    await until(
      async () =>
        ((await (await fetch(nodes.url('n2', '/v1/topology'))).json()) as { phase: string }).phase ===
        'steady',
      'the change has ended',
      90_000,
    );
    await upgrade.settled();
    await upgrade.useCommands('d');
  });

  it('has lost no string, set member or linearizable increment so far', verifyMixed);

  it('forgets everything at once, at the word of either', async () => {
    for (const [name, other] of [
      ['n1', 'n3'],
      ['n3', 'n1'],
    ] as const) {
      await load.pausedFor(async () => {
        assert.equal(await nodes.ask(name, 'SET', 'flushed', 'x'), 'OK');
        assert.equal(await nodes.ask(name, 'FLUSHALL'), 'OK');
        load.acknowledged.clear();
        updates.reset();
        for (const each of nodes.terminals.keys()) {
          assert.equal(await nodes.ask(each, 'GET', 'flushed'), '(nil)');
          assert.equal(await nodes.ask(each, 'DBSIZE'), '(integer) 0');
        }
        assert.equal(await nodes.ask(other, 'SET', 'flushed', 'again'), 'OK');
        assert.equal(await nodes.ask(name, 'GET', 'flushed'), 'again');
      });
    }
  });

  it('goes on with the others', async () => {
    for (const name of ['n2', 'n3']) {
      await upgrade.replace(name, DURE);
      await upgrade.useCommands(name);
    }
    assert.equal(await nodes.ask('n2', 'ACL', 'SETUSER', 'bob', 'on'), 'OK');
    assert.match(await nodes.ask('n4', 'ACL', 'USERS'), /bob/);
  });

  it('has lost none of them by the end of the upgrade', verifyMixed);

  it('then counts exactly under the default policy through a rolling restart', async () => {
    for (const name of FOUNDERS) await upgrade.replace(name, DURE);
    await load.pausedFor(async () => {
      const { acknowledged, wrong } = await updates.verify('n1');
      assert.ok(acknowledged > 0);
      assert.equal(wrong, 0);
      assert.deepEqual(updates.errors, []);
    });
  });

  async function switchTo(mode: string): Promise<void> {
    assert.equal(await nodes.ask('n2', 'CONFIG', 'SET', 'cross-slot', mode), 'OK');
    for (const name of nodes.terminals.keys())
      await until(async () => (await nodes.ask(name, 'CONFIG', 'GET', 'cross-slot')).includes(mode), mode);
  }

  it('splits commands by slot until it is switched, also at the member with new data', async () => {
    await nodes.ask('n1', 'RPUSH', 'from', 'a', 'b', 'c', 'd');
    const move = (name: string) => nodes.ask(name, 'LMOVE', 'from', 'to', 'LEFT', 'RIGHT');
    for (const name of nodes.terminals.keys()) assert.match(await move(name), /CROSSSLOT/);
    await switchTo('atomic');
    for (const name of nodes.terminals.keys()) assert.match(await move(name), /^[a-d]$/);
  });

  it('goes back on the same data once the loans are returned, and forth again', async () => {
    await switchTo('split');
    for (const name of nodes.terminals.keys()) {
      const metrics = async () => (await fetch(nodes.url(name, '/metrics'))).text();
      await until(async () => /^dure_slots_borrowed\S* 0$/m.test(await metrics()), 'no slot is borrowed');
    }
    await upgrade.replace('n1', installed.command);
    assert.doesNotMatch(nodes.processes.get('n1')!.stdout, /disk-lost-rows/);
    assert.equal(await nodes.ask('n1', 'RPUSH', 'to', 'e'), '(integer) 5');
    await upgrade.replace('n1', DURE);
    assert.equal(await nodes.ask('n1', 'LRANGE', 'to', '0', '-1'), '[a, b, c, d, e]');
  });

  it('serves the client of the release, and an embedded node of it as a member', () =>
    upgrade.useReleasedPrograms());

  it('lost no acknowledged write, and failed no request', async () => {
    await upgrade.verifyLoad();
    await updates.verify('n1');
  });
});
