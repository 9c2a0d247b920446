/** The simulator itself: a plan determines its run, plans can be serialized, and failing plans shrink. */

import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { describe, it } from 'node:test';
import { causesDataLoss, FAULT_KINDS, isAllowed } from '../../sim/faults/faults.ts';
import { isFaultFree } from '../../sim/oracles/fault-free.ts';
import { drawPlan, isLinearizablePlan, type Plan, readPlan, writePlan } from '../../sim/plans/plan.ts';
import { runPlan } from '../../sim/run.ts';
import { mutantRunner, mutantSearchOf } from '../../sim/search/mutant-search.ts';
import { shrinkPlan } from '../../sim/search/shrink.ts';

const main = new URL('../../sim/main.ts', import.meta.url).pathname;

function sim(...args: string[]): { status: number | null; stdout: string } {
  return spawnSync(process.execPath, [main, ...args], { encoding: 'utf8' });
}

describe('plans', () => {
  it('are determined by their seed, differ between seeds, and survive serialization', () => {
    const texts = new Set<string>();
    for (let seed = 1; seed <= 50; seed++) {
      const plan = drawPlan(seed);
      assert.deepEqual(drawPlan(seed), plan);
      assert.deepEqual(readPlan(writePlan(plan)), plan);
      texts.add(writePlan(plan));
    }
    assert.equal(texts.size, 50);
    assert.throws(() => readPlan('{"seed": 1}'), /plan: nodes/);
  });

  it('draw every kind of request, and deletes and expiry under a linearizable policy too', () => {
    const plans = Array.from({ length: 200 }, (_, at) => drawPlan(at + 1));
    const kindsOf = (some: readonly Plan[]): string =>
      [...new Set(some.flatMap(({ ops }) => ops.map(({ kind }) => kind)))].sort().join(' ');
    assert.equal(
      kindsOf(plans.filter(isLinearizablePlan)),
      'check collection del exists expire flush incr locate open place read rename renew setnx sum touch write',
    );
    assert.equal(
      kindsOf(plans.filter(({ strict }) => !strict)),
      'check collection del delete exists expire flush incr locate open place read rename renew setnx sum touch versions write',
    );
  });

  it('draw every kind of fault, and only the quorums and faults under which their guarantees hold', () => {
    const kinds = new Set<string>();
    const allowed = new Set<string>();
    for (let seed = 1; seed <= 400; seed++) {
      const plan = drawPlan(seed);
      for (const fault of plan.faults) kinds.add(fault.kind);
      // Only failover plans use PC/EL.
      if (plan.strict && plan.failover === undefined) assert.ok(plan.r + plan.w > plan.n);
      const dataLosses = plan.faults.filter(
        ({ kind }) => causesDataLoss(kind, plan.durability) || kind === 'rot',
      );
      const machines = new Set(dataLosses.map((fault) => fault.node));
      assert.ok(
        machines.size === 0 || machines.size < plan.w,
        `seed ${seed} loses the data of W or more machines`,
      );
      for (const { kind } of plan.faults) assert.ok(isAllowed(kind, plan), `seed ${seed}: ${kind}`);
      for (const kind of FAULT_KINDS) if (isAllowed(kind, plan)) allowed.add(kind);
    }
    assert.deepEqual([...kinds].sort(), [...allowed].sort());
  });
});

describe('runs', () => {
  // `--ci` compares runs across processes.
  it('are the same for a plan that was serialized and parsed', () => {
    const [first, second] = [drawPlan(501), readPlan(writePlan(drawPlan(501)))].map((plan) => runPlan(plan));
    assert.deepEqual([second!.hash, second!.events], [first!.hash, first!.events]);
    assert.notEqual(runPlan(drawPlan(502)).hash, first!.hash);
  });

  it('are not changed by tracing', () => {
    const lines: string[] = [];
    const plan = drawPlan(501);
    const traced = runPlan(plan, { sink: (line) => lines.push(line) });
    assert.equal(traced.hash, runPlan(plan).hash);
    assert.ok(lines.some((line) => line.includes('HEALED')));
    assert.ok(lines.length > 100);
  });
});

describe('clocks that are wrong by hours', () => {
  it('never break linearizability, and let requests succeed', () => {
    let succeeded = 0;
    for (let seed = 1; seed <= 8; seed++) {
      const faultKinds = ['clock-jump', 'crash', 'cut'] as const;
      const plan = drawPlan(seed, {
        strict: true,
        largeClockJumps: true,
        nodes: [3, 5],
        faultKinds,
        faults: [4, 10],
      });
      const result = runPlan(plan);
      assert.deepEqual(result.findings, [], `seed ${seed}`);
      succeeded += result.opsOk;
    }
    assert.ok(succeeded > 400);
  });
});

