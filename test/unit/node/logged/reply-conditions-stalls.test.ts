/** A stalled member delays or fails only the replies whose conditions need it; see docs/internals/wide-requests.md. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { Policy } from '../../../../src/policy/policy.ts';
import { slotOf } from '../../../../src/ring/slots.ts';
import { beginLoans, type LoanFixture, outsiders } from '../../../support/loans.ts';
import { shown } from '../../../support/pumped-commands.ts';
import { advanceUntil, freeze } from '../../../support/pumped-faults.ts';

const leaderlessQuorum: Policy = { r: 2, w: 2, strict: true, leaderless: true };
const strictWriteAll: Policy = { r: 1, w: 3, strict: true, leaderless: true };
const sloppyWriteAll: Policy = { r: 1, w: 3, strict: false, leaderless: true };

/** Returns a follower of the wide group that has no replica of `far`. */
function wideFollower({ ownerGroup, wideGroup, wide }: LoanFixture): string {
  return wideGroup.members.find((id) => id !== wide && !ownerGroup.members.includes(id))!;
}

describe('an acknowledged DEL that finds the tombstone of an unacknowledged DEL, under a strict R=1 W=3', () => {
  it('is visible at every replica of a borrowed key', (t) => {
    const fixture = beginLoans({ rules: [{ prefix: 'l:', policy: strictWriteAll }] });
    const { cluster, wide, owner, near, far, at, send, wait } = fixture;
    const key = `l:{${far}}`;
    assert.equal(wait(send(wide, `INCR ${near}`, `SET ${key} a`)), '*2|:1|+OK|');
    cluster.advance(50);
    const late = outsiders(fixture)[0]!;
    cluster.hold(owner, late);
    const release = fixture.holdDeliveries(t);
    send(wide, `INCR ${near}`, `DEL ${key}`);
    cluster.advance(20);
    const second = send(wide, `INCR ${near}`, `DEL ${key}`);
    cluster.advance(20);
    release();
    cluster.advance(20);
    if (second.pending) cluster.releaseAll();
    assert.equal(wait(second), '*2|:3|:0|');
    assert.equal(wait(at(late).send(`GET ${key}`)), '$-1|');
  });
});

describe('with one hung disk at the owner of a sloppy leaderless W=3 key', () => {
  const rules = [
    { prefix: 'l:', policy: sloppyWriteAll },
    { prefix: 's:', policy: strictWriteAll },
  ];

  it('a transaction over two such owners succeeds that also writes a strict W=3 key of a healthy owner', () => {
    const fixture = beginLoans({ nodes: 8, rules });
    const { cluster, wide, wideGroup, ownerGroup, near, far, send, wait } = fixture;
    const victim = outsiders(fixture)[0]!;
    const { layout, lane } = cluster.node(wide).groups.environment;
    const keyOfThirdGroup = (hasVictim: boolean) =>
      Array.from({ length: 1000 }, (_, number) => `key${number}`).find((key) => {
        const { id, members, candidates } = layout.ownerOf(lane('cluster').plans.of(slotOf(key)))!;
        const isThird = id !== wideGroup.id && id !== ownerGroup.id;
        return isThird && candidates[0] !== victim && members.includes(victim) === hasVictim;
      })!;
    const keys = [near, `l:{${far}}`, `l:{${keyOfThirdGroup(true)}}`, `s:{${keyOfThirdGroup(false)}}`];
    const run = () => wait(send(wide, ...keys.map((key) => `INCR ${key}`)));
    assert.equal(run(), '*4|:1|:1|:1|:1|');
    cluster.machine(victim).storage.automatic = false;
    assert.equal(run(), '*4|:2|:2|:2|:2|');
  });

  it('each transaction is answered within two seconds', () => {
    const fixture = beginLoans({ rules });
    const { cluster, wide, near, far, send, wait } = fixture;
    const run = () => send(wide, `INCR ${near}`, `INCR l:{${far}}`);
    assert.equal(wait(run()), '*2|:1|:1|');
    cluster.machine(outsiders(fixture)[0]!).storage.automatic = false;
    const latenciesMs = [2, 3, 4, 5, 6].map((count) => {
      const answer = run();
      const elapsedMs = advanceUntil(cluster, () => !answer.pending);
      assert.equal(shown(answer), `*2|:${count}|:${count}|`);
      return elapsedMs;
    });
    assert.ok(Math.max(...latenciesMs) <= 2000, `answered after ${latenciesMs.join(', ')} ms`);
  });
});

