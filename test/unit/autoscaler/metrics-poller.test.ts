/** The metrics poller against small HTTP servers: which nodes it polls, which topology wins, and how it requests a leave. */

import assert from 'node:assert/strict';
import { createServer, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { afterEach, describe, test } from 'node:test';
import { MetricsPoller } from '../../../src/autoscaler/metrics-poller.ts';
import { NO_REBALANCING } from '../../../src/node/api/rebalance-stats.ts';
import { withHttpApi } from '../../support/http-api.ts';

const metrics =
  'process_uptime_seconds 5\ndure_reads_total 1\ndure_writes_total 2\ndure_updates_total 3\ndure_forwards_total 2\n';

interface Member {
  readonly id: string;
  readonly port: number;
}

/** The HTTP port of a node, as the poller sees it. */
class FakeMember {
  readonly id: string;
  epoch = 1;
  members: readonly Member[] = [];
  /** The status and body of the reply to `leave`. */
  refusal: readonly [number, string] | undefined;
  isSilent = false;
  readonly requests: string[] = [];
  port = 0;
  readonly #server: Server;

  constructor(id: string) {
    this.id = id;
    this.#server = createServer((request, response) => {
      const { method, url, headers } = request;
      this.requests.push(`${method} ${url} ${headers.authorization ?? ''}`.trim());
      if (this.isSilent) return;
      if (url === '/metrics') response.end(metrics);
      else if (url === '/v1/topology') response.end(JSON.stringify(this.#topology()));
      else if (this.refusal !== undefined) {
        const [status, body] = this.refusal;
        response.writeHead(status).end(body);
      } else response.end('{}');
    });
  }

  async open(): Promise<Member> {
    await new Promise<void>((done) => this.#server.listen(0, '127.0.0.1', done));
    this.port = (this.#server.address() as AddressInfo).port;
    return { id: this.id, port: this.port };
  }

  async close(): Promise<void> {
    this.#server.closeAllConnections();
    await new Promise((done) => this.#server.close(done));
  }

  #topology(): object {
    const members = this.members.map(({ id, port }) => ({
      id,
      host: '127.0.0.1',
      httpPort: port,
      live: true,
    }));
    return { node: this.id, epoch: this.epoch, phase: 'steady', members, moves: NO_REBALANCING };
  }
}

describe('the metrics poller', () => {
  const servers: FakeMember[] = [];
  afterEach(() => Promise.all(servers.splice(0).map((member) => member.close())));

  async function open(...ids: string[]): Promise<FakeMember[]> {
    const opened = ids.map((id) => new FakeMember(id));
    servers.push(...opened);
    const members = await Promise.all(opened.map((member) => member.open()));
    for (const member of opened) member.members = members;
    return opened;
  }

  /** The options of the poller, so that a test can change its timeout. */
  const options = { timeoutMs: 60_000 };

  function pollerAt(port: number, password?: string): MetricsPoller {
    return new MetricsPoller(Object.assign(options, { seeds: [`127.0.0.1:${port}`], login: password }));
  }

  test('polls every member, and uses the highest epoch', async () => {
    const [one, two, three] = (await open('a', 'b', 'c')) as [FakeMember, FakeMember, FakeMember];
    two.epoch = 4;
    const poller = pollerAt(one.port);
    const result = await poller.poll();
    assert.equal(result.topology!.node, 'b');
    assert.deepEqual([...result.readings.keys()].sort(), ['a', 'b', 'c']);
    assert.equal(result.readings.get('c')!.operations, 4);
    assert.deepEqual(result.problems, []);
    assert.equal(three.requests.length, 2);
  });

  test('continues when its seed is down, and reports the nodes that do not reply', async () => {
    const [one, two] = (await open('a', 'b')) as [FakeMember, FakeMember];
    const poller = pollerAt(one.port);
    await poller.poll();
    await one.close();
    two.isSilent = true;
    options.timeoutMs = 300;
    const failed = await poller.poll();
    options.timeoutMs = 60_000;
    assert.equal(failed.topology, undefined);
    assert.match(failed.problems.join('\n'), /nothing listens there\n.*no answer within 0\.3 s/);
    two.isSilent = false;
    const result = await poller.poll();
    assert.equal(result.topology!.node, 'b');
    assert.deepEqual([...result.readings.keys()], ['b']);
  });

  test('rejects a server that is not a node', async () => {
    const webServer = createServer((_, response) => response.end('<html>'));
    await new Promise<void>((done) => webServer.listen(0, '127.0.0.1', done));
    const result = await pollerAt((webServer.address() as AddressInfo).port).poll();
    assert.equal(result.topology, undefined);
    assert.match(result.problems[0]!, /its answer is not JSON/);
    webServer.closeAllConnections();
    await new Promise((done) => webServer.close(done));
  });

  test('sends a leave request to a remaining member, with the password', async () => {
    const [one, two, three] = (await open('a', 'b', 'c')) as [FakeMember, FakeMember, FakeMember];
    const poller = pollerAt(two.port, 'secret');
    await poller.poll();
    await one.close();
    for (const member of [two, three]) member.requests.length = 0;
    await poller.leave('b');
    assert.deepEqual(two.requests, []);
    assert.deepEqual(three.requests, ['HEAD /v1/activity', 'POST /v1/nodes/b/leave Bearer secret']);
    three.refusal = [409, '{"detail": "a change is under way"}'];
    await assert.rejects(poller.leave('b'), /c \(127\.0\.0\.1:\d+\): a change is under way$/);
  });

  test('parses the topology and metrics of a real node', async () => {
    await withHttpApi(async ({ port, node }) => {
      const result = await pollerAt(port).poll();
      assert.equal(result.topology!.node, node.id);
      assert.equal(result.readings.get(node.id)!.operations, 0);
      assert.ok(result.readings.get(node.id)!.cpuSeconds! > 0);
      assert.ok(result.readings.get(node.id)!.latency.length > 10);
    });
  });
});
