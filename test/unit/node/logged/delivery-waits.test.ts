/** Replies that wait for deliveries, and updates after a recall; see docs/internals/wide-requests.md. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { CodedError } from '../../../../src/base/errors.ts';
import type { Policy } from '../../../../src/policy/policy.ts';
import { slotOf } from '../../../../src/ring/slots.ts';
import { beginLoans } from '../../../support/loans.ts';
import type { PumpedOptions } from '../../../support/pumped-cluster.ts';
import { shown } from '../../../support/pumped-commands.ts';
import { advanceUntil, cutBetween } from '../../../support/pumped-faults.ts';
import { elect, replicaOf } from '../../../support/pumped-logs.ts';

const quorum: Policy = { r: 2, w: 2, strict: true, leaderless: true };
const readOneWriteAll: Policy = { r: 1, w: 3, strict: false, leaderless: true };
/** PA/EL and PC/EL. */
const nearest: Policy = { r: 1, w: 1, strict: false };
const loggedNearest: Policy = { r: 1, w: 2, strict: true };

/** `key` has `policy` and the value `a`, and shares its partition with `far`. Keys that begin with `e:` are under PC/EL. */
function begin(policy: Policy = quorum, options: PumpedOptions = {}) {
  const rules = [
    { prefix: 'l:', policy },
    { prefix: 'e:', policy: loggedNearest },
  ];
  const fixture = beginLoans({ rules, ...options });
  const { cluster, owner, far, at, wait } = fixture;
  const key = `l:{${far}}`;
  const replicasOf = (name: string) =>
    cluster.node(owner).groups.environment.lane('cluster').plans.of(slotOf(name)).replicas;
  const [coordinator, peer, leader] = replicasOf(key) as [string, string, string];
  elect(cluster, leader, far);
  for (let count = 0; count < 8; count++) at(leader).askAndWait(`INCR ${far}`);
  at(coordinator).askAndWait(`SET ${key} a`);
  cluster.advance(20);
  const value = (id = coordinator) => wait(at(id).send(`GET ${key}`));
  /** Returns two nodes that are a majority of the replicas of `name`, but not of the wide group's. */
  const majorityOf = (name: string) => {
    const { wide, wideGroup } = fixture;
    const others = replicasOf(name).filter((id) => id !== wide);
    const pair = others
      .flatMap((one) => others.filter((two) => one < two).map((two) => [one, two]))
      .find((each) => !each.every((id) => wideGroup.members.includes(id)));
    assert.ok(pair !== undefined);
    return pair;
  };
  const stall = (id: string) => {
    const { storage } = cluster.machine(id);
    storage.automatic = false;
    return () => {
      storage.automatic = true;
      while (storage.pending.length > 0) storage.complete();
    };
  };
  /** Stalls the coordinator's disk and fills its open write batch, so that it commits entries without applying them. */
  const stallCoordinator = () => {
    const resume = stall(coordinator);
    for (let count = 0; count < 12; count++)
      at(leader).askAndWait(['SET', fixture.beside, 'x'.repeat(200_000)]);
    return resume;
  };
  return { ...fixture, key, coordinator, peer, leader, value, majorityOf, stall, stallCoordinator };
}

/** Asserts that a read finds the appended `t`, unless the outcome of the write is unknown. */
function assertReadable(reply: string, read: () => string, expected = '$2|at|'): void {
  if (reply.startsWith('-UNKNOWN')) return;
  assert.equal(read(), expected, `a read after the reply ${reply}`);
}

