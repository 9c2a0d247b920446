/** When the controller grows, shrinks and holds: targets, hysteresis, cool-down, minimum and maximum, on synthetic loads. */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { Controller } from '../../../src/autoscale/controller.ts';
import { DecisionLog } from '../../../src/autoscale/decision-log.ts';
import { chooseNodeToRemove, type NodeLoad, type Observation } from '../../../src/autoscale/load.ts';
import {
  AUTOSCALE_DEFAULTS,
  type AutoscaleSettings,
  settingsProblems,
} from '../../../src/autoscale/settings.ts';

const settings: AutoscaleSettings = {
  ...AUTOSCALE_DEFAULTS,
  nodesMin: 3,
  nodesMax: 6,
  operationsTarget: 1000,
  cpuTarget: 0,
  growAfterMs: 30,
  shrinkAfterMs: 100,
  coolDownMs: 200,
};

function load(id: string, operations: number | undefined, overrides: Partial<NodeLoad> = {}): NodeLoad {
  return { id, zone: 'default', operations, cpu: 0, p99Ms: 0, diskBytes: 0, ...overrides };
}

/** Returns an observation of `count` nodes that share `operations`. */
function observationOf(count: number, operations: number, overrides: Partial<Observation> = {}): Observation {
  const nodes = Array.from({ length: count }, (_, i) => load(`n${i + 1}`, operations / count));
  return {
    epoch: 1,
    nodes,
    replicas: 3,
    changeInProgress: '',
    progress: '',
    obstacle: '',
    removable: nodes.map(({ id }) => id),
    ...overrides,
  };
}

/** Observes every `stepMs` from `from` to `to` (exclusive), and returns all decisions except holds. */
function run(
  controller: Controller,
  from: number,
  to: number,
  observation: Observation,
  stepMs = 10,
): string[] {
  const actions: string[] = [];
  for (let now = from; now < to; now += stepMs) {
    const { action, node } = controller.observe(now, observation);
    if (action !== 'hold') actions.push(`${now} ${action}${node === '' ? '' : ` ${node}`}`);
  }
  return actions;
}

describe('the controller, while nodes wait for one leader,', () => {
  const limited = (id: string, overrides = {}) =>
    load(id, 5000, { bottleneck: 'slot-saturated', ...overrides });
  const decide = (nodes: NodeLoad[], overrides = {}) => {
    const controller = new Controller({ ...settings, ...overrides });
    const actions = run(controller, 0, 150, observationOf(nodes.length, 0, { nodes }));
    return { actions, last: controller.log.entries.at(-1)! };
  };

  test('adds none, and names the cause', () => {
    const { actions, last } = decide(['n1', 'n2', 'n3'].map((id) => limited(id)));
    assert.deepEqual([actions, last.code], [[], 'bottleneck']);
    assert.match(last.reason, /^another node would not help: n1 is saturated, .* are for one slot/);
    const wide = limited('n3', { bottleneck: 'wide-leader-saturated' });
    assert.match(decide([load('n1', 900), load('n2', 900), wide]).last.reason, /n3 .* at the wide leader/);
  });

  test('removes none, although the others are idle', () => {
    const { actions, last } = decide([limited('n1'), ...['n2', 'n3', 'n4'].map((id) => load(id, 1))]);
    assert.deepEqual([actions, last.code], [[], 'bottleneck']);
  });

  test('adds one if a majority without a bottleneck exceeds its target', () => {
    assert.deepEqual(decide([limited('n1'), load('n2', 1100), load('n3', 1100)]).actions, ['30 grow']);
    assert.deepEqual(decide([limited('n1'), limited('n2'), load('n3', 1100)]).actions, []);
  });

  test('adds one for a full disk', () => {
    const nodes = ['n1', 'n2', 'n3'].map((id) => limited(id, { diskBytes: 11 }));
    assert.deepEqual(decide(nodes, { diskTargetBytes: 10 }).actions, ['30 grow']);
  });
});

