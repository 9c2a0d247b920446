/**
 * A cluster of the previous release, upgraded one node at a time under load, by the steps of `docs/operating/upgrading.md`.
 * No request fails, and every update counts exactly once, also across slots and when a node is killed instead of stopped.
 * Upgrades from earlier releases are in `first-release.test.ts` and `second-release.test.ts`.
 */

import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { after, before, describe, it } from 'node:test';
import { DURE } from '../support/process.ts';
import { until } from '../support/wait.ts';
import { THIRD_RELEASE } from './package.ts';
import { FOUNDERS, RollingUpgrade } from './rolling-upgrade.ts';

describe('an upgrade from 0.3.0, one node at a time', () => {
  const upgrade = new RollingUpgrade(THIRD_RELEASE);
  const { nodes, updates, installed } = upgrade;
  before(() => upgrade.start());
  after(() => upgrade.end());

  /** A node that rebuilt from its peers would hide that it could not read its data. */
  async function replace(name: string, command: readonly string[], signal?: NodeJS.Signals): Promise<void> {
    await upgrade.replace(name, command, signal);
    assert.doesNotMatch(
      nodes.processes.get(name)!.stdout,
      /disk-lost-rows|storage-quarantined|storage-set-aside|row-damaged/,
    );
  }

  /** Runs the script `return N` by its hash, and returns true if the node found it. */
  async function runs(name: string, n: number): Promise<boolean> {
    const sha = createHash('sha1').update(`return ${n}`).digest('hex');
    return (await nodes.ask(name, 'EVALSHA', sha, '0')) === `(integer) ${n}`;
  }

  it('begins with the release alone, which serves the present client', () => upgrade.usePresentClient('a:'));

  it('serves all commands with one node upgraded', async () => {
    await replace('n1', DURE);
    await upgrade.useCommands('b');
  });

  it('shares SCRIPT LOAD and SCRIPT FLUSH between the releases', async () => {
    for (const [loader, flusher] of [
      ['n1', 'n2'],
      ['n2', 'n1'],
    ] as const) {
      await nodes.ask(loader, 'SCRIPT', 'LOAD', 'return 1');
      for (const name of FOUNDERS) assert.ok(await runs(name, 1), name);
      assert.equal(await nodes.ask(flusher, 'SCRIPT', 'FLUSH'), 'OK');
      for (const name of FOUNDERS) await until(async () => !(await runs(name, 1)), `${name} has flushed`);
    }
    await nodes.ask('n1', 'SCRIPT', 'LOAD', 'return 2');
    await nodes.ask('n2', 'SCRIPT', 'LOAD', 'return 3');
  });

  it('lets that node go back on the same data, and forth again after a crash', async () => {
    await replace('n1', installed.command);
    await upgrade.load.proceed();
    await replace('n1', DURE, 'SIGKILL');
  });

  it('serves all commands with two nodes upgraded', async () => {
    await replace('n2', DURE);
    await upgrade.useCommands('c');
  });

  it('then serves the client of the release, and an embedded node of it as a member', async () => {
    await replace('n3', DURE);
    await upgrade.useReleasedPrograms();
  });

  it('kept the scripts that either release loaded during the upgrade, and not the flushed one', async () => {
    assert.deepEqual([await runs('n3', 1), await runs('n3', 2), await runs('n3', 3)], [false, true, true]);
  });

  it('lost no acknowledged write, counted every update once, and failed no request', async () => {
    await upgrade.verifyLoad();
    const { acknowledged, wrong } = await updates.verify('n1');
    assert.ok(acknowledged > 100, `${acknowledged} increments`);
    assert.equal(wrong, 0);
    assert.deepEqual(updates.errors, []);
  });
});
