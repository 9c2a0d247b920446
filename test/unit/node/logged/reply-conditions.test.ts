/** The owners and members that a leader tells an origin to wait for; see docs/internals/cross-slot.md. */

import assert from 'node:assert/strict';
import { describe, it, type TestContext } from 'node:test';
import { ByteReader, ByteWriter } from '../../../../src/base/bytes.ts';
import { type Result, readResult, writeResult } from '../../../../src/node/logged/messages.ts';
import type { Policy } from '../../../../src/policy/policy.ts';
import { beginLoans, type LoanFixture } from '../../../support/loans.ts';
import { cutBetween, deliverAll } from '../../../support/pumped-faults.ts';

const leaderlessQuorum: Policy = { r: 2, w: 2, strict: true, leaderless: true };
const writeAll: Policy = { r: 2, w: 3, strict: true };
const rules = [
  { prefix: 'l:', policy: leaderlessQuorum },
  { prefix: 'w:', policy: writeAll },
];

/** Returns the members of the owner of `far` that are not in the wide group, with its leader last. */
function outsiders({ ownerGroup, wideGroup, owner }: LoanFixture): string[] {
  const outside = ownerGroup.members.filter((id) => !wideGroup.members.includes(id));
  return outside.toSorted((a, b) => Number(a === owner) - Number(b === owner));
}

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

describe('the conditions of a reply', () => {
  const conditions = [2, [[2 ** 47 + 1, 3]]] as const;

  it('are part of its receipt, whatever the depth of the reply', () => {
    const value = [[[[[[[[1]]]]]]]];
    const result: Result = { number: 7, status: 'wrote-with-conditions', value, conditions };
    const writer = new ByteWriter();
    writeResult(writer, result);
    assert.deepEqual(readResult(new ByteReader(writer.view())), result);
  });
});
