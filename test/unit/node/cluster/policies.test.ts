/**
 * Policies set at run time, in a pumped cluster: they reach all nodes, survive restarts, and stay unset once they are
 * unset.
 */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { byteString, readU32, writeU32 } from '../../../../src/base/bytes.ts';
import { CodedError } from '../../../../src/base/errors.ts';
import type { PolicyChange, Versions } from '../../../../src/node/api/api.ts';
import { Policies } from '../../../../src/node/cluster/policies/policies.ts';
import { policiesKey } from '../../../../src/node/cluster/policies/policy-store.ts';
import { type Policy, PolicyTable } from '../../../../src/policy/policy.ts';
import { POLICY_RULES_MAX, PolicyDocument } from '../../../../src/policy/policy-document.ts';
import { rowExpireAt } from '../../../../src/rows/row.ts';
import {
  POLICY_PREFIX_MAX,
  writePolicyChange,
  writePolicyRules,
} from '../../../../src/wire/policy-messages.ts';
import { PumpedCluster } from '../../../support/pumped-cluster.ts';
import { elect } from '../../../support/pumped-logs.ts';

const ids = ['n1', 'n2', 'n3'] as const;
const strict: Policy = { r: 2, w: 3, strict: true };
const fast: Policy = { r: 1, w: 1, strict: false };
const siblings: Policy = { r: 2, w: 2, strict: false, conflicts: 'siblings' };
const defaultPolicy: Policy = { r: 2, w: 2, strict: true };

interface Result {
  readonly error: CodedError | undefined;
  readonly change: PolicyChange | undefined;
}

/** Begins a change. The returned function gives its result once the cluster has been pumped. */
function begin(cluster: PumpedCluster, id: string, prefix: string, policy: Policy | undefined): () => Result {
  const results: Result[] = [];
  cluster.node(id).setPolicy(prefix, policy, (error, change) => results.push({ error, change }));
  return () => {
    assert.equal(results.length, 1, 'the change is answered once');
    return results[0]!;
  };
}

function change(
  cluster: PumpedCluster,
  id: string,
  prefix: string,
  policy: Policy | undefined,
): PolicyChange {
  const result = begin(cluster, id, prefix, policy);
  cluster.pump();
  const { error, change: changed } = result();
  assert.equal(error, undefined, error?.message);
  return changed!;
}

