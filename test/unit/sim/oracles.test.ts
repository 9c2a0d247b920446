/** The oracles of counters, snapshots, sessions, expiring registers and fault-free runs, on short written histories. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { Coverage } from '../../../sim/monitors/coverage.ts';
import type { Fallback } from '../../../sim/monitors/fallbacks.ts';
import type { OpRecord } from '../../../sim/monitors/history.ts';
import { checkAcknowledged } from '../../../sim/oracles/acknowledged.ts';
import { checkBounds } from '../../../sim/oracles/bounds.ts';
import { checkCounters } from '../../../sim/oracles/counters.ts';
import { checkExactlyOnce } from '../../../sim/oracles/exactly-once.ts';
import { checkUpdatesHaveReplica } from '../../../sim/oracles/from-nothing.ts';
import { checkLinearizable } from '../../../sim/oracles/linearizable.ts';
import type { Oracle, RunRecord } from '../../../sim/oracles/oracle.ts';
import { checkSessions } from '../../../sim/oracles/sessions.ts';
import { checkSnapshots } from '../../../sim/oracles/snapshots.ts';
import { drawPlan } from '../../../sim/plans/plan.ts';
import { requestOf } from '../../../sim/workloads/commands.ts';
import { EPOCH_MS } from '../../../sim/world/clock.ts';
import { Health } from '../../../sim/world/health.ts';
import { rowKeyOf } from '../../../src/rows/key.ts';
import { encodeTimestamp } from '../../../src/rows/row.ts';
import { fallbackOf } from '../../support/fallbacks.ts';

type Step = Partial<OpRecord> & Pick<OpRecord, 'kind'>;

/** Runs an oracle on sequential requests, one second apart. */
function runOracle(oracle: Oracle, strict: boolean, steps: readonly Step[], more: Partial<RunRecord> = {}) {
  const history = steps.map((step, at) => ({
    ...{ id: at + 1, key: 0, node: 0, phase: 'workload', outcome: 'ok', seen: 0, reply: 0 },
    ...{ invokedAt: at * 1e6, returnedAt: at * 1e6, invokeOrder: 2 * at, returnOrder: 2 * at + 1 },
    ...step,
  }));
  const plan = { seed: 2, strict, n: 3, r: 2, w: 2, nodes: 3, twinned: 1, faults: [{ kind: 'cut' }] };
  const coverage = new Coverage();
  const run = { plan, history, coverage, expiryEvents: [], fallbacks: [], ...more } as unknown as RunRecord;
  const findings = oracle(run);
  return { findings, text: findings.map(({ text }) => text).join('\n'), counts: coverage.counts };
}

describe('a counter', () => {
  const increments: Step[] = [
    { kind: 'incr', reply: 1 },
    { kind: 'incr', outcome: 'unknown' },
    { kind: 'incr', outcome: 'fail' },
  ];
  const withSum = (strict: boolean, reply: number): string =>
    runOracle(checkCounters, strict, [...increments, { kind: 'sum', phase: 'repair', reply }]).text;

  it('never exceeds the acknowledged and unknown increments', () => {
    assert.equal(withSum(false, 2), '');
    assert.match(withSum(false, 3), /returned 3, and only 2 increments/);
    assert.match(
      runOracle(checkCounters, false, [{ kind: 'incr', reply: 2 }, ...increments]).text,
      /only 1 /,
    );
  });

  it('is read together with its twin, so that a damaged twin is found and repaired', () => {
    const plan = drawPlan(1, { strict: true });
    const { commands } = requestOf(
      plan,
      { atMs: 0, node: 0, kind: 'sum', key: 0 },
      {} as OpRecord,
      undefined,
    );
    assert.deepEqual(
      commands.map(([, key]) => key),
      ['counter0', '{counter0}twin'],
    );
  });

  it('may lose increments unless it is linearizable', () => {
    assert.equal(withSum(false, 0), '');
    assert.match(withSum(true, 0), /returned 1, and after recovery .* returned 0/);
  });
});

describe('a read of two keys', () => {
  it('must be a snapshot, except after a flush of unknown outcome, which skips the keys', () => {
    const torn: Step = { kind: 'read', isTorn: true };
    assert.match(runOracle(checkSnapshots, true, [torn]).text, /half of an atomic write/);
    assert.deepEqual(runOracle(checkSnapshots, true, [{ kind: 'flush', outcome: 'unknown' }, torn]), {
      findings: [],
      text: '',
      counts: { snapshots: { checked: 0, skipped: 1 } },
    });
  });
});

