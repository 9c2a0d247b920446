/**
 * Links between real nodes over real sockets are interrupted and restored. Without detours, a link is in use again within
 * a second, however it failed and for how long. Meanwhile both ends stay alive through indirect probes by the third node.
 * With detours, that node carries their frames until the link works again.
 *
 * `DURE_CUT_SECONDS=4,60` sets the durations of the interruption.
 */

import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { SystemClock } from '../../src/adapters/clock.ts';
import { NodeDriver } from '../../src/adapters/driver.ts';
import { TcpTransport } from '../../src/adapters/net/tcp-transport.ts';
import { SecureRandom } from '../../src/adapters/random.ts';
import { MemoryStorage } from '../../src/adapters/storage/memory-storage.ts';
import type { MemberView } from '../../src/node/api/api.ts';
import { type Member, NODE_LIMITS_DEFAULT } from '../../src/node/api/options.ts';
import { Node } from '../../src/node/node.ts';
import { PolicyTable } from '../../src/policy/policy.ts';
import { LOG_SILENT } from '../../src/ports/log.ts';
import { place } from '../../src/ring/placement.ts';
import { Link } from '../support/link.ts';
import { freePortBase } from '../support/ports.ts';
import { delay, until } from '../support/wait.ts';

const ids = ['a', 'b', 'c'];
const clock = new SystemClock();
const random = new SecureRandom();
const cutSeconds = (process.env.DURE_CUT_SECONDS ?? '4').split(',').map(Number);

interface RunningNode {
  readonly node: Node;
  stop(): Promise<void>;
}

async function startNode(
  id: string,
  members: readonly Member[],
  proxies: Map<string, Link>,
  hasDetours: boolean,
): Promise<RunningNode> {
  const driver = new NodeDriver({ clock });
  const own = members.find((member) => member.id === id)!;
  const transport = new TcpTransport({
    nodeId: id,
    clusterName: 'test',
    members,
    bind: { host: own.host, port: own.peerPort },
    bootId: random.u32(),
    clock,
    random,
    log: LOG_SILENT,
    dialTarget: (peer) => {
      const proxy = proxies.get(`${id}>${peer}`);
      return proxy && { host: '127.0.0.1', port: proxy.port };
    },
  });
  const options = {
    id,
    clusterName: 'test',
    members,
    table: place(undefined, members, { partitionCount: 64, replicaCount: 3 }),
    policies: new PolicyTable({ r: 2, w: 2, strict: false }, [], 3),
    durability: 'interval' as const,
    limits: { ...NODE_LIMITS_DEFAULT, hasDetours },
    updates: new Map(),
  };
  const storage = new MemoryStorage({ random });
  const node = new Node(options, { clock, random, transport, storage, log: LOG_SILENT, eventLoop: driver });
  driver.start(node);
  const started = new Promise<void>((resolve, reject) =>
    node.start((error) => (error === undefined ? resolve() : reject(error))),
  );
  await new Promise<void>((resolve, reject) =>
    transport.start(node, (error) => (error === undefined ? resolve() : reject(error))),
  );
  return {
    node,
    stop: async () => {
      await started;
      node.stop();
      driver.stop();
      await new Promise<void>((resolve) => transport.close(resolve));
    },
  };
}

interface ProxiedCluster {
  view(observer: string, peer: string): MemberView;
  allLive(): boolean;
  /** Returns the links from `a` to `b`, and from `b` to `a`. */
  proxiesOf(a: string, b: string): Link[];
}

