/** Replies that wait for deliveries while members are down; see docs/internals/wide-requests.md. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { Group } from '../../../../src/node/logged/layout.ts';
import type { Policy } from '../../../../src/policy/policy.ts';
import { beginLoans, type LoanFixture } from '../../../support/loans.ts';
import type { PumpedCluster } from '../../../support/pumped-cluster.ts';
import { CommandCluster, PumpedClient, shown } from '../../../support/pumped-commands.ts';
import { advanceUntil } from '../../../support/pumped-faults.ts';
import { elect } from '../../../support/pumped-logs.ts';

const leaderlessQuorum: Policy = { r: 2, w: 2, strict: true, leaderless: true };
const sloppyWriteAll: Policy = { r: 1, w: 3, strict: false, leaderless: true };
const loggedWriteAll: Policy = { r: 2, w: 3, strict: true };

/** Kills members of the owner of `far` that are not in the wide group, and waits until they are marked down. */
function killOutsideWideGroup({ cluster, ownerGroup, wideGroup, owner }: LoanFixture, count: number): void {
  const outside = ownerGroup.members.filter((id) => !wideGroup.members.includes(id));
  const victims = outside.toSorted((a, b) => Number(a === owner) - Number(b === owner)).slice(0, count);
  assert.equal(victims.length, count);
  for (const id of victims) cluster.kill(id);
  cluster.advance(8000, 25);
}

describe('with one member of an owner down', () => {
  it('a transaction across groups succeeds under a sloppy leaderless W=3', () => {
    const fixture = beginLoans({ rules: [{ prefix: 'l:', policy: sloppyWriteAll }] });
    const { wide, near, far, at, wait } = fixture;
    killOutsideWideGroup(fixture, 1);
    assert.equal(at(wide).askAndWait(`SET l:{${far}} a`), '+OK|');
    assert.equal(wait(at(wide).send(`MSET l:{${near}} b l:{${far}} b`)), '+OK|');
  });

  it('a transaction succeeds that only reads a W=3 key of that owner', () => {
    const fixture = beginLoans({ rules: [{ prefix: 'w:', policy: loggedWriteAll }] });
    const { wide, near, far, send, wait } = fixture;
    killOutsideWideGroup(fixture, 1);
    const reply = wait(send(wide, `INCR ${near}`, `INCR w:{${near}}`, `EXISTS w:{${far}}`));
    assert.equal(reply, '*3|:1|:1|:0|');
  });

  it('a transaction succeeds whose second key has W=4 of five replicas', () => {
    const rules = [{ prefix: 'w:', policy: { r: 3, w: 4, strict: true } }];
    const fixture = beginLoans({ nodes: 8, replicas: 5, policy: { r: 3, w: 3, strict: true }, rules });
    const { wide, near, far, at, send, wait } = fixture;
    killOutsideWideGroup(fixture, 1);
    assert.equal(at(wide).askAndWait(`INCR w:{${far}}`), ':1|');
    assert.equal(wait(send(wide, `INCR ${near}`, `INCR w:{${far}}`)), '*2|:1|:2|');
  });
});

describe('with a delivery queued for an unrelated owner that has no majority', () => {
  function begin(t: Parameters<LoanFixture['holdDeliveries']>[0]): LoanFixture {
    const rules = [
      { prefix: 'l:', policy: leaderlessQuorum },
      { prefix: 'w:', policy: loggedWriteAll },
    ];
    const fixture = beginLoans({ nodes: 8, rules });
    const release = fixture.holdDeliveries(t);
    assert.equal(fixture.wait(fixture.sendBoth()), '*2|:1|:9|');
    killOutsideWideGroup(fixture, 2);
    release();
    return fixture;
  }

  it('a script in one slot of the wide group succeeds with an undeclared leaderless key', (t) => {
    const { wide, near, at, wait } = begin(t);
    const script = ['EVAL', "return redis.call('INCR', ARGV[1])", '1', near, `l:{${near}}`];
    assert.equal(wait(at(wide).send(script)), ':1|');
  });

  it('a transaction in one slot of the wide group succeeds with a second key of W=3', (t) => {
    const { wide, near, send, wait } = begin(t);
    assert.equal(wait(send(wide, `INCR ${near}`, `INCR w:{${near}}`)), '*2|:2|:1|');
  });

  it('WAIT counts both followers of the wide group', (t) => {
    const { cluster, wide, near, at } = begin(t);
    const client = at(wide);
    client.askAndWait(`INCR ${near}`);
    const answer = client.send('WAIT 2 1000');
    for (let ms = 0; ms < 2000 && answer.pending; ms += 10) {
      cluster.advance(10, 10);
      client.server.tick();
    }
    assert.equal(shown(answer), ':2|');
  });
});

describe('with an owner that fills up after the commit', () => {
  it('a script is not acknowledged before its undeclared leaderless key is delivered', (t) => {
    const fixture = beginLoans({ nodes: 8, rules: [{ prefix: 'l:', policy: leaderlessQuorum }] });
    const { cluster, wide, near, far, at, wait } = fixture;
    fixture.holdDeliveries(t);
    const script = at(wide).send(['EVAL', "return redis.call('INCR', ARGV[1])", '1', near, `l:{${far}}`]);
    const { groups } = cluster.node(wide);
    const { control } = groups.environment;
    const inabilityOf = (_id: string, group: Group) =>
      group.id === fixture.ownerGroup.id ? 'storage-full' : undefined;
    t.mock.method(groups.environment, 'control', ((group, request, done, options) => {
      if (request.type === 'settle') t.mock.method(groups.environment, 'inabilityOf', inabilityOf);
      control(group, request, done, options);
    }) as typeof control);
    assert.match(wait(script), /^-UNKNOWN/);
  });
});

describe('a node that restarts alone, with a checkpoint ahead of its applied entries and no loan', () => {
  function restartAlone(policy: Policy): PumpedCluster {
    const rules = [{ prefix: 'l:', policy }];
    const cluster = new CommandCluster({ rules }).settled(50);
    elect(cluster, 'n1', 'big');
    const writer = new PumpedClient(cluster, 'n1');
    for (let count = 0; count < 4; count++) writer.askAndWait('INCR small');
    cluster.advance(20);
    // The disk of n3 falls 4 MB behind, and all nodes are killed while it catches up.
    const { storage } = cluster.machine('n3');
    storage.automatic = false;
    for (let count = 0; count < 20; count++) writer.askAndWait(['SET', 'big', 'x'.repeat(200_000)]);
    cluster.advance(1500, 25);
    for (let count = 0; count < 2; count++) {
      storage.complete();
      cluster.pump();
    }
    for (const id of cluster.ids) cluster.kill(id);
    cluster.restart('n3');
    return cluster;
  }

  it('updates a PA/EL key at once', () => {
    const cluster = restartAlone({ r: 1, w: 1, strict: false });
    cluster.advance(1500, 25);
    const update = new PumpedClient(cluster, 'n3').send('INCR l:counter');
    const elapsedMs = advanceUntil(cluster, () => !update.pending);
    assert.equal(shown(update), ':1|');
    assert.ok(elapsedMs < 100, `answered after ${elapsedMs} ms`);
  });
});
