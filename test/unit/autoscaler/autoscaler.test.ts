/** The autoscaler from poll to scaling action, on fake machines: which nodes it adds, removes and waits for, and why. */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { Controller } from '../../../src/autoscale/controller.ts';
import type { Decision } from '../../../src/autoscale/decision-log.ts';
import { AUTOSCALE_DEFAULTS, type AutoscaleSettings } from '../../../src/autoscale/settings.ts';
import { Autoscaler, type ScalingAction } from '../../../src/autoscaler/autoscaler.ts';
import { kubernetesProvisioner } from '../../../src/autoscaler/kubernetes.ts';
import type { Instance, Provisioner } from '../../../src/autoscaler/provisioner.ts';
import { FakeKubernetes } from '../../support/fake-kubernetes.ts';
import { FakeTopology } from '../../support/fake-topology.ts';

const settings: AutoscaleSettings = {
  ...AUTOSCALE_DEFAULTS,
  operationsTarget: 1000,
  cpuTarget: 0,
  growAfterMs: 3000,
  shrinkAfterMs: 5000,
  coolDownMs: 4000,
};

const stepMs = 1000;

/** Machines that exist as soon as they are requested. */
class FakeProvisioner implements Provisioner {
  readonly name = 'fake machines';
  readonly ids: string[];
  failure: string | undefined;
  readonly actions: string[] = [];

  constructor(ids: readonly string[]) {
    this.ids = [...ids];
  }

  list(): Promise<readonly Instance[]> {
    if (this.failure !== undefined) return Promise.reject(new Error(this.failure));
    return Promise.resolve(this.ids.map((id) => ({ id, removable: true })));
  }

  add(instances: readonly Instance[]): Promise<string> {
    const id = `n${instances.length + 1}`;
    this.ids.push(id);
    this.actions.push(`add ${id}`);
    return Promise.resolve(id);
  }

  remove(id: string): Promise<void> {
    this.ids.splice(this.ids.indexOf(id), 1);
    this.actions.push(`remove ${id}`);
    return Promise.resolve();
  }
}

/** An autoscaler with its dependencies. `cycle` advances the clock by a second and runs one cycle. */
class AutoscalerFixture {
  readonly topology: FakeTopology;
  readonly decisions: Decision[] = [];
  readonly actions: ScalingAction[] = [];
  autoscaler: Autoscaler;
  readonly #provisioner: Provisioner | undefined;
  readonly #dryRun: boolean;
  readonly #site: string | undefined;
  #now = 0;

  constructor(ids: readonly string[], provisioner: Provisioner | undefined, dryRun = false, site?: string) {
    this.#site = site;
    this.topology = new FakeTopology(ids);
    this.#provisioner = provisioner;
    this.#dryRun = dryRun;
    this.autoscaler = this.#make();
  }

  #make(): Autoscaler {
    return new Autoscaler({
      controller: new Controller(settings),
      poller: this.topology,
      provisioner: this.#provisioner,
      dryRun: this.#dryRun,
      site: this.#site,
      intervalMs: stepMs,
      onDecision: (decision) => this.decisions.push(decision),
      onAction: (action) => this.actions.push(action),
      now: () => this.#now,
    });
  }

  /** Simulates a restart of the process. */
  restart(): void {
    this.autoscaler = this.#make();
  }

  async cycle(times = 1): Promise<Decision> {
    let decision: Decision | undefined;
    for (let i = 0; i < times; i++) {
      this.#now += stepMs;
      this.topology.advance(stepMs);
      decision = await this.autoscaler.cycle();
    }
    return decision!;
  }
}

const three = ['n1', 'n2', 'n3'];

