/**
 * Users on several nodes: known by all, kept, and of two changes made at the same time the one that takes a right away is
 * not lost, whichever was later.
 */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { type ByteString, bytesOf } from '../../../src/base/bytes.ts';
import { accessRequestsOf } from '../../../src/commands/acl/authorization.ts';
import { UserRegistry } from '../../../src/commands/acl/user-registry.ts';
import { HANDLERS } from '../../../src/commands/handlers.ts';
import { COMMANDS } from '../../../src/commands/metadata.ts';
import { CommandTable } from '../../../src/commands/table/command-lookup.ts';
import type { PolicyChange } from '../../../src/node/api/api.ts';
import { versionsOf } from '../../../src/policy/multi-value-register.ts';
import { FakeServerContext } from '../../support/fake-server.ts';
import { nodesWithMutant } from '../../support/mutant-nodes.ts';
import { PumpedCluster } from '../../support/pumped-cluster.ts';

const ids = ['n1', 'n2', 'n3'];
const table = new CommandTable(COMMANDS, HANDLERS, new Map());

function bookAt(cluster: PumpedCluster, id: string): UserRegistry {
  return new UserRegistry({ node: cluster.node(id), table, server: new FakeServerContext() });
}

function set(
  cluster: PumpedCluster,
  id: string,
  name: ByteString,
  ...rules: readonly string[]
): PolicyChange {
  let answer: PolicyChange | undefined;
  bookAt(cluster, id).set(name, rules, (error, change) => {
    assert.equal(error, undefined);
    answer = change;
  });
  cluster.pump();
  return answer!;
}

function mayGive(cluster: PumpedCluster, id: string, name: ByteString, line: string): boolean | undefined {
  const account = bookAt(cluster, id).find(name);
  if (account === undefined) return undefined;
  const [asked] = accessRequestsOf(table, line.split(' ').map(bytesOf));
  return account.permissions?.denialOf(asked!) === undefined;
}

function everywhere(
  cluster: PumpedCluster,
  name: ByteString,
  line: string,
  expected: boolean | undefined,
): void {
  for (const id of ids) assert.equal(mayGive(cluster, id, name, line), expected, `${id}: ${line}`);
}

/** Both sides of a cut change a user, one after the other, and are joined again. */
function changeApart(first: () => void, second: () => void, cluster: PumpedCluster): void {
  cluster.isolate('n3');
  cluster.advance(2000, 100);
  first();
  cluster.advance(100, 100);
  second();
  cluster.healAll();
  cluster.advance(5000, 100);
}

