/** A leader turns to the code of loans only for a key that is lent or belongs to another group. */

import assert from 'node:assert/strict';
import { describe, it, type TestContext } from 'node:test';
import { AwaitedLoans } from '../../../../src/node/logged/leader/wide/awaited-loans.ts';
import { Borrower } from '../../../../src/node/logged/leader/wide/borrower.ts';
import { Lender } from '../../../../src/node/logged/leader/wide/lender.ts';
import { beginLoans } from '../../../support/loans.ts';
import { CommandCluster, PumpedClient } from '../../../support/pumped-commands.ts';

/** Returns a function that lists the methods and getters of the classes of loans that have been called since. */
function watchLoans(t: TestContext): () => string[] {
  const watched = [Borrower, Lender, AwaitedLoans].flatMap(({ name, prototype }) =>
    Object.entries(Object.getOwnPropertyDescriptors(prototype))
      .filter(([member]) => member !== 'constructor')
      .map(([member, { get }]) => {
        const methods = prototype as unknown as Record<string, () => unknown>;
        const { mock } = t.mock.method(methods, member, { getter: get !== undefined });
        return { name: `${name}.${member}`, mock };
      }),
  );
  return () => watched.filter(({ mock }) => mock.callCount() > 0).map(({ name }) => name);
}

describe('the code of loans', () => {
  it('is not called for the writes of three nodes', (t) => {
    const called = watchLoans(t);
    const cluster = new CommandCluster({ nodes: 3 });
    for (const id of cluster.ids) {
      const client = new PumpedClient(cluster, id);
      assert.equal(client.askAndWait('SET a 1'), '+OK|');
      assert.equal(client.askAndWait('INCR a'), ':2|');
      assert.equal(client.askAndWait('MSET a 1 b 2'), '+OK|');
    }
    cluster.advance(100);
    assert.deepEqual(called(), []);
    cluster.finish();
  });

  it('is called for a transaction over two groups', (t) => {
    const { cluster, sendBoth, wait } = beginLoans();
    const called = watchLoans(t);
    assert.equal(wait(sendBoth()), '*2|:1|:9|');
    assert.ok(called().includes('Borrower.borrow') && called().includes('Lender.grant'));
    cluster.finish();
  });
});
