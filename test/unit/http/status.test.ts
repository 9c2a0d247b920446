/** `GET /status` and the metrics derived from the status are complete, omit unknown values, and match the documentation. */

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { Histogram } from '../../../src/base/histogram.ts';
import { HttpServer } from '../../../src/http/http-server.ts';
import type { RespServerView } from '../../../src/http/node-metrics.ts';
import { STATUS_SCHEMA, type StatusResponse } from '../../../src/http/status.ts';
import type { NodeStatus } from '../../../src/node/api/status.ts';
import { Elections } from '../../../src/node/logged/elections.ts';
import { LOG_SILENT } from '../../../src/ports/log.ts';
import { FakeNode } from '../../support/fake-node.ts';
import { Statuses } from '../../support/statuses.ts';

const respServer: RespServerView = {
  connectionCount: 0,
  bufferedBytes: 0,
  statistics: {
    connectionsReceived: 0,
    connectionsRejected: 0,
    connectionsDropped: 0,
    subscribersDropped: 0,
    protocolErrors: 0,
    commands: 0,
    commandsRefused: 0,
    saturatedMs: 0,
    inputBytes: 0,
    outputBytes: 0,
    latency: new Histogram(),
  },
};

/** Returns the responses of a node with this status. */
async function responsesOf(
  status: NodeStatus,
  fault?: string,
): Promise<{ status: StatusResponse; page: string }> {
  const node = new FakeNode();
  node.status = () => status;
  const sources = { node, respServer, version: '1.2.3', fault: () => fault, drain: async () => 0 };
  const server = new HttpServer({ port: 0 }, sources, LOG_SILENT);
  const url = `http://127.0.0.1:${await server.listen()}`;
  try {
    const response = await fetch(`${url}/status`);
    assert.equal(response.status, 200);
    return {
      status: (await response.json()) as StatusResponse,
      page: await (await fetch(`${url}/metrics`)).text(),
    };
  } finally {
    await server.close();
  }
}

function statusOf(change: (cluster: Statuses) => void = () => {}): NodeStatus {
  const cluster = new Statuses();
  change(cluster);
  const { version, fault, ...status } = cluster.report().nodes[0]!.answer!;
  return status;
}

const busy = (cluster: Statuses): void => {
  cluster.down('n3', 200_000);
  cluster.hint('n1', 'n3', {
    count: 1204,
    bytes: 118_300,
    oldestAgeMs: 198_400,
    delivered: 5,
    rowsPerSecond: 1.5,
  });
  Object.assign(cluster.view('n1', 'n2'), { clockOffsetMs: -12.5, seenThrough: 'n3', phi: 0.25 });
  Object.assign(cluster.of('n1').repair, { differing: 3, unknown: 0, equal: 2045, rowsSent: 7 });
  cluster.of('n1').partitions.strays = 4;
  cluster.view('n1', 'n2').site = 'eu';
  const site = { role: 'full', members: 3, isLossSurvived: true } as const;
  cluster.of('n1').sites = [
    { ...site, name: 'eu', isOwn: true, reachable: 2, roundTripMs: 0.2, lagMs: 0 },
    { ...site, name: 'us', isOwn: false, reachable: 0, roundTripMs: null, lagMs: 61_000 },
  ];
  cluster.of('n1').change = {
    kind: 'join',
    nodes: ['n3'],
    gone: [],
    cancelled: false,
    phase: 'copy',
    sinceMs: 12_500,
    busy: ['n1', 'n3'],
    waitsFor: ['n3'],
    partitions: 512,
    partitionsDone: 320,
    bytes: 1000,
    bytesLeft: 600,
    bytesPerSecond: 10,
  };
  Object.assign(cluster.of('n1').horizon, { held: 2, heldBy: 'n3', reason: 'it is away' });
};

test('the response has the whole status, the version and the fault', async () => {
  const status = statusOf(busy);
  const { status: response } = await responsesOf(status, 'the node is stopping');
  assert.deepEqual(response, { ...status, version: '1.2.3', fault: 'the node is stopping' });
});

test('parts that a node does not have are omitted', async () => {
  const { hints, repair, horizon, past, siblings, ...rest } = statusOf();
  const { status: response, page } = await responsesOf(rest);
  assert.deepEqual(response, { ...rest, version: '1.2.3', fault: '' });
  for (const name of [
    'dure_hints',
    'dure_horizon_age_seconds',
    'dure_whole',
    'dure_repair_replicas',
    'dure_siblings_values_most',
    'dure_siblings_values_bucket',
  ]) {
    assert.doesNotMatch(page, new RegExp(`^${name}[ {]`, 'm'), `${name} has no samples`);
  }
});