describe('users of a cluster', () => {
  test('are known to all at once, told of who was missed, and kept', () => {
    const cluster = new PumpedCluster();
    assert.deepEqual(set(cluster, 'n2', 'bob', 'on', '+get', '~a*').missed, []);
    everywhere(cluster, 'bob', 'GET a1', true);
    everywhere(cluster, 'bob', 'GET b1', false);
    cluster.isolate('n3');
    cluster.advance(2000, 100);
    assert.deepEqual(set(cluster, 'n1', 'bob', '-get').missed, ['n3']);
    assert.equal(mayGive(cluster, 'n3', 'bob', 'GET a1'), true);
    cluster.healAll();
    cluster.advance(5000, 100);
    everywhere(cluster, 'bob', 'GET a1', false);
    for (const id of ids) cluster.kill(id);
    for (const id of ids) cluster.restart(id);
    cluster.advance(100, 100);
    everywhere(cluster, 'bob', 'GET a1', false);
    everywhere(cluster, 'bob', 'PING', false);
    cluster.finish();
  });

  test('lose a right that was taken, whatever was granted at the same time, and get it back by the next word', () => {
    for (const isTakenLast of [false, true]) {
      const cluster = new PumpedCluster();
      set(cluster, 'n1', 'bob', 'on', '+get', '+set', '~*');
      const take = (): void => void set(cluster, 'n1', 'bob', '-set');
      const grant = (): void => void set(cluster, 'n3', 'bob', '+del', '+set');
      changeApart(isTakenLast ? grant : take, isTakenLast ? take : grant, cluster);
      everywhere(cluster, 'bob', 'SET a 1', false);
      everywhere(cluster, 'bob', 'GET a', true);
      set(cluster, 'n2', 'bob', '+set', '+del');
      everywhere(cluster, 'bob', 'SET a 1', true);
      everywhere(cluster, 'bob', 'DEL a', true);
      cluster.finish();
    }
  });

  test('would get it back by a later grant, were that to win', async () => {
    const cluster = new PumpedCluster(await nodesWithMutant('later-change-of-user-wins'));
    set(cluster, 'n1', 'bob', 'on', '+get', '+set', '~*');
    const take = (): void => void set(cluster, 'n1', 'bob', '-set');
    const grant = (): void => void set(cluster, 'n3', 'bob', '+del', '+set');
    changeApart(take, grant, cluster);
    everywhere(cluster, 'bob', 'SET a 1', true);
    cluster.finish();
  });

  test('stay deleted, whatever was granted at the same time', () => {
    for (const isDeletedLast of [false, true]) {
      const cluster = new PumpedCluster();
      set(cluster, 'n1', 'bob', 'on', '+get');
      const drop = (): void => {
        bookAt(cluster, 'n1').delete(['bob'], () => {});
        cluster.pump();
      };
      const grant = (): void => void set(cluster, 'n3', 'bob', '+@all');
      changeApart(isDeletedLast ? grant : drop, isDeletedLast ? drop : grant, cluster);
      everywhere(cluster, 'bob', 'GET a', undefined);
      set(cluster, 'n2', 'bob', '+get', '~*');
      everywhere(cluster, 'bob', 'GET a', true);
      everywhere(cluster, 'bob', 'SET a 1', false);
      cluster.finish();
    }
  });

  for (const bug of [undefined, 'stale-permissions-served']) {
    test(`are known to a node that comes back before it serves anybody${bug === undefined ? '' : ', which a bug shows'}`, async () => {
      const cluster = new PumpedCluster(await nodesWithMutant(bug));
      set(cluster, 'n1', 'bob', 'on', '+get', '~*');
      cluster.kill('n3');
      cluster.advance(6000, 100);
      assert.deepEqual(set(cluster, 'n1', 'bob', '-get').missed, ['n3']);
      for (const id of ['n1', 'n2']) cluster.hold(id, 'n3');
      cluster.restart('n3');
      let known: boolean | undefined;
      cluster.node('n3').syncPolicies(() => {
        known = mayGive(cluster, 'n3', 'bob', 'GET a');
      });
      cluster.pump();
      assert.equal(mayGive(cluster, 'n3', 'bob', 'GET a'), true, 'as it was on its disk');
      cluster.releaseAll();
      cluster.advance(1500, 20);
      assert.equal(known, bug !== undefined);
      for (const id of ['n1', 'n2']) cluster.kill(id);
      cluster.kill('n3');
      cluster.restart('n3');
      let isDone = false;
      cluster.node('n3').syncPolicies(() => {
        isDone = true;
      });
      cluster.advance(1500, 100);
      assert.equal(isDone, true, 'alone it goes by what it knows');
      cluster.finish();
    });
  }

  test('may be thousands, and leave no room taken when they are gone', () => {
    const cluster = new PumpedCluster();
    set(cluster, 'n1', 'bob', 'on');
    const [content] = versionsOf(cluster.node('n1').metadata.get('+user bob'));
    for (let round = 0; round < 3; round++) {
      for (const version of [content!, new Uint8Array(0)]) {
        const names = Array.from({ length: 1500 }, (_, at) => `+user u${round}-${at}`);
        const changes = new Map(names.map((name) => [name, () => version]));
        cluster.node('n1').updateMetadataVersions(changes, (error) => assert.equal(error, undefined));
        cluster.pump();
        assert.equal(bookAt(cluster, 'n3').all().length, version === content ? 1502 : 2);
      }
    }
    assert.equal(cluster.node('n3').metadata.size, 1001);
    cluster.finish();
  });
});