describe('the controller', () => {
  test('grows when a target has been exceeded for long enough, at most once per cool-down', () => {
    const controller = new Controller(settings);
    assert.deepEqual(run(controller, 0, 100, observationOf(3, 2900)), []);
    assert.equal(controller.log.entries.at(-1)!.code, 'in-band');
    assert.deepEqual(run(controller, 100, 200, observationOf(3, 4000)), ['130 grow']);
    const grown = controller.log.entries.find(({ action }) => action === 'grow')!;
    assert.match(
      grown.reason,
      /^1,333 operations\/s per node on 3 nodes, above the target of 1,000 operations\/s for 30ms$/,
    );
    // The change ends at 300. The cool-down of 200 counts from then, not from the decision.
    const inProgress = observationOf(3, 4000, { epoch: 2, changeInProgress: 'join of n4' });
    assert.deepEqual(run(controller, 200, 300, inProgress), []);
    assert.deepEqual(run(controller, 300, 560, observationOf(4, 4800, { epoch: 4 })), ['500 grow']);
  });

  test('restarts the wait after one sample within the target', () => {
    const controller = new Controller(settings);
    run(controller, 0, 30, observationOf(3, 4000));
    run(controller, 30, 40, observationOf(3, 3000));
    assert.deepEqual(run(controller, 40, 100, observationOf(3, 4000)), ['70 grow']);
  });

  test('shrinks only if the remaining nodes would stay below the lower share of the target', () => {
    const controller = new Controller(settings);
    // 2,800 on 4 nodes are 700 each; on 3 they would be 933, above 70 % of the target.
    assert.deepEqual(run(controller, 0, 400, observationOf(4, 2800)), []);
    // 2,000 on 3 would be 667.
    assert.deepEqual(run(controller, 400, 600, observationOf(4, 2000)), ['500 shrink n4']);
    const shrunk = controller.log.entries.find(({ action }) => action === 'shrink')!;
    assert.match(
      shrunk.reason,
      /500 operations\/s per node on 4 nodes; with one node fewer at most 66 % of a target/,
    );
  });

  test('stays between the minimum and the maximum, and keeps at least as many nodes as replicas', () => {
    const top = new Controller(settings);
    assert.deepEqual(run(top, 0, 400, observationOf(6, 60_000)), []);
    assert.equal(top.log.entries.at(-1)!.code, 'at-ceiling');
    const bottom = new Controller(settings);
    assert.deepEqual(run(bottom, 0, 400, observationOf(3, 0)), []);
    assert.match(bottom.log.entries.at(-1)!.reason, /3 nodes, and that is the minimum/);
    const replicated = new Controller({ ...settings, nodesMin: 1 });
    assert.deepEqual(run(replicated, 0, 400, observationOf(3, 0)), []);
    assert.match(replicated.log.entries.at(-1)!.reason, /3 replicas need as many nodes/);
    const few = new Controller({ ...settings, nodesMin: 4 });
    assert.deepEqual(run(few, 0, 20, observationOf(3, 0)), ['0 grow']);
  });

  test('waits for a cool-down after a restart, unless the topology has never changed', () => {
    const fresh = new Controller(settings);
    assert.deepEqual(run(fresh, 0, 40, observationOf(3, 4000)), ['30 grow']);
    const restarted = new Controller(settings);
    assert.deepEqual(run(restarted, 0, 250, observationOf(3, 4000, { epoch: 4 })), ['200 grow']);
  });

  test('starts a cool-down after a change that it did not make', () => {
    const controller = new Controller(settings);
    run(controller, 0, 20, observationOf(3, 3000));
    assert.deepEqual(run(controller, 20, 300, observationOf(3, 4000, { epoch: 4 })), ['220 grow']);
  });

  test('discards the samples from before and during a change', () => {
    const controller = new Controller({ ...settings, growAfterMs: 100, coolDownMs: 10 });
    assert.deepEqual(run(controller, 0, 90, observationOf(3, 4000)), []);
    assert.deepEqual(
      run(controller, 90, 200, observationOf(3, 4000, { epoch: 2, changeInProgress: 'weight of n1' })),
      [],
    );
    assert.deepEqual(run(controller, 200, 320, observationOf(3, 4000, { epoch: 4 })), ['300 grow']);
  });

  test('does not shrink if one node has no sample, and holds if half of them have none', () => {
    const silent = observationOf(4, 0);
    const nodes = [...silent.nodes.slice(0, 3), load('n4', undefined)];
    const controller = new Controller(settings);
    assert.deepEqual(run(controller, 0, 400, { ...silent, nodes }), []);
    assert.equal(controller.log.entries.at(-1)!.code, 'samples-missing');
    assert.match(controller.log.entries.at(-1)!.reason, /operations from 3 of 4/);
    const halfSilent = new Controller(settings);
    const two = [load('n1', 9000), load('n2', 9000), load('n3', undefined), load('n4', undefined)];
    assert.deepEqual(run(halfSilent, 0, 400, { ...silent, nodes: two }), []);
    assert.equal(halfSilent.log.entries.at(-1)!.code, 'unknown');
    // Three overloaded nodes of four are enough to grow.
    const three = [load('n1', 9000), load('n2', 9000), load('n3', 9000), load('n4', undefined)];
    assert.deepEqual(run(new Controller(settings), 0, 40, { ...silent, nodes: three }), ['30 grow']);
  });

  test('holds while the topology is unknown or an obstacle is reported', () => {
    const controller = new Controller(settings);
    assert.deepEqual(run(controller, 0, 200, observationOf(3, 9000, { epoch: undefined })), []);
    assert.equal(controller.log.entries.at(-1)!.code, 'unknown');
    assert.deepEqual(run(controller, 200, 400, observationOf(3, 9000, { obstacle: 'n2 is away' })), []);
    assert.match(controller.log.entries.at(-1)!.reason, /^n2 is away$/);
    assert.deepEqual(run(controller, 400, 450, observationOf(3, 9000)), ['430 grow']);
  });

  test('retries a failed action after a cool-down', () => {
    const controller = new Controller(settings);
    run(controller, 0, 40, observationOf(3, 9000));
    controller.failed(40, 'the API server answered 503');
    assert.deepEqual(run(controller, 40, 400, observationOf(3, 9000)), ['240 grow']);
    assert.ok(controller.log.entries.some(({ code, reason }) => code === 'failed' && /503/.test(reason)));
  });

  test("scales by mean CPU, by the median node's p99 latency, and by the fullest disk", () => {
    const all = { ...settings, operationsTarget: 0, cpuTarget: 0.5, p99TargetMs: 10, diskTargetBytes: 1000 };
    const codeOf = (nodes: readonly NodeLoad[]): string => {
      const controller = new Controller(all);
      const observation = { ...observationOf(nodes.length, 0), nodes };
      run(controller, 0, 200, observation);
      const last = controller.log.entries.find(({ action }) => action !== 'hold');
      return last === undefined ? controller.log.entries.at(-1)!.code : `${last.action}: ${last.reason}`;
    };
    const idle = { cpu: 0.4, p99Ms: 8, diskBytes: 800 };
    const four = ['n1', 'n2', 'n3', 'n4'].map((id) => load(id, 0, idle));
    const changed = (first: Partial<NodeLoad>, others: Partial<NodeLoad> = {}): NodeLoad[] =>
      four.map((node, i) => ({ ...node, ...(i === 0 ? first : others) }));
    assert.equal(codeOf(four), 'in-band');
    assert.match(codeOf(changed({ cpu: 0.9 })), /grow: 0\.53 cores per node/);
    // Adding a node does not help one slow node.
    assert.equal(codeOf(changed({ p99Ms: 500 })), 'in-band');
    assert.match(codeOf(changed({}, { p99Ms: 12 })), /grow: p99 12 ms per node/);
    assert.match(codeOf(changed({ diskBytes: 1001 })), /grow: 1\.0 KiB stored per node/);
    // All measures must be low to shrink, and latency is not.
    assert.equal(codeOf(changed({ cpu: 0, diskBytes: 0 }, { cpu: 0, diskBytes: 0 })), 'in-band');
    assert.match(
      codeOf(changed({ cpu: 0, diskBytes: 0, p99Ms: 1 }, { cpu: 0, diskBytes: 0, p99Ms: 1 })),
      /^shrink: /,
    );
  });

  test('removes the last removable node of the largest zone', () => {
    const zones = ['a', 'b', 'a', 'b', 'a', 'c'];
    const nodes = zones.map((zone, i) => load(`n${i + 1}`, 0, { zone }));
    const observation = { ...observationOf(6, 0), nodes };
    const of = (...removable: string[]): string | undefined =>
      chooseNodeToRemove({ ...observation, removable });
    assert.equal(of('n1', 'n2', 'n3', 'n4', 'n5', 'n6'), 'n5');
    assert.equal(of('n1', 'n2', 'n4', 'n6'), 'n1');
    assert.equal(of('n6'), 'n6');
    assert.equal(of('somebody else'), undefined);
    const controller = new Controller(settings);
    run(controller, 0, 400, { ...observation, removable: [] });
    assert.equal(controller.log.entries.at(-1)!.code, 'none-removable');
  });

  test('logs an unchanged decision once, and bounds the log', () => {
    const controller = new Controller(settings);
    run(controller, 0, 20_000, observationOf(3, 2900));
    assert.equal(controller.log.entries.length, 1);
    const log = new DecisionLog(3);
    const decision = controller.log.entries[0]!;
    for (let at = 0; at < 10; at++) log.add({ ...decision, at }, String(at));
    assert.deepEqual(
      log.entries.map(({ at }) => at),
      [7, 8, 9],
    );
    assert.equal(log.add({ ...decision, at: 10 }, '9'), false);
  });

  test('reports invalid settings', () => {
    assert.deepEqual(settingsProblems(AUTOSCALE_DEFAULTS), []);
    assert.match(
      settingsProblems({ ...AUTOSCALE_DEFAULTS, nodesMin: 10 })[0]!,
      /minimum is above the maximum/,
    );
    assert.match(settingsProblems({ ...AUTOSCALE_DEFAULTS, cpuTarget: 0 })[0]!, /no target/);
    assert.match(settingsProblems({ ...AUTOSCALE_DEFAULTS, shrinkBelow: 1 })[0]!, /between 0 and 1/);
  });
});