describe('the autoscaler in a cluster with sites', () => {
  /** All load is in eu, whose three nodes exceed their target. The mean of all seven does not. */
  async function run(site: string | undefined, ids: readonly string[]) {
    const us = ['u1', 'u2', 'u3', 'u4'];
    const fixture = new AutoscalerFixture([...three, ...us], new FakeProvisioner(ids), false, site);
    fixture.topology.siteOf = Object.fromEntries([
      ...three.map((id) => [id, 'eu']),
      ...us.map((id) => [id, 'us']),
    ]);
    fixture.topology.load = 4500;
    const { reason } = await fixture.cycle(7);
    return { reason, actions: fixture.actions.map(({ action, node }) => `${action} ${node}`) };
  }

  test('scales each site by its own load', async () => {
    assert.deepEqual((await run('eu', three)).actions, ['add n4']);
    assert.deepEqual((await run('us', ['u1', 'u2', 'u3', 'u4'])).actions, ['leave u4']);
  });

  test('holds without a valid site name, and gives the reason', async () => {
    assert.deepEqual(await run(undefined, three), {
      reason: 'the cluster has the sites eu, us: run "dure autoscale --site NAME" for each',
      actions: [],
    });
    assert.deepEqual(await run('ue', three), {
      reason: 'the cluster has no site ue: see "dure site list"',
      actions: [],
    });
  });
});

describe('the autoscaler, when a node is lost,', () => {
  function fixtureOf(members: readonly string[], instances: readonly string[]) {
    const machines = new FakeProvisioner(instances);
    const fixture = new AutoscalerFixture(members, machines);
    fixture.topology.load = 800 * members.length;
    return { machines, fixture };
  }

  test('adds one node for a replaced one, and keeps the machine that may return', async () => {
    const { machines, fixture } = fixtureOf([...three, 'n4'], [...three, 'n4']);
    fixture.topology.begin('remove', ['n4']);
    fixture.topology.advanceEpoch();
    fixture.topology.advanceEpoch();
    fixture.topology.load = 2900;
    fixture.topology.replacements = { replaced: ['n4'], vacancies: [{ id: 'n4' }] };
    assert.equal((await fixture.cycle(20)).reason, 'waiting for n5 to join');
    fixture.topology.begin('join', ['n5']);
    fixture.topology.advanceEpoch();
    fixture.topology.advanceEpoch();
    fixture.topology.replacements = { replaced: ['n4'] };
    await fixture.cycle(20);
    assert.deepEqual(machines.actions, ['add n5']);
  });

  test('adds a node for a dead member only once the cluster waits for that', async () => {
    const { machines, fixture } = fixtureOf(three, three);
    fixture.topology.down.add('n3');
    assert.equal((await fixture.cycle(20)).code, 'obstacle');
    fixture.topology.replacements = { vacancies: [{ id: 'n3' }] };
    await fixture.cycle(20);
    assert.deepEqual(machines.actions, ['add n4']);
  });
});