/** Runs three nodes during the current suite, with a proxy on every link. */
function useCluster(hasDetours: boolean): ProxiedCluster {
  const proxies = new Map<string, Link>();
  const nodes = new Map<string, RunningNode>();

  const view = (observer: string, peer: string): MemberView =>
    nodes
      .get(observer)!
      .node.members()
      .find((member) => member.id === peer)!;
  const allLive = (): boolean =>
    [...nodes.values()].every(({ node }) => node.members().every((member) => member.live));
  const proxiesOf = (a: string, b: string): Link[] => [proxies.get(`${a}>${b}`)!, proxies.get(`${b}>${a}`)!];

  before(async () => {
    const base = await freePortBase(ids.length);
    const members = ids.map((id, i) => ({
      id,
      host: '127.0.0.1',
      respPort: base + i,
      peerPort: base + 1000 + i,
      httpPort: base + 2000 + i,
      zone: 'z',
      weight: 1,
    }));
    for (const from of members) {
      for (const to of members) {
        if (from === to) continue;
        proxies.set(`${from.id}>${to.id}`, await Link.open(to.peerPort));
      }
    }
    for (const id of ids) nodes.set(id, await startNode(id, members, proxies, hasDetours));
    await until(allLive, 'all nodes reach each other');
  });

  after(async () => {
    for (const { stop } of nodes.values()) await stop();
    for (const proxy of proxies.values()) await proxy.close();
  });

  return { view, allLive, proxiesOf };
}

describe('an interrupted link between two nodes without detours', () => {
  const { view, allLive, proxiesOf } = useCluster(false);

  for (const seconds of cutSeconds) {
    for (const mode of ['silent', 'reset'] as const) {
      const behaviour = mode === 'silent' ? 'drops all traffic' : 'refuses connections';
      it(`is in use again within a second, after it ${behaviour} for ${seconds} s`, async () => {
        for (const proxy of proxiesOf('a', 'b')) proxy.cut(mode);
        const cutAt = performance.now();
        await until(() => !view('a', 'b').live && !view('b', 'a').live, 'the interruption is detected', 2500);
        const detectedMs = performance.now() - cutAt;
        await delay(seconds * 1000 - detectedMs);
        for (const [one, other] of [
          ['a', 'b'],
          ['b', 'a'],
        ] as const) {
          assert.equal(view(one, other).status, 'alive');
          assert.equal(view(one, other).seenThrough, 'c');
          assert.ok(view(one, 'c').live);
        }
        for (const proxy of proxiesOf('a', 'b')) proxy.heal();
        const healedAt = performance.now();
        await until(allLive, 'the link is used again', 5000);
        const recoveredMs = performance.now() - healedAt;
        assert.ok(recoveredMs <= 1000, `used again after ${Math.round(recoveredMs)} ms`);
        // The link must not flap.
        const stableUntil = performance.now() + 500;
        while (performance.now() < stableUntil) {
          assert.ok(allLive(), 'a restored link stays in use');
          await delay(10);
        }
      });
    }
  }

  it('is avoided by both sides if one direction drops all traffic, and is then used again', async () => {
    const [outbound] = proxiesOf('a', 'b');
    outbound!.cut('silent');
    await until(() => !view('a', 'b').live && !view('b', 'a').live, 'the interruption is detected', 4000);
    assert.equal(view('a', 'b').status, 'alive');
    outbound!.heal();
    const healedAt = performance.now();
    await until(allLive, 'the link is used again', 5000);
    assert.ok(performance.now() - healedAt <= 1000);
  });
});

describe('an interrupted link between two nodes with detours', () => {
  const { view, allLive, proxiesOf } = useCluster(true);
  const views = (): MemberView[] => [view('a', 'b'), view('b', 'a')];

  for (const [behaviour, mode, directions] of [
    ['drops all traffic', 'silent', 2],
    ['refuses connections', 'reset', 2],
    ['drops the traffic of one direction', 'silent', 1],
  ] as const) {
    it(`is bridged by the third node while it ${behaviour}, and is then used again`, async () => {
      const cut = proxiesOf('a', 'b').slice(0, directions);
      for (const proxy of cut) proxy.cut(mode);
      await until(
        () => views().every(({ live, detourMs, seenThrough }) => live && detourMs > 0 && seenThrough === 'c'),
        'both ends reach each other through c',
      );
      for (const proxy of cut) proxy.heal();
      await until(
        () => allLive() && views().every(({ detourMs }) => detourMs === 0),
        'the link is used again',
      );
    });
  }
});
