/** A cluster of release 0.5.0 keeps its users, policies and functions, and gets an id once all members have been started. */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { ByteWriter, bytesOf } from '../../../../src/base/bytes.ts';
import { CodedError } from '../../../../src/base/errors.ts';
import type { FormerRule } from '../../../../src/node/cluster/former-rules/format.ts';
import { formerRulesKey } from '../../../../src/node/cluster/former-rules/former-rules.ts';
import { Founding } from '../../../../src/node/cluster/state/founding.ts';
import { storedClusterId } from '../../../../src/node/cluster/state/state-store.ts';
import { POLICY_PRESETS } from '../../../../src/policy/policy.ts';
import {
  entryAt,
  formerRulesRecord,
  imageOf,
  replaceDisk,
  setEntries,
} from '../../../support/cluster-state.ts';
import { CommandCluster } from '../../../support/pumped-commands.ts';
import { advanceUntil } from '../../../support/pumped-faults.ts';

const started = ['n1', 'n2'];
const fast = POLICY_PRESETS['PA/EL'];

function entryRule(name: string, value: Uint8Array | undefined, time: number, node = 'n1'): FormerRule {
  return { name: `\xff{note}${name}`, time, logical: 0, node, ...(value === undefined ? {} : { value }) };
}

/** A user's version, written at a time by a node that had seen the versions in `seen`. An empty one deletes the user. */
function userRule(
  name: string,
  content: string,
  node: string,
  time: number,
  seen: Record<string, number> = {},
): FormerRule {
  const writer = new ByteWriter();
  const writeEvent = ([by, at]: [string, number]): void => {
    writer.text(by);
    writer.u48(at);
    writer.u16(0);
  };
  const latest = Object.entries({ ...seen, [node]: time }).sort();
  writer.u16(latest.length);
  for (const event of latest) writeEvent(event);
  writer.u16(1);
  writeEvent([node, time]);
  writer.blob(bytesOf(content));
  return entryRule(`+user ${name}`, writer.take(), time, node);
}

/** n3 has not been started since the upgrade. */
function unnamedCluster(rules: Record<string, readonly FormerRule[]> = {}): CommandCluster {
  const cluster = new CommandCluster({ awaitedMembers: ['n3'] });
  for (const id of started) cluster.kill(id);
  for (const id of cluster.ids)
    cluster.machine(id).storage.entries.set(formerRulesKey, formerRulesRecord(rules[id] ?? []));
  for (const id of started) cluster.restart(id);
  cluster.advance(3000, 50);
  return cluster;
}

function startLast(cluster: CommandCluster): void {
  cluster.restart('n3');
  cluster.advance(2000, 50);
}

