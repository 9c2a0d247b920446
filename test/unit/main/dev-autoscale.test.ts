/** The provisioner of `dure dev`, and its autoscaling flags. */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { Command } from 'commander';
import { addAutoscaleSettings, localAutoscaleOf } from '../../../src/main/cli/autoscale-commands.ts';
import { ProcessProvisioner } from '../../../src/main/dev/autoscale.ts';
import type { Child, Supervisor } from '../../../src/main/dev/supervisor.ts';

type FakeChild = { -readonly [K in keyof Child]: Child[K] };

/** A supervisor without processes. */
class FakeSupervisor {
  readonly #children: FakeChild[] = [];
  isStopping = false;
  readonly settledIds: string[] = [];

  constructor(count: number) {
    for (let i = 0; i < count; i++) this.addNode().isReady = true;
  }

  get children(): readonly FakeChild[] {
    return this.#children.filter(({ departed }) => departed === undefined);
  }

  addNode(): FakeChild {
    const ended = Promise.withResolvers<void>();
    const state = {
      node: { id: `n${this.#children.length + 1}` },
      isReady: false,
      hasExited: false,
      departed: undefined,
    };
    const child = { ...state, ended: ended.promise } as unknown as FakeChild;
    this.#children.push(child);
    return child;
  }

  markJoined({ node }: Child): void {
    this.settledIds.push(node.id);
  }
}

function provisionerOf(supervisor: FakeSupervisor): ProcessProvisioner {
  return new ProcessProvisioner(supervisor as unknown as Supervisor);
}

async function ids(provisioner: ProcessProvisioner): Promise<string[]> {
  return (await provisioner.list()).map(({ id }) => id);
}

describe('the provisioner of dure dev', () => {
  test('adds one node, even if the call is repeated', async () => {
    const supervisor = new FakeSupervisor(3);
    const provisioner = provisionerOf(supervisor);
    const before = await provisioner.list();
    assert.deepEqual(
      before.map(({ id }) => id),
      ['n1', 'n2', 'n3'],
    );
    assert.equal(await provisioner.add(before), 'n4');
    assert.equal(await provisioner.add(before), 'n4');
    assert.deepEqual(await ids(provisioner), ['n1', 'n2', 'n3', 'n4']);
    // n4 is not marked as joined until it is ready, so the supervisor still restarts it.
    assert.ok(!supervisor.settledIds.includes('n4'));
    supervisor.children.at(-1)!.isReady = true;
    await provisioner.list();
    assert.ok(supervisor.settledIds.includes('n4'));
  });

  test('omits a joining node that exited before it was ready, and lists a member that exited', async () => {
    const supervisor = new FakeSupervisor(3);
    const provisioner = provisionerOf(supervisor);
    supervisor.addNode().hasExited = true;
    supervisor.children[0]!.hasExited = true;
    assert.deepEqual(await ids(provisioner), ['n1', 'n2', 'n3']);
  });

  test('removes a node that has left, and tolerates a repeated removal', async () => {
    const supervisor = new FakeSupervisor(3);
    const provisioner = provisionerOf(supervisor);
    supervisor.children[2]!.ended = Promise.resolve();
    await provisioner.remove('n3');
    supervisor.children[2]!.departed = 'left';
    assert.deepEqual(await ids(provisioner), ['n1', 'n2']);
    await provisioner.remove('n3');
  });

  test('adds no node while the cluster is stopping', async () => {
    const supervisor = new FakeSupervisor(3);
    supervisor.isStopping = true;
    await assert.rejects(provisionerOf(supervisor).add([]), /being stopped/);
  });
});

describe('dure dev on the command line', () => {
  function parsed(...args: string[]): ReturnType<typeof localAutoscaleOf> {
    const command = new Command().option('--autoscale').option('--autoscale-dry-run');
    addAutoscaleSettings(command).parse(args, { from: 'user' });
    return localAutoscaleOf(command);
  }

  test('parses the settings of the autoscaler, which require --autoscale', () => {
    assert.deepEqual(parsed(), { autoscale: undefined, problems: [] });
    const { autoscale } = parsed('--autoscale', '--nodes-max', '5', '--cool-down', '3s');
    assert.equal(autoscale!.dryRun, false);
    assert.deepEqual([autoscale!.config.nodesMax, autoscale!.config.coolDownMs], [5, 3000]);
    assert.equal(parsed('--autoscale-dry-run').autoscale!.dryRun, true);
    assert.deepEqual(parsed('--nodes-max', '5').problems, [
      { where: '--nodes-max', message: 'requires --autoscale' },
    ]);
    assert.match(parsed('--autoscale', '--nodes-max', 'x').problems[0]!.message, /expected a whole number/);
  });
});
