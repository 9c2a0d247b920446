/** How `dure status` finds and queries the nodes, and formats its output, against small HTTP servers in this process. */

import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer, type RequestListener, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, describe, it } from 'node:test';
import { fetchClusterStatus } from '../../../src/http/client/status-fetch.ts';
import type { StatusResponse } from '../../../src/http/status.ts';
import { runStatus, type StatusOptions } from '../../../src/main/cli/status.ts';
import type { ClusterView } from '../../../src/node/api/cluster.ts';
import { Statuses } from '../../support/statuses.ts';

const cleanups: (() => unknown)[] = [];

async function serve(listener: RequestListener, port = 0): Promise<number> {
  const server: Server = createServer(listener);
  await new Promise<void>((done, refuse) => {
    server.on('error', refuse);
    server.listen(port, '127.0.0.1', done);
  });
  cleanups.push(() => {
    server.closeAllConnections();
    server.close();
  });
  return (server.address() as AddressInfo).port;
}

interface FakeCluster {
  readonly ports: readonly number[];
  readonly requests: string[];
}

/** Starts a server for each node of a cluster, and gives the members each other's ports. */
async function startCluster(cluster: Statuses): Promise<FakeCluster> {
  const requests: string[] = [];
  const ports: number[] = [];
  for (const [i, { node }] of cluster.answers.entries()) {
    const port = await serve((request, response) => {
      requests.push(`${node} ${request.url}`);
      // The status is read at each request, so that a test can change it.
      response.end(JSON.stringify(cluster.report().nodes[i]!.answer));
    });
    ports.push(port);
  }
  for (const { members } of cluster.answers) {
    for (const [i, member] of members.entries()) member.httpPort = ports[i]!;
  }
  return { ports, requests };
}

interface CommandResult {
  readonly code: number;
  readonly out: string;
  readonly stderr: string;
}

async function runCommand(
  options: Partial<StatusOptions>,
  terminal: { isTTY?: boolean; columns?: number } = {},
): Promise<CommandResult> {
  let out = '';
  let stderr = '';
  const defaults = { node: '', config: '', dataDir: '/nonexistent', json: false, check: false };
  const code = await runStatus(
    { ...defaults, watchSeconds: undefined, environment: {}, ...options },
    { ...terminal, write: (text: string) => (out += text) },
    { write: (text: string) => (stderr += text) },
  );
  return { code, out, stderr };
}

function directory(): string {
  const path = mkdtempSync(join(tmpdir(), 'dure-test-'));
  cleanups.push(() => rmSync(path, { recursive: true }));
  return path;
}

