/**
 * Policies set at run time, in a pumped cluster: they reach all nodes, survive restarts, and stay unset once they are
 * unset.
 */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { byteString } from '../../../../src/base/bytes.ts';
import type { CodedError } from '../../../../src/base/errors.ts';
import type { PolicyChange, Versions } from '../../../../src/node/api/api.ts';
import { Policies } from '../../../../src/node/cluster/policies/policies.ts';
import { POLICY_PREFIX_MAX, POLICY_RULES_MAX } from '../../../../src/node/cluster/policies/policy-edits.ts';
import { type Policy, PolicyTable } from '../../../../src/policy/policy.ts';
import { encodeRunTimeRules, RUN_TIME_POLICIES_ENTRY } from '../../../../src/policy/policy-entries.ts';
import { rowExpireAt } from '../../../../src/rows/row.ts';
import { policyEntries, setPolicy } from '../../../support/cluster-state.ts';
import { messageNames, PumpedCluster } from '../../../support/pumped-cluster.ts';
import { elect } from '../../../support/pumped-logs.ts';

const ids = ['n1', 'n2', 'n3'] as const;
const strict: Policy = { r: 2, w: 3, strict: true };
const fast: Policy = { r: 1, w: 1, strict: false };
const siblings: Policy = { r: 2, w: 2, strict: false, conflicts: 'siblings' };
const defaultPolicy: Policy = { r: 2, w: 2, strict: true };

function change(
  cluster: PumpedCluster,
  id: string,
  prefix: string,
  policy: Policy | undefined,
): PolicyChange {
  const { error, change: changed } = setPolicy(cluster, id, prefix, policy);
  assert.equal(error, undefined, error?.message);
  return changed!;
}

function refusal(cluster: PumpedCluster, prefix: string, policy: Policy | undefined): CodedError {
  const { error, change: changed } = setPolicy(cluster, 'n1', prefix, policy);
  assert.equal(changed, undefined);
  assert.ok(error !== undefined && error.outcome === 'fail', 'nothing was changed');
  assert.match(error.message, /nothing was changed/);
  return error;
}

function assertOnAllNodes(cluster: PumpedCluster, key: string, policy: Policy): void {
  for (const id of ids) assert.deepEqual(cluster.node(id).policyOf(key), policy, `${key} at ${id}`);
}