describe('a linearizable key', () => {
  const expiring: Step = { kind: 'expire', expireAt: EPOCH_MS + 2000 };
  const [found, missing]: Step[] = [{ kind: 'read', seen: 1 }, { kind: 'read' }];
  const text = (...steps: (Step | undefined)[]): string =>
    runOracle(checkLinearizable, true, steps as Step[]).text;

  it('with a TTL must exist before its expiry time, and not after it', () => {
    assert.equal(text(expiring, found, found, missing), '');
    assert.equal(text(expiring, found, missing, missing), '');
    assert.match(text(expiring, missing), /not linearizable/);
    assert.match(text(expiring, found, found, found), /which had expired/);
    assert.match(text(expiring, { kind: 'write' }, missing), /not linearizable/);
  });

  it('must be absent after DEL', () => {
    assert.equal(text({ kind: 'write' }, { kind: 'del' }, missing), '');
    assert.match(text({ kind: 'write' }, { kind: 'del' }, found), /not linearizable/);
  });

  it('is renamed by only one of two clients', () => {
    const rename: Step = { kind: 'rename', target: 2, reply: 1 };
    assert.equal(text({ kind: 'place' }, rename, { ...rename, reply: 0 }), '');
    assert.match(text({ kind: 'place' }, rename, rename), /not linearizable/);
  });

  it('is searched even if many conditional writes have an unknown outcome', () => {
    const lost = Array.from({ length: 9 }, (): Step => ({ kind: 'setnx', outcome: 'unknown' }));
    assert.equal(text(...lost, { kind: 'del' }), '');
    assert.match(text(...lost, { kind: 'del' }, { kind: 'read', seen: 99 }), /not linearizable/);
  });

  it('is inconclusive, and counted as skipped, if its search reaches the limit', () => {
    const writes = Array.from(
      { length: 24 },
      (): Step => ({ kind: 'write', invokeOrder: 0, returnOrder: 500 }),
    );
    const reads = writes.map(
      (_, at): Step => ({ kind: 'read', seen: at + 1, invokeOrder: 0, returnOrder: 500 }),
    );
    const impossible: Step = { kind: 'read', seen: 99, invokeOrder: 600, returnOrder: 601 };
    const steps: Step[] = [...writes, ...reads, { kind: 'setnx', reply: 1 }, { kind: 'del' }, impossible];
    const { findings, counts } = runOracle(checkLinearizable, true, steps);
    assert.deepEqual(
      findings.map(({ oracle }) => oracle),
      ['inconclusive'],
    );
    assert.deepEqual(counts, { linearizable: { checked: 0, skipped: 1 } });
  });
});

describe('an acknowledged write that no disk stored', () => {
  /** The write is sent at 60 s. The earlier ones have timestamps of 1 s. */
  const text = (before: readonly Step[], write: Partial<Step>, jumpMs: number, jumpAtMs = 0): string => {
    const faults = [{ kind: 'clock-jump', atMs: jumpAtMs, amount: jumpMs }];
    const early = encodeTimestamp({ time: EPOCH_MS + 1000, logical: 0, actor: 1, counter: 1 });
    const diskMonitor = {
      ...{ timestamps: new Map(before.map((_, at) => [at + 1, early])), merged: new Set([1]) },
      deadMax: new Map([
        [rowKeyOf('key0'), encodeTimestamp({ time: EPOCH_MS + 60_000, logical: 0, actor: 1, counter: 2 })],
      ]),
    };
    const plan = { ...drawPlan(1), n: 3, r: 1, w: 1, strict: false, siblings: undefined, faults };
    const more = { plan, diskMonitor, chaosEnded: [], recovered: [], beforeRepair: [] };
    const last: Step = { kind: 'write', invokedAt: 60e6, returnedAt: 60e6, ...write };
    return runOracle(checkAcknowledged, false, [...before, last], more as unknown as RunRecord).text;
  };

  it('is lost if nothing overwrote it, whatever the clocks did', () => {
    assert.match(text([], {}, -3_600_000), /no disk ever stored it/);
  });

  it('may lose to an earlier write only if a clock has been that far behind', () => {
    assert.equal(text([{ kind: 'write' }], {}, -59_000), '');
    assert.match(text([{ kind: 'write' }], {}, -58_000), /no disk ever stored it/);
    assert.match(text([{ kind: 'write' }], {}, -59_000, 61_000), /no disk ever stored it/);
  });

  it('may have expired at once only if a clock has been wrong by its TTL', () => {
    const expiring: Partial<Step> = { kind: 'expire', expireAt: EPOCH_MS + 80_000 };
    assert.equal(text([], expiring, 20_000), '');
    assert.match(text([], expiring, 5000), /no disk ever stored it/);
  });
});

describe('a session', () => {
  const open: Step = { kind: 'open', expireAt: EPOCH_MS + 1200 };
  const text = (renewal: Partial<Step>, reply: number, more = {}): string =>
    runOracle(
      checkSessions,
      false,
      [open, { kind: 'renew', ...renewal }, { kind: 'check', phase: 'repair', reply }],
      more,
    ).text;

  it('must exist if it was renewed, and expire otherwise', () => {
    assert.equal(text({ reply: 1 }, 1), '');
    assert.match(text({ reply: 1 }, 0), /found no key/);
    assert.match(text({ outcome: 'fail' }, 1), /has expired/);
    assert.equal(text({ outcome: 'unknown' }, 0) + text({ outcome: 'unknown' }, 1), '');
  });

  it('is not reported as expired before its time', () => {
    assert.match(text({ reply: 1 }, 1, { expiryEvents: [{ key: 'session0', at: 0 }] }), /before its time/);
  });
});