describe('dure status', () => {
  afterEach(() => {
    for (const end of cleanups.splice(0)) end();
  });

  it('queries one node and the members that it lists, each once', async () => {
    const { ports, requests } = await startCluster(new Statuses());
    const { code, out, stderr } = await runCommand({ node: `127.0.0.1:${ports[1]}` });
    assert.deepEqual([code, stderr], [0, '']);
    assert.match(out, /^Cluster shop: 3 nodes, N=3/);
    assert.deepEqual(requests.sort(), ['n1 /status', 'n2 /status', 'n3 /status']);
  });

  /** Gives each node the cluster state of a healthy member, with these differences. */
  function withStates(...states: readonly Partial<ClusterView>[]): Statuses {
    const cluster = new Statuses();
    const healthy = { id: 'own', version: 10, revision: 1, hasState: true, waitsFor: [], strangers: [] };
    for (const [i, answer] of cluster.answers.entries())
      Object.assign(answer, { clusterState: { ...healthy, differingSettings: [], ...states[i] } });
    return cluster;
  }

  it('fails without --check if a node of another cluster answers for a member, and ignores its report', async () => {
    const cluster = withStates({}, {}, { id: 'other' });
    Object.assign(cluster.answers[2]!, { epoch: 99 });
    const { ports } = await startCluster(cluster);
    const { code, out } = await runCommand({ node: `:${ports[0]}` });
    assert.equal(code, 2);
    assert.match(out, /2 answer, N=3, epoch 1,[\s\S]*\nCluster id: own\n/);
    assert.match(out, /this is cluster own, but a node of cluster other answers/);
  });

  it('notes overridden settings and an unfinished upgrade, without failing', async () => {
    const unnamed = { id: undefined, waitsFor: ['n3'] };
    for (const [state, note] of [
      [{ differingSettings: ['policy'] }, /configuration of n1 differs from the cluster in policy/],
      [unnamed, /gets its id once all members run 0.6.0 or later, and waits for n3/],
    ] as const) {
      const { ports } = await startCluster(withStates(state));
      const { code, out } = await runCommand({ node: `:${ports[0]}`, check: true });
      assert.equal(code, 0);
      assert.match(out, note);
    }
  });

  it('accepts a bare port or a URL, and refuses a malformed address', async () => {
    const { ports } = await startCluster(new Statuses());
    assert.equal((await runCommand({ node: `:${ports[0]}` })).code, 0);
    assert.equal((await runCommand({ node: `http://127.0.0.1:${ports[0]}/status` })).code, 0);
    for (const wrong of ['n1', '127.0.0.1:', '127.0.0.1:0', '127.0.0.1:99999', 'a b:1', '::1:80']) {
      const { code, stderr } = await runCommand({ node: wrong });
      assert.equal(code, 1, wrong);
      assert.match(stderr, /expected host:port/);
    }
  });

  it('finds the nodes in cluster.json, and continues if the first is dead', async () => {
    const cluster = new Statuses();
    const { ports } = await startCluster(cluster);
    const dataDir = directory();
    const nodes = [1, ports[1], ports[2]].map((httpPort, i) => ({ id: `n${i + 1}`, httpPort }));
    writeFileSync(join(dataDir, 'cluster.json'), JSON.stringify({ nodes }));
    const { code, out } = await runCommand({ dataDir });
    assert.equal(code, 0);
    assert.match(out, /3 nodes, N=3/);
    writeFileSync(join(dataDir, 'cluster.json'), '{');
    const damaged = await runCommand({ dataDir });
    assert.equal(damaged.code, 1);
    assert.match(damaged.stderr, /cluster\.json is corrupt/);
  });

  it('finds the nodes in a configuration, and reports its problems', async () => {
    const { ports } = await startCluster(new Statuses());
    const config = join(directory(), 'node.yaml');
    const members = ports.map((httpPort, i) => {
      const others = `respPort: ${20_000 + i}, peerPort: ${21_000 + i}`;
      return `  - { id: n${i + 1}, host: 127.0.0.1, ${others}, httpPort: ${httpPort} }`;
    });
    writeFileSync(config, `nodeId: n1\nmembers:\n${members.join('\n')}\n`);
    const { code, out, stderr } = await runCommand({ config });
    assert.equal(code, 0, stderr);
    assert.match(out, /3 nodes, N=3/);
    writeFileSync(config, 'nodeID: n1\n');
    const wrong = await runCommand({ config });
    assert.equal(wrong.code, 1);
    assert.match(wrong.stderr, /nodeID/);
  });

  it('explains why no node responds: another program, a missing route, or a timeout', async () => {
    const text = await serve((_, response) => response.end('hello'));
    const missing = await serve((_, response) => {
      response.statusCode = 404;
      response.end('{}');
    });
    const other = await serve((_, response) => response.end('{"node":1}'));
    const unresponsive = await serve(() => {});
    const gone = await serve((_, response) => response.destroy());
    for (const [port, message] of [
      [text, /the response is not JSON/],
      [missing, /answered HTTP 404/],
      [other, /not a Dure node/],
      [unresponsive, /no answer within 0\.2 s/],
      [gone, /./],
    ] as const) {
      const { nodes, problems } = await fetchClusterStatus([`127.0.0.1:${port}`], 200);
      assert.deepEqual(nodes, []);
      assert.match(problems[0]!, message);
    }
  });

  it('connects to ports that browsers block, such as that of "dure dev --port 8080"', async () => {
    const cluster = new Statuses(1);
    const listener: RequestListener = (_, response) =>
      response.end(JSON.stringify(cluster.report().nodes[0]!.answer));
    // Use the first of these ports that is free.
    let found = 0;
    for (const port of [10_080, 6000, 6566, 6665, 6697, 5061, 4045]) {
      found = await serve(listener, port).catch(() => 0);
      if (found !== 0) break;
    }
    assert.notEqual(found, 0);
    await assert.rejects(fetch(`http://127.0.0.1:${found}/status`), 'fetch blocks this port');
    cluster.of('n1').members[0]!.httpPort = found;
    const { nodes } = await fetchClusterStatus([`127.0.0.1:${found}`], 1000);
    assert.deepEqual(
      nodes.map(({ id, problem }) => [id, problem]),
      [['n1', '']],
    );
  });

  it('times out on a response that never ends', async () => {
    const port = await serve((_, response) => void response.write('{"node":'));
    const { problems } = await fetchClusterStatus([`127.0.0.1:${port}`], 200);
    assert.match(problems[0]!, /no answer within 0\.2 s/);
  });

  it('detects another node at the address of a member', async () => {
    const cluster = new Statuses();
    const { ports } = await startCluster(cluster);
    for (const { members } of cluster.answers) members[2]!.httpPort = ports[1]!;
    const { nodes } = await fetchClusterStatus([`127.0.0.1:${ports[0]}`], 1000);
    assert.deepEqual(
      nodes.map(({ id, answer, problem }) => [id, answer?.node, problem]),
      [
        ['n1', 'n1', ''],
        ['n2', 'n2', ''],
        ['n3', undefined, 'a different node answers at this address: n2'],
      ],
    );
  });

  it("exits with 2 under --check unless all is well, and prints every node's status under --json", async () => {
    const cluster = new Statuses();
    const { ports } = await startCluster(cluster);
    const node = `127.0.0.1:${ports[0]}`;
    assert.equal((await runCommand({ node, check: true })).code, 0);
    cluster.of('n2').storage.state = 'full';
    assert.equal((await runCommand({ node })).code, 0);
    assert.equal((await runCommand({ node, check: true })).code, 2);
    const json = JSON.parse((await runCommand({ node, json: true })).out) as {
      verdict: string;
      nodes: { id: string; answers: boolean; status: StatusResponse }[];
    };
    assert.equal(json.verdict, 'critical');
    assert.deepEqual(
      json.nodes.map(({ id, answers, status }) => [id, answers, status.storage.state]),
      [
        ['n1', true, 'ok'],
        ['n2', true, 'full'],
        ['n3', true, 'ok'],
      ],
    );
  });

  it('shows hints on request or under a weaker policy, and prints the same JSON under any', async () => {
    const cluster = new Statuses();
    const node = `127.0.0.1:${(await startCluster(cluster)).ports[0]}`;
    const json = (await runCommand({ node, json: true })).out;
    assert.doesNotMatch((await runCommand({ node })).out, /HINTS/);
    assert.match((await runCommand({ node, all: true })).out, /HINTS HELD/);
    cluster.of('n1').hasWeakerPolicy = true;
    assert.match((await runCommand({ node })).out, /HINTS HELD/);
    assert.equal((await runCommand({ node, json: true })).out, json);
  });

  it('uses colours as the terminal, NO_COLOR and FORCE_COLOR require, and respects the width', async () => {
    const { ports } = await startCluster(new Statuses());
    const node = `127.0.0.1:${ports[0]}`;
    const isColored = async (environment: NodeJS.ProcessEnv, isTTY: boolean): Promise<boolean> =>
      (await runCommand({ node, environment }, { isTTY })).out.includes('\x1b[');
    assert.equal(await isColored({}, true), true);
    assert.equal(await isColored({}, false), false);
    assert.equal(await isColored({ NO_COLOR: '1' }, true), false);
    assert.equal(await isColored({ NO_COLOR: '' }, true), true);
    assert.equal(await isColored({ TERM: 'dumb' }, true), false);
    assert.equal(await isColored({ FORCE_COLOR: '1' }, false), true);
    const { out } = await runCommand({ node, environment: { NO_COLOR: '1' } }, { isTTY: true, columns: 60 });
    assert.ok(
      out.split('\n').every((line) => line.length <= 60),
      out,
    );
    assert.match(out, /A wider terminal shows/);
  });
});