describe('policies set at run time', () => {
  test('a change is stored, applied and listed on all nodes', () => {
    const cluster = new PumpedCluster({ rules: [{ prefix: 'config:', policy: fast }] });
    assertOnAllNodes(cluster, 'lock:a', defaultPolicy);
    assert.deepEqual(change(cluster, 'n2', 'lock:', strict), { acknowledged: [...ids], missed: [] });
    assertOnAllNodes(cluster, 'lock:a', strict);
    assertOnAllNodes(cluster, 'lo', defaultPolicy);
    for (const id of ids) {
      assert.deepEqual(
        cluster
          .node(id)
          .policies()
          .map(({ prefix, origin, policy }) => ({ prefix, origin, policy })),
        [
          { prefix: '', origin: 'default', policy: defaultPolicy },
          { prefix: 'config:', origin: 'config', policy: fast },
          { prefix: 'lock:', origin: 'run-time', policy: strict },
        ],
      );
      const { time } = cluster.node(id).policies()[2]!;
      assert.equal(time, cluster.machine('n2').clock.wallMs);
    }
    // Override the configuration and the default, and then restore both.
    change(cluster, 'n1', 'config:', siblings);
    change(cluster, 'n3', '', { r: 3, w: 1, strict: false });
    assertOnAllNodes(cluster, 'config:a', siblings);
    assertOnAllNodes(cluster, 'x', { r: 3, w: 1, strict: false });
    change(cluster, 'n2', 'config:', undefined);
    change(cluster, 'n2', '', undefined);
    assertOnAllNodes(cluster, 'config:a', fast);
    assertOnAllNodes(cluster, 'x', defaultPolicy);
    cluster.finish();
  });

  test('a change that keeps the path and is no stricter needs only a majority, and reaches a missed member later', () => {
    const cluster = new PumpedCluster();
    const available: Policy = { ...defaultPolicy, strict: false };
    cluster.isolate('n3');
    assert.deepEqual(change(cluster, 'n1', 'a', available), { acknowledged: ['n1', 'n2'], missed: ['n3'] });
    assert.match(setPolicy(cluster, 'n3', 'b', available).error?.message ?? '', /needs the votes of 2 of 3/);
    cluster.healAll();
    cluster.advance(300);
    assertOnAllNodes(cluster, 'a', available);
    assertOnAllNodes(cluster, 'b', defaultPolicy);
    cluster.finish();
  });

  test('a change that moves keys or makes them stricter is refused while a member is unreachable, unless it is forced', () => {
    const cluster = new PumpedCluster({
      rules: [{ prefix: 'a', policy: { ...defaultPolicy, strict: false } }],
    });
    cluster.isolate('n3');
    for (const policy of [fast, siblings, defaultPolicy, { ...defaultPolicy, strict: false, evict: false }])
      assert.match(refusal(cluster, 'a', policy).message, /n3 cannot be told.*or force the change/);
    assert.deepEqual(setPolicy(cluster, 'n1', 'a', fast, true).change?.missed, ['n3']);
    cluster.healAll();
    cluster.advance(300);
    assertOnAllNodes(cluster, 'a', fast);
    cluster.finish();
  });

  test('policies survive a crash of all nodes', () => {
    const cluster = new PumpedCluster();
    change(cluster, 'n1', 'a', strict);
    change(cluster, 'n1', 'b', fast);
    change(cluster, 'n1', 'b', undefined);
    for (const id of ids) cluster.kill(id);
    for (const id of ids) {
      cluster.restart(id);
      assert.deepEqual(
        [cluster.node(id).policyOf('a'), cluster.node(id).policyOf('b')],
        [strict, defaultPolicy],
      );
    }
    cluster.finish();
  });

  test('invalid changes are refused with the reason', () => {
    const cluster = new PumpedCluster({ rules: [{ prefix: 'config:', policy: fast }] });
    assert.match(refusal(cluster, 'a', { ...fast, w: 4 }).message, /W=4 is impossible with N=3/);
    assert.match(refusal(cluster, 'a', { ...fast, r: 4 }).message, /R=4 is impossible/);
    assert.match(
      refusal(cluster, 'a', undefined).message,
      /only run-time policies can be unset.*DURE\.POLICY LIST/,
    );
    assert.match(refusal(cluster, 'config:', undefined).message, /only run-time policies can be unset/);
    const long = 'x'.repeat(POLICY_PREFIX_MAX + 1);
    assert.match(refusal(cluster, long, fast).message, /257 bytes and the limit is 256/);
    change(cluster, 'n1', 'a', fast);
    change(cluster, 'n1', 'a', undefined);
    assert.match(refusal(cluster, 'a', undefined).message, /only run-time policies can be unset/);
    assertOnAllNodes(cluster, 'a', defaultPolicy);
    cluster.finish();
  });

  test('the number of prefixes is limited, and all up to the limit take effect', () => {
    const cluster = new PumpedCluster();
    const rules = Array.from({ length: POLICY_RULES_MAX }, (_, i) => ({
      prefix: `p${i}:`,
      policy: strict,
      time: 1,
    }));
    cluster.node('n1').setMetadata(new Map([[RUN_TIME_POLICIES_ENTRY, encodeRunTimeRules(rules)]]), () => {});
    cluster.advance(100);
    assertOnAllNodes(cluster, 'p999:x', strict);
    assertOnAllNodes(cluster, 'p1000:x', defaultPolicy);
    assert.match(refusal(cluster, 'one more', fast).message, /which is the limit/);
    change(cluster, 'n1', 'p3:', fast);
    change(cluster, 'n1', 'p7:', undefined);
    change(cluster, 'n1', 'one more', fast);
    assertOnAllNodes(cluster, 'one more', fast);
    cluster.finish();
  });

  test('an idle cluster exchanges no messages about its state', () => {
    const cluster = new PumpedCluster();
    change(cluster, 'n1', 'a', strict);
    cluster.advance(1000, 50);
    const names = new Set<string>();
    cluster.watch = (_from, _to, frame) => {
      for (const name of messageNames(frame)) names.add(name);
    };
    cluster.advance(7000, 50);
    assert.deepEqual([names.has('ping'), names.has('state'), names.has('family')], [true, false, false]);
    cluster.finish();
  });
});

