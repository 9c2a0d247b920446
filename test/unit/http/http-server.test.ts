import assert from 'node:assert/strict';
import { connect } from 'node:net';
import { test } from 'node:test';
import { readMetrics } from '../../../src/autoscale/samples.ts';
import { Histogram } from '../../../src/base/histogram.ts';
import { HttpServer } from '../../../src/http/http-server.ts';
import type { RespServerView } from '../../../src/http/node-metrics.ts';
import type { MemberView, NodeStats } from '../../../src/node/api/api.ts';
import { LOG_SILENT } from '../../../src/ports/log.ts';
import { Topology } from '../../../src/topology/topology.ts';
import { FakeNode } from '../../support/fake-node.ts';
import { until } from '../../support/wait.ts';

const stats: NodeStats = {
  reads: 101,
  writes: 102,
  updates: 103,
  updatesWithoutMajority: 0,
  requestsWithoutMajority: 0,
  loans: 0,
  wideUpdates: 0,
  crossSlotWithoutMajority: 0,
  slotsBorrowed: 0,
  readsShared: 104,
  readsFromCopies: 0,
  prefetches: 204,
  forwards: 105,
  hedges: 106,
  repairsBlocking: 107,
  repairsAfter: 108,
  failuresQuorum: 109,
  failuresDeadline: 110,
  failuresOverload: 111,
  framesDamaged: 112,
  framesLate: 118,
  fallbackWrites: 0,
  siblingWrites: 0,
  siblingsMet: 0,
  siblingsRefused: 0,
  siblingsMost: 0,
  hints: 0,
  hintBytes: 0,
  hintsLoading: 0,
  hintsAccepted: 0,
  hintsUnreadable: 0,
  hintsDamaged: 0,
  hintsRefused: 0,
  hintsDelivered: 0,
  hintStragglers: 0,
  repairRowsSent: 0,
  repairRowsTaken: 0,
  repairRowsDropped: 0,
  repairRowBytes: 0,
  repairMetadataBytes: 0,
  repairRowsRead: 0,
  repairRounds: 0,
  repairRoundMs: 0,
  repairFailures: 0,
  repairSessions: 0,
  repairTimeMs: 0,
  rowsDamaged: 113,
  rowsRefusedClock: 114,
  typeConflicts: 0,
  requestsInFlight: 115,
  writesUnsettled: 123,
  framesSent: 116,
  messagesSent: 117,
  evictedKeys: 120,
  expiredKeys: 0,
  rowsRemoved: 0,
  dataBytes: 0,
  tombstoneBytes: 0,
  storage: {
    bytesMemory: 118,
    bytesDisk: 119,
    commits: 121,
    syncs: 122,
    files: {
      bytesLive: 131,
      bytesDead: 1370,
      gets: 132,
      getsFromFiles: 133,
      bytesTaken: 134,
      bytesWritten: 135,
      stalls: 136,
    },
  },
};

/** A node whose statistics all have different values. A test can change `down`. */
class NodeStub extends FakeNode {
  reads = 101;

  get down(): Set<string> {
    return this.dead;
  }

  override stats(): NodeStats {
    return { ...stats, reads: this.reads };
  }

  override members(): readonly MemberView[] {
    return super.members().map((member) => ({
      ...member,
      weight: 1.5,
      silenceMs: member.id === 'n1' ? 0 : 250.442276,
      replyP95Ms: 1.5,
    }));
  }
}

interface Setup {
  readonly node: NodeStub;
  readonly latency: Histogram;
  readonly statistics: RespServerView['statistics'];
  readonly port: number;
  fault: string | undefined;
  get(path: string): Promise<Response>;
}

