/** What `dure status` says about groups, and about updates that ran without a majority. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { clusterView } from '../../../src/http/client/cluster-view.ts';
import { renderCluster } from '../../../src/main/cli/status-render.ts';
import type { GroupStatus } from '../../../src/node/api/status.ts';
import { type Draft, Statuses } from '../../support/statuses.ts';

function render(statuses: Statuses, width: number = Number.POSITIVE_INFINITY): string {
  return renderCluster(clusterView(statuses.report()), { width, color: false });
}

function group(leader: string, ballot: number, rest: Partial<Draft<GroupStatus>> = {}): Draft<GroupStatus> {
  const lastChange = { at: ballot, ageMs: 3000, leader, previous: 'n1', reason: 'silent' as const };
  return { members: ['n1', 'n2', 'n3'], partitions: 1024, leader, ballot, lastChange, ...rest };
}

describe('the groups in dure status', () => {
  it('come from the leader with the highest ballot, although its predecessor still claims to lead', () => {
    const statuses = new Statuses();
    const followers = [
      { id: 'n1', lagMs: 2500, lagEntries: 1204 },
      { id: 'n2', lagMs: 0, lagEntries: 0 },
    ];
    statuses.of('n1').groups = [group('n1', 64, { followers: [] })];
    statuses.of('n2').groups = [group('n3', 130)];
    statuses.of('n3').groups = [group('n3', 130, { followers })];
    const table = `
GROUP     LEADER  FOLLOWER LAG                   LAST CHANGE
n1,n2,n3  n3      n1 2.5s (1,204 entries), n2 0  3.0s ago: n1 did not answer in time

All is well`;
    assert.ok(render(statuses).includes(table), render(statuses));
    const narrow = render(statuses, 40);
    assert.match(narrow, /Group n1,n2,n3: leader n3;/);
    for (const line of narrow.split('\n')) assert.ok(line.length <= 40, line);
  });

  it('are at most eight, the lagging ones first, and one without a leader is no fault', () => {
    const statuses = new Statuses();
    statuses.of('n1').groups = Array.from({ length: 300 }, (_, at) =>
      group(at < 298 ? 'n1' : '', at, {
        members: ['n1', `x${at}`],
        followers: [{ id: `x${at}`, lagMs: at === 7 ? 9000 : 300 - at, lagEntries: 1 }],
      }),
    );
    const text = render(statuses);
    assert.deepEqual(text.match(/(?<=^n1,x)\d+/gm)?.map(Number), [7, 299, 298, 297, 296, 295, 294, 293]);
    assert.match(text, /These are 8 of 300 groups.*2 groups have no leader.*All is well/s);
    // n2 reports no groups, like a node of 0.4.0.
    assert.match(text, /LEADS +LAG.*\n {2}n1 .* 298 +0 {2}yes.*\n {2}n2 .* - +0 {2}yes/);
  });

  it('are left out if no node reports any', () => {
    assert.doesNotMatch(render(new Statuses()), /GROUP|LEADS/);
  });
});

describe('updates without a majority in dure status', () => {
  function begin(): Statuses {
    const statuses = new Statuses();
    const at = Date.UTC(2026, 10, 21, 15);
    const stock = { prefix: 'stock:', updates: 19 };
    const record = { updates: 19, firstAt: at, lastAt: at, ageMs: 3_600_000, hasMorePrefixes: false };
    statuses.of('n1').withoutMajority = { ...record, prefixes: [stock] };
    const prefixes = [{ prefix: 'lock:', updates: 3 }, stock];
    statuses.of('n3').withoutMajority = { ...record, updates: 22, firstAt: at - 100_000, prefixes };
    return statuses;
  }
  const notice =
    '! 41 updates ran without a majority between 2026-11-21T14:58:20Z and 2026-11-21T15:00:00Z, 1h ago, ' +
    'on keys beginning with "stock:" (38), "lock:" (3) (n1, n3 say) Means: ';

  it('replace "All is well", and leave the verdict alone', () => {
    const statuses = begin();
    const text = render(statuses).replace(/\s+/g, ' ');
    assert.ok(text.includes(`Healthy now, but updates ran without a majority. ${notice}`), text);
    assert.doesNotMatch(text, /All is well/);
    const { verdict, reasons, settled } = clusterView(statuses.report());
    assert.deepEqual([verdict, reasons, settled], ['well', [], true]);
  });

  it('are shown during an outage too', () => {
    const statuses = begin();
    statuses.down('n2', 5000);
    const text = render(statuses).replace(/\s+/g, ' ');
    assert.ok(text.includes(notice) && text.includes('Degraded: '), text);
  });
});
