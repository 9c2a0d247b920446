/** The output of `dure status` as golden texts: several situations and widths, with and without colour. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { adviceInKorean, detailsInKorean } from '../../../page/reasons.ts';
import { clusterView } from '../../../src/http/client/cluster-view.ts';
import type { ClusterReport } from '../../../src/http/client/status-fetch.ts';
import { renderCluster } from '../../../src/main/cli/status-render.ts';
import { Statuses } from '../../support/statuses.ts';

const minuteMs = 60_000;
const hourMs = 60 * minuteMs;

/** Renders all columns. */
function render(report: ClusterReport, width: number = Number.POSITIVE_INFINITY, color = false): string {
  return renderCluster(clusterView(report), { width, color, all: true });
}

/** Returns the output without the legend, which never changes. */
function body(report: ClusterReport, width?: number): string {
  const text = render(report, width);
  const at = text.indexOf('\nhints held: ');
  assert.ok(at > 0, 'there is a legend');
  return text.slice(0, at);
}

function golden(actual: string, expected: string): void {
  assert.equal(actual, expected.replace(/^\n/, ''));
}

describe('the columns of dure status', () => {
  const textOf = (statuses: Statuses): string =>
    renderCluster(clusterView(statuses.report()), { width: Number.POSITIVE_INFINITY, color: false });
  const dynamoColumnsOf = (statuses: Statuses): readonly string[] =>
    textOf(statuses).match(/PHI|HINTS \w+|REPAIR|HORIZON/g) ?? [];

  it("omit Dynamo's mechanisms under the default policy, also from the legend", () => {
    golden(
      textOf(new Statuses()),
      `
Cluster shop: 3 nodes, N=3, epoch 1, Dure 0.1.0

  NODE  ZONE  STATE      PEER VIEW  LAG  REBUILT    P95  STORAGE
  n1    a     up 3h 12m  alive        0  yes      0.6ms  1.0 GiB
  n2    b     up 3h 12m  alive        0  yes      0.6ms  1.0 GiB
  n3    c     up 3h 12m  alive        0  yes      0.6ms  1.0 GiB

All is well, and nothing is outstanding.

lag: age of the oldest write it is known to be missing.
Cluster id: 54095409540954095409540954095409
`,
    );
  });

  it('are all shown if one node reports a weaker policy', () => {
    const statuses = new Statuses();
    statuses.of('n2').hasWeakerPolicy = true;
    assert.equal(textOf(statuses), render(new Statuses().report()));
  });

  it('include each that has a warning', () => {
    const hinted = new Statuses();
    hinted.hint('n1', 'n3', { count: 1, bytes: 100, oldestAgeMs: 1000 });
    assert.deepEqual(dynamoColumnsOf(hinted), ['HINTS HELD', 'HINTS PENDING']);
    const differing = new Statuses();
    differing.of('n2').repair.differing = 1;
    assert.deepEqual(dynamoColumnsOf(differing), ['REPAIR']);
    const blocked = new Statuses();
    blocked.down('n3', 4 * hourMs);
    Object.assign(blocked.of('n1').horizon, { held: 200, heldBy: 'n3' });
    assert.deepEqual(dynamoColumnsOf(blocked), ['PHI', 'HORIZON']);
  });
});