async function withServer(run: (setup: Setup) => Promise<void>): Promise<void> {
  const node = new NodeStub();
  const latency = new Histogram();
  const respServer: RespServerView = {
    connectionCount: 3,
    bufferedBytes: 44,
    statistics: {
      connectionsReceived: 201,
      connectionsRejected: 202,
      connectionsDropped: 203,
      subscribersDropped: 209,
      protocolErrors: 204,
      commands: 205,
      commandsRefused: 206,
      saturatedMs: 2500,
      inputBytes: 207,
      outputBytes: 208,
      latency,
    },
  };
  const sources = { node, respServer, version: '1.2.3', fault: () => setup.fault, drain: async () => 0 };
  const server = new HttpServer({ port: 0 }, sources, LOG_SILENT);
  const port = await server.listen();
  const setup: Setup = {
    node,
    latency,
    statistics: respServer.statistics,
    port,
    fault: undefined,
    get: (path) => fetch(`http://127.0.0.1:${port}${path}`),
  };
  try {
    await run(setup);
  } finally {
    await server.close();
  }
}

test('/health/live succeeds even if the node has a fault', () =>
  withServer(async (setup) => {
    setup.fault = 'storage failed';
    const response = await setup.get('/health/live');
    assert.equal(response.status, 200);
    assert.deepEqual(await response.json(), { live: true, node: 'n1', version: '1.2.3' });
  }));

test('/health/ready succeeds with a quorum, even if one of three nodes is down', () =>
  withServer(async (setup) => {
    const all = await setup.get('/health/ready');
    assert.equal(all.status, 200);
    assert.deepEqual(await all.json(), {
      ready: true,
      problems: [],
      membersLive: 3,
      members: 3,
      partitions: 1024,
      partitionsWithoutQuorum: 0,
    });
    setup.node.down.add('n2');
    assert.equal((await setup.get('/health/ready')).status, 200);
  }));

test('a rebuilding node is ready for a load balancer, and for a rollout once it has read all live replicas', () =>
  withServer(async (setup) => {
    const codesWith = async (partitionsNone: number, partitionsLoose: number): Promise<number[]> => {
      const partitionsFull = 1024 - partitionsNone - partitionsLoose;
      const counts = {
        partitionsNone,
        partitionsLoose,
        partitionsFull,
        generation: 1,
        unansweredCount: 0,
        rows: 0,
      };
      setup.node.statusParts = { diskLoss: { state: 'lost', ...counts, sinceWall: 1, reason: 'empty' } };
      const responses = await Promise.all(
        ['', '?rebuilt=true'].map((query) => setup.get(`/health/ready${query}`)),
      );
      return responses.map(({ status }) => status);
    };
    assert.deepEqual(await codesWith(1, 0), [200, 503]);
    assert.deepEqual(await codesWith(0, 1024), [200, 200]);
  }));

test('/health/ready fails with the reason without a quorum, or with a fault', () =>
  withServer(async (setup) => {
    setup.node.down.add('n2').add('n3');
    const withoutQuorum = await setup.get('/health/ready');
    assert.equal(withoutQuorum.status, 503);
    assert.deepEqual(((await withoutQuorum.json()) as { problems: string[] }).problems, [
      'no quorum for 1024 of 1024 partitions: 1 of 3 live',
    ]);
    setup.node.down.clear();
    setup.fault = 'starting';
    const starting = await setup.get('/health/ready');
    assert.equal(starting.status, 503);
    assert.deepEqual(((await starting.json()) as { problems: string[] }).problems, ['starting']);
  }));

