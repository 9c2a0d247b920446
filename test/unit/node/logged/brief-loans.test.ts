/** Loans that bring their rows, and end with a delivery; see "Loans" in docs/internals/wide-requests.md. */

import assert from 'node:assert/strict';
import { describe, it, type TestContext } from 'node:test';
import { Leader } from '../../../../src/node/logged/leader/leader.ts';
import { Lender } from '../../../../src/node/logged/leader/wide/lender.ts';
import { OwnerRows } from '../../../../src/node/logged/leader/wide/owner-rows.ts';
import { beginLoans, type LoanFixture } from '../../../support/loans.ts';
import { nodesWithMutant } from '../../../support/mutant-nodes.ts';
import { shown } from '../../../support/pumped-commands.ts';
import { advanceUntil, deliverOne } from '../../../support/pumped-faults.ts';

/** Tests the result of a scenario, and that a mutant changes it. */
function itGives(
  name: string,
  mutant: string,
  expected: unknown,
  run: (fixture: LoanFixture, t: TestContext) => unknown,
): void {
  it(name, (t) => assert.deepEqual(run(beginLoans(), t), expected));
  it(`fails with the mutant ${mutant}`, async (t) =>
    assert.notDeepEqual(run(beginLoans(await nodesWithMutant(mutant)), t), expected));
}

describe('a loan that has ended', () => {
  it('makes no read fall back because the wide group lacks a replica', () => {
    const { cluster, wide, wideGroup, ownerGroup, near, far, at, loanKeyOfKey } = beginLoans();
    const node = cluster.node(wide);
    at(wide).askAndWait(`INCR ${near}`);
    cluster.kill(wideGroup.members.find((id) => id !== wide && !ownerGroup.members.includes(id))!);
    cluster.advance(3000, 50);
    node.groups.router.streamOf(ownerGroup).lent.add(loanKeyOfKey(far));
    assert.equal(at(wide).askAndWait(`DURE.WITH PA/EC R=3 DO GET ${far}`), '$1|8|');
    assert.equal(node.stats().requestsWithoutMajority, 0);
  });
});