describe('the autoscaler', () => {
  test('grows, waits for the new node, and grows again only after the cool-down', async () => {
    const machines = new FakeProvisioner(three);
    const fixture = new AutoscalerFixture(three, machines);
    fixture.topology.load = 6000;
    await fixture.cycle(5);
    assert.deepEqual(machines.actions, ['add n4']);
    const waiting = await fixture.cycle(20);
    assert.equal(waiting.reason, 'waiting for n4 to join');
    fixture.topology.begin('join', ['n4']);
    const copying = await fixture.cycle();
    assert.match(copying.reason, /^join of n4: phase copy, started .* ago, 5 of 20 partitions moved$/);
    fixture.topology.advanceEpoch();
    await fixture.cycle();
    fixture.topology.advanceEpoch();
    await fixture.cycle(4);
    assert.deepEqual(machines.actions, ['add n4']);
    await fixture.cycle(1);
    assert.deepEqual(machines.actions, ['add n4', 'add n5']);
    assert.deepEqual(
      fixture.decisions.map(({ action, code }) => (action === 'hold' ? code : action)),
      ['unknown', 'above', 'grow', 'under-way', 'under-way', 'under-way', 'cooling-down', 'grow'],
    );
  });

  test('grows while the cluster rebalances by itself, which may take hours', async () => {
    const machines = new FakeProvisioner(three);
    const fixture = new AutoscalerFixture(three, machines);
    fixture.topology.begin('rebalance', []);
    fixture.topology.load = 6000;
    await fixture.cycle(30);
    assert.deepEqual(machines.actions, ['add n4']);
  });

  test('shrinks by asking a node to leave, and removes its machine once it has left', async () => {
    const machines = new FakeProvisioner([...three, 'n4']);
    const fixture = new AutoscalerFixture([...three, 'n4'], machines);
    await fixture.cycle(7);
    assert.deepEqual(fixture.topology.leaves, ['n4']);
    await fixture.cycle(3);
    fixture.topology.advanceEpoch();
    await fixture.cycle(3);
    assert.deepEqual(machines.actions, []);
    fixture.topology.advanceEpoch();
    await fixture.cycle(3);
    assert.deepEqual(machines.actions, ['remove n4']);
    assert.deepEqual(fixture.topology.leaves, ['n4']);
    assert.deepEqual(fixture.topology.members, three);
  });

  test('only reports its decisions in a dry run or without a provisioner', async () => {
    const machines = new FakeProvisioner(three);
    const fixture = new AutoscalerFixture(three, machines, true);
    fixture.topology.load = 6000;
    await fixture.cycle(30);
    assert.deepEqual(machines.actions, []);
    assert.ok(fixture.decisions.some(({ action }) => action === 'grow'));
    const observing = new AutoscalerFixture([...three, 'n4'], undefined);
    await observing.cycle(30);
    assert.ok(observing.decisions.some(({ action, node }) => action === 'shrink' && node === 'n4'));
    assert.deepEqual(observing.topology.leaves, []);
  });

  test('holds while a member, the provisioner or the whole cluster is unreachable', async () => {
    const machines = new FakeProvisioner(three);
    const fixture = new AutoscalerFixture(three, machines);
    fixture.topology.load = 6000;
    fixture.topology.down.add('n2');
    assert.match((await fixture.cycle(10)).reason, /a change would wait for n2, which cannot be reached/);
    fixture.topology.down.clear();
    machines.failure = 'out of order';
    assert.equal((await fixture.cycle(10)).reason, 'fake machines: out of order');
    fixture.topology.isUnreachable = true;
    const unreachable = await fixture.cycle(10);
    assert.equal(unreachable.code, 'unknown');
    assert.match(unreachable.reason, /no node reports the topology: 127\.0\.0\.1:1: nothing listens there/);
    assert.deepEqual(machines.actions, []);
  });

  test('reports a failed action, and retries it', async () => {
    const machines = new FakeProvisioner([...three, 'n4']);
    const fixture = new AutoscalerFixture([...three, 'n4'], machines);
    let refusals = 1;
    const leave = fixture.topology.leave.bind(fixture.topology);
    fixture.topology.leave = (id) => (refusals-- > 0 ? Promise.reject(new Error('too busy')) : leave(id));
    await fixture.cycle(7);
    assert.deepEqual(fixture.actions, [{ action: 'leave', node: 'n4', error: 'too busy' }]);
    assert.match((await fixture.cycle()).reason, /leave n4 failed: too busy/);
    await fixture.cycle(8);
    assert.deepEqual(fixture.topology.leaves, ['n4']);
  });

  test('resumes a change after a restart', async () => {
    const machines = new FakeProvisioner([...three, 'n4']);
    const fixture = new AutoscalerFixture([...three, 'n4'], machines);
    await fixture.cycle(7);
    assert.deepEqual(fixture.topology.leaves, ['n4']);
    fixture.restart();
    await fixture.cycle(10);
    fixture.topology.advanceEpoch();
    fixture.topology.advanceEpoch();
    fixture.restart();
    await fixture.cycle();
    assert.deepEqual(machines.actions, ['remove n4']);
    await fixture.cycle(20);
    assert.deepEqual(fixture.topology.leaves, ['n4']);
    assert.deepEqual(machines.ids, three);
  });

  test('does not wait for a node that an operator decommissioned to join', async () => {
    const machines = new FakeProvisioner([...three, 'n4']);
    const fixture = new AutoscalerFixture([...three, 'n4'], machines);
    machines.list = () => Promise.resolve(machines.ids.map((id) => ({ id, removable: id === 'n4' })));
    fixture.topology.load = 3500;
    fixture.topology.begin('leave', ['n2']);
    fixture.topology.advanceEpoch();
    fixture.topology.advanceEpoch();
    // n2 is not the last node, so its machine stays. The load needs four nodes, and three remain.
    await fixture.cycle(20);
    assert.deepEqual(machines.actions, ['add n5']);
    fixture.topology.begin('join', ['n5']);
    fixture.topology.advanceEpoch();
    fixture.topology.advanceEpoch();
    assert.doesNotMatch((await fixture.cycle()).reason, /waiting for n2/);
  });

  test('removes the machine of a node that has left, although another change has followed', async () => {
    const machines = new FakeProvisioner([...three, 'n4']);
    const fixture = new AutoscalerFixture([...three, 'n4'], machines);
    await fixture.cycle(8);
    assert.deepEqual(fixture.topology.leaves, ['n4']);
    machines.failure = 'out of order';
    fixture.topology.advanceEpoch();
    fixture.topology.advanceEpoch();
    await fixture.cycle();
    fixture.topology.begin('rebalance', []);
    await fixture.cycle();
    machines.failure = undefined;
    await fixture.cycle(2);
    assert.deepEqual(machines.actions, ['remove n4']);
    // A new machine with the same name is not taken for the one that has left.
    fixture.topology.load = 6000;
    assert.equal((await fixture.cycle(30)).reason, 'waiting for n4 to join');
    assert.deepEqual(machines.actions, ['remove n4', 'add n4']);
  });
});