test('a listener that refuses clients shows in status, health and metrics, and the node stays ready', () =>
  withServer(async (setup) => {
    const observe = async () => {
      const health = await setup.get('/health/ready');
      const { problems } = (await health.json()) as { problems: string[] };
      const { reasons } = (await (await setup.get('/status')).json()) as { reasons: { code: string }[] };
      const samples = samplesOf(await (await setup.get('/metrics')).text());
      const refusing = [...samples].filter(
        ([name, value]) => name.startsWith('dure_refusing') && value === 1,
      );
      return [
        health.status,
        problems.length,
        reasons.map(({ code }) => code),
        refusing.map(([name]) => name),
      ];
    };
    assert.deepEqual(await observe(), [200, 0, [], []]);
    Object.assign(setup.statistics, {
      connectionRejectedAt: performance.now() + 60_000,
      commandRefusedAt: performance.now() - 60_000,
    });
    assert.deepEqual(await observe(), [
      200,
      1,
      ['connections-full'],
      ['dure_refusing{reason="connections-full"}'],
    ]);
    // A saturated node rejects nothing, and a short burst is not reported.
    Object.assign(setup.statistics, {
      connectionRejectedAt: undefined,
      saturatedSince: performance.now() + 60_000,
    });
    assert.deepEqual(await observe(), [200, 0, [], []]);
    Object.assign(setup.statistics, { saturatedSince: performance.now() - 10_000 });
    assert.deepEqual(await observe(), [200, 0, ['saturated'], []]);
    const bottleneck = async () => readMetrics(await (await setup.get('/metrics')).text()).bottleneck;
    assert.equal(await bottleneck(), undefined);
    for (const [parts, code] of [
      [{ wideShare: 0.9, hotSlot: 0 }, 'wide-leader-saturated'],
      [{ wideShare: 0.5, hotSlot: 0 }, 'slot-saturated'],
    ] as const) {
      setup.node.statusParts = parts;
      assert.deepEqual([await observe(), await bottleneck()], [[200, 0, [code], []], code]);
    }
    Object.assign(setup.statistics, { saturatedSince: undefined, delayedSince: performance.now() + 60_000 });
    assert.deepEqual(await observe(), [200, 0, [], []]);
    Object.assign(setup.statistics, { delayedSince: performance.now() - 10_000 });
    assert.deepEqual(await observe(), [200, 0, ['pipeline-delayed'], []]);
  }));

test("/members shows the node's view, with whole milliseconds", () =>
  withServer(async (setup) => {
    setup.node.down.add('n3');
    const response = (await (await setup.get('/members')).json()) as Record<string, unknown>;
    assert.equal(response.node, 'n1');
    assert.equal(response.cluster, 'fake');
    assert.equal(response.epoch, 1);
    assert.equal(response.replicas, 3);
    const members = response.members as MemberView[];
    assert.deepEqual(
      members.map((member) => [member.id, member.live, member.weight, member.silenceMs]),
      [
        ['n1', true, 1.5, 0],
        ['n2', true, 1.5, 250],
        ['n3', false, 1.5, 250],
      ],
    );
  }));

/** Returns the samples of a metrics page by name and labels. */
function samplesOf(page: string): Map<string, number> {
  const samples = new Map<string, number>();
  for (const line of page.split('\n')) {
    if (line === '' || line.startsWith('#')) continue;
    const match = /^([a-z_0-9]+(?:\{[^}]*\})?) (\S+)$/i.exec(line);
    assert.ok(match, `a line of the text format: ${line}`);
    assert.ok(!samples.has(match[1]!), `${match[1]} appears once`);
    samples.set(match[1]!, match[2] === 'Nan' ? Number.NaN : Number(match[2]));
  }
  return samples;
}

