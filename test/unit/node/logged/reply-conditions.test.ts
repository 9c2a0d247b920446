/** The owners and members that a leader tells an origin to wait for; see docs/internals/wide-requests.md. */

import assert from 'node:assert/strict';
import { describe, it, type TestContext } from 'node:test';
import { ByteReader, ByteWriter } from '../../../../src/base/bytes.ts';
import { type Result, readResult, writeResult } from '../../../../src/node/logged/messages.ts';
import type { Policy } from '../../../../src/policy/policy.ts';
import { beginLoans, type LoanFixture, outsiders } from '../../../support/loans.ts';
import { cutBetween, deliverAll, freeze } from '../../../support/pumped-faults.ts';

const leaderlessQuorum: Policy = { r: 2, w: 2, strict: true, leaderless: true };
const writeAll: Policy = { r: 2, w: 3, strict: true };
const rules = [
  { prefix: 'l:', policy: leaderlessQuorum },
  { prefix: 'w:', policy: writeAll },
];

describe("a script's acknowledged write to an undeclared leaderless key, whose owner the wide leader cannot reach", () => {
  /** The script commits after the wide leader has lost its links to the owner's majority. */
  function check(length: number, hasSuccessor: boolean): void {
    const fixture = beginLoans({ nodes: 8, rules });
    const { cluster, wide, wideGroup, near, far, owner, at, wait } = fixture;
    const key = `l:{${far}}`;
    const write = (value: string) =>
      at(wide).send(['EVAL', "return redis.call('SET', ARGV[1], ARGV[2])", '1', near, key, value]);
    assert.equal(wait(write('a')), '+OK|');
    cluster.disableDetours();
    // The followers' acknowledgements are late, and the link to the owner fails meanwhile.
    const followers = wideGroup.members.filter((id) => id !== wide);
    for (const id of followers) cluster.hold(id, wide);
    const script = write('b'.repeat(length));
    cluster.advance(10);
    if (hasSuccessor) at(wide).send(`INCR ${near}`);
    cluster.advance(10);
    cutBetween(cluster, wide, ...outsiders(fixture));
    // The leader receives the acknowledgements of both entries in one event-loop iteration.
    for (const id of followers) deliverAll(cluster, id, wide);
    cluster.releaseAll();
    const reply = wait(script);
    if (reply.startsWith('-UNKNOWN')) return;
    assert.equal(reply, '+OK|');
    assert.equal(wait(at(owner).send(`GETRANGE ${key} 0 0`)), '$1|b|');
  }

  it('is readable if its entry is the last one', () => check(1, false));
  it('is readable if the next entry commits with it', () => check(1, true));
  it('is readable if it takes continued entries', () => check(600_000, false));
});

describe('a transaction that only reads a W=3 key of another group succeeds', () => {
  const run = ({ wide, near, far, send, wait }: LoanFixture) =>
    wait(send(wide, `INCR ${near}`, `INCR w:{${near}}`, `EXISTS w:{${far}}`));

  it('while one disk of that group hangs', () => {
    const fixture = beginLoans({ rules });
    fixture.cluster.machine(outsiders(fixture)[0]!).storage.automatic = false;
    assert.equal(run(fixture), '*3|:1|:1|:0|');
  });

  it("while that group's leader cannot reach one follower", () => {
    const fixture = beginLoans({ rules });
    fixture.cluster.disableDetours();
    cutBetween(fixture.cluster, fixture.owner, outsiders(fixture)[0]!);
    fixture.cluster.advance(8000, 25);
    assert.equal(run(fixture), '*3|:1|:1|:0|');
  });
});

describe('with five replicas, and one hung disk at the owner', () => {
  it('a transaction succeeds whose second key has W=4', () => {
    const rules = [{ prefix: 'w:', policy: { r: 3, w: 4, strict: true } }];
    const fixture = beginLoans({ nodes: 8, replicas: 5, policy: { r: 3, w: 3, strict: true }, rules });
    const { cluster, wide, near, far, at, send, wait } = fixture;
    cluster.machine(outsiders(fixture)[0]!).storage.automatic = false;
    assert.equal(wait(at(wide).send(`INCR w:{${far}}`)), ':1|');
    assert.equal(wait(send(wide, `INCR ${near}`, `INCR w:{${far}}`)), '*2|:1|:2|');
  });
});

