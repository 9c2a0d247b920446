/** Parsing a node's metrics, and computing its load from two readings. */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import {
  type Bucket,
  LoadSampler,
  quantileBetween,
  type Reading,
  readMetrics,
} from '../../../src/autoscale/samples.ts';

const metricsText = `# HELP dure_reads_total Reads this node coordinated
# TYPE dure_reads_total counter
dure_reads_total 100
dure_writes_total 40
dure_updates_total 2
dure_forwards_total 30
dure_resp_saturated_seconds_total 2
dure_peer_live{peer="n2"} 1
dure_storage_disk_bytes 4096
dure_storage_memory_bytes 1024
process_cpu_user_seconds_total 1.5
process_cpu_system_seconds_total 0.25
process_uptime_seconds 60
dure_resp_latency_seconds_bucket{le="+Inf"} 20
dure_resp_latency_seconds_bucket{le="0.001"} 10
dure_resp_latency_seconds_bucket{le="0.01"} 20
dure_resp_latency_seconds_sum 0.1
dure_resp_latency_seconds_count 20
`;

const buckets = (...counts: number[]): Bucket[] =>
  [0.001, 0.01, Number.POSITIVE_INFINITY].map((bound, i) => ({ bound, count: counts[i]! }));

const members = [
  { id: 'n1', zone: 'a' },
  { id: 'n2', zone: 'b' },
];

function reading(overrides: Partial<Reading>): Reading {
  return { ...readMetrics(metricsText), ...overrides };
}

describe('samples', () => {
  test('only the first process is read from the metrics of a machine', () => {
    const labelled = (process: number, text: string): string =>
      text.replace(
        /^(\w+)(?:\{(.*)\})? /gm,
        (_, name, labels) => `${name}{process="${process}"${labels ? `,${labels}` : ''}} `,
      );
    const machine = labelled(1, metricsText) + labelled(12, metricsText.replaceAll(/ \d+$/gm, ' 7'));
    assert.deepEqual(readMetrics(machine), readMetrics(metricsText));
  });

  test('a machine has the bottleneck of any of its processes', () => {
    const processes = ['n1', 'n1~2'].map((id) => ({ id, zone: 'a' }));
    const pageOf = (value: number) => `${metricsText}dure_bottleneck{reason="slot-saturated"} ${value}\n`;
    const bottleneckOf = (value: number) => {
      const readings = new Map(processes.map(({ id }, i) => [id, readMetrics(pageOf(i * value))]));
      return new LoadSampler().read(processes, readings)[0]!.bottleneck;
    };
    assert.deepEqual([bottleneckOf(0), bottleneckOf(1)], [undefined, 'slot-saturated']);
  });

  test('the processes of a machine are combined into one load', () => {
    const processes = ['n1', 'n1~2'].map((id) => ({ id, zone: 'a' }));
    const sampler = new LoadSampler();
    const after = (cpuSeconds: number) => reading({ uptimeSeconds: 70, operations: 212, cpuSeconds });
    sampler.read(processes, new Map(processes.map(({ id }) => [id, reading({})])));
    assert.deepEqual(
      sampler.read(
        processes,
        new Map([
          ['n1', after(11.75)],
          ['n1~2', after(6.75)],
        ]),
      ),
      [{ id: 'n1', zone: 'a', operations: 20, cpu: 0.75, p99Ms: 0, diskBytes: 8192 }],
    );
  });

  test('all measures are parsed from the metrics', () => {
    assert.deepEqual(readMetrics(metricsText), {
      uptimeSeconds: 60,
      operations: 112,
      cpuSeconds: 1.75,
      saturatedSeconds: 2,
      storedBytes: 4096,
      latency: buckets(10, 20, 20),
    });
  });

  test('a missing or invalid metric is undefined, and other text yields no measures', () => {
    const incomplete = readMetrics(metricsText.replace('dure_writes_total 40\n', '').replace('1.5', 'NaN'));
    assert.equal(incomplete.operations, undefined);
    assert.equal(incomplete.cpuSeconds, undefined);
    assert.deepEqual(readMetrics('<html>\n{"a": 1}\n'), {
      uptimeSeconds: undefined,
      operations: undefined,
      cpuSeconds: undefined,
      saturatedSeconds: undefined,
      storedBytes: undefined,
      latency: [],
    });
  });

  test('the load is the difference of two readings', () => {
    const sampler = new LoadSampler();
    const first = sampler.read(members, new Map([['n1', reading({})]]));
    const unknown = { operations: undefined, cpu: undefined, p99Ms: undefined, diskBytes: undefined };
    assert.deepEqual(first, [
      { id: 'n1', zone: 'a', ...unknown, diskBytes: 4096 },
      { id: 'n2', zone: 'b', ...unknown },
    ]);
    const later = reading({
      uptimeSeconds: 64,
      operations: 912,
      cpuSeconds: 3.75,
      latency: buckets(110, 120, 120),
    });
    assert.deepEqual(sampler.read(members, new Map([['n1', later]]))[0], {
      id: 'n1',
      zone: 'a',
      operations: 200,
      cpu: 0.5,
      p99Ms: 0.99,
      diskBytes: 4096,
    });
  });

  test('a saturated node counts as a busy core, and one of an earlier release by its CPU time', () => {
    const cpuWith = (saturatedSeconds: number | undefined) => {
      const sampler = new LoadSampler();
      sampler.read(members, new Map([['n1', reading({})]]));
      const later = reading({ uptimeSeconds: 64, cpuSeconds: 2.75, saturatedSeconds });
      return sampler.read(members, new Map([['n1', later]]))[0]!.cpu;
    };
    assert.deepEqual([6, 2.5, undefined].map(cpuWith), [1, 0.25, 0.25]);
  });

  test('a process that restarted or missed a reading has no load until the next reading', () => {
    const sampler = new LoadSampler();
    sampler.read(members, new Map([['n1', reading({ uptimeSeconds: 100 })]]));
    const [restarted] = sampler.read(
      members,
      new Map([['n1', reading({ uptimeSeconds: 1, operations: 500 })]]),
    );
    assert.equal(restarted!.operations, undefined);
    sampler.read(members, new Map());
    const [gap] = sampler.read(members, new Map([['n1', reading({ uptimeSeconds: 3 })]]));
    assert.equal(gap!.operations, undefined);
    const [next] = sampler.read(members, new Map([['n1', reading({ uptimeSeconds: 4, operations: 120 })]]));
    assert.equal(next!.operations, 8);
  });

  test('quantiles cover the requests between two readings', () => {
    const none = buckets(10, 10, 10);
    const of = (quantile: number, ...counts: number[]): number => {
      const value = quantileBetween(none, buckets(...counts), quantile);
      return Math.round(value! * 1000) / 1000;
    };
    assert.equal(of(0.99, 10, 10, 10), 0);
    assert.equal(of(0.5, 10, 110, 110), 5.5);
    assert.equal(of(0.5, 110, 110, 110), 0.5);
    // A latency above the last bound counts as that bound.
    assert.equal(of(0.99, 10, 10, 20), 10);
    assert.equal(quantileBetween(none, buckets(9, 20, 20), 0.99), undefined);
    assert.equal(quantileBetween([], none, 0.99), undefined);
  });
});
