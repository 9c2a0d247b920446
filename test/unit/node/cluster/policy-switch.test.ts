/** A change of policy orders the old path of a key before its new one. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { CodedError } from '../../../../src/base/errors.ts';
import { Prng } from '../../../../src/base/prng.ts';
import { ConnectionOrder } from '../../../../src/node/api/connection-order.ts';
import { ANNOUNCEMENT_ENTRY } from '../../../../src/node/cluster/policies/announcement.ts';
import type { Policy } from '../../../../src/policy/policy.ts';
import { policyFromText } from '../../../../src/policy/policy-text.ts';
import { slotOf, WIDE_SLOT } from '../../../../src/ring/slots.ts';
import { begin, type Answer as ChangeAnswer } from '../../../support/cluster-state.ts';
import type { Answer } from '../../../support/fake-server.ts';
import { nodesWithMutant } from '../../../support/mutant-nodes.ts';
import { PumpedCluster, type PumpedOptions } from '../../../support/pumped-cluster.ts';
import { awaitReply, PumpedClient } from '../../../support/pumped-commands.ts';
import {
  advanceUntil,
  cutBetween,
  deliverOne,
  directionsOf,
  freeze,
  holdAll,
  hop,
  outcomeOf,
} from '../../../support/pumped-faults.ts';
import { elect, leaderOf, siteLeaderOf } from '../../../support/pumped-logs.ts';
import { OPERATIONS } from '../../../support/scripts.ts';

const SITES: PumpedOptions = { nodes: 7, sites: 'eu eu eu us us us w'.split(' '), witness: 'w' };
const LEADERLESS = 'PA/EC LEADERLESS';
const errorFull = new CodedError('storage-full', 'fail', 'full; nothing was written');

/** Keys that begin with `m` have the policy that changes, and the others the default. */
class Changing extends PumpedCluster {
  constructor(policy: string, options: PumpedOptions = {}) {
    const rules = [{ prefix: 'm', policy: policyFromText(policy, 3) }];
    super({ partitionCount: 8, updates: OPERATIONS, rules, ...options });
    this.advance(2000, 50);
  }

  change(id: string, policy: string, force = false): void {
    this.node(id).setPolicy('m', policyFromText(policy, 3), assert.ifError, { force });
  }

  /** Begins a change that may fail. */
  attempt(id: string, policy: string): ChangeAnswer {
    return begin((done) => this.node(id).setPolicy('m', policyFromText(policy, 3), done));
  }

  /** The policy that has been agreed, as a node knows it. */
  agreedAt(id: string): Policy {
    return this.node(id).policies()[1]!.policy;
  }

  begin(id: string, command: string): Answer {
    return new PumpedClient(this, id).send(command);
  }

  ask(id: string, command: string, msMax = 1000): string {
    return this.replyOf(this.begin(id, command), msMax);
  }

  replyOf(answer: Answer, msMax = 1000): string {
    return awaitReply(this, answer, msMax);
  }
}

/**
 * All nodes increment four keys while the policy changes, and each link has a delay of its own.
 * @returns the number of increments that failed or are lost
 */
function lostInRace(
  policies: readonly string[],
  seed: number,
  options: PumpedOptions,
  command = 'INCR',
): number {
  const [first, ...later] = policies;
  const cluster = new Changing(first!, options);
  const prng = new Prng(seed);
  const keys = ['ma', 'mb', 'mc', 'md'];
  const links = directionsOf(cluster).map((pipe) => ({
    pipe,
    delayMs: prng.pick([1, 1, 2, 12]),
    due: [] as number[],
  }));
  const answers: Answer[] = [];
  holdAll(cluster);
  for (let ms = 0; ms < 50 || answers.some(({ pending }) => pending); ms++) {
    assert.ok(ms < 1000, 'the pause is short');
    if (ms === 30) for (const policy of later) cluster.change(prng.pick(cluster.ids), policy);
    if (ms < 50) answers.push(cluster.begin(prng.pick(cluster.ids), `${command} ${prng.pick(keys)}`));
    if (ms < 50) answers.push(cluster.begin(prng.pick(cluster.ids), `${command} ${prng.pick(keys)}`));
    cluster.advance(1, 1);
    for (const { pipe, delayMs, due } of links)
      while (due.length < cluster.waiting(...pipe).length) due.push(ms + delayMs);
    for (const { pipe, due } of links) for (; (due[0] ?? ms + 1) <= ms; due.shift()) cluster.deliver(...pipe);
  }
  cluster.releaseAll();
  cluster.advance(200, 50);
  const values = keys.map((key) => Number(cluster.ask('n1', `GET ${key}`).split('|')[1]));
  return answers.length - values.reduce((sum, value) => sum + value);
}