describe('the text of dure status', () => {
  it('shows the latest backup that any node knows of', () => {
    const statuses = new Statuses();
    assert.equal(clusterView(statuses.report()).backup, null);
    statuses.of('n1').backup = { id: 'older', time: 1000, ageMs: 27 * hourMs };
    statuses.of('n3').backup = { id: 'newer', time: 2000, ageMs: 3 * hourMs };
    assert.equal(render(statuses.report()).split('\n')[1], 'Last backup: 3h ago (newer)');
  });

  it('says what to do about a process that is down while its machine runs', () => {
    const statuses = new Statuses(3, 'n3~2');
    statuses.down('n3~2', minuteMs);
    const down = clusterView(statuses.report()).reasons.find(({ code }) => code === 'member-down');
    assert.match(
      down!.action,
      /^read the log of its machine.*if n3~2 is not back .* restart "dure start" there$/,
    );
  });

  it('advises to fix the network, and to start no node, if nodes that consider each other down both answer', () => {
    const partitioned = (count: number, ...sides: readonly (readonly string[])[]): readonly string[] => {
      const statuses = new Statuses(count);
      const sideOf = (id: string): number => sides.findIndex((side) => side.includes(id));
      for (const { node, members, partitions } of statuses.answers) {
        if (sideOf(node) >= 0) partitions.withoutQuorum = partitions.count;
        for (const member of members)
          if (sideOf(member.id) !== sideOf(node)) Object.assign(member, { status: 'down', reachable: false });
      }
      const { reasons } = clusterView(statuses.report());
      for (const { action } of reasons) assert.match(action, /^fix the network/);
      return reasons.filter(({ code }) => code !== 'quorum-lost').map(({ what }) => what);
    };
    assert.deepEqual(partitioned(3, ['n2']), ['n2 is running, but cut off from n1, n3']);
    assert.deepEqual(partitioned(5, ['n4', 'n5']), ['n4, n5 are running, but cut off from n1, n2, n3']);
    assert.deepEqual(partitioned(4, ['n1'], ['n2']), [
      'n1 is running, but cut off from n2, n3, n4',
      'n2 is running, but cut off from n1, n3, n4',
    ]);
  });

  it('shows storage statistics, also for a node without them and for an idle one', () => {
    const statuses = new Statuses();
    const idle = {
      bytesLive: 0,
      bytesDead: 0,
      gets: 0,
      getsFromFiles: 0,
      bytesTaken: 0,
      bytesWritten: 0,
      stalls: 0,
    };
    statuses.of('n1').storage.files = {
      ...{ bytesLive: 1.5 * 1024 ** 3, bytesDead: 200 * 1024 ** 2, gets: 1000, getsFromFiles: 1 },
      ...{ bytesTaken: 1000, bytesWritten: 2340, stalls: 2 },
    };
    statuses.of('n3').storage.files = idle;
    const text = renderCluster(clusterView(statuses.report()), {
      width: 100,
      color: false,
      storage: true,
    });
    assert.deepEqual(text.split('\n').slice(2, 6), [
      '  NODE  STORAGE     LIVE     DEAD  WRITE AMP  CACHE HITS  STALLS',
      '  n1    1.0 GiB  1.5 GiB  200 MiB      2.3 x        99 %       2',
      '  n2    1.0 GiB        -        -          -           -       -',
      '  n3    1.0 GiB      0 B      0 B          -           -       0',
    ]);
    assert.match(text, /^live: uncompressed size/m);
  });

  it('shows a healthy cluster', () => {
    golden(
      render(new Statuses().report()),
      `
Cluster shop: 3 nodes, N=3, epoch 1, Dure 0.1.0

  NODE  ZONE  STATE      PEER VIEW  PHI  HINTS HELD  HINTS PENDING  LAG  REPAIR         HORIZON  REBUILT    P95  STORAGE
  n1    a     up 3h 12m  alive      0.4           0              0    0  equal, 5m ago       3m  yes      0.6ms  1.0 GiB
  n2    b     up 3h 12m  alive      0.4           0              0    0  equal, 5m ago       3m  yes      0.6ms  1.0 GiB
  n3    c     up 3h 12m  alive      0.4           0              0    0  equal, 5m ago       3m  yes      0.6ms  1.0 GiB

All is well, and nothing is outstanding.

hints held: hints this node stores for unavailable members. hints pending: hints other nodes store
for this node. lag: age of the oldest write it is known to be missing. horizon: age of the tombstone
horizon; older tombstones are collected.
Cluster id: 54095409540954095409540954095409
`,
    );
  });

  it('names the policy that locks and counters need once, and stays healthy', () => {
    const cluster = new Statuses();
    for (const [i, status] of cluster.answers.entries()) {
      status.unsafeUpdates.push({ family: 'counter', count: 7 + i, prefix: i === 0 ? '' : 'id:' });
      status.unsafeUpdates.push({ family: 'lock', count: 1, prefix: 'lock:' });
    }
    const advice = `
All is well, and nothing is outstanding.

Locks and unique numbers need policy PC/EC (npx dure policy set lock: PC/EC); the keys of INCR
(id:), SET NX (lock:) have a different policy, and two clients may both succeed: under PA/EC in a
network partition, under a leaderless policy in any failover.
`;
    assert.ok(body(cluster.report()).endsWith(advice), body(cluster.report()));
    const korean = adviceInKorean(clusterView(cluster.report()).advice);
    assert.match(korean, /^잠금과 고유 번호.*npx dure policy set lock: PC\/EC.*SET NX.*있습니다\.$/);
    for (const { unsafeUpdates } of cluster.answers) for (const each of unsafeUpdates) each.prefix = '';
    assert.equal(body(cluster.report()), body(new Statuses().report()), 'their policy is now strict');
  });

  it('shows the progress that a joining node reports itself', () => {
    const cluster = new Statuses();
    for (const status of cluster.answers) {
      status.epoch = 2;
      cluster.view(status.node, 'n3').state = 'joining';
      // The joining node has no replica to compare yet.
      if (status.node === 'n3') Object.assign(status.repair, { comparisons: 0, equal: 0, roundAgeMs: null });
      const stats = status.node === 'n3' ? { partitions: 512, partitionsDone: 320 } : {};
      status.change = {
        ...{ kind: 'join', nodes: ['n3'], gone: [], cancelled: false, phase: 'copy', sinceMs: 40_000 },
        ...{ busy: ['n3'], waitsFor: [], bytes: 0, bytesLeft: 6_000_000, bytesPerSecond: 100_000 },
        ...{ partitions: 0, partitionsDone: 0, ...stats },
      };
    }
    golden(
      body(cluster.report()),
      `
Cluster shop: 3 nodes, N=3, epoch 2, Dure 0.1.0

  NODE  ZONE  STATE      PEER VIEW  PHI  HINTS HELD  HINTS PENDING  LAG  REPAIR         HORIZON  REBUILT    P95  STORAGE
  n1    a     up 3h 12m  alive      0.4           0              0    0  equal, 5m ago       3m  yes      0.6ms  1.0 GiB
  n2    b     up 3h 12m  alive      0.4           0              0    0  equal, 5m ago       3m  yes      0.6ms  1.0 GiB
  n3    c     joining    alive      0.4           0              0    0  joining             3m  yes      0.6ms  1.0 GiB

Degraded: all keys are served, but a node or a replica is unavailable, lagging, or near a limit.

!  the join of n3: n3 has fetched 320 of 512 partitions, about 1m remaining (n1, n2 say)
   Means: all keys are served as before; rebalancing uses some CPU, disk and network until it
          completes.
   Do:    nothing: the change continues automatically, even if the command that started it has
          exited.
`,
    );
  });

  it('shows a node that is down, and the hints that are pending for it', () => {
    const cluster = new Statuses();
    cluster.down('n3', 200_000);
    cluster.hint('n1', 'n3', { count: 1204, bytes: 118_300, oldestAgeMs: 198_400 });
    cluster.hint('n2', 'n3', { count: 800, bytes: 80_000, oldestAgeMs: 120_000 });
    golden(
      body(cluster.report()),
      `
Cluster shop: 3 nodes, 2 answer, N=3, epoch 1, Dure 0.1.0

  NODE  ZONE  STATE      PEER VIEW  PHI  HINTS HELD  HINTS PENDING     LAG  REPAIR         HORIZON  REBUILT    P95  STORAGE
  n1    a     up 3h 12m  alive      0.4       1,204              0       0  equal, 5m ago       3m  yes      0.6ms  1.0 GiB
  n2    b     up 3h 12m  alive      0.4         800              0       0  equal, 5m ago       3m  yes      0.6ms  1.0 GiB
  n3    c     no answer  down       >99           -          2,004  3m 18s  -                    -  -        0.6ms  -

Degraded: all keys are served, but a node or a replica is unavailable, lagging, or near a limit.

!  n3 is down, silent for 3m 20s (n1, n2 say)
   Means: its keys are served by their other replicas, with reduced redundancy; 2,004 hints are
          pending for it on other nodes.
   Do:    start n3 again; it catches up automatically.
`,
    );
    const [isDown] = clusterView(cluster.report()).reasons;
    assert.equal(detailsInKorean(isDown!), '3m 20s 동안 응답 없음, 기다리는 행 2,004개');
  });

  it('drops the least important columns in a narrow terminal, and names them', () => {
    const cluster = new Statuses();
    cluster.down('n3', 200_000);
    const report = cluster.report();
    golden(
      render(report, 72),
      `
Cluster shop: 3 nodes, 2 answer, N=3, epoch 1, Dure 0.1.0

  NODE  STATE      PEER VIEW  HINTS HELD  HINTS PENDING  LAG  REBUILT
  n1    up 3h 12m  alive               0              0    0  yes
  n2    up 3h 12m  alive               0              0    0  yes
  n3    no answer  down                -              0    0  -

Degraded: all keys are served, but a node or a replica is unavailable,
lagging, or near a limit.

!  n3 is down, silent for 3m 20s (n1, n2 say)
   Means: its keys are served by their other replicas, with reduced
          redundancy.
   Do:    start n3 again; it catches up automatically.

hints held: hints this node stores for unavailable members. hints
pending: hints other nodes store for this node. lag: age of the oldest
write it is known to be missing. horizon: age of the tombstone horizon;
older tombstones are collected.
Cluster id: 54095409540954095409540954095409
A wider terminal shows zone, phi, repair, horizon, p95, storage too; 72
columns here.
`,
    );
    for (const width of [40, 60, 80, 100, 120, 200]) {
      const lines = render(report, width).split('\n');
      const longest = lines.reduce((one, other) => (other.length > one.length ? other : one));
      assert.ok(longest.length <= width, `${width} columns: ${longest}`);
    }
  });

  it('shows a node that is rebuilding after data loss', () => {
    const cluster = new Statuses();
    const { past, repair } = cluster.of('n2');
    Object.assign(past, {
      whole: false,
      state: 'lost',
      vouched: 420,
      progress: 0.41,
      reason: 'its directory was empty',
    });
    Object.assign(repair, { running: true, progress: 0.41, equal: 1024, differing: 12, unknown: 1012 });
    golden(
      body(cluster.report()),
      `
Cluster shop: 3 nodes, N=3, epoch 1, Dure 0.1.0

  NODE  ZONE  STATE      PEER VIEW  PHI  HINTS HELD  HINTS PENDING  LAG  REPAIR                 HORIZON  REBUILT            P95  STORAGE
  n1    a     up 3h 12m  alive      0.4           0              0    0  equal, 5m ago               3m  yes              0.6ms  1.0 GiB
  n2    b     up 3h 12m  alive      0.4           0              0    0  12 differ, round 41 %       3m  rebuilding 41 %  0.6ms  1.0 GiB
  n3    c     up 3h 12m  alive      0.4           0              0    0  equal, 5m ago               3m  yes              0.6ms  1.0 GiB

Degraded: all keys are served, but a node or a replica is unavailable, lagging, or near a limit.

!  n2 lost data (its directory was empty) and is rebuilding: 420 of 1024 partitions
   Means: partitions not yet rebuilt are read from the other replicas; redundancy is reduced until
          the rebuild completes.
   Do:    keep the other nodes running until the rebuild completes.
`,
    );
  });

  it('names the member that has blocked the horizon for hours', () => {
    const cluster = new Statuses(4);
    cluster.down('n4', 4 * hourMs);
    for (const id of ['n1', 'n2']) {
      const held = { ageMs: 4 * hourMs, held: 200, heldBy: 'n4', reason: 'it is away' };
      Object.assign(cluster.of(id).horizon, held);
    }
    golden(
      body(cluster.report()),
      `
Cluster shop: 4 nodes, 3 answer, N=3, epoch 1, Dure 0.1.0

  NODE  ZONE  STATE      PEER VIEW  PHI  HINTS HELD  HINTS PENDING  LAG  REPAIR                   HORIZON  REBUILT    P95  STORAGE
  n1    a     up 3h 12m  alive      0.4           0              0    0  equal, 5m ago  4h, blocked by n4  yes      0.6ms  1.0 GiB
  n2    b     up 3h 12m  alive      0.4           0              0    0  equal, 5m ago  4h, blocked by n4  yes      0.6ms  1.0 GiB
  n3    c     up 3h 12m  alive      0.4           0              0    0  equal, 5m ago                 3m  yes      0.6ms  1.0 GiB
  n4    a     no answer  down       >99           -              0    0  -                              -  -        0.6ms  -

Degraded: all keys are served, but a node or a replica is unavailable, lagging, or near a limit.

!  n4 is down, silent for 4h (n1, n2, n3 say)
   Means: its keys are served by their other replicas, with reduced redundancy.
   Do:    start n4 again; it catches up automatically.

!  tombstone garbage collection has been stalled in 200 partitions for 4h, blocked by n4: it is away
   (n1, n2 say)
   Means: deletes remain correct; tombstones accumulate, which only costs disk space.
   Do:    start n4 again.
`,
    );
  });

  it('shows a network partition between two nodes that the others can reach', () => {
    const cluster = new Statuses();
    Object.assign(cluster.view('n1', 'n2'), { reachable: false, seenThrough: 'n3' });
    golden(
      body(cluster.report()),
      `
Cluster shop: 3 nodes, N=3, epoch 1, Dure 0.1.0

  NODE  ZONE  STATE      PEER VIEW        PHI  HINTS HELD  HINTS PENDING  LAG  REPAIR         HORIZON  REBUILT    P95  STORAGE
  n1    a     up 3h 12m  alive            0.4           0              0    0  equal, 5m ago       3m  yes      0.6ms  1.0 GiB
  n2    b     up 3h 12m  unreachable 1/2  0.4           0              0    0  equal, 5m ago       3m  yes      0.6ms  1.0 GiB
  n3    c     up 3h 12m  alive            0.4           0              0    0  equal, 5m ago       3m  yes      0.6ms  1.0 GiB

Degraded: all keys are served, but a node or a replica is unavailable, lagging, or near a limit.

!  n1 cannot reach n2, although n3 can
   Means: the network between the two is partitioned or slow; each continues with the nodes it can
          reach.
   Do:    check the network between n1 and n2.
`,
    );
    Object.assign(cluster.view('n2', 'n1'), { reachable: false, seenThrough: 'n3' });
    golden(
      body(cluster.report()),
      `
Cluster shop: 3 nodes, N=3, epoch 1, Dure 0.1.0

  NODE  ZONE  STATE      PEER VIEW        PHI  HINTS HELD  HINTS PENDING  LAG  REPAIR         HORIZON  REBUILT    P95  STORAGE
  n1    a     up 3h 12m  unreachable 1/2  0.4           0              0    0  equal, 5m ago       3m  yes      0.6ms  1.0 GiB
  n2    b     up 3h 12m  unreachable 1/2  0.4           0              0    0  equal, 5m ago       3m  yes      0.6ms  1.0 GiB
  n3    c     up 3h 12m  alive            0.4           0              0    0  equal, 5m ago       3m  yes      0.6ms  1.0 GiB

Degraded: all keys are served, but a node or a replica is unavailable, lagging, or near a limit.

!  n1 and n2 cannot reach each other; other nodes reach both
   Means: the network between the two is partitioned or slow; each continues with the nodes it can
          reach.
   Do:    check the network between n1 and n2.
`,
    );
  });

  it('lists a full disk and a lost quorum as critical, before the nodes that are down', () => {
    const cluster = new Statuses();
    cluster.down('n2', 20_000);
    cluster.down('n3', 20_000);
    cluster.of('n1').partitions.withoutQuorum = 1024;
    cluster.of('n1').storage.state = 'full';
    golden(
      body(cluster.report()),
      `
Cluster shop: 3 nodes, 1 answer, N=3, epoch 1, Dure 0.1.0

  NODE  ZONE  STATE      PEER VIEW  PHI  HINTS HELD  HINTS PENDING  LAG  REPAIR         HORIZON  REBUILT    P95  STORAGE
  n1    a     up 3h 12m  -            -           0              -    -  equal, 5m ago       3m  yes          -  full
  n2    b     no answer  down       >99           -              0    0  -                    -  -        0.6ms  -
  n3    c     no answer  down       >99           -              0    0  -                    -  -        0.6ms  -

Critical: some requests are failing, or will fail soon.

!! the storage of n1 is full
   Means: the node rejects writes and still serves reads; writes that need this replica fail.
   Do:    free some disk space: writes resume automatically.

!! too few nodes are reachable for 1024 of 1024 partitions (100 % of the keys) (n1 says)
   Means: requests on those keys that need a quorum fail; no data is lost.
   Do:    start the nodes that are down, or fix the network between the nodes.

!  n2 is down, silent for 20s (n1 says)
   Means: its keys have one reachable replica fewer.
   Do:    start n2 again; it catches up automatically.

!  n3 is down, silent for 20s (n1 says)
   Means: its keys have one reachable replica fewer.
   Do:    start n3 again; it catches up automatically.
`,
    );
  });

  it('shows a node that its peers reach but that does not respond to the command', () => {
    const cluster = new Statuses();
    cluster.silent.set('n2', 'no answer within 1 s');
    golden(
      body(cluster.report()),
      `
Cluster shop: 3 nodes, 2 answer, N=3, epoch 1, Dure 0.1.0

  NODE  ZONE  STATE      PEER VIEW  PHI  HINTS HELD  HINTS PENDING  LAG  REPAIR         HORIZON  REBUILT    P95  STORAGE
  n1    a     up 3h 12m  alive      0.4           0              0    0  equal, 5m ago       3m  yes      0.6ms  1.0 GiB
  n2    b     no answer  alive      0.4           -              0    0  -                    -  -        0.6ms  -
  n3    c     up 3h 12m  alive      0.4           0              0    0  equal, 5m ago       3m  yes      0.6ms  1.0 GiB

Degraded: all keys are served, but a node or a replica is unavailable, lagging, or near a limit.

!  n2 does not answer at 127.0.0.1:8372: no answer within 1 s
   Means: the other nodes reach it, so its data is served; only its status is unavailable from here.
   Do:    if this persists, check its process and log, and the network from here to its HTTP port.
`,
    );
  });

  it('reports keys at the siblings cap as critical, with their prefix and the remedy', () => {
    const cluster = new Statuses();
    for (const { siblings } of cluster.answers) {
      Object.assign(siblings, {
        refused: 3,
        refusedAgoMs: 1400,
        refusedPrefix: 'cart:',
        refusedWhy: 'it has 32 siblings and the limit is 32',
      });
    }
    const text = body(cluster.report(), 100);
    assert.doesNotMatch(text, /All is well/);
    golden(
      text.slice(text.indexOf('Critical')),
      `
Critical: some requests are failing, or will fail soon.

!! siblings cap reached: keys beginning with cart: (it has 32 siblings and the limit is 32) (n1, n2,
   n3 say)
   Means: writes that would add a sibling are rejected, 3 since start, the last 1.4s ago; no value
          is discarded, and other keys are not affected.
   Do:    make the clients that write those keys read first and pass the context back (DURE.GET key,
          then DURE.SET key value CONTEXT context); the error of a rejected write explains how to
          repair its key.
`,
    );
  });

  it('shows dashes for parts that a node does not report, and does not call the cluster settled', () => {
    const cluster = new Statuses();
    const nodes = cluster.report().nodes.map((node) => {
      const { hints, repair, horizon, past, ...answer } = node.answer!;
      return { ...node, answer: { ...answer, settled: false } };
    });
    golden(
      body({ nodes, problems: [] }),
      `
Cluster shop: 3 nodes, N=3, epoch 1, Dure 0.1.0

  NODE  ZONE  STATE      PEER VIEW  PHI  HINTS HELD  HINTS PENDING  LAG  REPAIR  HORIZON  REBUILT    P95  STORAGE
  n1    a     up 3h 12m  alive      0.4           -              0    0  -             -  -        0.6ms  1.0 GiB
  n2    b     up 3h 12m  alive      0.4           -              0    0  -             -  -        0.6ms  1.0 GiB
  n3    c     up 3h 12m  alive      0.4           -              0    0  -             -  -        0.6ms  1.0 GiB

All is well.
`,
    );
  });

  it('adds colours on request, without changing the text', () => {
    const cluster = new Statuses();
    cluster.down('n3', 200_000);
    const report = cluster.report();
    const colored = render(report, 120, true);
    assert.ok(colored.includes('\x1b[31mdown\x1b[39m'), 'down is red');
    assert.ok(colored.includes('\x1b[33m!  n3 is down'), 'a warning is yellow');
    assert.equal(colored.replace(/\x1b\[\d*m/g, ''), render(report, 120));
    assert.ok(!render(report, 120).includes('\x1b'));
  });
});

describe('the view of a cluster', () => {
  it('merges the same reason from several nodes, names them, and takes the worst values', () => {
    const cluster = new Statuses(5);
    cluster.down('n5', 10_000);
    Object.assign(cluster.view('n1', 'n5'), { status: 'suspect' });
    cluster.view('n2', 'n4').lagMs = 3 * minuteMs;
    cluster.view('n3', 'n4').lagMs = 90_000;
    cluster.view('n3', 'n1').phi = 7.5;
    const view = clusterView(cluster.report());
    assert.equal(view.verdict, 'degraded');
    assert.equal(view.settled, false);
    assert.deepEqual(
      view.reasons.map(({ code, subject, saidBy }) => [code, subject, saidBy.join(' ')]),
      [
        ['member-suspect', 'n5', 'n1'],
        ['member-down', 'n5', 'n2 n3 n4'],
        ['lag-high', 'n4', 'n2 n3'],
      ],
    );
    const [n1, , , n4, n5] = view.nodes;
    assert.equal(n1!.others.phiMax, 7.5);
    assert.deepEqual([n4!.others.lagMs, n4!.others.voices], [3 * minuteMs, 3]);
    assert.deepEqual([n5!.others.down, n5!.others.suspect, n5!.answer], [3, 1, undefined]);
  });

  it("uses a rebuilding node's own progress, and shows its lag as a lower bound", () => {
    const cluster = new Statuses();
    cluster.eachView('n2', { rebuildingMs: 90_000, lagMs: 90_000 });
    const lost = { whole: false, state: 'lost', vouched: 256, progress: 0.25, sinceMs: 90_000 } as const;
    Object.assign(cluster.of('n2').past, lost);
    const { reasons } = clusterView(cluster.report());
    assert.deepEqual(
      reasons.map(({ code, subject, saidBy }) => [code, subject, saidBy.join(' ')]),
      [['rebuilding', 'n2', 'n1 n2 n3']],
    );
    assert.match(reasons[0]!.what, /256 of 1024 partitions/);
    assert.match(render(cluster.report(), 200), /^ {2}n2 .*>1m 30s .*rebuilding 25 %/m);
    // If the node does not respond, the view of its peers remains.
    cluster.silent.set('n2', 'nothing listens there');
    assert.match(render(cluster.report(), 200), /^ {2}n2 .*no answer.*>1m 30s .*rebuilding /m);
  });

  it('keeps the hint warnings of two nodes apart', () => {
    const cluster = new Statuses();
    cluster.down('n3', 10_000);
    cluster.hint('n1', 'n3', { count: 9, bytes: 230 * 1024 * 1024, oldestAgeMs: 9000 });
    cluster.hint('n2', 'n3', { count: 9, bytes: 256 * 1024 * 1024, oldestAgeMs: 9000 });
    const view = clusterView(cluster.report());
    assert.deepEqual(
      view.reasons.map(({ code, severity, saidBy }) => [code, severity, saidBy.join(' ')]),
      [
        ['member-down', 'degraded', 'n1 n2'],
        ['hints-filling', 'degraded', 'n1'],
        ['hints-full', 'degraded', 'n2'],
      ],
    );
    assert.equal(view.verdict, 'degraded');
  });

  it('is settled only if every node responds and is settled', () => {
    const cluster = new Statuses();
    assert.equal(clusterView(cluster.report()).settled, true);
    cluster.of('n2').repair.unknown = 1;
    assert.equal(clusterView(cluster.report()).settled, false);
    cluster.of('n2').repair.unknown = 0;
    cluster.silent.set('n1', 'no answer');
    assert.equal(clusterView(cluster.report()).settled, false);
  });

  it('shows a node that shut down gracefully as stopped, not as down', () => {
    const cluster = new Statuses();
    cluster.down('n3', 5000);
    cluster.eachView('n3', { status: 'left' });
    const view = clusterView(cluster.report());
    assert.deepEqual([view.nodes[2]!.others.left, view.nodes[2]!.others.down], [2, 0]);
    assert.deepEqual(
      view.reasons.map(({ code, what }) => [code, what]),
      [['member-down', 'n3 was stopped']],
    );
    assert.match(renderCluster(view, { width: 120, color: false }), /n3 +c +no answer +stopped /);
  });

  it('reports a node that responds but does not serve', () => {
    const cluster = new Statuses();
    cluster.of('n2').fault = 'the node is stopping';
    const { reasons, verdict } = clusterView(cluster.report());
    assert.deepEqual([verdict, reasons[0]!.code, reasons[0]!.subject], ['degraded', 'not-serving', 'n2']);
  });
});