describe('a loan that most requests do not need', () => {
  it('takes neither a fetch nor a recall', (t) => {
    const { cluster, owner, far, at, sendBoth, wait, isLent } = beginLoans();
    const fetches = t.mock.method(OwnerRows.prototype, 'fetch');
    const returns = t.mock.method(Lender.prototype, 'loanKeysReturnedBy');
    assert.equal(wait(sendBoth()), '*2|:1|:9|');
    assert.ok(advanceUntil(cluster, () => !isLent()) <= 10);
    assert.equal(returns.mock.calls[0]!.result!.length, 1);
    assert.equal(fetches.mock.callCount(), 0);
    assert.equal(at(owner).askAndWait(`INCR ${far}`), ':10|');
    cluster.finish();
  });

  it("delays its owner's requests instead of returning them", (t) => {
    const { cluster, owner, far, at, sendBoth, wait, isLent } = beginLoans();
    const executed = t.mock.method(Leader.prototype, 'executed');
    const transaction = sendBoth();
    while (!isLent()) assert.ok(deliverOne(cluster));
    const update = at(owner).send(`INCR ${far}`);
    assert.deepEqual([wait(transaction), wait(update)], ['*2|:1|:9|', ':10|']);
    assert.ok(executed.mock.calls.every((call) => call.arguments[0].status !== 'returned'));
    cluster.finish();
  });

  it('is recalled soon if it has no delivery', () => {
    const { cluster, wide, owner, near, far, at, send, wait, isLent } = beginLoans();
    const transaction = send(wide, `INCR ${near}`, `GET ${far}`);
    while (!isLent()) assert.ok(deliverOne(cluster));
    const update = at(owner).send(`INCR ${far}`);
    assert.ok(advanceUntil(cluster, () => !update.pending) <= 50);
    assert.deepEqual([wait(transaction), shown(update)], ['*2|:1|$1|8|', ':9|']);
    cluster.finish();
  });

  itGives(
    'is not returned by an old delivery once it has been granted again',
    'delivery-returns-later-loan',
    { deposedBorrower: 'kept', secondBorrower: 'kept', currentLoan: 'returned' },
    ({ cluster, owner, ownerGroup, sendBoth, isLent, leaderAt }) => {
      sendBoth();
      while (!isLent()) assert.ok(deliverOne(cluster));
      const { draft, executor } = leaderAt(owner, ownerGroup);
      const { lender } = executor.ownership;
      const [loanKey] = draft.state.loans.keys();
      const loan = draft.state.loans.get(loanKey!)!;
      const grantAnew = (id: number) => {
        draft.state.loans.delete(loanKey!);
        lender.grant(loanKey!, id);
        draft.state.loans.set(loanKey!, loan);
      };
      const deliver = (id: number) =>
        lender.loanKeysReturnedBy([[loanKey!, id]]).length > 0 ? 'returned' : 'kept';
      grantAnew(1);
      // The successor of a deposed wide leader asks for the same partition.
      lender.grant(loanKey!, 2);
      const results = { deposedBorrower: deliver(1), secondBorrower: deliver(2) };
      grantAnew(3);
      return { ...results, currentLoan: deliver(3) };
    },
  );

  itGives(
    "shows its owner's next write although the delivery has not been confirmed",
    'returned-row-overwrites',
    '*2|:2|:21|',
    ({ cluster, wide, wideGroup, owner, far, at, sendBoth, wait, isLent, leaderAt }, t) => {
      const { draft } = leaderAt(wide, wideGroup);
      const control = draft.environment.control.bind(draft.environment);
      t.mock.method(draft.environment, 'control', ((group, request, done, options) =>
        control(group, request, request.type === 'deliver' ? () => {} : done, options)) as typeof control);
      wait(sendBoth());
      advanceUntil(cluster, () => !isLent());
      at(owner).askAndWait(`SET ${far} 20`);
      return wait(sendBoth());
    },
  );

  itGives(
    'stays while a transaction that has read it is uncommitted',
    'loan-returned-before-commit',
    true,
    ({ cluster, wide, wideGroup, near, far, send, sendBoth, isLent, leaderAt }, t) => {
      const { executor, draft, transfers } = leaderAt(wide, wideGroup);
      const delayed = t.mock.method(transfers, 'send', () => {});
      const first = sendBoth();
      advanceUntil(cluster, () => !first.pending);
      for (const id of wideGroup.members) if (id !== wide) cluster.hold(wide, id);
      send(wide, `INCR ${near}`, `GET ${far}`);
      cluster.pump();
      assert.ok(
        executor.ownership.borrower?.count === 1 &&
          draft.replica.log.commit < draft.replica.log.entries.last.index,
      );
      delayed.mock.restore();
      cluster.advance(30);
      return isLent();
    },
  );

  itGives(
    'includes the undelivered rows of the loan before it',
    'loan-without-undelivered-rows',
    '*2|:2|:10|',
    ({ cluster, wide, wideGroup, sendBoth, wait, leaderAt }, t) => {
      const { draft } = leaderAt(wide, wideGroup);
      const control = draft.environment.control.bind(draft.environment);
      const delayed: (() => void)[] = [];
      t.mock.method(draft.environment, 'control', ((group, request, done, options) => {
        if (request.type === 'deliver') delayed.push(() => control(group, request, done, options));
        else control(group, request, (...reply) => delayed.push(() => done(...reply)), options);
      }) as typeof control);
      const resume = () => {
        cluster.advance(20);
        delayed.shift()!();
        cluster.advance(20);
      };
      sendBoth();
      resume();
      const second = sendBoth();
      // The owner reads the key, and then receives the delivery. Its two replies arrive in the other order.
      resume();
      resume();
      return wait(second);
    },
  );
});