describe('an upgraded cluster', () => {
  test('has no id and accepts no change while a member is down, but serves', (t) => {
    const cluster = unnamedCluster({ n1: [entryRule('maxmemory', bytesOf('0'), 1)] });
    // The stored data has a log, and a log begins only with all its replicas.
    const founding = t.mock.getter(Founding.prototype, 'isPossible', () => false);
    startLast(cluster);
    cluster.kill('n3');
    founding.mock.restore();
    cluster.advance(6000, 50);
    const { id, hasState, waitsFor } = cluster.node('n1').cluster;
    assert.deepEqual([id, hasState, waitsFor], [undefined, true, ['n3']]);
    assert.match(setEntries(cluster, 'n1', { a: '1' }).error?.message ?? '', /not confirmed for n3: /);
    assert.equal(setEntries(cluster, 'n2', { maxmemory: '0' }).error, undefined, 'a change without effect');
    cluster.mustWrite('n1', 'key', 'value');
    startLast(cluster);
    assert.notEqual(cluster.node('n1').cluster.id, undefined);
    assert.equal(setEntries(cluster, 'n1', { a: '1' }).error, undefined);
  });

  test('flushes in a transaction before it has an id, also the keys of the member that is down', (t) => {
    const cluster = unnamedCluster();
    const founding = t.mock.getter(Founding.prototype, 'isPossible', () => false);
    startLast(cluster);
    const client = cluster.client('n1');
    client.askAndWait('MSET a 1 b 2');
    cluster.kill('n3');
    founding.mock.restore();
    cluster.advance(6000, 50);
    assert.equal(client.askAndWait('MULTI', 'FLUSHDB', 'SET c 3', 'DBSIZE', 'EXEC'), '*3|+OK|+OK|:1|');
    assert.equal(client.askAndWait('FLUSHALL', 'SET d 4', 'DBSIZE'), ':1|');
    assert.equal(cluster.node('n1').cluster.id, undefined);
    startLast(cluster);
    assert.equal(cluster.client('n3').askAndWait('KEYS *'), '*1|$1|d|');
  });

  test('is founded with the rules of all members, and loses no revocation', () => {
    const cluster = unnamedCluster({
      n1: [
        { name: 'cart:', policy: fast, time: 5, logical: 0, node: 'n1' },
        entryRule('function old', bytesOf('1'), 5),
        userRule('ann', 'A', 'n1', 5),
        userRule('bob', 'grant', 'n1', 9),
        userRule('cid', 'grant', 'n1', 9),
      ],
      n2: [
        entryRule('function old', undefined, 6),
        userRule('bob', '', 'n2', 6),
        userRule('cid', 'revoke', 'n2', 6),
      ],
      n3: [entryRule('function new', bytesOf('2'), 7), userRule('ann', 'B', 'n3', 7, { n1: 5 })],
    });
    const check = (ids: readonly string[], expected: readonly (string | undefined)[]): void => {
      for (const id of ids) {
        const names = ['function old', 'function new', 'user ann', 'user bob', 'user cid'];
        assert.deepEqual(
          names.map((name) => entryAt(cluster, id, name)),
          expected,
        );
        assert.deepEqual(cluster.node(id).policyOf('cart:1'), fast);
      }
    };
    check(started, [undefined, undefined, 'A', undefined, 'revokegrant']);
    startLast(cluster);
    assert.equal(new Set(cluster.ids.map((id) => cluster.node(id).cluster.id ?? id)).size, 1);
    check(cluster.ids, [undefined, '2', 'B', undefined, 'revokegrant']);
    assert.equal(cluster.machine('n1').storage.entries.has(formerRulesKey), false);
  });

  test('gives its rules to a new disk while it has no id', () => {
    const cluster = unnamedCluster({
      n1: [{ name: 'cart:', policy: fast, time: 5, logical: 0, node: 'n3' }],
    });
    cluster.kill('n2');
    replaceDisk(cluster, 'n2');
    cluster.restart('n2');
    cluster.advance(3000, 50);
    for (const id of ['n1', 'n2']) assert.deepEqual(cluster.node(id).policyOf('cart:1'), fast);
    cluster.mustWrite('n2', 'cart:1', 'milk');
  });

  test('without any rule keeps its state while its nodes return empty, as with the memory engine', () => {
    const cluster = unnamedCluster();
    for (const id of cluster.ids) {
      if (started.includes(id)) cluster.kill(id);
      replaceDisk(cluster, id);
      cluster.restart(id);
      cluster.advance(5000, 50);
      assert.equal(cluster.node(id).cluster.hasState, true, id);
    }
    assert.equal(new Set(cluster.ids.map((id) => cluster.node(id).cluster.id ?? id)).size, 1);
  });

  test('takes back a founder that could not store the id', () => {
    const cluster = unnamedCluster();
    for (const id of ['n1', 'n2']) cluster.hold('n3', id);
    cluster.restart('n3');
    advanceUntil(cluster, () => cluster.machine('n3').started?.isDone === true);
    cluster.releaseAll();
    const { storage } = cluster.machine('n3');
    storage.writeError = new CodedError('storage-full', 'fail', 'no space');
    cluster.advance(3000, 50);
    assert.notEqual(cluster.node('n1').cluster.id, undefined);
    assert.equal(storedClusterId(storage), undefined);
    cluster.kill('n3');
    startLast(cluster);
    assert.equal(cluster.node('n3').cluster.id, cluster.node('n1').cluster.id);
  });

  test('refuses an image from before the upgrade, which could have met any other directory without an id', () => {
    const cluster = unnamedCluster();
    const before = imageOf(cluster, 'n3');
    startLast(cluster);
    cluster.kill('n3');
    replaceDisk(cluster, 'n3', before);
    startLast(cluster);
    assert.deepEqual(cluster.node('n1').cluster.strangers, [{ node: 'n3', clusterId: undefined }]);
  });
});
