/**
 * ACL users on several nodes: they are replicated and stored, and change in one order.
 */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { type ByteString, bytesOf } from '../../../../src/base/bytes.ts';
import { needsOfCommand } from '../../../../src/commands/acl/command-needs.ts';
import { UserRegistry } from '../../../../src/commands/acl/user-registry.ts';
import { HANDLERS } from '../../../../src/commands/handlers.ts';
import { COMMANDS } from '../../../../src/commands/metadata.ts';
import { CommandTable } from '../../../../src/commands/table/command-lookup.ts';
import type { PolicyChange } from '../../../../src/node/api/api.ts';
import { answerOf } from '../../../support/cluster-state.ts';
import { FakeServerContext } from '../../../support/fake-server.ts';
import { nodesWithMutant } from '../../../support/mutant-nodes.ts';
import { PumpedCluster } from '../../../support/pumped-cluster.ts';

const ids = ['n1', 'n2', 'n3'];
const table = new CommandTable(COMMANDS, HANDLERS, new Map());

function registryAt(cluster: PumpedCluster, id: string): UserRegistry {
  return new UserRegistry({ node: cluster.node(id), table, server: new FakeServerContext() });
}

function set(
  cluster: PumpedCluster,
  id: string,
  name: ByteString,
  ...rules: readonly string[]
): PolicyChange {
  const update = registryAt(cluster, id).settingOf(name, rules);
  const { error, change } = answerOf(cluster, (done) => cluster.node(id).changeMetadata(update, done));
  assert.equal(error, undefined);
  return change!;
}

function mayRun(cluster: PumpedCluster, id: string, name: ByteString, line: string): boolean | undefined {
  const account = registryAt(cluster, id).find(name);
  if (account === undefined) return undefined;
  return account.meets(needsOfCommand(table, line.split(' ').map(bytesOf)));
}

function assertOnAllNodes(
  cluster: PumpedCluster,
  name: ByteString,
  line: string,
  expected: boolean | undefined,
): void {
  for (const id of ids) assert.equal(mayRun(cluster, id, name, line), expected, `${id}: ${line}`);
}

describe('users of a cluster', () => {
  test('are replicated at once, report the members that were missed, and survive restarts', () => {
    const cluster = new PumpedCluster();
    assert.deepEqual(set(cluster, 'n2', 'bob', 'on', '+get', '~a*').missed, []);
    assertOnAllNodes(cluster, 'bob', 'GET a1', true);
    assertOnAllNodes(cluster, 'bob', 'GET b1', false);
    cluster.isolate('n3');
    cluster.advance(2000, 100);
    assert.deepEqual(set(cluster, 'n1', 'bob', '-get').missed, ['n3']);
    assert.equal(mayRun(cluster, 'n3', 'bob', 'GET a1'), true);
    cluster.healAll();
    cluster.advance(5000, 100);
    assertOnAllNodes(cluster, 'bob', 'GET a1', false);
    for (const id of ids) cluster.kill(id);
    for (const id of ids) cluster.restart(id);
    cluster.advance(100, 100);
    assertOnAllNodes(cluster, 'bob', 'GET a1', false);
    assertOnAllNodes(cluster, 'bob', 'PING', false);
    cluster.finish();
  });

  test('get both of two concurrent changes, so that a grant does not undo a revocation', () => {
    const cluster = new PumpedCluster();
    set(cluster, 'n1', 'bob', 'on', '+get', '+set', '~*');
    cluster.node('n1').changeMetadata(registryAt(cluster, 'n1').settingOf('bob', ['-set']), () => {});
    set(cluster, 'n3', 'bob', '+del');
    cluster.advance(1000, 20);
    assertOnAllNodes(cluster, 'bob', 'SET a 1', false);
    assertOnAllNodes(cluster, 'bob', 'DEL a', true);
    cluster.finish();
  });

  test('stay deleted, however long a member was away and however many others were deleted', () => {
    const cluster = new PumpedCluster();
    set(cluster, 'n1', 'bob', 'on', '+get');
    cluster.kill('n3');
    const entry = cluster.node('n1').metadata.get('user bob');
    const names = Array.from({ length: 4999 }, (_, at) => `u${at}`);
    answerOf(cluster, (done) =>
      cluster.node('n1').setMetadata(new Map(names.map((name) => [`user ${name}`, entry])), done),
    );
    assert.throws(
      () => registryAt(cluster, 'n1').settingOf('more', [])(cluster.node('n1').metadata),
      /limit is 5000 users/,
    );
    for (const some of [['bob'], names])
      answerOf(cluster, (done) =>
        cluster.node('n1').changeMetadata(registryAt(cluster, 'n1').deletionOf(some), done),
      );
    cluster.restart('n3');
    cluster.advance(1000, 20);
    assertOnAllNodes(cluster, 'bob', 'GET a', undefined);
    assert.equal(registryAt(cluster, 'n3').all().length, 1);
    cluster.finish();
  });

  test("need the cluster's configured password on a node whose own file has none", () => {
    const cluster = new PumpedCluster();
    const { sha256 } = new FakeServerContext();
    for (const id of ids) {
      cluster.kill(id);
      cluster.machine(id).configuration = id === 'n3' ? {} : { passwordDigest: sha256(bytesOf('s3cret')) };
      cluster.restart(id);
      cluster.advance(1000, 50);
    }
    const account = registryAt(cluster, 'n3').default;
    assert.deepEqual(
      [account.isOpen, account.accepts(bytesOf('s3cret')), account.accepts(bytesOf('x'))],
      [false, true, false],
    );
    cluster.finish();
  });

  for (const mutant of [undefined, 'stale-permissions-served']) {
    test(`${mutant === undefined ? 'are' : `mutant ${mutant}: are not`} up to date on a restarted node before it serves clients`, async () => {
      const cluster = new PumpedCluster(await nodesWithMutant(mutant));
      set(cluster, 'n1', 'bob', 'on', '+get', '~*');
      cluster.kill('n3');
      cluster.advance(6000, 100);
      assert.deepEqual(set(cluster, 'n1', 'bob', '-get').missed, ['n3']);
      for (const id of ['n1', 'n2']) cluster.hold(id, 'n3');
      cluster.restart('n3');
      let known: boolean | undefined;
      cluster.node('n3').catchUp(() => {
        known = mayRun(cluster, 'n3', 'bob', 'GET a');
      });
      cluster.pump();
      assert.equal(mayRun(cluster, 'n3', 'bob', 'GET a'), true, 'the stored permissions are stale');
      cluster.releaseAll();
      cluster.advance(1500, 20);
      assert.equal(known, mutant !== undefined);
      for (const id of ['n1', 'n2']) cluster.kill(id);
      cluster.kill('n3');
      cluster.restart('n3');
      let isDone = false;
      cluster.node('n3').catchUp(() => {
        isDone = true;
      });
      cluster.advance(1500, 100);
      assert.equal(isDone, true, 'an isolated node uses its stored users');
      cluster.finish();
    });
  }
});