describe('with a delivery queued for an unrelated owner whose disks hang', () => {
  function begin(t: TestContext): LoanFixture {
    const fixture = beginLoans({ nodes: 8, rules });
    const release = fixture.holdDeliveries(t);
    assert.equal(fixture.wait(fixture.sendBoth()), '*2|:1|:9|');
    for (const id of outsiders(fixture)) fixture.cluster.machine(id).storage.automatic = false;
    release();
    fixture.cluster.advance(10_000, 25);
    return fixture;
  }

  it('an MSET of leaderless keys succeeds', (t) => {
    const { wide, near, local, at, wait } = begin(t);
    assert.equal(wait(at(wide).send(`MSET l:{${near}} b l:{${local}} b`)), '+OK|');
  });

  it('a script succeeds with an undeclared leaderless key of a third group', (t) => {
    const { wide, near, local, at, wait } = begin(t);
    const script = ['EVAL', "return redis.call('INCR', ARGV[1])", '1', near, `l:{${local}}`];
    assert.equal(wait(at(wide).send(script)), ':1|');
  });

  it('a script in one slot succeeds with an undeclared leaderless key', (t) => {
    const { wide, near, at, wait } = begin(t);
    const script = ['EVAL', "return redis.call('INCR', ARGV[1])", '1', near, `l:{${near}}`];
    assert.equal(wait(at(wide).send(script)), ':1|');
  });
});

describe('a borrowed leaderless key with a strict R=1 W=3', () => {
  const rules = [{ prefix: 'l:', policy: { r: 1, w: 3, strict: true, leaderless: true } }];

  it('is not acknowledged while one of its replicas is down', () => {
    const fixture = beginLoans({ rules });
    const { cluster, wide, near, far, send, wait } = fixture;
    cluster.kill(outsiders(fixture)[0]!);
    cluster.advance(8000, 25);
    assert.match(wait(send(wide, `INCR l:{${near}}`, `INCR l:{${far}}`)), /^-UNKNOWN.*2 of 3/);
  });

  it('is not acknowledged before its third replica has it, if a script does not declare it', () => {
    const fixture = beginLoans({ rules });
    const { cluster, wide, near, far, at, wait } = fixture;
    const script = ['EVAL', "return redis.call('INCR', ARGV[1])", '1', near, `l:{${far}}`];
    assert.equal(wait(at(wide).send(script)), ':1|');
    cluster.machine(outsiders(fixture)[0]!).storage.automatic = false;
    assert.match(wait(at(wide).send(script)), /^-UNKNOWN.*2 of 3/);
  });

  it('delays no transaction that only reads it', () => {
    const fixture = beginLoans({ rules });
    const { cluster, wide, near, far, send, wait } = fixture;
    cluster.machine(outsiders(fixture)[0]!).storage.automatic = false;
    assert.equal(wait(send(wide, `INCR l:{${near}}`, `EXISTS l:{${far}}`)), '*2|:1|:0|');
  });
});

describe("a script that does not access its first key, and writes a leaderless R=1 W=3 key of the leader's group", () => {
  it('is readable at every replica once it is acknowledged', () => {
    const rules = [{ prefix: 'l:', policy: { r: 1, w: 3, strict: true, leaderless: true } }];
    const { cluster, wide, wideGroup, near, at, wait } = beginLoans({ rules });
    const key = `l:{${near}}`;
    const script = ['EVAL', "return redis.call('INCR', KEYS[2])", '2', near, key];
    assert.equal(wait(at(wide).send(script)), ':1|');
    cluster.advance(50);
    const late = wideGroup.members.find((id) => id !== wide)!;
    cluster.hold(wide, late);
    const answer = at(wide).send(script);
    cluster.advance(20);
    if (answer.pending) cluster.releaseAll();
    assert.equal(wait(answer), ':2|');
    assert.equal(wait(at(late).send(`GET ${key}`)), '$1|2|');
  });
});

describe('an MSET across groups succeeds under a sloppy leaderless W=3', () => {
  function begin() {
    const rules = [{ prefix: 'l:', policy: { r: 1, w: 3, strict: false, leaderless: true } }];
    const fixture = beginLoans({ rules });
    const { wide, near, far, at, wait } = fixture;
    const mset = (value: string) => at(wide).send(`MSET l:{${near}} ${value} l:{${far}} ${value}`);
    assert.equal(wait(mset('a')), '+OK|');
    return { ...fixture, mset, victim: outsiders(fixture)[0]! };
  }

  it('if a replica of the owner crashes between the commit and the delivery', (t) => {
    const { cluster, mset, victim, wait, holdDeliveries } = begin();
    const release = holdDeliveries(t);
    const answer = mset('b');
    cluster.advance(10);
    cluster.kill(victim);
    release();
    assert.equal(wait(answer), '+OK|');
  });

  it('if a replica of the owner is frozen, and is not yet marked down', () => {
    const { cluster, mset, victim, wait } = begin();
    freeze(cluster, victim);
    assert.equal(wait(mset('b')), '+OK|');
  });
});