describe('the wait for a brief loan', () => {
  it('ends for a request over two partitions whose loans overlap', (t) => {
    const {
      cluster,
      wide,
      wideGroup,
      owner,
      ownerGroup,
      near,
      far,
      at,
      send,
      leaderAt,
      beside,
      loanKeyOfKey,
    } = beginLoans();
    const { draft } = leaderAt(wide, wideGroup);
    const { loans } = leaderAt(owner, ownerGroup).draft.state;
    // A delivery takes 10 ms.
    const control = draft.environment.control.bind(draft.environment);
    const delayed: (() => void)[] = [];
    t.mock.method(draft.environment, 'control', ((group, request, done, options) => {
      if (request.type === 'deliver') delayed.push(() => control(group, request, done, options));
      else control(group, request, done, options);
    }) as typeof control);
    const borrow = (key: string) => {
      for (let count = 0; count < 2; count++) at(owner).send(`INCR ${key}`);
      cluster.pump();
      send(wide, `INCR ${near}`, `INCR ${key}`);
      cluster.pump();
      assert.ok(loans.has(loanKeyOfKey(key)));
    };
    borrow(far);
    const both = send(owner, `INCR ${far}`, `INCR ${beside}`);
    let elapsedMs = 0;
    for (let round = 0; both.pending && elapsedMs < 10_000; round++) {
      borrow(round % 2 === 0 ? beside : far);
      cluster.advance(10);
      elapsedMs += 10;
      delayed.shift()?.();
      cluster.pump();
    }
    assert.ok(elapsedMs <= 200, `${shown(both)} after ${elapsedMs} ms`);
    assert.match(shown(both), /^\*2\|:/);
  });
});

describe('a blocked client', () => {
  it('keeps its place during brief loans of its partition', () => {
    const { cluster, owner, far, at, isLent, lendBriefly } = beginLoans();
    const list = `{${far}}list`;
    const first = at(owner).send(`BLPOP ${list} 0`);
    cluster.advance(20);
    for (let count = 0; count < 2; count++) {
      lendBriefly();
      cluster.advance(500);
    }
    assert.ok(!isLent());
    const second = at(owner).send(`BLPOP ${list} 0`);
    cluster.advance(20);
    at(owner).askAndWait(`RPUSH ${list} x`);
    cluster.advance(100);
    assert.deepEqual([first.pending, second.pending], [false, true]);
  });
});

describe('the rows that come with a loan', () => {
  it('include each key once', (t) => {
    const { cluster, wide, owner, near, far, at, send, wait } = beginLoans();
    const [large, small] = [`{${far}}large`, `{${far}}small`];
    at(owner).askAndWait(`SET ${large} ${'x'.repeat(10_000)}`);
    const fetches = t.mock.method(OwnerRows.prototype, 'fetch');
    const answers = Array.from({ length: 30 }, () => send(wide, `INCR ${near}`, `STRLEN ${large}`));
    answers.push(send(wide, `INCR ${near}`, `INCR ${small}`));
    for (const answer of answers) wait(answer);
    assert.equal(fetches.mock.callCount(), 0);
    cluster.finish();
  });

  it('spare a script the fetch of an undeclared key', (t) => {
    const { wide, wideGroup, ownerGroup, near, far, local, at, wait, leaderAt } = beginLoans();
    const control = t.mock.method(leaderAt(wide, wideGroup).draft.environment, 'control');
    const script = "return redis.call('INCR', ARGV[1])";
    assert.equal(wait(at(wide).send(['EVAL', script, '2', near, local, far])), ':9|');
    const requests = control.mock.calls
      .filter(({ arguments: [group, { type }] }) => group.id === ownerGroup.id && type !== 'deliver')
      .map(
        ({ arguments: [, { type }, , options] }) =>
          `${type}, ${options?.rows?.length ? 'with' : 'without'} keys`,
      );
    assert.deepEqual(requests, ['lend, with keys']);
  });
});
