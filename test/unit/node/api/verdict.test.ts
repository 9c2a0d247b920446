/**
 * The health verdict: each reason appears at its threshold and not below, the most severe comes first, and each says
 * what to do.
 */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { detailsInKorean } from '../../../../page/reasons.ts';
import type { ChangeStatus, StatusReason } from '../../../../src/node/api/status.ts';
import {
  CHANGE_QUIET_MS,
  isSettled,
  LAG_LIMIT_MS,
  reasonsOf,
  SIBLINGS_REFUSED_MS,
  verdictOf,
} from '../../../../src/node/api/verdict.ts';
import { type AnswerDraft, type Draft, Statuses } from '../../../support/statuses.ts';

const clockInSync = { clockSkewed: false };

/** Returns the reasons that n1 reports after `change`. */
function reasonsAfter(
  change: (own: AnswerDraft, cluster: Statuses) => unknown,
  context = clockInSync,
): string {
  const cluster = new Statuses();
  change(cluster.of('n1'), cluster);
  const reasons = reasonsOf(cluster.of('n1'), context);
  for (const reason of reasons) checkTexts(reason);
  return reasons.map(({ code, severity, subject }) => `${code} ${severity} ${subject}`.trim()).join(', ');
}

function checkTexts({ what, meaning, action }: StatusReason): void {
  for (const text of [what, meaning, action]) {
    assert.ok(text.length > 10 && !text.endsWith('.') && !/undefined|NaN|null/.test(text), text);
  }
  // The status page translates each text into Korean, so it must recognise the wording.
  const korean = detailsInKorean({ what, meaning });
  for (const [number] of `${what}; ${meaning}`.matchAll(/(?<![\w=])\d[\d.,]*(?<=\d)/g)) {
    assert.ok(korean.includes(number), `${number} of "${what}; ${meaning}" in "${korean}"`);
  }
}