test("/metrics exports the node's counters in the Prometheus text format", () =>
  withServer(async (setup) => {
    setup.latency.record(80, 5);
    setup.latency.record(900, 4);
    setup.latency.record(7_000_000, 1);
    setup.node.down.add('n3');
    const response = await setup.get('/metrics');
    assert.match(response.headers.get('content-type')!, /^text\/plain; version=0\.0\.4/);
    const page = await response.text();
    const samples = samplesOf(page);
    for (const [name, value] of [
      ['dure_reads_total', 101],
      ['dure_hedges_total', 106],
      ['dure_repairs_blocking_total', 107],
      ['dure_requests_in_flight', 115],
      ['dure_writes_unsettled', 123],
      ['dure_storage_memory_bytes', 118],
      ['dure_storage_evictions_total', 120],
      ['dure_storage_syncs_total', 122],
      ['dure_storage_live_bytes', 131],
      ['dure_storage_dead_bytes', 1370],
      ['dure_storage_gets_total', 132],
      ['dure_storage_gets_from_files_total', 133],
      ['dure_storage_taken_bytes_total', 134],
      ['dure_storage_written_bytes_total', 135],
      ['dure_storage_stalls_total', 136],
      ['dure_resp_connections', 3],
      ['dure_resp_commands_total', 205],
      ['dure_resp_output_bytes_total', 208],
      ['dure_peer_live{peer="n2"}', 1],
      ['dure_peer_live{peer="n3"}', 0],
      ['dure_ready', 1],
      ['dure_partitions_without_quorum', 0],
      ['dure_resp_latency_seconds_bucket{le="0.0001"}', 5],
      ['dure_resp_latency_seconds_bucket{le="0.001"}', 9],
      ['dure_resp_latency_seconds_bucket{le="5"}', 9],
      ['dure_resp_latency_seconds_bucket{le="+Inf"}', 10],
      ['dure_resp_latency_seconds_count', 10],
      ['dure_resp_latency_seconds_sum', 7.004],
    ] as const) {
      assert.equal(samples.get(name), value, name);
    }
    assert.equal(samples.has('dure_peer_live{peer="n1"}'), false);
    assert.match(page, /^# TYPE dure_resp_latency_seconds histogram$/m);
    assert.match(page, /^# TYPE dure_reads_total counter$/m);
    assert.ok(samples.get('process_cpu_user_seconds_total')! > 0);
    assert.ok(samples.get('process_resident_memory_bytes')! > 1e6);
  }));

test('/metrics shows the current epoch', () =>
  withServer(async (setup) => {
    const infos = async (): Promise<readonly string[]> =>
      [...samplesOf(await (await setup.get('/metrics')).text()).keys()].filter((n) =>
        n.startsWith('dure_info'),
      );
    assert.deepEqual(await infos(), ['dure_info{node="n1",cluster="fake",epoch="1"}']);
    setup.node.topology = new Topology({ ...setup.node.topology, epoch: 2 });
    assert.deepEqual(await infos(), ['dure_info{node="n1",cluster="fake",epoch="2"}']);
  }));

test('/metrics has the standard Node.js process metrics, and their earlier names', () =>
  withServer(async (setup) => {
    let samples = new Map<string, number>();
    // The event loop has no statistics during the first second.
    await until(async () => {
      samples = samplesOf(await (await setup.get('/metrics')).text());
      return samples.has('nodejs_eventloop_lag_seconds');
    }, 'the event loop was measured');
    const names = new Set([...samples.keys()].map((name) => name.replace(/\{.*/, '')));
    for (const name of [
      ...['process_cpu_seconds_total', 'process_cpu_user_seconds_total', 'process_cpu_system_seconds_total'],
      ...['process_start_time_seconds', 'process_resident_memory_bytes', 'process_uptime_seconds'],
      ...['nodejs_heap_size_total_bytes', 'nodejs_heap_size_used_bytes', 'nodejs_heap_used_bytes'],
      ...['nodejs_external_memory_bytes', 'nodejs_heap_space_size_used_bytes', 'nodejs_version_info'],
      ...['nodejs_active_handles_total', 'nodejs_active_requests_total', 'nodejs_eventloop_utilization'],
      ...['nodejs_eventloop_lag_seconds', 'nodejs_eventloop_lag_p99_seconds'],
    ]) {
      assert.ok(names.has(name), name);
    }
    assert.ok(samples.has('nodejs_eventloop_delay_seconds{quantile="0.99"}'));
    const lag = samples.get('nodejs_eventloop_lag_max_seconds')!;
    assert.ok(lag >= 0 && lag < 1000, `${lag} s`);
  }));

test('/metrics reads current values at each scrape, and does not accumulate counters', () =>
  withServer(async (setup) => {
    await setup.get('/metrics');
    setup.node.reads = 150;
    const samples = samplesOf(await (await setup.get('/metrics')).text());
    assert.equal(samples.get('dure_reads_total'), 150);
    assert.equal(samples.get('dure_writes_total'), 102);
  }));

test('an unknown route is 404, and input that is not HTTP is 400', () =>
  withServer(async (setup) => {
    const response = await setup.get('/nothing');
    assert.equal(response.status, 404);
    assert.equal(response.headers.get('content-type'), 'application/problem+json');
    assert.equal(((await response.json()) as { code: string }).code, 'no-such-page');
    const raw = await new Promise<string>((resolve, reject) => {
      const socket = connect(setup.port, '127.0.0.1', () => socket.write('*1\r\n$4\r\nPING\r\n'));
      let received = '';
      socket.on('data', (chunk) => {
        received += chunk.toString();
      });
      socket.on('close', () => resolve(received));
      socket.on('error', reject);
    });
    assert.match(raw, /^HTTP\/1\.1 400 /);
  }));