function refusal(cluster: PumpedCluster, prefix: string, policy: Policy | undefined): CodedError {
  const result = begin(cluster, 'n1', prefix, policy);
  cluster.pump();
  const { error, change: changed } = result();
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
      assert.ok(cluster.machine(id).storage.entries.has(policiesKey), `durable at ${id}`);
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

  test('a change takes effect only once its own node has stored it, and not at all if storage rejects it', () => {
    const cluster = new PumpedCluster({ storageAutomatic: false });
    const result = begin(cluster, 'n1', 'a', strict);
    cluster.pump();
    assert.throws(result, /answered once/);
    assertOnAllNodes(cluster, 'a', defaultPolicy);
    cluster.machine('n1').storage.complete();
    cluster.pump();
    assertOnAllNodes(cluster, 'a', strict);
    cluster.machine('n2').storage.complete();
    cluster.pump();
    assert.throws(result, /answered once/, 'the change waits for n3');
    cluster.machine('n3').storage.complete();
    cluster.pump();
    assert.deepEqual(result().change?.acknowledged, [...ids]);
    for (const { storage } of cluster.machines.values()) {
      storage.automatic = true;
      while (storage.pending.length > 0) storage.complete();
    }
    cluster.machine('n1').storage.writeError = new CodedError(
      'storage-full',
      'fail',
      'full; nothing was written',
    );
    const refused = begin(cluster, 'n1', 'b', strict);
    cluster.pump();
    assert.equal(refused().error?.code, 'storage-full');
    assertOnAllNodes(cluster, 'b', defaultPolicy);
    cluster.machine('n1').storage.writeError = undefined;
    change(cluster, 'n1', 'c', fast);
    assertOnAllNodes(cluster, 'b', defaultPolicy);
    assertOnAllNodes(cluster, 'c', fast);
    cluster.finish();
  });

  test('an unreachable member is reported as missed and catches up later, without restoring an unset policy', () => {
    const cluster = new PumpedCluster();
    change(cluster, 'n3', 'old:', fast);
    cluster.isolate('n3');
    cluster.pump();
    assert.deepEqual(change(cluster, 'n1', 'new:', strict), { acknowledged: ['n1', 'n2'], missed: ['n3'] });
    assert.deepEqual(change(cluster, 'n2', 'old:', undefined).missed, ['n3']);
    assert.deepEqual(cluster.node('n3').policyOf('old:a'), fast);
    cluster.healAll();
    cluster.pump();
    cluster.advance(300);
    assertOnAllNodes(cluster, 'new:a', strict);
    assertOnAllNodes(cluster, 'old:a', defaultPolicy);
    cluster.advance(7000, 50);
    assertOnAllNodes(cluster, 'old:a', defaultPolicy);
    cluster.finish();
  });

  test('a change whose message was lost is recovered by comparing fingerprints', () => {
    const cluster = new PumpedCluster();
    cluster.hold('n1', 'n3');
    const result = begin(cluster, 'n1', 'a', strict);
    cluster.pump();
    cluster.drop('n1', 'n3');
    cluster.release('n1', 'n3');
    assert.throws(result, /answered once/, 'the change waits for n3, which is live');
    cluster.advance(2100, 20);
    assert.deepEqual(result().change, { acknowledged: ['n1', 'n2'], missed: ['n3'] });
    cluster.advance(6000, 50);
    assertOnAllNodes(cluster, 'a', strict);
    cluster.finish();
  });

  test('changes across a network partition are all kept for different prefixes, and the later wins for one prefix', () => {
    const cluster = new PumpedCluster();
    cluster.isolate('n3');
    cluster.pump();
    change(cluster, 'n1', 'left:', strict);
    change(cluster, 'n3', 'right:', siblings);
    change(cluster, 'n3', 'both:', fast);
    cluster.advance(20);
    change(cluster, 'n2', 'both:', strict);
    cluster.healAll();
    cluster.pump();
    cluster.advance(300);
    assertOnAllNodes(cluster, 'left:a', strict);
    assertOnAllNodes(cluster, 'right:a', siblings);
    assertOnAllNodes(cluster, 'both:a', strict);
    // A node that has seen a change supersedes it, even with a slower clock.
    cluster.machine('n3').clock.wallMs -= 400;
    change(cluster, 'n3', 'both:', fast);
    assertOnAllNodes(cluster, 'both:a', fast);
    cluster.machine('n3').clock.wallMs += 400;
    cluster.finish();
  });

  test('policies survive a crash of all nodes, and a damaged record is fetched again from the peers', () => {
    const cluster = new PumpedCluster();
    change(cluster, 'n1', 'a', strict);
    change(cluster, 'n1', 'b', fast);
    change(cluster, 'n1', 'b', undefined);
    for (const id of ids) cluster.kill(id);
    const record = cluster.machine('n2').storage.entries.get(policiesKey)!;
    const damaged = record.slice();
    damaged[3]! ^= 1;
    cluster.machine('n2').storage.entries.set(policiesKey, damaged);
    cluster.restart('n2');
    assert.ok(cluster.machine('n2').events.includes('policies-damaged'));
    assert.deepEqual(cluster.node('n2').policyOf('a'), defaultPolicy);
    cluster.restart('n1');
    cluster.restart('n3');
    assert.deepEqual(cluster.node('n1').policyOf('a'), strict);
    cluster.advance(7000, 50);
    assertOnAllNodes(cluster, 'a', strict);
    assertOnAllNodes(cluster, 'b', defaultPolicy);
    assert.deepEqual(
      cluster.machine('n2').storage.entries.get(policiesKey),
      record,
      'the same document is stored again',
    );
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

  test('the number of prefixes is limited, including unset ones, and all up to the limit take effect', () => {
    const cluster = new PumpedCluster();
    const { wallMs } = cluster.machine('n2').clock;
    const rules = Array.from({ length: POLICY_RULES_MAX }, (_, i) => {
      return { prefix: `p${i}:`, policy: strict, time: wallMs, logical: i, node: 'n2' };
    });
    const { digest } = PolicyDocument.EMPTY.with(rules);
    const frame = cluster.forge('n2', 'n1', (writer) => {
      writePolicyRules(writer, { isLast: true, wanted: false, digest, rules });
    });
    cluster.node('n1').frame('n2', frame);
    cluster.pump();
    cluster.advance(7000, 50);
    assertOnAllNodes(cluster, 'p3:x', strict);
    assert.match(refusal(cluster, 'one more', fast).message, /which is the limit/);
    change(cluster, 'n1', 'p7:', undefined);
    assert.match(refusal(cluster, 'one more', fast).message, /which is the limit/);
    change(cluster, 'n1', 'p7:', fast);
    assertOnAllNodes(cluster, 'p7:x', fast);
    assertOnAllNodes(cluster, 'p999:x', strict);
    assertOnAllNodes(cluster, 'p1000:x', defaultPolicy);
    assertOnAllNodes(cluster, 'p', defaultPolicy);
    cluster.kill('n2');
    cluster.machine('n2').storage.entries.delete(policiesKey);
    cluster.restart('n2');
    cluster.advance(300);
    assertOnAllNodes(cluster, 'p998:x', strict);
    cluster.finish();
  });

  test('no policy messages are sent while no policy was ever set', () => {
    const cluster = new PumpedCluster();
    cluster.advance(7000, 50);
    assert.ok(
      cluster.trace.every((line) => !line.endsWith(' family')),
      cluster.trace.join('\n'),
    );
    assert.equal(cluster.machine('n1').storage.entries.has(policiesKey), false);
    cluster.finish();
  });

  test('a rule with a timestamp in the future is refused, so that one wrong clock cannot block later changes', () => {
    const cluster = new PumpedCluster();
    const { wallMs } = cluster.machine('n1').clock;
    const frame = cluster.forge('n2', 'n1', (writer) =>
      writePolicyChange(writer, 9, {
        prefix: 'a',
        policy: fast,
        time: wallMs + 3_600_000,
        logical: 0,
        node: 'n2',
      }),
    );
    cluster.node('n1').frame('n2', frame);
    cluster.pump();
    assertOnAllNodes(cluster, 'a', defaultPolicy);
    assert.ok(cluster.machine('n1').events.includes('policy-from-the-future'));
    cluster.finish();
  });

  test('the policy document round-trips its rules in order, and rejects a damaged encoding', () => {
    const rule = { prefix: 'a', policy: strict, time: 5, logical: 0, node: 'n1' };
    const record = PolicyDocument.EMPTY.with([rule, { ...rule, prefix: 'b', policy: undefined }]).encode();
    assert.deepEqual(
      PolicyDocument.decode(record)
        ?.rules()
        .map(({ prefix }) => prefix),
      ['a', 'b'],
    );
    const flipped = record.slice();
    writeU32(flipped, 0, readU32(record, 0) ^ 0x100);
    assert.equal(PolicyDocument.decode(flipped), undefined);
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

  test('the status distinguishes the known rules from the effective policies', () => {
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
    assert.notEqual(of('n1').fingerprint, unset.fingerprint, 'the unset rule is still known');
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
    const rule = { time: 1, logical: 0, node: 'n1' };
    policies.use(
      PolicyDocument.EMPTY.with([
        { ...rule, prefix: '', policy: { r: 1, w: 3, strict: true } },
        { ...rule, prefix: 'all:', policy: fast },
      ]),
    );
    assert.deepEqual([policies.leastW('k'), policies.leastW('all:k')], [2, 1]);
  });
});