describe('the verdict', () => {
  it('has no reasons in a healthy cluster', () => {
    assert.equal(
      reasonsAfter(() => {}),
      '',
    );
    assert.equal(verdictOf([]), 'well');
  });

  it('is critical if storage has failed or is full', () => {
    const failed = (own: AnswerDraft): unknown =>
      Object.assign(own.storage, { state: 'failed', failure: 'fsync: EIO' });
    assert.equal(reasonsAfter(failed), 'storage-failed critical n1');
    assert.equal(
      reasonsAfter((own) => Object.assign(own.storage, { state: 'full' })),
      'storage-full critical n1',
    );
  });

  it('is critical for a skewed clock or a lost quorum, and degraded if fallback nodes are needed', () => {
    assert.equal(
      reasonsAfter(() => {}, { clockSkewed: true }),
      'clock-doubted critical n1',
    );
    assert.equal(
      reasonsAfter((own) => Object.assign(own.partitions, { withoutQuorum: 1 })),
      'quorum-lost critical',
    );
    assert.equal(
      reasonsAfter((own) => Object.assign(own.partitions, { onStandIns: 1 })),
      'quorum-on-stand-ins degraded',
    );
  });

  it('is degraded with fewer nodes than N, unless the missing ones are joining', () => {
    const only = (count: number, change: (own: AnswerDraft) => unknown = () => {}): StatusReason[] => {
      const { answers } = new Statuses(count);
      change(answers[0]!);
      const reasons = [...reasonsOf(answers[0]!, clockInSync)];
      for (const reason of reasons) checkTexts(reason);
      return reasons;
    };
    const [one, ...more] = only(1);
    assert.deepEqual(
      [one!.code, one!.severity, more.length, verdictOf([one!])],
      ['copies-few', 'degraded', 0, 'degraded'],
    );
    assert.equal(one!.what, 'the data has only one replica, on the only node; 3 are configured');
    assert.match(one!.action, /^add 2 more nodes .* replicas: 1$/);
    assert.match(only(2)[0]!.what, /^the data has only 2 replicas/);
    assert.match(only(2)[0]!.action, /^add 1 more node /);
    assert.deepEqual(
      only(1, (own) => {
        own.replicas = 1;
      }),
      [],
    );
    assert.deepEqual(only(3), []);
    const joins = (count: number): StatusReason[] =>
      only(count, (own) => {
        own.members.at(-1)!.state = 'joining';
      });
    assert.deepEqual(joins(3), [], 'the change in progress is reported instead');
    assert.match(joins(2)[0]!.what, /^the data has only one replica/);
    assert.match(joins(2)[0]!.action, /^add 1 more node /);
  });

  it("reports each member's remaining work and whom a change waits for, but not a quick change", () => {
    const join: Draft<ChangeStatus> = {
      kind: 'join',
      nodes: ['n3'],
      gone: [],
      cancelled: false,
      phase: 'copy',
      sinceMs: 10_000,
      busy: ['n1', 'n3'],
      waitsFor: [],
      partitions: 512,
      partitionsDone: 320,
      bytes: 1000,
      bytesLeft: 600,
      bytesPerSecond: 10,
    };
    const as = (change: Partial<ChangeStatus>, member: object = {}): string =>
      reasonsAfter((own, cluster) => {
        own.change = { ...join, ...(change as object) };
        Object.assign(cluster.view('n1', 'n3'), member);
      });
    const textsOf = (change: Partial<ChangeStatus>): string[] => {
      const { answers } = new Statuses();
      return reasonsOf({ ...answers[0]!, change: { ...join, ...change } }, clockInSync).map(
        ({ what }) => what,
      );
    };
    assert.equal(as({}), 'change-under-way degraded n1, change-under-way degraded n3');
    assert.deepEqual(textsOf({}), [
      'the join of n3: n1 has fetched 320 of 512 partitions, about 1m remaining',
      'the join of n3: n3 is fetching or verifying its new partitions',
    ]);
    assert.equal(as({ sinceMs: CHANGE_QUIET_MS - 1 }), '');
    assert.equal(as({ busy: [] }), '');
    assert.equal(as({ busy: ['n3'], waitsFor: ['n3'], sinceMs: 0 }), 'change-waits degraded n3');
    // A joining node holds no data yet, so it is not reported as down.
    const joining = { state: 'joining', status: 'down', reachable: false };
    assert.equal(as({ busy: ['n3'], waitsFor: ['n3'] }, joining), 'change-waits degraded n3');
    assert.equal(
      as({ busy: ['n3'], waitsFor: ['n3'] }, { status: 'down', reachable: false }),
      'member-down degraded n3, change-waits degraded n3',
    );
    // Until it starts, all members wait for it, and the busy ones are not reported.
    const enrol = { phase: 'enrol', busy: ['n1', 'n2', 'n3'], waitsFor: ['n3'] } as const;
    assert.equal(as(enrol, joining), 'change-waits degraded n3');
    assert.deepEqual(textsOf(enrol), ['the join of n3 waits for n3 to start']);
    assert.deepEqual(textsOf({ ...enrol, busy: ['n2', 'n3'], waitsFor: [] }), [
      'the join of n3: n2 cannot reach n3 yet',
      'the join of n3: n3 starts',
    ]);
    const one = { busy: ['n2'], phase: 'switch', partitions: 0 } as const;
    const kinds = [
      textsOf({ ...one, kind: 'leave', nodes: ['n3'] }),
      textsOf({ ...one, kind: 'remove', nodes: [], gone: ['n8', 'n9'] }),
      textsOf({ ...one, kind: 'replace', nodes: ['n3'], gone: ['n9'] }),
      textsOf({ ...one, kind: 'weight', nodes: ['n2'], cancelled: true }),
    ].map(([what]) => what!.split(': ')[0]);
    assert.deepEqual(kinds, [
      'the decommissioning of n3',
      'the removal of n8, n9',
      'the replacement of n9 by n3',
      'the weight change of n2, which was cancelled,',
    ]);
  });

  it('is degraded for a member that is down, suspect or unreachable, but never for the node itself', () => {
    const as = (id: string, change: object): string =>
      reasonsAfter((_, cluster) => Object.assign(cluster.view('n1', id), change));
    assert.equal(as('n2', { status: 'down', reachable: false }), 'member-down degraded n2');
    assert.equal(as('n2', { status: 'left', reachable: false }), 'member-down degraded n2');
    assert.equal(as('n2', { status: 'suspect' }), 'member-suspect degraded n2');
    assert.equal(as('n2', { reachable: false }), 'member-unreachable degraded n2');
    assert.equal(as('n1', { status: 'down', reachable: false }), '');
  });

  it('is degraded at 80 % of the hint limit, and critical when it is full and fallback nodes are needed', () => {
    const kept = (share: number, onStandIns = 0): string =>
      reasonsAfter((own, cluster) => {
        own.partitions = { ...own.partitions, onStandIns };
        cluster.hint('n1', 'n2', { count: 1, bytes: share * own.hints.bytesMax, oldestAgeMs: 10 });
      });
    assert.equal(kept(0.79), '');
    assert.equal(kept(0.81), 'hints-filling degraded n2');
    assert.equal(kept(0.995), 'hints-full degraded n2');
    assert.equal(kept(0.995, 5), 'hints-full critical n2, quorum-on-stand-ins degraded');
  });

  it('is degraded on a node that holds unreadable hints', () => {
    const unreadable = (count: number): string =>
      reasonsAfter((own) => Object.assign(own.hints, { count, unreadable: count }));
    assert.equal(unreadable(0), '');
    assert.equal(unreadable(2), 'hints-unreadable degraded n1');
  });

  it('reports lag only above its limit, and only for a live member', () => {
    const lag = (lagMs: number, status: string): string =>
      reasonsAfter((_, cluster) => Object.assign(cluster.view('n1', 'n2'), { lagMs, status }));
    assert.equal(lag(LAG_LIMIT_MS, 'alive'), '');
    assert.equal(lag(LAG_LIMIT_MS + 1, 'alive'), 'lag-high degraded n2');
    assert.equal(lag(LAG_LIMIT_MS + 1, 'down'), 'member-down degraded n2');
  });

  it('reports a local rebuild, and the member that holds a horizon back', () => {
    assert.equal(
      reasonsAfter((own) =>
        Object.assign(own.past, { whole: false, state: 'lost', vouched: 3, reason: 'empty directory' }),
      ),
      'rebuilding degraded n1',
    );
    const waiting = new Statuses();
    const own = waiting.of('n1');
    Object.assign(own.past!, { whole: false, state: 'lost', vouched: 0, vouchedLoosely: 1024 });
    Object.assign(waiting.view('n1', 'n2'), { reachable: false });
    const rebuilding = reasonsOf(own, clockInSync).find(({ code }) => code === 'rebuilding')!;
    assert.match(rebuilding.what, /0 of 1024 partitions, and 1024 more from the reachable replicas only/);
    assert.match(rebuilding.action, /^start n2: /);
    for (const state of ['new', 'asking']) {
      assert.equal(
        reasonsAfter((own) => Object.assign(own.past, { whole: false, state })),
        'rebuilding degraded n1',
      );
    }
    const held = (own: AnswerDraft): unknown =>
      Object.assign(own.horizon, { held: 2, heldBy: 'n3', reason: 'it is away', ageMs: 5 * 3_600_000 });
    assert.equal(reasonsAfter(held), 'horizon-held degraded n3');
  });

  it("reports a member's rebuild instead of its lag, as critical if reads fail because of it", () => {
    const rebuilt = (onRebuilding: number, status = 'alive'): string =>
      reasonsAfter((own, cluster) => {
        Object.assign(cluster.view('n1', 'n2'), { rebuildingMs: 200_000, lagMs: 200_000, status });
        own.partitions = { ...own.partitions, onRebuilding };
      });
    assert.equal(rebuilt(0), 'rebuilding degraded n2');
    assert.equal(rebuilt(7), 'rebuilding critical n2');
    assert.equal(rebuilt(0, 'down'), 'member-down degraded n2', 'a member that is down is reported as down');
  });

  it('lists critical reasons first, and takes the highest severity', () => {
    const both = (own: AnswerDraft, cluster: Statuses): void => {
      cluster.view('n1', 'n2').status = 'suspect';
      own.hints.bytesMax = 1000;
      own.partitions = { ...own.partitions, onStandIns: 7 };
      cluster.hint('n1', 'n3', { count: 1, bytes: 1000, oldestAgeMs: 10 });
    };
    assert.equal(
      reasonsAfter(both),
      'hints-full critical n3, quorum-on-stand-ins degraded, member-suspect degraded n2',
    );
    const cluster = new Statuses();
    both(cluster.of('n1'), cluster);
    assert.equal(verdictOf(reasonsOf(cluster.of('n1'), clockInSync)), 'critical');
  });

  it('is critical after a recent siblings refusal, naming the prefix, and degraded near a limit', () => {
    const of = (change: Partial<AnswerDraft['siblings']>): string =>
      reasonsAfter((own) => Object.assign(own.siblings, change));
    const refused = { refused: 7, refusedPrefix: 'cart:', refusedWhy: 'it has 32 siblings' };
    assert.equal(of({ ...refused, refusedAgoMs: SIBLINGS_REFUSED_MS }), 'siblings-full critical');
    assert.equal(of({ ...refused, refusedAgoMs: SIBLINGS_REFUSED_MS + 1 }), '');
    assert.equal(of({ valuesMost: 24, valuesMostPrefix: 'cart:' }), 'siblings-many degraded');
    assert.equal(of({ valuesMost: 23 }), '');
    assert.equal(of({ valuesMost: 1, valuesMax: 1 }), '', 'a single value is not a sibling');
    assert.equal(of({ actorsMost: 96, actorsMostPrefix: 'cart:' }), 'siblings-many degraded');
    assert.equal(of({ actorsMost: 95 }), '');
    const { siblings, ...rest } = new Statuses().of('n1');
    const [full] = reasonsOf(
      { ...rest, siblings: { ...siblings, ...refused, refusedAgoMs: 5 } },
      clockInSync,
    );
    assert.match(full!.what, /cart:.*32 siblings/);
    assert.match(full!.action, /DURE\.GET.*DURE\.SET.*CONTEXT/);
  });

  it('counts a node as settled only if no work is outstanding', () => {
    const settled = (change: (own: AnswerDraft, cluster: Statuses) => unknown): boolean => {
      const cluster = new Statuses();
      change(cluster.of('n1'), cluster);
      return isSettled(cluster.of('n1'));
    };
    assert.equal(
      settled(() => {}),
      true,
    );
    for (const change of [
      (own: AnswerDraft) => Object.assign(own.hints, { count: 1 }),
      (own: AnswerDraft) => Object.assign(own.hints, { loading: true }),
      (own: AnswerDraft) => Object.assign(own.repair, { differing: 1 }),
      (own: AnswerDraft) => Object.assign(own.repair, { unknown: 1 }),
      (own: AnswerDraft) => Object.assign(own.past, { whole: false }),
      (own: AnswerDraft) => Object.assign(own.past, { unheard: 1 }),
      (own: AnswerDraft) => Object.assign(own, { change: { kind: 'join' } }),
      (own: AnswerDraft) => Object.assign(own.partitions, { strays: 1 }),
      (_: AnswerDraft, cluster: Statuses) => Object.assign(cluster.view('n1', 'n3'), { reachable: false }),
      // A node whose state is unknown is not settled.
      (own: AnswerDraft) => Object.assign(own, { hints: undefined }),
      (own: AnswerDraft) => Object.assign(own, { repair: undefined }),
      (own: AnswerDraft) => Object.assign(own, { past: undefined }),
    ]) {
      assert.equal(settled(change), false, String(change));
    }
  });
});