describe('an acknowledged transaction on a borrowed leaderless key with R+W>N', () => {
  it('is readable if two disks of the owner fill up before the delivery', (t) => {
    const { cluster, wide, near, key, send, wait, value, holdDeliveries, majorityOf } = begin();
    const release = holdDeliveries(t);
    const transaction = send(wide, `INCR ${near}`, `APPEND ${key} t`);
    cluster.advance(20);
    for (const id of majorityOf(key))
      cluster.machine(id).storage.writeError = new CodedError('storage-full', 'fail', 'the disk is full');
    release();
    const reply = wait(transaction);
    cluster.advance(5000, 25);
    assertReadable(reply, value);
  });

  it('is readable if the wide leader is cut off from the owner, but its client is not', (t) => {
    const { cluster, wide, near, key, send, wait, value, holdDeliveries, majorityOf } = begin();
    cluster.disableDetours();
    const release = holdDeliveries(t);
    const transaction = send(wide, `INCR ${near}`, `APPEND ${key} t`);
    cluster.advance(20);
    cutBetween(cluster, wide, ...majorityOf(key));
    const reply = wait(transaction);
    assertReadable(reply, value);
    release();
  });

  it('is readable if the first key has R+W≤N, and the delivery outlasts the timeout', (t) => {
    const { wide, near, key, send, wait, value, holdDeliveries } = begin();
    holdDeliveries(t);
    assertReadable(wait(send(wide, `INCR e:{${near}}`, `APPEND ${key} t`)), value);
  });

  it('is readable if a script has guessed the key while another request was borrowing its partition', (t) => {
    const { cluster, wide, near, far, local, at, send, wait, holdDeliveries } = beginLoans({
      policy: quorum,
    });
    const absent = `{${far}}absent`;
    // The wide group borrows the partition of `near` from itself.
    wait(send(wide, `INCR ${near}`, `INCR ${local}`));
    cluster.advance(20);
    holdDeliveries(t);
    const { groups } = cluster.node(wide);
    const { control } = groups.environment;
    const loans: (() => void)[] = [];
    t.mock.method(groups.environment, 'control', ((group, request, done, options) => {
      if (request.type === 'lend') loans.push(() => control(group, request, done, options));
      else control(group, request, done, options);
    }) as typeof control);
    send(wide, `INCR {${near}}other`, `INCR ${far}`);
    cluster.advance(10);

    // The declared key is on a slow disk, so the script runs in a batch that may guess.
    const { replica } = groups.environment.lane('cluster').node;
    t.mock.method(replica, 'wouldBlock', (rowKey: string) => rowKey.includes('cold'));
    t.mock.method(replica, 'prefetch', (_key: string, _extent: string, done: () => void) => done());
    const script = at(wide).send([
      'EVAL',
      "return redis.call('APPEND', ARGV[1], 't')",
      '1',
      `{${near}}cold`,
      absent,
    ]);
    cluster.advance(10);
    for (const lend of loans) lend();
    assertReadable(wait(script), () => at(wide).askAndWait(`GET ${absent}`), '$1|t|');
  });

  it('is readable if an earlier transaction of its batch has used the key under another policy', (t) => {
    const { cluster, wide, near, far, key, at, send, wait, sendBoth, value, holdDeliveries } = begin();
    for (let count = 0; count < 40; count++) wait(sendBoth());
    wait(send(wide, `INCR ${far}`, `APPEND ${key} t`, `INCR ${near}`));
    cluster.advance(20);
    holdDeliveries(t);
    at(wide).send(`DURE.WITH PC/EC LWW DO MSETNX ${near} 1 ${key} x`);
    assertReadable(wait(send(wide, `INCR ${near}`, `APPEND ${key} u`)), value, '$3|atu|');
  });

  it('is readable at every replica under R=1 W=3', (t) => {
    const {
      cluster,
      wide,
      near,
      key,
      leader,
      coordinator,
      peer,
      wideGroup,
      send,
      wait,
      value,
      holdDeliveries,
    } = begin(readOneWriteAll);
    const late = [coordinator, peer].find((id) => !wideGroup.members.includes(id))!;
    const release = holdDeliveries(t);
    const transaction = send(wide, `INCR ${near}`, `APPEND ${key} t`);
    cluster.advance(20);
    cluster.hold(leader, late);
    release();
    assertReadable(wait(transaction), () => value(late));
  });
});

describe('a transaction whose second key has W=3', () => {
  it('waits for the third replica if an earlier transaction of its batch has used the key with W=2', () => {
    const { cluster, wide, wideGroup, near, at, send, wait } = begin({ r: 2, w: 3, strict: true });
    const key = `l:{${near}}`;
    wait(send(wide, `INCR ${near}`, `INCR ${key}`));
    cluster.advance(20);
    cluster.hold(wide, wideGroup.members.find((id) => id !== wide)!);
    at(wide).send(`DURE.WITH PC/EC DO MSETNX ${key} 1 ${near} 1`);
    const transaction = send(wide, `INCR ${near}`, `INCR ${key}`);
    cluster.advance(20);
    assert.ok(transaction.pending);
    cluster.releaseAll();
    assert.equal(wait(transaction), '*2|:2|:2|');
  });
});

