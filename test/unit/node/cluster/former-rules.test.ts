/** A cluster of release 0.5.0 keeps its users, policies and functions, and gets an id once all members are upgraded. */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { ByteWriter, bytesOf } from '../../../../src/base/bytes.ts';
import { CodedError } from '../../../../src/base/errors.ts';
import { type FormerRule, writeRules } from '../../../../src/node/cluster/former-rules/format.ts';
import { FORMER_CHANGE, formerRulesKey } from '../../../../src/node/cluster/former-rules/former-rules.ts';
import { storedClusterId } from '../../../../src/node/cluster/state/state-store.ts';
import { POLICY_PRESETS } from '../../../../src/policy/policy.ts';
import { writeFamilyHeader } from '../../../../src/wire/messages.ts';
import {
  entryAt,
  formerRulesRecord,
  imageOf,
  replaceDisk,
  setEntries,
} from '../../../support/cluster-state.ts';
import { PumpedCluster } from '../../../support/pumped-cluster.ts';
import { advanceUntil } from '../../../support/pumped-faults.ts';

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

/** n3 still runs 0.5.0. */
function mixedCluster(rules: Record<string, readonly FormerRule[]> = {}): PumpedCluster {
  const cluster = new PumpedCluster({ olderMembers: ['n3'] });
  for (const id of cluster.ids) cluster.kill(id);
  for (const id of cluster.ids) {
    cluster.machine(id).storage.entries.set(formerRulesKey, formerRulesRecord(rules[id] ?? []));
    cluster.restart(id);
  }
  cluster.advance(3000, 50);
  return cluster;
}

function upgradeLast(cluster: PumpedCluster): void {
  cluster.kill('n3');
  cluster.olderMembers.clear();
  cluster.restart('n3');
  cluster.advance(2000, 50);
}

describe('an upgraded cluster', () => {
  test('has no id and accepts no change while a member runs 0.5.0 or is down, but serves', () => {
    const cluster = mixedCluster({ n1: [entryRule('maxmemory', bytesOf('0'), 1)] });
    for (const isDown of [false, true]) {
      if (isDown) cluster.kill('n3');
      cluster.advance(6000, 50);
      const { id, hasState, waitsFor } = cluster.node('n1').cluster;
      assert.deepEqual(
        [id, hasState, waitsFor, cluster.node('n1').hasOlderMember],
        [undefined, true, ['n3'], true],
      );
      assert.match(
        setEntries(cluster, 'n1', { a: '1' }).error?.message ?? '',
        /not confirmed for n3: upgrade/,
      );
      assert.equal(setEntries(cluster, 'n2', { maxmemory: '0' }).error, undefined, 'a change without effect');
      cluster.mustWrite('n1', 'key', 'value');
    }
    upgradeLast(cluster);
    assert.equal(cluster.node('n1').hasOlderMember, false);
    assert.equal(setEntries(cluster, 'n1', { a: '1' }).error, undefined);
  });

  test('is founded with the rules of all members, and loses no revocation', () => {
    const cluster = mixedCluster({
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
    const check = (): void => {
      for (const id of cluster.ids) {
        const names = ['function old', 'function new', 'user ann', 'user bob', 'user cid'];
        assert.deepEqual(
          names.map((name) => entryAt(cluster, id, name)),
          [undefined, '2', 'B', undefined, 'revokegrant'],
        );
        assert.deepEqual(cluster.node(id).policyOf('cart:1'), fast);
      }
    };
    check();
    upgradeLast(cluster);
    assert.equal(new Set(cluster.ids.map((id) => cluster.node(id).cluster.id ?? id)).size, 1);
    check();
    assert.equal(cluster.machine('n1').storage.entries.has(formerRulesKey), false);
  });

  test('applies a change that a member of 0.5.0 makes meanwhile, also on a new disk', () => {
    const cluster = mixedCluster();
    const change = cluster.forge('n3', 'n1', (writer) => {
      writeFamilyHeader(writer, FORMER_CHANGE, 1);
      writeRules(writer, [{ name: 'cart:', policy: fast, time: 5, logical: 0, node: 'n3' }]);
    });
    cluster.hold('n1', 'n3');
    cluster.node('n1').frame('n3', change);
    cluster.pump();
    // Only 0.5.0 understands the acknowledgement.
    cluster.drop('n1', 'n3');
    cluster.releaseAll();
    cluster.advance(2000, 50);
    cluster.kill('n2');
    replaceDisk(cluster, 'n2');
    cluster.restart('n2');
    cluster.advance(3000, 50);
    for (const id of ['n1', 'n2']) assert.deepEqual(cluster.node(id).policyOf('cart:1'), fast);
    cluster.mustWrite('n2', 'cart:1', 'milk');
  });

  test('without any rule keeps its state while its nodes return empty, as with the memory engine', () => {
    const cluster = mixedCluster();
    for (const id of cluster.ids) {
      cluster.kill(id);
      replaceDisk(cluster, id);
      cluster.olderMembers.delete(id);
      cluster.restart(id);
      cluster.advance(5000, 50);
      assert.equal(cluster.node(id).cluster.hasState, true, id);
    }
    assert.equal(new Set(cluster.ids.map((id) => cluster.node(id).cluster.id ?? id)).size, 1);
  });

  test('takes back a founder that could not store the id, but not with release 0.5.0', () => {
    const cluster = mixedCluster();
    cluster.kill('n3');
    cluster.olderMembers.clear();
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
    cluster.olderMembers.add('n3');
    cluster.restart('n3');
    cluster.advance(3000, 50);
    assert.deepEqual(cluster.node('n1').cluster.strangers, [{ node: 'n3', clusterId: undefined }]);
    upgradeLast(cluster);
    assert.equal(cluster.node('n3').cluster.id, cluster.node('n1').cluster.id);
  });

  test('refuses an image from before the upgrade, which could have met any other directory without an id', () => {
    const cluster = mixedCluster();
    const before = imageOf(cluster, 'n3');
    upgradeLast(cluster);
    cluster.kill('n3');
    replaceDisk(cluster, 'n3', before);
    upgradeLast(cluster);
    assert.deepEqual(cluster.node('n1').cluster.strangers, [{ node: 'n3', clusterId: undefined }]);
  });
});