describe('requests under policies', () => {
  function values(cluster: PumpedCluster, id: string, key: string): string[] {
    let read: Versions | undefined;
    cluster.node(id).readVersions(key, {}, (_error, versions) => {
      read = versions;
    });
    cluster.pump();
    return read!.versions.map(({ value }) => byteString(value)).sort();
  }

  test('a request that overrides the quorums keeps the conflict resolution and TTL of its prefix', () => {
    const cluster = new PumpedCluster();
    change(cluster, 'n1', 'cart:', { ...siblings, ttlMs: 5000 });
    const key = `cart:${cluster.keyOf('n1')}`;
    cluster.mustWrite('n1', key, 'milk', { policy: strict });
    cluster.mustWrite('n2', key, 'eggs', { policy: { r: 1, w: 3, strict: false } });
    assert.deepEqual(values(cluster, 'n3', key), ['eggs', 'milk']);
    cluster.mustWrite('n1', key, 'bread', {
      policy: { ...defaultPolicy, conflicts: 'last-write-wins', ttlMs: 0 },
    });
    assert.deepEqual(values(cluster, 'n3', key), ['bread']);
    cluster.advance(6000, 50);
    assert.deepEqual(values(cluster, 'n3', key), ['bread'], 'the write had set TTL=0');
    cluster.finish();
  });

  test('a request in flight keeps the policy with which it began', () => {
    const cluster = new PumpedCluster();
    elect(cluster, 'n2', 'key');
    cluster.machine('n3').storage.automatic = false;
    const write = cluster.write('n1', 'key', 'x', {});
    cluster.node('n1').setPolicy('', { r: 1, w: 3, strict: false }, () => {});
    cluster.pump();
    assert.deepEqual([write.isDone, write.error], [true, undefined], 'W was 2 when it began');
    const later = cluster.write('n1', 'key', 'y', {});
    cluster.advance(50);
    assert.equal(later.isDone, false);
    cluster.finish();
  });

  test('a default TTL applies to writes and new keys, but not to updates of a key without expiry', () => {
    const cluster = new PumpedCluster();
    cluster.mustWrite('n1', 't:old', '1');
    change(cluster, 'n1', 't:', { ...defaultPolicy, ttlMs: 5000 });
    const { wallMs } = cluster.machine('n2').clock;
    cluster.mustWrite('n2', 't:a', 'x');
    const update = (key: string): void => {
      const call = cluster.update('n2', key, 'incr');
      cluster.pump();
      assert.equal(call.error, undefined);
    };
    update('t:old');
    update('t:count');
    cluster.advance(20);
    assert.equal(rowExpireAt(cluster.stored('n1', 't:a')!), wallMs + 5000);
    assert.equal(rowExpireAt(cluster.stored('n1', 't:count')!), wallMs + 5000);
    assert.equal(rowExpireAt(cluster.stored('n1', 't:old')!), 0);
    cluster.advance(5100, 50);
    for (const id of ids) {
      assert.equal(cluster.mustRead(id, 't:a'), undefined);
      assert.equal(cluster.mustRead(id, 't:count'), undefined);
      assert.equal(cluster.mustRead(id, 't:old'), '2');
    }
    change(cluster, 'n1', 't:', undefined);
    cluster.mustWrite('n2', 't:a', 'y');
    cluster.advance(20);
    assert.equal(rowExpireAt(cluster.stored('n1', 't:a')!), 0);
    cluster.finish();
  });

  test('the status has fingerprints of the run-time and of all policies', () => {
    const cluster = new PumpedCluster();
    const of = (id: string) => cluster.node(id).status().policies!;
    const unset = of('n1');
    assert.deepEqual([unset.atRunTime, unset.changedAt], [0, 0]);
    assert.deepEqual(of('n2'), unset);
    change(cluster, 'n1', 'a:', strict);
    const { wallMs } = cluster.machine('n1').clock;
    assert.equal(of('n1').atRunTime, 1);
    assert.ok(Math.abs(of('n1').changedAt - wallMs) < 5, `${of('n1').changedAt} at ${wallMs}`);
    assert.notEqual(of('n1').fingerprint, unset.fingerprint);
    assert.notEqual(of('n1').inForce, unset.inForce);
    assert.deepEqual(of('n3'), of('n1'));
    change(cluster, 'n2', 'a:', undefined);
    assert.equal(of('n1').atRunTime, 0);
    assert.equal(of('n1').inForce, unset.inForce, 'the effective policies are the original ones');
    cluster.finish();
  });

  test('the status says whether some keys are not linearizable', () => {
    const cluster = new PumpedCluster();
    const reported = () => cluster.node('n2').status().hasWeakerPolicy;
    change(cluster, 'n1', '', strict);
    assert.equal(reported(), undefined);
    change(cluster, 'n1', 'a:', { ...strict, strict: false });
    assert.equal(reported(), true);
    change(cluster, 'n1', 'a:', undefined);
    assert.equal(reported(), undefined);
    cluster.finish();
  });

  test('leastW is the lower W of the configured and the run-time policy of a key', () => {
    const table = new PolicyTable(
      { r: 2, w: 2, strict: false },
      [{ prefix: 'all:', policy: { r: 1, w: 3, strict: true } }],
      3,
    );
    const policies = new Policies(table);
    assert.deepEqual([policies.leastW('k'), policies.leastW('all:k')], [2, 3]);
    policies.use(
      policyEntries(table, [
        { prefix: '', policy: { r: 1, w: 3, strict: true } },
        { prefix: 'all:', policy: fast },
      ]),
    );
    assert.deepEqual([policies.leastW('k'), policies.leastW('all:k')], [2, 1]);
  });
});