describe('with a frozen follower of the wide group, under a sloppy leaderless W=3', () => {
  function replyOf(keysOf: (fixture: LoanFixture) => readonly [string, string]): string {
    const fixture = beginLoans({ nodes: 8, rules: [{ prefix: 'l:', policy: sloppyWriteAll }] });
    const { cluster, wide, send, wait } = fixture;
    const run = () => wait(send(wide, ...keysOf(fixture).map((key) => `INCR ${key}`)));
    assert.equal(run(), '*2|:1|:1|');
    freeze(cluster, wideFollower(fixture));
    return run();
  }

  it('a transaction succeeds whose first key is borrowed, and has all its replicas', () =>
    assert.equal(
      replyOf(({ near, far }) => [`l:{${far}}`, near]),
      '*2|:2|:2|',
    ));
  it('a transaction is not acknowledged whose sloppy key belongs to the wide group, like any logged write', () =>
    assert.match(
      replyOf(({ near }) => [near, `l:{${near}}`]),
      /^-UNKNOWN.*2 of 3/,
    ));
});

describe('with one member down, a script that accesses only its second key', () => {
  it("writes nothing if that key's W is unreachable, like a transaction over both keys", () => {
    const rules = [{ prefix: 'w:', policy: { r: 1, w: 3, strict: false } }];
    const { cluster, wide, wideGroup, near, at, send, wait } = beginLoans({ rules });
    cluster.kill(wideGroup.members.find((id) => id !== wide)!);
    cluster.advance(8000, 25);
    assert.equal(wait(at(wide).send(`INCR w:{${near}}`)), ':1|');
    const script = ['EVAL', "return redis.call('INCR', KEYS[2])", '2', near, `w:{${near}}`];
    assert.match(wait(at(wide).send(script)), /^-TRYAGAIN.*nothing was written/);
    assert.match(wait(send(wide, `INCR ${near}`, `INCR w:{${near}}`)), /^-TRYAGAIN.*nothing was written/);
    assert.equal(wait(at(wide).send(`INCR w:{${near}}`)), ':2|');
  });
});

describe('with a delivery queued for an unrelated owner', () => {
  it('a transaction in one slot of the wide group succeeds with a second key of W=3', (t) => {
    const fixture = beginLoans({ nodes: 8, rules: [{ prefix: 'w:', policy: { r: 2, w: 3, strict: true } }] });
    const { cluster, wide, near, send, wait } = fixture;
    const release = fixture.holdDeliveries(t);
    assert.equal(wait(fixture.sendBoth()), '*2|:1|:9|');
    for (const id of outsiders(fixture)) cluster.machine(id).storage.automatic = false;
    release();
    cluster.advance(10_000, 25);
    assert.equal(wait(send(wide, `INCR ${near}`, `INCR w:{${near}}`)), '*2|:2|:1|');
  });
});

describe("with another key's delivery queued for an owner whose disks hang", () => {
  it('a script succeeds that only reads a leaderless key of that owner', (t) => {
    const fixture = beginLoans({ nodes: 8, rules: [{ prefix: 'l:', policy: leaderlessQuorum }] });
    const { cluster, wide, near, far, at, wait } = fixture;
    const read = () =>
      wait(at(wide).send(['EVAL', "return redis.call('EXISTS', KEYS[1], KEYS[2])", '2', near, `l:{${far}}`]));
    assert.equal(read(), ':0|');
    const release = fixture.holdDeliveries(t);
    assert.equal(wait(fixture.sendBoth()), '*2|:1|:9|');
    for (const id of outsiders(fixture)) cluster.machine(id).storage.automatic = false;
    release();
    assert.equal(read(), ':1|');
  });
});