describe('a write that changes nothing because of an undelivered row is readable once it is acknowledged', () => {
  for (const write of ['DEL', 'SREM'])
    it(write, (t) => {
      const { cluster, wide, near, far, at, send, wait, holdDeliveries } = beginLoans({
        policy: leaderlessQuorum,
      });
      const key = `{${far}}set`;
      const command = write === 'DEL' ? `DEL ${key}` : `SREM ${key} a`;
      assert.equal(wait(send(wide, `INCR ${near}`, `SADD ${key} a`)), '*2|:1|:1|');
      const release = holdDeliveries(t);
      send(wide, `INCR ${near}`, command);
      cluster.advance(20);
      const second = send(wide, `INCR ${near}`, command);
      cluster.advance(50);
      if (second.pending) release();
      assert.equal(wait(second), '*2|:3|:0|');
      assert.equal(wait(at(wide).send(`SCARD ${key}`)), ':0|');
    });

  it('a transaction that changes no key at all', (t) => {
    const { cluster, wide, near, far, at, send, wait, holdDeliveries } = beginLoans({
      policy: leaderlessQuorum,
    });
    const release = holdDeliveries(t);
    send(wide, `INCR ${near}`, `DEL ${far}`);
    cluster.advance(20);
    const second = send(wide, `EXISTS ${near}`, `SET ${far} x XX`);
    cluster.advance(50);
    if (second.pending) release();
    assert.equal(wait(second), '*2|:1|$-1|');
    assert.equal(wait(at(wide).send(`EXISTS ${far}`)), ':0|');
  });
});

describe('with five replicas, and a member of only the wide group down', () => {
  it('a transaction succeeds whose borrowed leaderless key has W=5', () => {
    const rules = [{ prefix: 'l:', policy: { r: 1, w: 5, strict: true, leaderless: true } }];
    const fixture = beginLoans({ nodes: 8, replicas: 5, policy: { r: 3, w: 3, strict: true }, rules });
    const { cluster, wide, wideGroup, ownerGroup, near, far, at, send, wait } = fixture;
    cluster.kill(wideGroup.members.find((id) => id !== wide && !ownerGroup.members.includes(id))!);
    cluster.advance(8000, 25);
    assert.equal(wait(at(wide).send(`INCR l:{${far}}`)), ':1|');
    assert.equal(wait(send(wide, `INCR ${near}`, `INCR l:{${far}}`)), '*2|:1|:2|');
    for (const id of ownerGroup.members) assert.equal(wait(at(id).send(`GET l:{${far}}`)), '$1|2|');
  });
});

describe('a borrowed first key with R+W≤N delays the reply until its delivery', () => {
  it('if a second, logged key has W=3', (t) => {
    const rules = [
      { prefix: 'e:', policy: { r: 1, w: 2, strict: true } },
      { prefix: 'w:', policy: { r: 2, w: 3, strict: true } },
    ];
    const { cluster, wide, near, far, at, send, wait, holdDeliveries } = beginLoans({ rules });
    const run = () => send(wide, `INCR e:{${far}}`, `INCR w:{${near}}`);
    assert.equal(wait(run()), '*2|:1|:1|');
    cluster.advance(20);
    const release = holdDeliveries(t);
    const answer = run();
    cluster.advance(50);
    if (answer.pending) release();
    assert.equal(wait(answer), '*2|:2|:2|');
    assert.equal(wait(at(wide).send(`GET e:{${far}}`)), '$1|2|');
  });
});

describe('with one hung disk at the owner of a leaderless R=1 W=3 key', () => {
  it('a transaction that only reads the key succeeds, although its batch also has a write to it', () => {
    const rules = [{ prefix: 'l:', policy: { r: 1, w: 3, strict: true, leaderless: true } }];
    const fixture = beginLoans({ rules });
    const { cluster, wide, near, far, send, wait } = fixture;
    wait(send(wide, `INCR ${near}`, `INCR l:{${far}}`));
    cluster.machine(outsiders(fixture)[0]!).storage.automatic = false;
    send(wide, `INCR ${near}`, `INCR l:{${far}}`);
    assert.equal(wait(send(wide, `INCR ${near}`, `EXISTS l:{${far}}`)), '*2|:3|:1|');
  });
});

describe('the conditions of a reply', () => {
  const conditions = [2, [[2 ** 47 + 1, 3, 1]]] as const;

  it('are part of its receipt, whatever the depth of the reply', () => {
    const value = [[[[[[[[1]]]]]]]];
    const result: Result = { number: 7, status: 'wrote-with-conditions', value, conditions };
    const writer = new ByteWriter();
    writeResult(writer, result);
    assert.deepEqual(readResult(new ByteReader(writer.view())), result);
  });
});
