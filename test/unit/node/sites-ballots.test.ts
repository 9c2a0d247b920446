/** Ballots and loans between sites, where each new one costs wide round trips. See "Ballots" in docs/internals/sites.md. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { PreparePhase } from '../../../src/node/consensus/prepare-phase.ts';
import { Links } from '../../../src/node/peers/links.ts';
import { Loans } from '../../../src/node/requests/wide/loans.ts';
import { slotOf, WIDE_SLOT } from '../../../src/ring/slots.ts';
import { PumpedClient, shown } from '../../support/pumped-commands.ts';
import { advanceUntil } from '../../support/pumped-faults.ts';
import { eu, Sites, us } from '../../support/pumped-sites.ts';

/** Returns a linearizable key whose replicas meet the condition. */
function keyWhere(cluster: Sites, isWanted: (replicas: readonly string[]) => boolean): string {
  const keys = Array.from({ length: 1000 }, (_, at) => `lock:${at}`);
  return keys.find((key) => isWanted(cluster.table.preferenceList(slotOf(key))))!;
}

describe('a ballot between sites', () => {
  it('outlasts the death and return of a replica, but not the loss of a majority', (t) => {
    const cluster = new Sites();
    assert.equal(cluster.ask('n1', 'INCR lock:n'), ':1');
    const prepare = t.mock.method(PreparePhase.prototype, 'start');
    cluster.kill('n5');
    assert.equal(cluster.ask('n1', 'INCR lock:n'), ':2');
    cluster.restart('n5');
    cluster.advance(1500, 50);
    assert.equal(cluster.ask('n1', 'INCR lock:n'), ':3');
    assert.equal(prepare.mock.callCount(), 0);
    cluster.cutOff(eu);
    cluster.healAll();
    cluster.advance(1500, 50);
    assert.equal(cluster.ask('n1', 'INCR lock:n'), ':4');
    assert.equal(prepare.mock.callCount(), 1);
  });

  for (const [name, isMoving, expected] of [
    ['outlasts a change that leaves its replicas alone', false, []],
    ['ends only when the reads switch to other replicas', true, ['switch']],
  ] as const) {
    it(`${name}, with a record in flight at each epoch`, (t) => {
      const cluster = new Sites('eu eu eu us us us w us');
      const key = keyWhere(cluster, (replicas) => replicas.includes('n8') === isMoving);
      const leader = cluster.table.preferenceList(slotOf(key))[0]!;
      const client = new PumpedClient(cluster, leader);
      assert.equal(cluster.ask(leader, `INCR ${key}`), ':1');
      const preparedIn: string[] = [];
      const { start } = PreparePhase.prototype;
      t.mock.method(PreparePhase.prototype, 'start', function (this: PreparePhase) {
        preparedIn.push(cluster.node(leader).topology.phase);
        start.call(this);
      });
      const last = cluster.node(leader).topology.epoch + 3;
      cluster.node('n2').changeTopology({ kind: 'leave', id: 'n8' }, assert.ifError);
      const answers = [client.send(`INCR ${key}`)];
      for (let step = 0; cluster.node(leader).topology.epoch < last; step++) {
        assert.ok(step < 100_000);
        if (!answers.at(-1)!.pending) answers.push(client.send(`INCR ${key}`));
        cluster.advanceClocks(1);
        for (const id of cluster.ids) cluster.node(id).tick();
        cluster.endTurns();
        for (const from of cluster.ids)
          for (const to of cluster.ids)
            if (from !== to && cluster.waiting(from, to).length > 0) cluster.deliver(from, to);
      }
      advanceUntil(cluster, () => !answers.at(-1)!.pending);
      assert.deepEqual(
        answers.map(shown),
        answers.map((_, at) => `:${at + 2}|`),
      );
      assert.deepEqual(preparedIn, expected);
    });
  }

  it('commits no record with the quorum of the previous epoch', () => {
    const cluster = new Sites('eu eu eu us us us w us');
    const key = keyWhere(cluster, (replicas) => replicas.includes('n8'));
    const replicas = cluster.table.preferenceList(slotOf(key));
    const leader = replicas[0]!;
    assert.equal(cluster.ask(leader, `INCR ${key}`), ':1');
    // The first site and n8 are a majority only of the old replicas.
    const silent = [...us, 'n7'];
    for (const id of [...silent, 'n8']) cluster.hold(id, leader);
    const answer = new PumpedClient(cluster, leader).send(`INCR ${key}`);
    cluster.pump();
    const other = eu.find((id) => id !== leader)!;
    cluster.node(other).changeTopology({ kind: 'leave', id: 'n8' }, assert.ifError);
    advanceUntil(cluster, () => cluster.node(leader).topology.phase === 'copy');
    cluster.release('n8', leader);
    cluster.advance(50);
    assert.ok(answer.pending);
    cluster.releaseAll();
    advanceUntil(cluster, () => !answer.pending);
    assert.equal(shown(answer), ':2|');
  });
});

describe('a request for a large collection whose slot stays lent', () => {
  for (const [name, prefix, origin, roundTripMs, returns] of [
    ['six times within its site', 'job:', 'n4', 0, 6],
    ['once if its home is another site', 'job:', 'n1', 0, 1],
    ['once if it is linearizable', 'lock:', 'n1', 80, 1],
  ] as const) {
    it(`is sent back by the wide leader ${name}`, (t) => {
      t.mock.getter(Links.prototype, 'wideRoundTripMs', () => roundTripMs);
      const cluster = new Sites(undefined, { crossSlot: 'atomic' });
      const leadersOf = (replicas: readonly string[]) => [
        replicas[0],
        replicas.find((id) => us.includes(id)),
      ];
      const wide = leadersOf(cluster.table.preferenceList(WIDE_SLOT));
      const tag = keyWhere(cluster, (replicas) => leadersOf(replicas).every((id) => !wide.includes(id)));
      const elements = Array.from({ length: 2000 }, (_, at) => `element-${at}`).join(' ');
      assert.equal(cluster.ask(origin, `RPUSH ${prefix}{${tag}}list ${elements}`), ':2000');
      assert.equal(cluster.ask(origin, `MSETNX ${prefix}{${tag}}a 1 ${prefix}b 2`), ':1');
      // The return never begins, as if other transactions kept using the slot.
      const giveBack = t.mock.method(Loans.prototype, 'giveBack', () => {});
      assert.equal(cluster.ask(origin, `RPUSH ${prefix}{${tag}}list last`), ':2001');
      assert.equal(giveBack.mock.callCount(), returns);
    });
  }
});
