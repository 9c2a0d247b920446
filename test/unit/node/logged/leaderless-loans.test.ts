/** Updates of leaderless keys beside the loans of their partition; see "Loans" in docs/internals/cross-slot.md. */

import assert from 'node:assert/strict';
import { describe, it, type TestContext } from 'node:test';
import { slotOf } from '../../../../src/ring/slots.ts';
import { beginLoans } from '../../../support/loans.ts';
import { nodesWithMutant } from '../../../support/mutant-nodes.ts';
import type { PumpedOptions } from '../../../support/pumped-cluster.ts';
import { advanceUntil } from '../../../support/pumped-faults.ts';
import { elect, replicaOf } from '../../../support/pumped-logs.ts';

/** `key` is leaderless, has the value `a`, and shares its partition with `far`. Its coordinator reads it from itself and `peer`. */
function begin(options: PumpedOptions = {}) {
  const policy = { r: 2, w: 2, strict: true, leaderless: true };
  const fixture = beginLoans({ rules: [{ prefix: 'l:', policy }], ...options });
  const { cluster, owner, far, at, wait } = fixture;
  const key = `l:{${far}}`;
  const { replicas } = cluster.node(owner).groups.lane('cluster').plans.of(slotOf(key));
  const [coordinator, peer, leader] = replicas as [string, string, string];
  elect(cluster, leader, far);
  for (let count = 0; count < 8; count++) at(leader).askAndWait(`INCR ${far}`);
  at(coordinator).askAndWait(`SET ${key} a`);
  cluster.advance(20);
  const value = () => wait(at(coordinator).send(`GET ${key}`));
  return { ...fixture, key, coordinator, peer, leader, value };
}

/** Tests that the update follows the transaction, and that a mutant loses the transaction's write. */
function itKeepsBoth(
  name: string,
  mutant: string,
  run: (fixture: ReturnType<typeof begin>, t: TestContext) => string,
): void {
  it(name, (t) => assert.equal(run(begin(), t), '$3|atu|'));
  it(`fails with the mutant ${mutant}`, async (t) =>
    assert.equal(run(begin(await nodesWithMutant(mutant)), t), '$2|au|'));
}

describe('an update of a leaderless key', () => {
  itKeepsBoth(
    'does not undo a transaction whose loan began and ended during its read',
    'update-spans-loan',
    ({ cluster, wide, near, far, key, coordinator, leader, at, send, wait, value }, t) => {
      // The update has read `key`, and waits for the disk to read its second key.
      const cold = `${key}cold`;
      const { replica } = cluster.node(coordinator).groups.lane('cluster');
      const wouldBlock = t.mock.method(replica, 'wouldBlock', (rowKey: string) => rowKey.includes('cold'));
      const prefetch = t.mock.method(replica, 'prefetch', () => undefined);
      const update = send(coordinator, `APPEND ${key} u`, `EXISTS ${cold}`);
      cluster.pump();
      assert.equal(wait(send(wide, `INCR ${near}`, `APPEND ${key} t`)), '*2|:1|:2|');
      wait(at(leader).send(`INCR ${far}`));
      advanceUntil(cluster, () => replicaOf(cluster, coordinator, far).state.loans.size === 0);
      assert.ok(update.pending);
      wouldBlock.mock.restore();
      prefetch.mock.calls[0]!.arguments[2]!();
      assert.doesNotMatch(wait(update), /^-/);
      return value();
    },
  );

  itKeepsBoth(
    'sees a delivery that its coordinator has committed but not applied',
    'delivery-returns-leaderless-loan',
    (fixture, t) => {
      const { cluster, wide, wideGroup, ownerGroup, near, far, beside, key, coordinator, peer, leader } =
        fixture;
      const { at, send, wait, leaderAt, value } = fixture;
      const { environment } = leaderAt(wide, wideGroup).draft;
      const control = environment.control.bind(environment);
      const delayed: (() => void)[] = [];
      const mock = t.mock.method(environment, 'control', ((group, request, done, options) => {
        if (request.type === 'deliver') delayed.push(() => control(group, request, done, options));
        else control(group, request, done, options);
      }) as typeof control);
      assert.equal(wait(send(wide, `INCR ${near}`, `APPEND ${key} t`)), '*2|:1|:2|');
      mock.mock.restore();

      // The coordinator's disk stalls, and its open write batch fills up.
      const { storage } = cluster.machine(coordinator);
      storage.automatic = false;
      for (let count = 0; count < 12; count++) at(leader).askAndWait(['SET', beside, 'x'.repeat(200_000)]);

      // The peer stores the delivery's entry, but does not learn that it is committed.
      cluster.hold(leader, peer);
      delayed.shift()!();
      cluster.pump();
      const { log } = leaderAt(leader, ownerGroup).draft.replica;
      const { index } = log.entries.last;
      while (log.commit < index) {
        cluster.deliver(leader, peer);
        cluster.pump();
      }
      const replica = replicaOf(cluster, coordinator, far);
      assert.ok(replica.log.commit === index && replica.applied < index);

      const update = at(coordinator).send(`APPEND ${key} u`);
      cluster.pump();
      cluster.releaseAll();
      storage.automatic = true;
      while (storage.pending.length > 0) storage.complete();
      assert.doesNotMatch(wait(update), /^-/);
      return value();
    },
  );
});