describe('with five replicas, a transaction waits for the exact W of its second key', () => {
  function begin(w: number) {
    const rules = [{ prefix: 'w:', policy: { r: 3, w, strict: true } }];
    const fixture = beginLoans({ nodes: 8, replicas: 5, policy: { r: 3, w: 3, strict: true }, rules });
    const { wide, wideGroup, near, send, wait } = fixture;
    const run = () => send(wide, `INCR ${near}`, `INCR w:{${near}}`);
    assert.equal(wait(run()), '*2|:1|:1|');
    return { ...fixture, run, victim: wideGroup.members.find((id) => id !== wide)! };
  }

  it('W=4 succeeds with one hung disk', () => {
    const { cluster, run, victim, wait } = begin(4);
    cluster.machine(victim).storage.automatic = false;
    assert.equal(wait(run()), '*2|:2|:2|');
  });

  it('W=5 is not acknowledged if a member crashes before it has the entry', () => {
    const { cluster, wide, wideGroup, run, victim, wait } = begin(5);
    // The entry commits after the origin has marked the victim down.
    const followers = wideGroup.members.filter((id) => id !== wide);
    for (const id of followers) cluster.hold(wide, id);
    const answer = run();
    cluster.advance(10);
    cluster.kill(victim);
    cluster.advance(100);
    cluster.releaseAll();
    assert.match(wait(answer), /^-UNKNOWN.*4 of 5/);
  });
});

describe('an acknowledged DEL that finds a tombstone which only a majority has, under a strict R=1 W=3', () => {
  it("is visible at every replica of the wide group's own first key", () => {
    const { cluster, wide, wideGroup, near, at, send, wait } = beginLoans({
      rules: [{ prefix: 'l:', policy: strictWriteAll }],
    });
    const key = `l:{${near}}`;
    assert.equal(wait(send(wide, `SET ${key} a`, `INCR ${near}`)), '*2|+OK|:1|');
    cluster.advance(50);
    const late = wideGroup.members.find((id) => id !== wide)!;
    cluster.hold(wide, late);
    send(wide, `DEL ${key}`, `INCR ${near}`);
    cluster.advance(50);
    const second = send(wide, `DEL ${key}`, `INCR ${near}`);
    cluster.advance(50);
    if (second.pending) cluster.releaseAll();
    assert.equal(wait(second), '*2|:0|:3|');
    assert.equal(wait(at(late).send(`GET ${key}`)), '$-1|');
  });
});

describe('a write to a borrowed strict W=3 key, whose owner is replaced while the origin waits', () => {
  it('is acknowledged', (t) => {
    const fixture = beginLoans({ rules: [{ prefix: 'l:', policy: strictWriteAll }] });
    const { cluster, wide, wideGroup, owner, ownerGroup, near, far, at, send, wait } = fixture;
    const key = `l:{${far}}`;
    const run = () => send(wide, `INCR ${near}`, `INCR ${key}`);
    assert.equal(wait(run()), '*2|:1|:1|');
    const leaver = ownerGroup.members.find((id) => id !== owner && !wideGroup.members.includes(id))!;
    // The question to the owner is late, and is sent only after the change.
    const { groups } = cluster.node(wide);
    const { control } = groups.environment;
    const held: (() => void)[] = [];
    t.mock.method(groups.environment, 'control', ((group, request, done, options) => {
      const ask = () => control(group, request, done, options);
      if (request.type === 'settle' && request.count === 3 && group.id === ownerGroup.id) held.push(ask);
      else ask();
    }) as typeof control);
    const answer = run();
    advanceUntil(cluster, () => held.length > 0);
    cluster.node(wide).changeTopology({ kind: 'leave', id: leaver }, assert.ifError);
    advanceUntil(cluster, () => !groups.layout.groups.has(ownerGroup.id), 60_000);
    for (const ask of held) ask();
    assert.equal(wait(answer), '*2|:2|:2|');
    assert.equal(wait(at(owner).send(`GET ${key}`)), '$1|2|');
  });
});