test('the metrics match the status', async () => {
  const { page } = await responsesOf(statusOf(busy));
  for (const sample of [
    'dure_verdict 1',
    'dure_settled 0',
    'dure_site_lag_seconds{site="us"} 61',
    'dure_site_members_reachable{site="us"} 0',
    'dure_site_round_trip_seconds{site="eu"} 0.0002',
    'dure_site_loss_survived{site="us"} 1',
    'dure_partitions_strays 4',
    'dure_change_seconds 12.5',
    'dure_change_waits_for 1',
    'dure_change_partitions 512',
    'dure_change_partitions_done 320',
    'dure_replication_lag_seconds{peer="n2"} 0',
    'dure_replication_lag_seconds{peer="n3"} 198.4',
    'dure_peer_phi{peer="n2"} 0.25',
    'dure_peer_status{peer="n2",status="alive"} 1',
    'dure_peer_status{peer="n2",status="down"} 0',
    'dure_peer_status{peer="n3",status="down"} 1',
    'dure_peer_clock_offset_seconds{peer="n2"} -0.0125',
    'dure_hints{peer="n2"} 0',
    'dure_hints{peer="n3"} 1204',
    'dure_hints_bytes{peer="n3"} 118300',
    'dure_hints_oldest_seconds{peer="n3"} 198.4',
    'dure_repair_replicas{state="differing"} 3',
    'dure_repair_round_age_seconds 300',
    'dure_repair_rows_sent_total 7',
    'dure_moved_rows_total 0',
    'dure_horizon_age_seconds 180',
    'dure_horizon_partitions_held 2',
    'dure_whole 1',
    'dure_partitions_vouched 1024',
    'dure_storage_full 0',
    'dure_siblings_reads_total 12',
    'dure_siblings_writes_total 40',
    'dure_siblings_refused_total 0',
    'dure_siblings_values_most 3',
    'dure_siblings_values_max 32',
    'dure_siblings_vector_bytes_most 60',
    'dure_siblings_row_bytes_most 700',
    'dure_siblings_values_bucket{le="1"} 28',
    'dure_siblings_values_bucket{le="4"} 40',
    'dure_siblings_values_bucket{le="64"} 40',
    'dure_siblings_values_bucket{le="+Inf"} 40',
    'dure_siblings_values_sum 57',
    'dure_siblings_values_count 40',
  ]) {
    assert.ok(page.includes(`\n${sample}\n`), sample);
  }
  assert.doesNotMatch(page, /dure_replication_lag_seconds\{peer="n1"\}/, 'a node is not its own peer');
  assert.doesNotMatch(
    page,
    /dure_peer_clock_offset_seconds\{peer="n3"\}/,
    'an unknown value is not exported as zero',
  );
});

/** Returns the names of all properties of a schema, recursively. */
function namesOf(schema: unknown): unknown {
  const { properties, items } = schema as { properties?: Record<string, unknown>; items?: unknown };
  if (items !== undefined) return [namesOf(items)];
  if (properties === undefined) return '';
  return Object.fromEntries(
    Object.keys(properties)
      .sort()
      .map((name) => [name, namesOf(properties[name])]),
  );
}

function namesIn(value: unknown): unknown {
  if (Array.isArray(value)) return [namesIn(value.at(-1))];
  if (typeof value !== 'object' || value === null) return '';
  const object = value as Record<string, unknown>;
  return Object.fromEntries(
    Object.keys(object)
      .sort()
      .map((name) => [name, namesIn(object[name])]),
  );
}

test('the groups and the remembered updates are served, with a bounded number of series', async () => {
  const groups = Array.from({ length: 300 }, (_, at) => ({
    members: ['n1', 'n2', `x${at}`],
    partitions: 3,
    leader: at < 200 ? 'n1' : '',
    ballot: 2 ** 52 + 64,
    lastChange: { at: 5000 + at, ageMs: 1, leader: 'n1', previous: 'n2', reason: 'down' as const },
    ...(at < 200
      ? { followers: [{ id: 'n2', lagMs: 10 * at, lagEntries: at === 0 ? null : 300 - at }] }
      : {}),
  }));
  const logs = {
    groups,
    leaderChanges: { ...new Elections(LOG_SILENT).counts, down: 200 },
    withoutMajority: {
      updates: 7,
      firstAt: 1000,
      lastAt: 2500,
      ageMs: 10,
      prefixes: [{ prefix: 'stock:', updates: 7 }],
      hasMorePrefixes: false,
    },
  };
  const { status, page } = await responsesOf({ ...statusOf(), ...logs });
  assert.deepEqual(status, { ...status, ...logs });
  const lines = page.split('\n');
  for (const line of [
    'dure_groups 300',
    'dure_groups_led 200',
    'dure_groups_without_leader 100',
    'dure_group_leader{group="n1,n2,x0"} 1',
    'dure_leader_changes_total{reason="down"} 200',
    'dure_leader_changes_total{reason="slow"} 0',
    'dure_leader_change_timestamp_seconds 5.299',
    'dure_follower_lag_seconds{peer="n2"} 1.99',
    'dure_follower_lag_entries{peer="n2"} 299',
    'dure_without_majority_updates 7',
    'dure_without_majority_timestamp_seconds 2.5',
    'dure_unsafe_locks_total 0',
  ])
    assert.ok(lines.includes(line), line);
  assert.equal(lines.filter((line) => line.startsWith('dure_group_leader{')).length, 16);
});

test('the example docs/reference/status.json has exactly the names of the schema', () => {
  const example = readFileSync(new URL('../../../docs/reference/status.json', import.meta.url), 'utf8');
  assert.deepEqual(namesIn(JSON.parse(example)), namesOf(STATUS_SCHEMA));
});