describe('the autoscaler on Kubernetes', () => {
  const pods = ['dure-0', 'dure-1', 'dure-2'];

  async function fixtureOnKubernetes(
    count: number,
  ): Promise<{ fixture: AutoscalerFixture; server: FakeKubernetes }> {
    const server = await FakeKubernetes.start(count);
    const { config } = server;
    const provisioner = await kubernetesProvisioner({
      statefulSet: 'dure',
      namespace: 'shop',
      config,
      retryMs: 1,
    });
    return { fixture: new AutoscalerFixture([...pods, 'dure-3'].slice(0, count), provisioner), server };
  }

  test('adds a pod and waits for it to join, and removes the last pod after it has left', async () => {
    const { fixture, server } = await fixtureOnKubernetes(3);
    try {
      fixture.topology.load = 6000;
      await fixture.cycle(20);
      assert.equal(server.replicas, 4);
      fixture.topology.begin('join', ['dure-3']);
      fixture.topology.advanceEpoch();
      fixture.topology.advanceEpoch();
      fixture.topology.load = 0;
      await fixture.cycle(12);
      assert.deepEqual(fixture.topology.leaves, ['dure-3']);
      assert.equal(server.replicas, 4);
      fixture.topology.advanceEpoch();
      fixture.topology.advanceEpoch();
      await fixture.cycle();
      assert.equal(server.replicas, 3);
      // The next pod reuses the name of the pod that left.
      fixture.topology.load = 6000;
      await fixture.cycle(20);
      assert.equal(server.replicas, 4);
      assert.equal((await fixture.cycle()).reason, 'waiting for dure-3 to join');
      const puts = server.calls.filter((call) => call !== 'GET');
      assert.deepEqual(puts, ['PUT 4', 'PUT 3', 'PUT 4']);
    } finally {
      await server.close();
    }
  });

  test('scales down after a restart between the leave and the scale-down', async () => {
    const { fixture, server } = await fixtureOnKubernetes(4);
    try {
      await fixture.cycle(7);
      assert.deepEqual(fixture.topology.leaves, ['dure-3']);
      fixture.topology.advanceEpoch();
      fixture.topology.advanceEpoch();
      fixture.restart();
      // The API server fails the first attempts.
      server.faults.push(undefined, undefined, 503, undefined, 'lost');
      await fixture.cycle(2);
      assert.equal(server.replicas, 3);
      await fixture.cycle(20);
      assert.equal(server.replicas, 3);
      assert.deepEqual(fixture.topology.leaves, ['dure-3']);
    } finally {
      await server.close();
    }
  });
});
