import assert from 'node:assert/strict';
import { test } from 'node:test';
import { chart, type Machine } from '../../../bench/cluster/chart.ts';
import type { Summary } from '../../../bench/cluster/report.ts';

const machine: Machine = {
  cores: 2,
  cpu: 'A<M>D & Co',
  node: 'v24.1.0',
  redis: 'Redis 7.0.15',
  etcd: 'not installed',
};

const dure: Summary = {
  suite: 'set',
  workload: 'SET',
  system: 'dure',
  label: 'Dure, 3 nodes',
  perSecond: 12_345,
  p50Us: 1110,
  p99Us: 22_200,
  p999Us: 333_300,
  maxUs: 400_000,
  cpuUserUs: 40,
  cpuSystemUs: 15.5,
  cpuMainUs: 30,
  cpuBusiestUs: 25,
  generatorCpu: 0.2,
  errors: 0,
};

const redis: Summary = { ...dure, system: 'redis', label: 'Redis, WAIT 1', perSecond: 24_690, p50Us: 4440 };

/** Returns the contents of the text elements. */
function textsOf(svg: string): string[] {
  return [...svg.matchAll(/<text[^>]*>([^<]*)<\/text>/g)].map((match) => match[1]!);
}

/** The lengths of the bars, in the order of the systems: throughput, CPU time. */
function barsOf(svg: string): number[] {
  return [...svg.matchAll(/<rect [^>]*width="([^"]*)"/g)].map((match) => Number(match[1]));
}

test('the chart shows each system with its throughput, CPU time and percentiles', () => {
  const texts = textsOf(chart([dure, redis], machine));
  const after = (label: string) => texts.slice(texts.indexOf(label), texts.indexOf(label) + 6);
  assert.deepEqual(after('Dure, 3 nodes'), ['Dure, 3 nodes', '12,345', '55.5', '1.11', '22.2', '333.3']);
  assert.deepEqual(after('Redis, WAIT 1'), ['Redis, WAIT 1', '24,690', '55.5', '4.44', '22.2', '333.3']);
  for (const words of ['set, SET', 'p50', 'p99', 'p99.9']) {
    assert.equal(texts.filter((text) => text === words).length, 1, words);
  }
});

test('bars are in proportion within a workload, and marks lie in the order of the percentiles', () => {
  const svg = chart([dure, redis, { ...dure, workload: 'GET', perSecond: 1_000_000 }], machine);
  const [dureRate, dureTime, redisRate, redisTime, getRate] = barsOf(svg) as [number, ...number[]];
  assert.equal(dureRate * 2, redisRate);
  assert.equal(dureTime, redisTime);
  assert.equal(getRate, redisRate);
  const [, group] = /<g class="dure">(.*?)<\/g>/.exec(svg)!;
  const marks = [...group!.matchAll(/cx="([^"]*)"|M([\d.]+) [\d.]+l/g)].map((match) =>
    Number(match[1] ?? match[2]),
  );
  assert.equal(marks.length, 3);
  assert.deepEqual(
    marks,
    marks.toSorted((a, b) => a - b),
  );
});

test('labels are escaped', () => {
  const svg = chart([{ ...dure, label: '</text><script>a && b</script>' }], machine);
  assert.ok(!svg.includes('<script'));
  const texts = textsOf(svg);
  assert.ok(texts.includes('&lt;/text&gt;&lt;script&gt;a &amp;&amp; b&lt;/script&gt;'));
  assert.ok(texts.includes('2 cores of A&lt;M&gt;D &amp; Co, Node.js 24.1.0, Redis 7.0.15'));
});

test('a missing value is drawn as a dash, and does not change the scale', () => {
  const none = Number.NaN;
  const holes: Summary = { ...redis, cpuUserUs: none, cpuSystemUs: none, p50Us: none, p99Us: none };
  const silent: Summary = { ...redis, label: 'silent', perSecond: 0, p50Us: 0, p99Us: 0, p999Us: 0 };
  for (const summaries of [[], [holes], [dure, holes], [silent], [dure, silent]]) {
    const svg = chart(summaries, machine);
    assert.doesNotMatch(svg, /NaN|Infinity|undefined/);
    assert.equal(textsOf(svg).filter((text) => text === '–').length, summaries.includes(holes) ? 3 : 0);
  }
  assert.equal(barsOf(chart([dure, holes], machine))[1], barsOf(chart([dure], machine))[1]);
});
