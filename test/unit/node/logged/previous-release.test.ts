/**
 * A node of 0.5.0 that has not reached every member since it started sends some messages in an older form. These tests make a
 * node send those forms, and check what their receivers do.
 */

import assert from 'node:assert/strict';
import { describe, it, type TestContext } from 'node:test';
import { decodeTransaction, encodeTransaction } from '../../../../src/commands/transactions/codec.ts';
import { Executor } from '../../../../src/node/logged/leader/executor.ts';
import type { Job } from '../../../../src/node/logged/leader/job.ts';
import { OwnerRows } from '../../../../src/node/logged/leader/wide/owner-rows.ts';
import { beginLoans } from '../../../support/loans.ts';
import { PumpedCluster } from '../../../support/pumped-cluster.ts';
import { PumpedClient, shown } from '../../../support/pumped-commands.ts';
import { advanceUntil } from '../../../support/pumped-faults.ts';
import { OPERATIONS } from '../../../support/scripts.ts';

describe('a request for a loan without an id', () => {
  it('is granted without its rows, and the loan ends by a recall', (t) => {
    const { cluster, wide, wideGroup, owner, far, at, sendBoth, wait, isLent, leaderAt } = beginLoans();
    const { environment } = leaderAt(wide, wideGroup).draft;
    const control = environment.control.bind(environment);
    t.mock.method(environment, 'control', ((group, request, done, options) => {
      if (request.type !== 'lend') control(group, request, done, options);
      else control(group, { type: 'lend', units: request.units, to: request.to, epoch: request.epoch }, done);
    }) as typeof control);
    const fetches = t.mock.method(OwnerRows.prototype, 'fetch');
    assert.equal(wait(sendBoth()), '*2|:1|:9|');
    assert.equal(fetches.mock.callCount(), 1);
    assert.equal(at(owner).askAndWait(`INCR ${far}`), ':10|');
    advanceUntil(cluster, () => !isLent());
    cluster.finish();
  });
});

describe('a result without reply conditions', () => {
  /** Makes leaders send `status` in place of their conditions. Returns the jobs that this has changed. */
  function withoutConditions(t: TestContext, status: 'wrote' | 'wrote-larger-w'): readonly Job[] {
    const { record } = Executor.prototype;
    const changed: Job[] = [];
    t.mock.method(
      Executor.prototype,
      'record',
      function (this: Executor, ...args: Parameters<typeof record>) {
        record.apply(this, args);
        const [job] = args;
        if (job.status === 'wrote-with-conditions')
          changed.push(Object.assign(job, { status, conditions: undefined }));
      },
    );
    return changed;
  }

  it('waits for every live replica if its status is `wrote-larger-w`', (t) => {
    const rules = [{ prefix: 'w:', policy: { r: 2, w: 3, strict: true } }];
    const { cluster, wide, wideGroup, near, send, wait } = beginLoans({ rules });
    const [origin, late] = wideGroup.members.filter((id) => id !== wide) as [string, string];
    const changed = withoutConditions(t, 'wrote-larger-w');
    cluster.hold(wide, late);
    const transaction = send(origin, `INCR ${near}`, `INCR w:{${near}}`);
    cluster.advance(20);
    assert.deepEqual(
      { results: changed.length, isPending: transaction.pending },
      { results: 1, isPending: true },
    );
    cluster.releaseAll();
    assert.equal(wait(transaction), '*2|:1|:1|');
  });

  it("waits for the delivery of a script's undeclared leaderless key, so that a quorum read finds it", (t) => {
    const policy = { r: 2, w: 2, strict: true, leaderless: true };
    const { cluster, wide, near, far, at, holdDeliveries } = beginLoans({ policy });
    const changed = withoutConditions(t, 'wrote');
    const release = holdDeliveries(t);
    const script = at(wide).send(['EVAL', "return redis.call('INCR', ARGV[1])", '1', near, far]);
    cluster.advance(200);
    assert.ok(changed.length > 0);
    assert.equal(script.pending, true);
    release();
    advanceUntil(cluster, () => !script.pending);
    assert.equal(shown(script), ':9|');
    assert.equal(at(wide).askAndWait(`GET ${far}`), '$1|9|');
  });
});

describe('a transaction without a seed', () => {
  it('runs its scripts with random numbers that the leader draws', (t) => {
    const cluster = new PumpedCluster({ updates: OPERATIONS });
    const node = cluster.node('n2');
    const update = node.update.bind(node);
    const seeds: unknown[] = [];
    t.mock.method(node, 'update', ((key, name, args, options, done) => {
      const seedless = encodeTransaction({ ...decodeTransaction(args), seed: undefined });
      seeds.push(decodeTransaction(seedless).seed);
      update(key, name, seedless, options, done);
    }) as typeof update);
    const script = ['EVAL', "return redis.call('INCRBY', KEYS[1], math.random(1e9))", '1', 'k'];
    const reply = new PumpedClient(cluster, 'n2').askAndWait('MULTI', script, 'GET k', 'EXEC');
    assert.match(reply, /^\*2\|:(\d+)\|\$\d+\|\1\|$/);
    assert.deepEqual(seeds, [undefined]);
  });
});
