/** `POST /repair`: its stream of progress lines, its concurrency limit, and invalid bodies. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { HttpServer } from '../../../src/http/http-server.ts';
import type { RespServerView } from '../../../src/http/node-metrics.ts';
import type { RepairLine } from '../../../src/http/repair.ts';
import type { RepairDone, RepairProgress, RepairRequest } from '../../../src/node/api/repair.ts';
import { LOG_SILENT } from '../../../src/ports/log.ts';
import { FakeNode } from '../../support/fake-node.ts';

const noProgress: RepairProgress = {
  pairs: 0,
  equal: 0,
  failed: 0,
  rowsDiffering: 0,
  rowsSent: 0,
  rowsTaken: 0,
  rowsDropped: 0,
  bytes: 0,
  rowBytes: 0,
  failure: '',
  beganAt: 0,
};

/** A node whose repairs are driven by the test. */
class RepairingNode extends FakeNode {
  readonly runs: {
    request: RepairRequest;
    progress: (progress: RepairProgress) => void;
    done: RepairDone;
  }[] = [];

  override repair(
    request: RepairRequest,
    progress: (progress: RepairProgress) => void,
    done: RepairDone,
  ): void {
    this.runs.push({ request, progress, done });
    progress({ ...noProgress, pairs: 3 });
  }
}

async function withServer(use: (node: RepairingNode, url: string) => Promise<void>): Promise<void> {
  const node = new RepairingNode();
  const respServer = {
    statistics: { latency: { total: 0, sum: 0, countUpTo: () => 0 } },
  } as unknown as RespServerView;
  const server = new HttpServer(
    { port: 0 },
    { node, respServer, version: '0', fault: () => undefined, drain: async () => 0 },
    LOG_SILENT,
  );
  const port = await server.listen();
  try {
    await use(node, `http://127.0.0.1:${port}/repair`);
  } finally {
    await server.close();
  }
}

function post(url: string, body?: unknown): Promise<Response> {
  return fetch(url, {
    method: 'POST',
    headers: { connection: 'close', ...(body === undefined ? {} : { 'content-type': 'application/json' }) },
    ...(body === undefined ? {} : { body: typeof body === 'string' ? body : JSON.stringify(body) }),
  });
}

test('POST /repair streams its progress and its result', () =>
  withServer(async (node, url) => {
    const response = await post(url, { partition: 5, all: true });
    assert.equal(response.status, 200);
    assert.equal(response.headers.get('content-type'), 'application/x-ndjson');
    const [run] = node.runs;
    assert.deepEqual(run!.request, { partitions: [5], all: true });
    run!.progress({ ...noProgress, pairs: 3, equal: 2, rowsSent: 7 });
    run!.done(undefined, { ...noProgress, pairs: 3, equal: 3, rowsSent: 9 });
    const lines = (await response.text())
      .trim()
      .split('\n')
      .map((line) => JSON.parse(line) as RepairLine);
    assert.equal(lines[0]!.equal, 0);
    assert.equal(lines[0]!.done, false);
    const last = lines.at(-1)!;
    assert.equal(last.done, true);
    assert.equal(last.error, '');
    assert.equal(last.equal, 3);
    assert.equal(last.rowsSent, 9);
    assert.equal(last.node, node.id);
  }));

test('POST /repair without a body repairs everything', () =>
  withServer(async (node, url) => {
    const response = await post(url);
    assert.equal(response.status, 200);
    assert.deepEqual(node.runs[0]!.request, {});
    node.runs[0]!.done(undefined, noProgress);
    await response.text();
  }));

test('POST /repair refuses an invalid body, and a fifth concurrent repair', () =>
  withServer(async (node, url) => {
    for (const body of [{ partition: -1 }, { partition: 1e9 }, { partition: 'x' }, { what: 1 }, '{', [1]]) {
      const response = await post(url, body);
      assert.equal(response.status, 400, JSON.stringify(body));
      await response.text();
    }
    assert.equal(node.runs.length, 0);
    const responses = await Promise.all(Array.from({ length: 4 }, () => post(url, {})));
    const fifth = await post(url, {});
    assert.equal(fifth.status, 429);
    await fifth.text();
    for (const { done } of node.runs) done(undefined, noProgress);
    for (const response of responses) await response.text();
    const again = await post(url, {});
    assert.equal(again.status, 200);
    node.runs.at(-1)!.done(undefined, noProgress);
    await again.text();
  }));
