import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { type AddressInfo, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { comparisons, type Measurement } from '../../../bench/cluster/report.ts';
import { repliesOf, replyShapeOf } from '../../../bench/load/commands.ts';
import type { LoadJob, Operation } from '../../../bench/load/job.ts';
import { LoadGenerator } from '../../../bench/load/load-generator.ts';
import { parseOutput } from '../../../bench/load/redis-benchmark.ts';
import { EtcdReplies, HttpReplies, type ReplyReader, RespReplies } from '../../../bench/load/replies.ts';
import { frame, frameType, Random32, Requests, values } from '../../../bench/load/requests.ts';
import { summarize } from '../../../bench/support/profile.ts';
import { medianInterval } from '../../../bench/support/statistics.ts';
import { requireRunnable } from '../../../bench/systems/dure-nodes.ts';
import { SLOT_COUNT, slotOf } from '../../../src/ring/slots.ts';

const job: LoadJob = {
  protocol: 'resp',
  targets: [],
  operation: 'set',
  isOnce: false,
  isRouted: false,
  waitReplicas: 0,
  connections: 1,
  pipeline: 1,
  keys: 1000,
  valueBytes: 32,
  warmUpMs: 0,
  measureMs: 0,
  seed: 1,
};

function collect(make: (onReply: (error: string | undefined) => void) => ReplyReader) {
  const replies: (string | undefined)[] = [];
  return { reader: make((error) => replies.push(error)), replies };
}

/** Reads `bytes` in chunks of `size`. */
function feed(reader: ReplyReader, bytes: Buffer, size: number): void {
  for (let at = 0; at < bytes.length; at += size) {
    const chunk = bytes.subarray(at, at + size);
    reader.read(chunk, chunk.length);
  }
}

test('RESP replies are counted the same however they are split into chunks', () => {
  const bytes = Buffer.from('+OK\r\n$5\r\na\r\n-b\r\n-ERR no\r\n$-1\r\n$0\r\n\r\n+OK\r\n');
  const expected = [undefined, undefined, 'ERR no', 'no value', undefined, undefined];
  for (let size = 1; size <= bytes.length; size += 1) {
    const { reader, replies } = collect((onReply) => new RespReplies(0, onReply));
    feed(reader, bytes, size);
    assert.deepEqual(replies, expected, `chunks of ${size}`);
  }
});

test('SET + WAIT is one operation, and fails when too few replicas confirm it', () => {
  const bytes = Buffer.from('+OK\r\n:2\r\n+OK\r\n:0\r\n-READONLY\r\n:1\r\n');
  for (let size = 1; size <= bytes.length; size += 1) {
    const { reader, replies } = collect((onReply) => new RespReplies(1, onReply));
    feed(reader, bytes, size);
    assert.deepEqual(replies, [undefined, 'WAIT answered 0', 'READONLY'], `chunks of ${size}`);
  }
});

test('WAITAOF completes an operation only if the master and a replica have synced it', () => {
  const synced = (local: number, replicas: number) => `+OK\r\n*2\r\n:${local}\r\n:${replicas}\r\n`;
  const bytes = Buffer.from(
    [synced(1, 2), synced(0, 2), synced(1, 0), '+OK\r\n-ERR no\r\n', synced(1, 1)].join(''),
  );
  for (let size = 1; size <= bytes.length; size += 1) {
    const { reader, replies } = collect((onReply) => new RespReplies(1, onReply));
    feed(reader, bytes, size);
    assert.deepEqual(replies, [undefined, 'WAIT answered 0', 'WAIT answered 0', 'ERR no', undefined]);
  }
});

test('HTTP responses are counted the same however they are split into chunks', () => {
  const body = 'HTTP/1.1 500 in a body\r\n\r\n';
  const bytes = Buffer.from(
    `HTTP/1.1 200 OK\r\netag: ${'x'.repeat(600)}\r\ncontent-length: ${body.length}\r\n\r\n${body}` +
      'HTTP/1.1 204 No Content\r\n\r\nHTTP/1.1 404 Not Found\r\nContent-Length: 2\r\n\r\n{}',
  );
  for (let size = 1; size <= bytes.length; size += 1) {
    const { reader, replies } = collect((onReply) => new HttpReplies(onReply));
    feed(reader, bytes, size);
    assert.deepEqual(replies, [undefined, undefined, 'HTTP/1.1 404 Not Found'], `chunks of ${size}`);
  }
});

test('a pipeline of writes ends with one WAIT, whose reply completes them all', () => {
  const requests = new Requests({ ...job, pipeline: 3, waitReplicas: 1 }, values(32, 1), new Random32(3), '');
  const commandsOf = (count: number) =>
    requests
      .next(count, () => 7, 1)
      .toString('latin1')
      .match(/SET|WAIT/g);
  assert.deepEqual(commandsOf(2), ['SET', 'SET', 'WAIT']);
  assert.deepEqual(commandsOf(3), ['SET', 'SET', 'SET', 'WAIT']);

  const { reader, replies } = collect((onReply) => new RespReplies(1, onReply));
  reader.pipeline = 2;
  feed(reader, Buffer.from('+OK\r\n-ERR no\r\n'), 3);
  assert.equal(replies.length, 0);
  feed(reader, Buffer.from(':1\r\n+OK\r\n+OK\r\n:0\r\n'), 3);
  assert.deepEqual(replies, [undefined, 'ERR no', 'WAIT answered 0', 'WAIT answered 0']);
});

test('a reply of the wrong type or length fails its operation, and not the next', () => {
  const value = '$2\r\nab\r\n';
  const queued = '+OK\r\n+QUEUED\r\n+QUEUED\r\n';
  const array = (length: number) => `*${length}\r\n${value.repeat(length)}`;
  const cases: readonly [Operation, string, ...string[]][] = [
    ['get', value, '$3\r\nabc\r\n', '$-1\r\n', '+OK\r\n'],
    ['incr', ':7\r\n', value],
    [{ commands: [['LPOP', 'empty']], replyTypes: '_', isWrite: true }, '$-1\r\n', value],
    ['mget', array(10), array(9), array(11), `*10\r\n${value.repeat(9)}$-1\r\n`],
    [
      'multi',
      `${queued}*2\r\n:1\r\n:1\r\n`,
      `${queued}*-1\r\n`,
      `${queued}*1\r\n:1\r\n`,
      `${queued}*2\r\n:1\r\n-ERR no\r\n`,
    ],
  ];
  for (const [operation, right, ...wrongReplies] of cases) {
    const shape = replyShapeOf({ ...job, operation, valueBytes: 2 });
    for (const wrong of wrongReplies) {
      for (const [replicas, wait] of ['', ':1\r\n'].entries()) {
        const { reader, replies } = collect(
          (on) => new RespReplies(replicas, on, repliesOf(operation), shape),
        );
        feed(reader, Buffer.from([right, wrong, right, ''].join(wait)), 3);
        assert.deepEqual(
          replies.map((error) => error === undefined),
          [true, false, true],
          `${operation}: ${JSON.stringify(wrong + wait)}`,
        );
      }
    }
  }
});

test('etcd replies count as success only when a message came before the end', () => {
  const increment = Buffer.alloc(4);
  increment.writeUInt32BE(1000);
  const bytes = Buffer.concat([
    frame(frameType.settings, 0, 0, Buffer.alloc(6)),
    frame(frameType.headers, 0x4, 1, Buffer.from('ok')),
    frame(frameType.data, 0, 1, Buffer.alloc(30)),
    frame(frameType.headers, 0x5, 1, Buffer.from('end')),
    frame(frameType.windowUpdate, 0, 0, increment),
    frame(frameType.headers, 0x5, 3, Buffer.from('too busy')),
    frame(frameType.ping, 0, 0, Buffer.from('12345678')),
  ]);
  for (let size = 1; size <= bytes.length; size += 1) {
    const sent: Buffer[] = [];
    let reader: EtcdReplies | undefined;
    const { replies } = collect((onReply) => {
      reader = new EtcdReplies(
        onReply,
        (out) => sent.push(out),
        () => {},
      );
      return reader;
    });
    feed(reader!, bytes, size);
    assert.deepEqual(replies, [undefined, 'refused: too busy'], `chunks of ${size}`);
    assert.equal(reader!.windowBytes, 65_535 + 1000);
    // The settings and the ping are acknowledged, the ping with its own payload.
    assert.deepEqual(
      sent.map((out) => [out[3], out[4], out.subarray(9).toString()]),
      [
        [frameType.settings, 1, ''],
        [frameType.ping, 1, '12345678'],
      ],
    );
  }
});

test('requests carry the generated keys and values', () => {
  const pool = values(job.valueBytes, 1);
  const requests = new Requests({ ...job, pipeline: 2 }, pool, new Random32(3), 'h:1');
  let key = 41;
  const text = requests.next(2, () => (key += 1), 1).toString('latin1');
  const found = [...text.matchAll(/\*3\r\n\$3\r\nSET\r\n\$16\r\n(key:\d{12})\r\n\$32\r\n/g)];
  assert.deepEqual(
    found.map((match) => match[1]),
    ['key:000000000042', 'key:000000000043'],
  );
  const one = requests.next(1, () => 7, 1).toString('latin1');
  assert.equal(one.length * 2, text.length);
  assert.ok(pool.some((value) => one.endsWith(`${value.toString('latin1')}\r\n`)));
});

test('each etcd request has its own HTTP/2 stream', () => {
  const etcd: LoadJob = { ...job, protocol: 'etcd' };
  const requests = new Requests(etcd, values(job.valueBytes, 1), new Random32(3), 'h:1');
  const bytes = requests.next(1, () => 12, 77);
  const headersBytes = bytes.readUIntBE(0, 3);
  const data = bytes.subarray(9 + headersBytes);
  assert.equal(bytes.readUInt32BE(5), 77);
  assert.equal(data.readUInt32BE(5), 77);
  assert.equal(data.readUIntBE(0, 3), data.length - 9);
  const message = data.subarray(9);
  assert.equal(message.readUInt32BE(1), message.length - 5);
  assert.equal(message.subarray(7, 23).toString(), 'key:000000000012');
  assert.deepEqual([...message.subarray(23, 25)], [0x12, job.valueBytes]);
});

test('a job with isOnce requests each key once, and sends no WAIT after a GET', async () => {
  const requested: string[] = [];
  const server = createServer((socket) => {
    socket.setEncoding('latin1').on('data', (text: string) => {
      const keys = text.match(/key:\d{12}/g) ?? [];
      requested.push(...keys);
      socket.write('$1\r\na\r\n'.repeat(keys.length));
    });
  });
  const load = new LoadGenerator();
  try {
    await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
    const { port } = server.address() as AddressInfo;
    const targets = [{ host: '127.0.0.1', port }];
    const once: LoadJob = { ...job, targets, operation: 'get', isOnce: true, connections: 3, pipeline: 4 };
    const { operations, errors } = await load.perform({ ...once, waitReplicas: 1, keys: 50, valueBytes: 1 });
    assert.deepEqual([operations, errors], [50, 0]);
    const expected = Array.from({ length: 50 }, (_, key) => `key:${String(key).padStart(12, '0')}`);
    assert.deepEqual(requested.toSorted(), expected);
  } finally {
    load.end();
    server.close();
  }
});

test('a drained job counts the replies that arrive after its time, wrong ones as errors', async () => {
  let sent = 0;
  const server = createServer((socket) => {
    socket.on('data', () => {
      sent += 1;
      setTimeout(() => socket.write(':1\r\n:1\r\n+OK\r\n'), 50);
    });
  });
  const load = new LoadGenerator();
  try {
    await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
    const targets = [{ host: '127.0.0.1', port: (server.address() as AddressInfo).port }];
    const drained: LoadJob = { ...job, targets, operation: 'incr', pipeline: 3, isDrained: true };
    const { operations, errors } = await load.perform(drained);
    assert.ok(sent > 0);
    assert.deepEqual([operations, errors], [2 * sent, sent]);
  } finally {
    load.end();
    server.close();
  }
});

test('a checkout that is missing, not installed or not built is refused with the remedy', () => {
  const directory = mkdtempSync(join(tmpdir(), 'dure-checkout-'));
  try {
    assert.throws(() => requireRunnable(false, directory), /is not a checkout of Dure/);
    mkdirSync(join(directory, 'src/main'), { recursive: true });
    writeFileSync(join(directory, 'src/main/bin.mjs'), '');
    writeFileSync(join(directory, 'package.json'), '{"dependencies": {"a-dependency": "1"}}');
    assert.throws(() => requireRunnable(false, directory), /run "npm ci"/);
    mkdirSync(join(directory, 'node_modules/a-dependency'), { recursive: true });
    requireRunnable(false, directory);
    assert.throws(() => requireRunnable(true, directory), /run "npm run build"/);
  } finally {
    rmSync(directory, { recursive: true });
  }
});

test('a routed job sends each node only the keys of its slots', async () => {
  const ports: number[] = [];
  const slots: number[][] = [[], []];
  const half = SLOT_COUNT / 2;
  const range = (at: number): string =>
    `*3\r\n:${at * half}\r\n:${(at + 1) * half - 1}\r\n*2\r\n$9\r\n127.0.0.1\r\n:${ports[at]}\r\n`;
  const servers = slots.map((requested) =>
    createServer((socket) => {
      socket.on('error', () => {});
      socket.setEncoding('latin1').on('data', (text: string) => {
        for (const command of text.split(/^\*\d+\r\n/m).slice(1)) {
          const key = /num:\d{12}/.exec(command)?.[0];
          if (key !== undefined) requested.push(slotOf(key));
          if (command.includes('SLOTS')) socket.write(`*2\r\n${range(0)}${range(1)}`);
          else socket.write(key === undefined ? "-ERR unknown command 'that'\r\n" : ':1\r\n');
        }
      });
    }),
  );
  const load = new LoadGenerator();
  try {
    for (const server of servers) {
      await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
      ports.push((server.address() as AddressInfo).port);
    }
    const targets = ports.map((port) => ({ host: '127.0.0.1', port }));
    await load.perform({
      ...job,
      targets,
      operation: 'incr',
      isRouted: true,
      connections: 2,
      pipeline: 8,
      measureMs: 50,
    });
    assert.deepEqual(
      slots.map((requested) => [...new Set(requested.map((slot) => Math.floor(slot / half)))]),
      [[0], [1]],
    );
  } finally {
    load.end();
    for (const server of servers) server.close();
  }
});

test('the output of redis-benchmark is parsed', () => {
  const { perSecond, latency } = parseOutput(
    [
      '99.099% <= 17.103 milliseconds (cumulative count 99070)',
      '99.901% <= 72.127 milliseconds (cumulative count 99901)',
      '100.000% <= 285.183 milliseconds (cumulative count 100000)',
      'Summary:',
      '  throughput summary: 16954.90 requests per second',
      '  latency summary (msec):',
      '          avg       min       p50       p95       p99       max',
      '        2.588     0.224     1.127     7.135    16.167   284.927',
    ].join('\n'),
  );
  assert.equal(perSecond, 16_954.9);
  assert.deepEqual(
    [latency.p50Us, latency.p99Us, latency.p999Us, latency.maxUs].map(Math.round),
    [1127, 16_167, 72_127, 284_927],
  );
  assert.throws(() => parseOutput('no such thing'), /unexpected/);
});

test('a profile is summarized by self time within the span, without idle time', () => {
  const directory = mkdtempSync(join(tmpdir(), 'dure-profile-'));
  try {
    const file = join(directory, 'a.cpuprofile');
    const call = (id: number, functionName: string, url = '') => ({
      id,
      callFrame: { functionName, url, lineNumber: 4 },
    });
    const profile = {
      nodes: [call(1, '(root)'), call(2, '(idle)'), call(3, 'work', 'node:net'), call(4, 'write')],
      startTime: 1000,
      samples: [3, 2, 4, 3, 3],
      timeDeltas: [0, 100, 50, 10, 30],
    };
    writeFileSync(file, JSON.stringify(profile));
    const all = summarize([file]);
    assert.deepEqual(all.functions, [
      { name: 'work node:net:5', share: 130 / 140 },
      { name: 'write (native)', share: 10 / 140 },
    ]);
    assert.equal(all.busy, 140 / 190);
    const late = summarize([file], { fromUs: 1150, toUs: 1170 });
    assert.deepEqual(
      late.functions.map(({ share }) => share),
      [30 / 40, 10 / 40],
    );
  } finally {
    rmSync(directory, { recursive: true });
  }
});

test('a ratio is the median of the ratios round by round', () => {
  const measured = (
    system: 'dure' | 'before' | 'redis',
    round: number,
    perSecond: number,
    p99Us: number,
  ): Measurement => ({
    suite: 'set',
    workload: 'SET',
    system,
    label: 'a system',
    round,
    perSecond,
    errors: 0,
    latency: { meanUs: 1, p50Us: 1, p99Us, p999Us: 1, maxUs: 1 },
    cpuUserUs: 1,
    cpuSystemUs: 1,
    cpuBusiestUs: system === 'dure' ? 1 : 2,
    threadsUs: {},
    generatorCpu: 0,
    idleCpu: 0,
  });
  const all = [
    measured('dure', 1, 100, 5),
    measured('redis', 1, 200, 10),
    measured('dure', 2, 50, 5),
    measured('redis', 2, 50, 10),
    measured('dure', 3, 90, 5),
    measured('redis', 3, 100, 10),
    measured('dure', 4, 10_000, 5),
  ];
  const [redis] = comparisons(all);
  assert.deepEqual(
    [redis?.ratio, redis?.ratioMin, redis?.ratioMax, redis?.p99Ratio, redis?.cpuBusiestRatio],
    [0.9, 0.5, 1, 0.5, 0.5],
  );
  assert.deepEqual(comparisons(all.with(3, { ...all[3]!, errors: 1 })), []);
  const withBefore = comparisons([...all, measured('before', 1, 80, 4)]);
  assert.deepEqual(
    withBefore.map(({ against, ratio }) => [against, ratio]),
    [
      ['redis', 0.9],
      ['before', 1.25],
    ],
  );

  // A burst of background work in one round of three: the median hides it, and the total shows it.
  const burst = all.map((one) =>
    one.system === 'dure' && one.round === 2 ? { ...one, cpuUserUs: 25 } : one,
  );
  const [costly] = comparisons(burst);
  assert.deepEqual([costly?.cpuRatio, costly?.cpuRatioInterval, costly?.cpuTotalRatio], [1, [1, 13], 3.5]);
});

test('the confidence interval of a median has the ranks that the binomial distribution gives', () => {
  const ranks = (count: number) => medianInterval(Array.from({ length: count }, (_, at) => count - at));
  assert.deepEqual(ranks(6), [1, 6]);
  assert.deepEqual(ranks(20), [6, 15]);
  assert.deepEqual(ranks(40), [14, 27]);
  assert.deepEqual(ranks(100), [40, 61]);
});
