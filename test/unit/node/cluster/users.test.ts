/**
 * ACL users on several nodes: they are replicated and stored, and of two concurrent changes, one that revokes a
 * permission is never lost.
 */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { type ByteString, bytesOf } from '../../../../src/base/bytes.ts';
import { accessRequestsOf } from '../../../../src/commands/acl/authorization.ts';
import { UserRegistry } from '../../../../src/commands/acl/user-registry.ts';
import { HANDLERS } from '../../../../src/commands/handlers.ts';
import { COMMANDS } from '../../../../src/commands/metadata.ts';
import { CommandTable } from '../../../../src/commands/table/command-lookup.ts';
import type { PolicyChange } from '../../../../src/node/api/api.ts';
import { versionsOf } from '../../../../src/policy/multi-value-register.ts';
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
  let answer: PolicyChange | undefined;
  registryAt(cluster, id).set(name, rules, (error, change) => {
    assert.equal(error, undefined);
    answer = change;
  });
  cluster.pump();
  return answer!;
}

function mayRun(cluster: PumpedCluster, id: string, name: ByteString, line: string): boolean | undefined {
  const account = registryAt(cluster, id).find(name);
  if (account === undefined) return undefined;
  const [request] = accessRequestsOf(table, line.split(' ').map(bytesOf));
  return account.permissions?.denialOf(request!) === undefined;
}

function assertOnAllNodes(
  cluster: PumpedCluster,
  name: ByteString,
  line: string,
  expected: boolean | undefined,
): void {
  for (const id of ids) assert.equal(mayRun(cluster, id, name, line), expected, `${id}: ${line}`);
}

/** Runs two changes of a user, one after the other, on the two sides of a network partition, and then heals it. */
function changeConcurrently(first: () => void, second: () => void, cluster: PumpedCluster): void {
  cluster.isolate('n3');
  cluster.advance(2000, 100);
  first();
  cluster.advance(100, 100);
  second();
  cluster.healAll();
  cluster.advance(5000, 100);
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

  test('lose a revoked permission despite a concurrent grant, and regain it by a later grant', () => {
    for (const isRevokedLast of [false, true]) {
      const cluster = new PumpedCluster();
      set(cluster, 'n1', 'bob', 'on', '+get', '+set', '~*');
      const revoke = (): void => void set(cluster, 'n1', 'bob', '-set');
      const grant = (): void => void set(cluster, 'n3', 'bob', '+del', '+set');
      changeConcurrently(isRevokedLast ? grant : revoke, isRevokedLast ? revoke : grant, cluster);
      assertOnAllNodes(cluster, 'bob', 'SET a 1', false);
      assertOnAllNodes(cluster, 'bob', 'GET a', true);
      set(cluster, 'n2', 'bob', '+set', '+del');
      assertOnAllNodes(cluster, 'bob', 'SET a 1', true);
      assertOnAllNodes(cluster, 'bob', 'DEL a', true);
      cluster.finish();
    }
  });

  test('keep a revoked permission under mutant later-change-of-user-wins', async () => {
    const cluster = new PumpedCluster(await nodesWithMutant('later-change-of-user-wins'));
    set(cluster, 'n1', 'bob', 'on', '+get', '+set', '~*');
    const revoke = (): void => void set(cluster, 'n1', 'bob', '-set');
    const grant = (): void => void set(cluster, 'n3', 'bob', '+del', '+set');
    changeConcurrently(revoke, grant, cluster);
    assertOnAllNodes(cluster, 'bob', 'SET a 1', true);
    cluster.finish();
  });

  test('stay deleted despite a concurrent grant', () => {
    for (const isDeletedLast of [false, true]) {
      const cluster = new PumpedCluster();
      set(cluster, 'n1', 'bob', 'on', '+get');
      const drop = (): void => {
        registryAt(cluster, 'n1').delete(['bob'], () => {});
        cluster.pump();
      };
      const grant = (): void => void set(cluster, 'n3', 'bob', '+@all');
      changeConcurrently(isDeletedLast ? grant : drop, isDeletedLast ? drop : grant, cluster);
      assertOnAllNodes(cluster, 'bob', 'GET a', undefined);
      set(cluster, 'n2', 'bob', '+get', '~*');
      assertOnAllNodes(cluster, 'bob', 'GET a', true);
      assertOnAllNodes(cluster, 'bob', 'SET a 1', false);
      cluster.finish();
    }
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
      cluster.node('n3').syncPolicies(() => {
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
      cluster.node('n3').syncPolicies(() => {
        isDone = true;
      });
      cluster.advance(1500, 100);
      assert.equal(isDone, true, 'an isolated node uses its stored users');
      cluster.finish();
    });
  }

  test('may number thousands, and their tombstones are bounded', () => {
    const cluster = new PumpedCluster();
    set(cluster, 'n1', 'bob', 'on');
    const [content] = versionsOf(cluster.node('n1').metadata.get('+user bob'));
    for (let round = 0; round < 3; round++) {
      for (const version of [content!, new Uint8Array(0)]) {
        const names = Array.from({ length: 1500 }, (_, at) => `+user u${round}-${at}`);
        const changes = new Map(names.map((name) => [name, () => version]));
        cluster.node('n1').updateMetadataVersions(changes, (error) => assert.equal(error, undefined));
        cluster.pump();
        assert.equal(registryAt(cluster, 'n3').all().length, version === content ? 1502 : 2);
      }
    }
    assert.equal(cluster.node('n3').metadata.size, 1001);
    cluster.finish();
  });
});