describe('a fault-free run', () => {
  const plan = {
    ...{ strict: false, faults: [], requestsMax: 1000, requestTimeoutMs: 3000 },
    ...{ tickMs: 20, iterationUs: 0, network: { tailShare: 0, queueFramesMax: 1000 } },
    disk: { delayMeanUs: 100, logBytes: 65_536 },
  };
  const inDoubt: Step = {
    kind: 'incr',
    outcome: 'unknown',
    code: 'UNKNOWN',
    returnedAt: 2e6,
    returnOrder: 9,
  };
  const text = (steps: readonly Step[], fallbacks: RunRecord['fallbacks'] = []): string => {
    const more = {
      plan,
      fallbacks,
      health: new Health(),
      longWork: [],
      lackedMajority: () => false,
      faults: [],
      leftovers: [],
      diskMonitor: { violations: [] },
    };
    return runOracle(checkBounds, false, steps, more as unknown as RunRecord).text;
  };

  it('fails if an update returns UNKNOWN, even one that overlaps a flush', () => {
    assert.match(text([inDoubt, { kind: 'flush' }]), /returned unknown/);
  });

  it('fails if a request falls back', () => {
    assert.equal(text([]), '');
    assert.match(text([], [fallbackOf('set', 'key0', 0)]), /fell back/);
  });
});

describe('a register under the default policy', () => {
  const stale: Step[] = [{ kind: 'write' }, { kind: 'write' }, { kind: 'read', seen: 1 }, { kind: 'write' }];
  const textOf = (steps: readonly Step[], ...fallbacks: Fallback[]): string =>
    runOracle(checkLinearizable, false, steps, { fallbacks }).text;

  it('is linearizable until a write of it falls back with justification', () => {
    assert.match(textOf(stale), /not linearizable/);
    assert.match(textOf(stale, fallbackOf('set', 'key0', 2.5e6)), /not linearizable/);
    assert.equal(textOf(stale, fallbackOf('set', 'key0', 1e6)), '');
    assert.match(textOf(stale, fallbackOf('set', 'key1', 1e6)), /not linearizable/);
    assert.match(textOf(stale, fallbackOf('set', 'key0', 1e6, { isJustified: false })), /not linearizable/);
  });

  it('may be stale only for the read that falls back', () => {
    assert.equal(textOf(stale, fallbackOf('get', 'key0', 2e6)), '');
    assert.match(textOf(stale, fallbackOf('get', 'key0', 1.5e6)), /not linearizable/);
    assert.match(textOf(stale, fallbackOf('get', 'key0', 2e6, { node: 1 })), /not linearizable/);
  });

  it('is linearizable again once that write has settled, whichever write has won', () => {
    const fallback = fallbackOf('set', 'key0', 1e6, { settledAt: 1.5e6 });
    assert.equal(textOf(stale, fallback), '');
    assert.match(textOf([...stale, { kind: 'read', seen: 1 }], fallback), /not linearizable/);
    assert.match(textOf(stale.with(3, { kind: 'read', seen: 2 }), fallback), /not linearizable/);
  });
});

describe('a counter under the default policy', () => {
  const textOf = (replies: readonly number[], ...fallbacks: Fallback[]): string => {
    const steps = replies.map((reply): Step => ({ kind: 'incr', reply }));
    return runOracle(checkExactlyOnce, false, steps, { fallbacks }).text;
  };

  it('may lose increments only from a fallback of its own until that has settled', () => {
    const fallback = fallbackOf('update', 'counter0', 1e6, { settledAt: 2.5e6 });
    assert.equal(textOf([1, 2, 2, 3, 4], fallback), '');
    assert.match(textOf([1, 2, 2, 3, 4], { ...fallback, keys: ['counter1'] }), /as did another increment/);
    assert.match(textOf([1, 2, 2, 3, 3], fallback), /as did another increment/);
  });
});

describe('an increment whose node reaches no replica', () => {
  it('must not succeed by a fallback of its own key', () => {
    const topologies = [{ topology: { read: { preferenceList: () => ['b', 'c', 'd'] } } }];
    const textOf = (key: string): string =>
      runOracle(checkUpdatesHaveReplica, false, [{ kind: 'incr', reply: 1 }], {
        topologies: topologies as unknown as RunRecord['topologies'],
        fallbacks: [fallbackOf('update', key, 0)],
        wasCutOff: () => true,
      }).text;
    assert.match(textOf('counter0'), /reached no replica/);
    // A replica that is stopping counts as unreachable, but may still serve the log.
    assert.equal(textOf('counter1'), '');
  });
});