describe('membership changes without faults', () => {
  it('fail no strict request, however busy a key is', () => {
    for (let seed = 1; seed <= 8; seed++) {
      const drawn = drawPlan(seed, {
        ...{
          strict: true,
          churn: true,
          faultFree: true,
          durationMs: 1500,
          keys: 1 + (seed % 4),
          nodes: [3, 3, 4, 5],
        },
        ...{ changeKinds: ['join', 'leave', 'weight', 'weight', 'weight'], changes: [1, 3] },
        opKinds: seed % 2 === 1 ? { read: 2, write: 3 } : { read: 2, write: 1, incr: 2, setnx: 1 },
      });
      const network = { ...drawn.network, tailShare: 0, queueFramesMax: 10_000 };
      const disk = { ...drawn.disk, logBytes: Math.max(drawn.disk.logBytes, 16 * 1024) };
      const plan = { ...drawn, network, disk, requestsMax: 20_000, requestTimeoutMs: 1000 };
      assert.ok(isFaultFree(plan));
      assert.deepEqual(runPlan(plan).findings, [], `seed ${seed}`);
    }
  });
});

describe('snapshots', () => {
  it('complete although a node is down', () => {
    const bias = {
      nodes: [5],
      n: 3,
      r: 2,
      w: 2,
      ops: 20,
      opKinds: { write: 1 },
      faultFree: false,
      backups: true,
    };
    let withoutNode = 0;
    const sink = (line: string): void => {
      if (/without [1-9] nodes, has [1-9]/.test(line)) withoutNode++;
    };
    const faults = [{ kind: 'crash', atMs: 0, forMs: 60_000, node: 0, peer: 0, amount: 0 }] as const;
    for (const seed of [1, 2, 3])
      assert.deepEqual(runPlan({ ...drawPlan(seed, bias), faults }, { sink }).findings, [], `seed ${seed}`);
    assert.ok(withoutNode >= 3, `only ${withoutNode} snapshots completed without a node`);
  });
});

describe('failing plans', async () => {
  const { bias } = mutantSearchOf('repair-skipped');
  const runMutated = await mutantRunner('repair-skipped');
  const seed = [1, 2, 3, 4, 5, 6, 7, 8, 9, 10].find(
    (one) => runMutated(drawPlan(one, bias)).findings.length > 0,
  );

  it('shrink to a plan that is much smaller and fails the same way', () => {
    const plan = drawPlan(seed!, bias);
    const before = runMutated(plan).findings[0]!.oracle;
    const shrunk = shrinkPlan(plan, runMutated, 600);
    assert.ok(
      shrunk.plan.ops.length + shrunk.plan.faults.length < (plan.ops.length + plan.faults.length) / 4,
    );
    assert.equal(runMutated(readPlan(writePlan(shrunk.plan))).findings[0]?.oracle, before);
    assert.deepEqual(runPlan(shrunk.plan).findings, [], 'the shrunk plan passes without the mutant');
  });

  it('shrink to fewer membership changes, with one clock for each remaining machine', async () => {
    const mutant = 'epoch-skips-adoption';
    const run = await mutantRunner(mutant);
    const plans = Array.from({ length: 100 }, (_, at) => drawPlan(at + 1, mutantSearchOf(mutant).bias));
    const plan = plans.find((one) => one.churn!.changes.length > 2 && run(one).findings.length > 0)!;
    const { plan: small } = shrinkPlan(plan, run, 40);
    assert.ok(small.churn !== undefined && small.churn.changes.length < plan.churn!.changes.length);
    assert.equal(small.clocks.length, small.nodes + small.churn.spares);
    assert.notDeepEqual(run(small).findings, []);
    assert.deepEqual(runPlan(small).findings, []);
  });

  it('make the command exit with code 1 and print a replay command', () => {
    const failed = sim('--seed', String(seed), '--mutant', 'repair-skipped');
    assert.equal(failed.status, 1);
    assert.match(
      failed.stdout,
      new RegExp(`replay: npm run sim -- --seed ${seed} --mutant repair-skipped --trace`),
    );
    const passed = sim('--seed', '1');
    assert.equal(passed.status, 0, passed.stdout);
    assert.match(passed.stdout, /^seed 1: .*hash [0-9a-f]{16}/);
  });
});