/** Registers a test, and one that shows that it detects a mutant. */
function itHolds(name: string, mutant: string, run: (options: PumpedOptions) => void): void {
  it(name, () => run({}));
  it(`mutant ${mutant} is found`, async () => {
    const options = await nodesWithMutant(mutant);
    assert.throws(() => run(options), assert.AssertionError);
  });
}

describe('no concurrent increment is lost', () => {
  for (const [policies, options] of [
    [['PA/EC', LEADERLESS], {}],
    [[LEADERLESS, 'PA/EC'], { nodes: 5 }],
    [['PC/EC', 'PA/EL'], { nodes: 5 }],
    [['PA/EL', 'PC/EC'], {}],
    [['PA/EC', 'PA/EL', 'PC/EC', LEADERLESS], {}],
    [['PA/EC HOME=us', 'PC/EC'], SITES],
    [['PC/EC', 'PA/EC HOME=us'], SITES],
    [['PA/EC', 'PC/EC'], SITES],
    [['PA/EC HOME=us', 'PA/EC HOME=eu'], SITES],
  ] as const) {
    it(`from ${policies.join(' to ')}`, () => {
      for (const seed of [1, 2]) assert.equal(lostInRace(policies, seed, options), 0, `seed ${seed}`);
    });
  }

  it('if it overrides the quorums, and inherits LEADERLESS', () => {
    assert.equal(lostInRace(['PA/EL', 'PA/EL LEADERLESS'], 1, {}, 'DURE.WITH PA/EC DO INCR'), 0);
  });
});

describe('the new path waits', () => {
  itHolds('for a write that its leader has not received', 'switch-without-drain', (options) => {
    const cluster = new Changing('PA/EC', options);
    elect(cluster, 'n1', 'm');
    cluster.advance(100, 5);
    cluster.hold('n2', 'n1');
    const early = cluster.begin('n2', 'INCR m');
    cluster.change('n3', 'PA/EL');
    cluster.pump();
    const late = cluster.begin('n3', 'GET m');
    cluster.advance(30, 5);
    cluster.releaseAll();
    assert.equal(cluster.replyOf(early), ':1|');
    assert.equal(cluster.replyOf(late), '$1|1|');
  });

  itHolds('until the coordinator has applied the log', 'switch-without-apply', (options) => {
    const cluster = new Changing('PA/EC', options);
    const key = `m{${cluster.keyOf('n3')}}`;
    elect(cluster, 'n1', key);
    cluster.hold('n1', 'n3');
    assert.equal(cluster.ask('n1', `INCR ${key}`), ':1|');
    cluster.change('n2', 'PA/EL');
    cluster.pump();
    const late = cluster.begin('n2', `INCR ${key}`);
    cluster.advance(30, 5);
    cluster.releaseAll();
    assert.equal(cluster.replyOf(late), ':2|');
  });

  itHolds('for the relays of another site', 'switch-without-replication', (options) => {
    const cluster = new Changing('PA/EC HOME=us', { ...SITES, ...options });
    const us = ['n4', 'n5', 'n6'];
    const [receiver] = cluster.table.preferenceList(slotOf('m'));
    assert.equal(cluster.ask('n4', 'INCR m'), ':1|');
    const leader = siteLeaderOf(cluster, us, 'm');
    const origin = us.find((id) => id !== leader)!;
    cluster.advance(100, 5);
    cluster.hold(leader, receiver!);
    assert.equal(cluster.ask(origin, 'INCR m'), ':2|');
    cluster.change(origin, 'PA/EL HOME=eu');
    cluster.pump();
    const late = cluster.begin(origin, 'INCR m');
    cluster.advance(30, 5);
    cluster.releaseAll();
    assert.equal(cluster.replyOf(late), ':3|');
  });

  itHolds('until a site has the rows that it missed', 'switch-without-repair', (options) => {
    for (const policy of ['PC/EC', 'PA/EC HOME=eu']) afterCutBetweenSites(policy, options);
  });

  function afterCutBetweenSites(policy: string, options: PumpedOptions): void {
    const cluster = new Changing('PA/EC HOME=us', { ...SITES, ...options });
    cluster.disableDetours();
    elect(cluster, 'n1', 'm');
    for (const id of ['n4', 'n5', 'n6']) cutBetween(cluster, id, 'n1', 'n2', 'n3');
    assert.equal(cluster.ask('n4', 'INCR m'), ':1|');
    cluster.healAll();
    cluster.advance(50, 10);
    assert.equal(cluster.stored('n1', 'm'), undefined);
    cluster.change('n1', policy);
    cluster.pump();
    assert.equal(cluster.ask('n1', 'INCR m', 9000), ':2|');
  }

  it('for the rows that a leader had not relayed when it died', () => {
    const cluster = new Changing('PA/EC HOME=us', SITES);
    elect(cluster, 'n1', 'm');
    assert.equal(cluster.ask('n4', 'INCR m'), ':1|');
    const leader = siteLeaderOf(cluster, ['n4', 'n5', 'n6'], 'm');
    for (const to of ['n1', 'n2', 'n3', 'n7']) cluster.hold(leader, to);
    assert.equal(cluster.ask(leader, 'INCR m'), ':2|');
    cluster.kill(leader);
    cluster.restart(leader);
    cluster.releaseAll();
    cluster.change('n1', 'PC/EC');
    advanceUntil(cluster, () => cluster.agreedAt('n1').strict, 9000);
    assert.equal(cluster.ask('n1', 'INCR m', 9000), ':3|');
  });

  it('for a frozen member until it is marked down, if the change is forced, and fails no request', () => {
    const cluster = new Changing('PA/EC');
    elect(cluster, 'n1', 'm');
    freeze(cluster, 'n3');
    cluster.change('n1', LEADERLESS, true);
    cluster.pump();
    const held = cluster.begin('n2', 'INCR m');
    assert.equal(cluster.ask('n2', 'INCR other', 0), ':1|');
    cluster.advance(2000, 50);
    assert.equal(held.pending, true);
    assert.equal(cluster.replyOf(held, 6000), ':1|');
    assert.equal(cluster.agreedAt('n2').leaderless, true);
  });
});