describe('a committed transaction gets its reply', () => {
  it('although the delivery of its only unlogged key, which has R+W≤N, outlasts the timeout', (t) => {
    const { wide, near, key, send, wait, holdDeliveries } = begin(nearest);
    holdDeliveries(t);
    assert.equal(wait(send(wide, `INCR ${near}`, `APPEND ${key} t`)), '*2|:1|:2|');
  });

  for (const [name, prefix] of Object.entries({ 'PC/EL': 'e:', leaderless: 'l:' }))
    it(`in one slot with a ${name} key, although two disks of another group hang`, (t) => {
      const { cluster, wide, near, far, send, wait, sendBoth, holdDeliveries, majorityOf, stall } = begin();
      const inOneSlot = () => send(wide, `INCR ${near}`, `INCR ${prefix}{${near}}`);
      assert.equal(wait(inOneSlot()), '*2|:1|:1|');
      const release = holdDeliveries(t);
      wait(sendBoth());
      for (const id of majorityOf(far)) stall(id);
      release();
      cluster.advance(10_000, 25);
      assert.equal(wait(send(wide, `INCR ${near}`)), '*1|:3|');
      const transaction = inOneSlot();
      const elapsedMs = advanceUntil(cluster, () => !transaction.pending);
      assert.equal(shown(transaction), '*2|:4|:2|');
      assert.ok(elapsedMs < 500, `answered after ${elapsedMs} ms`);
    });

  it('from a script that declares its keys, although two disks of another group hang', (t) => {
    const { cluster, wide, near, far, at, wait, sendBoth, holdDeliveries, majorityOf, stall } = begin();
    const release = holdDeliveries(t);
    wait(sendBoth());
    for (const id of majorityOf(far)) stall(id);
    release();
    cluster.advance(10_000, 25);
    const script = ['EVAL', "return redis.call('INCR', KEYS[2])", '2', near, `l:{${near}}`];
    assert.equal(wait(at(wide).send(script)), ':1|');
  });

  it('without a settle request, if two origins increment one PC/EL key in the same batch', (t) => {
    const { cluster, far, coordinator, peer, at, wait } = begin();
    const origins = [coordinator, peer];
    for (const id of origins) at(id).askAndWait(`INCR e:{${far}}`);
    const controls = origins.map((id) => t.mock.method(cluster.node(id).groups.environment, 'control'));
    const answers = origins.map((id) => at(id).send(`INCR e:{${far}}`));
    assert.deepEqual(answers.map(wait).sort(), [':3|', ':4|']);
    const types = controls.flatMap(({ mock }) => mock.calls.map((call) => call.arguments[1].type));
    assert.deepEqual(types, []);
  });
});

describe('a coordinator with R=1 and a stalled disk', () => {
  for (const [name, policy] of Object.entries({ 'PA/EL': nearest, 'R=1 W=3': readOneWriteAll }))
    it(`does not undo a transaction after its loan was recalled (${name})`, (t) => {
      const fixture = begin(policy);
      const { cluster, wide, near, far, key, coordinator, at, send, wait, value, holdDeliveries } = fixture;
      const release = holdDeliveries(t);
      const transaction = send(wide, `INCR ${near}`, `APPEND ${key} t`);
      cluster.advance(20);
      const resume = fixture.stallCoordinator();
      release();
      at(fixture.leader).send(`INCR ${far}`);
      advanceUntil(cluster, () => replicaOf(cluster, coordinator, far).state.loans.size === 0);
      const update = at(coordinator).send(`APPEND ${key} u`);
      cluster.pump();
      resume();
      assert.equal(wait(transaction), '*2|:1|:2|');
      assert.doesNotMatch(wait(update), /^-/);
      cluster.advance(1000, 25);
      assert.equal(value(), '$3|atu|');
    });
});