describe('a member that is cut off', () => {
  it('before the announcement makes the change fail, and the keys go on under the old policy', () => {
    const cluster = new Changing('PA/EC');
    elect(cluster, 'n1', 'm');
    freeze(cluster, 'n3');
    const change = cluster.attempt('n1', LEADERLESS);
    cluster.pump();
    assert.equal(cluster.ask('n2', 'INCR m', 2100), ':1|');
    advanceUntil(cluster, () => change.isDone);
    assert.match(change.error?.message ?? '', /n3 cannot be told.*nothing was changed$/);
    assert.equal(cluster.agreedAt('n2').leaderless, undefined);
  });

  for (const hops of [4, 5, 6]) {
    it(`${hops} hops after the announcement leaves behind no write that it has acknowledged`, () => {
      const cluster = new Changing('PA/EL');
      const key = `m{${cluster.keyOf('n3')}}`;
      holdAll(cluster);
      cluster.mustWrite('n3', key, 'new');
      cluster.advance(10);
      for (const id of ['n1', 'n2']) cluster.dropWithGap('n3', id);
      const change = cluster.attempt('n1', 'PC/EC');
      while (!cluster.node('n3').metadata.has(ANNOUNCEMENT_ENTRY)) hop(cluster);
      for (let left = hops; left > 0; left--) hop(cluster);
      cluster.isolate('n3');
      cluster.releaseAll();
      advanceUntil(cluster, () => change.isDone, 20_000);
      if (change.error === undefined) assert.equal(cluster.ask('n1', `GET ${key}`), '$3|new|');
      else assert.match(change.error.message, /n3 cannot be told/);
    });
  }

  it('after its answer never uses the old path again, even if it restarts', () => {
    const cluster = new Changing('PA/EL');
    const key = `m{${cluster.keyOf('n3')}}`;
    const change = cluster.attempt('n1', 'PC/EC');
    while (!cluster.agreedAt('n1').strict) assert.ok(deliverOne(cluster), 'the change proceeds');
    cluster.isolate('n3');
    cluster.kill('n3');
    cluster.restart('n3');
    cluster.advance(6000, 50);
    assert.deepEqual(change.change?.missed, ['n3']);
    assert.equal(cluster.agreedAt('n3').strict, false);
    assert.match(cluster.ask('n3', `INCR ${key}`, 10_000), /^-TRYAGAIN .*change of policy/);
    assert.equal(cluster.ask('n1', `INCR ${key}`), ':1|');
    cluster.healAll();
    assert.equal(cluster.ask('n3', `INCR ${key}`), ':2|');
  });

  it('while it coordinates leaves no key paused for long, and its change fails', () => {
    const cluster = new Changing('PA/EC');
    elect(cluster, 'n2', 'm');
    cluster.hold('n3', 'n1');
    const change = cluster.attempt('n1', LEADERLESS);
    cluster.pump();
    cluster.isolate('n1');
    assert.equal(cluster.ask('n2', 'INCR m', 500), ':1|');
    cluster.advance(10_000, 50);
    cluster.releaseAll();
    cluster.healAll();
    cluster.advance(2000, 50);
    assert.equal(change.error?.outcome, 'fail');
    for (const id of cluster.ids) assert.equal(cluster.agreedAt(id).leaderless, undefined);
    assert.equal(cluster.ask('n1', 'INCR m'), ':2|');
  });
});

describe('a switch', () => {
  itHolds('keeps a leaderless write that the leader missed', 'switch-trusts-leader', (options) => {
    const cluster = new Changing(LEADERLESS, options);
    const key = `m{${cluster.keyOf('n2')}}`;
    elect(cluster, 'n1', key);
    // The coordinator crashes before it has recorded a hint.
    cluster.hold('n2', 'n1');
    assert.equal(cluster.ask('n2', `INCR ${key}`), ':1|');
    cluster.kill('n2');
    cluster.restart('n2');
    cluster.releaseAll();
    cluster.advance(50, 10);
    assert.equal(cluster.stored('n1', key), undefined);
    cluster.change('n1', 'PC/EC');
    cluster.pump();
    assert.equal(cluster.node('n1').groupsCatchingUp, 0, 'the node stays ready');
    assert.equal(cluster.ask('n1', `INCR ${key}`), ':2|');
    assert.equal(leaderOf(cluster, key), 'n1');
  });

  itHolds('keeps the order of a connection', 'switch-reorders-connection', (options) => {
    const cluster = new Changing(LEADERLESS, options);
    elect(cluster, 'n1', 'other');
    cluster.hold('n3', 'n1');
    cluster.change('n1', 'PA/EC');
    cluster.pump();
    const order = new ConnectionOrder();
    const writes = ['m', 'other'].map((key) => cluster.write('n1', key, 'v', { order }));
    cluster.advance(20, 5);
    assert.equal(cluster.ask('n2', 'GET other'), '$-1|');
    cluster.releaseAll();
    for (const write of writes) assert.equal(outcomeOf(cluster, write), 'ok');
  });

  it('keeps the order of a pipeline whose key leaves the log, and fails none of it', () => {
    const cluster = new Changing('PA/EC');
    cluster.hold('n3', 'n1');
    cluster.change('n1', LEADERLESS);
    cluster.pump();
    const client = new PumpedClient(cluster, 'n1');
    const answers = client.sendAll(['INCR m', 'SET m 5', 'INCR m', 'GET m']);
    cluster.releaseAll();
    assert.deepEqual(
      answers.map((answer) => cluster.replyOf(answer)),
      [':1|', '+OK|', ':6|', '$1|6|'],
    );
  });

  it('fails a pipeline whose key was to enter the log, and does not', () => {
    const cluster = new Changing('PA/EL');
    freeze(cluster, 'n3');
    cluster.attempt('n1', 'PA/EC');
    cluster.pump();
    const client = new PumpedClient(cluster, 'n1');
    const answers = client.sendAll(['INCR m', 'SET m 5', 'INCR m', 'GET m']);
    for (const answer of answers) assert.match(cluster.replyOf(answer, 3000), /^-TRYAGAIN .* has failed/);
  });

  it('fails a script that accesses a moving key without declaring one', () => {
    const cluster = new Changing('PA/EC');
    elect(cluster, 'n1', 'm');
    cluster.hold('n3', 'n1');
    cluster.change('n1', 'PA/EL');
    cluster.pump();
    const script = ['EVAL', "return redis.call('INCR', 'm{a}')", '1', 'a'];
    const client = new PumpedClient(cluster, 'n1');
    assert.match(client.askAndWait(script), /^-TRYAGAIN .* does not declare/);
    cluster.releaseAll();
    assert.equal(cluster.ask('n1', 'GET m{a}'), '$-1|');
    assert.equal(client.askAndWait(script), ':1|');
  });

  for (const policy of ['PC/EC', 'PA/EC HOME=eu']) {
    it(`to ${policy} keeps a write that a full disk in another site refused`, () => {
      const cluster = new Changing('PA/EC HOME=us', SITES);
      const [first] = cluster.table
        .preferenceList(slotOf('m'))
        .filter((id) => id <= 'n3')
        .slice(1);
      cluster.machine(first!).storage.writeError = errorFull;
      assert.equal(cluster.ask('n4', 'INCR m'), ':1|');
      cluster.advance(12_000, 200);
      cluster.change('n4', policy, true);
      cluster.pump();
      assert.equal(cluster.ask('n4', 'INCR m', 9000), ':2|');
    });
  }

  it('ends although borrowed rows cannot be delivered to their owner', () => {
    const cluster = new Changing('PC/EC', { nodes: 5 });
    const mset = `MSET ${Array.from({ length: 30 }, (_, at) => `other${at} v`).join(' ')}`;
    const wide = cluster.table.preferenceList(WIDE_SLOT);
    const key = Array.from({ length: 100 }, (_, at) => `m${at}`).find(
      (each) => cluster.table.partitionOfSlot(slotOf(each)) === 0,
    )!;
    assert.equal(cluster.ask('n1', mset), '+OK|');
    const leader = leaderOf(cluster, key)!;
    const answer = cluster.begin(leader, mset);
    for (let left = 1000; answer.pending && left > 0; left--) deliverOne(cluster);
    for (const id of cluster.ids) if (!wide.includes(id)) cluster.kill(id);
    cluster.advance(6000, 100);
    assert.ok(cluster.node(leader).groups.unapplied.oldestUndeliveredTime < Number.POSITIVE_INFINITY);
    cluster.change(leader, 'PA/EL', true);
    cluster.pump();
    assert.equal(cluster.ask(leader, `SET ${key} 1`), '+OK|');
  });

  it('holds a transaction by any of its keys', () => {
    const cluster = new Changing(LEADERLESS);
    cluster.hold('n3', 'n1');
    cluster.change('n1', 'PA/EC');
    cluster.pump();
    const answer = cluster.begin('n1', 'MSETNX other 1 m 1');
    cluster.advance(20, 5);
    assert.equal(answer.pending, true);
    cluster.releaseAll();
    assert.equal(cluster.replyOf(answer), ':1|');
  });

  it('holds nothing if the path stays, and the keys become no stricter', () => {
    const cluster = new Changing('PC/EC');
    elect(cluster, 'n1', 'm');
    cluster.hold('n3', 'n1');
    cluster.change('n1', 'PA/EC TTL=1h');
    cluster.pump();
    assert.equal(cluster.ask('n1', 'INCR m', 0), ':1|');
  });

  for (const fault of ['hangs', 'is full']) {
    it(`that is forced ends although the disk of a member ${fault}`, () => {
      const cluster = new Changing('PA/EC');
      elect(cluster, 'n1', 'm');
      const { storage } = cluster.machine('n3');
      if (fault === 'hangs') storage.automatic = false;
      else storage.writeError = errorFull;
      assert.equal(cluster.ask('n1', 'INCR other'), ':1|');
      cluster.change('n1', 'PA/EC SIBLINGS', true);
      cluster.pump();
      assert.equal(cluster.ask('n1', 'SET m 1', 4000), '+OK|');
      assert.equal(cluster.agreedAt('n3').conflicts, 'siblings');
    });
  }

  it('fails a held request at its timeout, without effect', () => {
    const cluster = new Changing('PA/EC');
    cluster.hold('n3', 'n1');
    cluster.change('n1', LEADERLESS);
    cluster.pump();
    const write = cluster.write('n1', 'm', 'late', { timeoutMs: 50 });
    cluster.advance(60, 5);
    assert.equal(write.error?.outcome, 'fail');
    assert.match(write.error.message, /change of policy .*nothing was done/);
    cluster.releaseAll();
    assert.equal(cluster.ask('n1', 'GET m'), '$-1|');
    cluster.finish();
  });
});
