/**
 * The membership state machine on a virtual network: crashes, freezes, network partitions and pauses, and the mutants
 * that mishandle them.
 */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { loadMutant } from '../../../sim/mutants/load.ts';
import { Membership, type PeerView } from '../../../src/membership/membership.ts';
import { membershipTimes } from '../../../src/membership/times.ts';
import { VirtualNetwork } from './virtual-network.ts';

const faultFree = { loss: 0, freezeEveryMs: 0 };

/** Returns the network class, loaded with a mutant. */
async function networkWith(mutant: string): Promise<typeof VirtualNetwork> {
  const file = 'test/unit/membership/virtual-network.ts';
  return (await loadMutant<typeof import('./virtual-network.ts')>(mutant, file)).VirtualNetwork;
}

function viewOf(network: VirtualNetwork, observer: number, peer: number): PeerView {
  return network.nodes[observer]!.core.view(peer, network.now)!;
}

function partition(network: VirtualNetwork, a: number, b: number): void {
  network.cut.add(a * 65536 + b);
  network.cut.add(b * 65536 + a);
}

/** Runs the network in steps of 10 ms until `condition` holds. Returns the time taken, or -1 after `withinMs`. */
function timeUntil(network: VirtualNetwork, withinMs: number, condition: () => boolean): number {
  const start = network.now;
  while (network.now - start < withinMs) {
    if (condition()) return network.now - start;
    network.run(10);
  }
  return condition() ? network.now - start : -1;
}

for (const size of [2, 3, 5]) {
  test(`${size} nodes: a dead node is avoided after about 1 s, suspected, down within 5 s, and used within 1 s of its return`, () => {
    const network = new VirtualNetwork({ size, seed: size, ...faultFree });
    network.run(10_000);
    network.kill(0);
    const avoided = timeUntil(network, 3000, () => viewOf(network, 1, 0).avoided);
    assert.ok(avoided >= 600 && avoided <= 1400, `avoided after ${avoided} ms`);
    assert.notEqual(viewOf(network, 1, 0).status, 'down');
    assert.ok(timeUntil(network, 2000, () => viewOf(network, 1, 0).status === 'suspect') >= 0);
    const down = timeUntil(network, 5000, () => viewOf(network, 1, 0).status === 'down');
    assert.ok(down >= 0 && avoided + down < 5000, `down after ${avoided + down} ms`);
    const incarnation = viewOf(network, 1, 0).incarnation;
    network.revive(0);
    const back = timeUntil(network, 3000, () => !viewOf(network, 1, 0).avoided);
    assert.ok(back >= 0 && back <= 1000, `back after ${back} ms`);
    assert.equal(viewOf(network, 1, 0).status, 'alive');
    assert.ok(viewOf(network, 1, 0).incarnation > incarnation);
  });
}

test('a node frozen for 2 s is suspected and avoided but never down, and raises its incarnation', () => {
  const network = new VirtualNetwork({ size: 5, seed: 4, ...faultFree });
  network.run(10_000);
  const before = viewOf(network, 1, 0).incarnation;
  network.freeze(0, 2000);
  network.run(1900);
  assert.ok(viewOf(network, 1, 0).avoided);
  assert.ok(network.suspicions > 0);
  network.run(3000);
  assert.equal(network.falseDowns, 0);
  for (let peer = 1; peer < 5; peer++) {
    assert.equal(viewOf(network, peer, 0).status, 'alive');
    assert.ok(!viewOf(network, peer, 0).avoided);
    assert.ok(!viewOf(network, 0, peer).avoided);
    assert.ok(viewOf(network, peer, 0).incarnation > before);
  }
});

test('two nodes partitioned from each other avoid their link, but stay alive through a third', () => {
  const network = new VirtualNetwork({ size: 3, seed: 6, ...faultFree });
  network.run(10_000);
  partition(network, 0, 1);
  network.run(60_000);
  assert.equal(network.falseDowns, 0);
  assert.equal(network.suspicions, 0);
  const view = viewOf(network, 0, 1);
  assert.equal(view.status, 'alive');
  assert.ok(view.avoided);
  assert.equal(view.seenThrough, network.idOf(2));
  assert.ok(!viewOf(network, 0, 2).avoided);
  network.cut.clear();
  const healed = timeUntil(
    network,
    3000,
    () => !viewOf(network, 0, 1).avoided && !viewOf(network, 1, 0).avoided,
  );
  assert.ok(healed >= 0 && healed <= 1000, `used again after ${healed} ms`);
  assert.equal(viewOf(network, 0, 1).seenThrough, undefined);
});

test('after a one-way partition, both sides avoid the link and no node is suspected', () => {
  for (const size of [3, 30]) {
    const network = new VirtualNetwork({ size, seed: 16, ...faultFree });
    network.run(20_000);
    network.cut.add(0 * 65536 + 1);
    const avoided = timeUntil(
      network,
      12_000,
      () => viewOf(network, 0, 1).avoided && viewOf(network, 1, 0).avoided,
    );
    assert.ok(avoided >= 0, `avoided after ${avoided} ms`);
    network.run(20_000);
    assert.equal(network.suspicions, 0);
    assert.ok(viewOf(network, 0, 1).avoided && viewOf(network, 1, 0).avoided);
    network.cut.clear();
    const healed = timeUntil(
      network,
      3000,
      () => !viewOf(network, 0, 1).avoided && !viewOf(network, 1, 0).avoided,
    );
    assert.ok(healed >= 0 && healed <= 1000, `used again after ${healed} ms`);
  }
});

test('a member that owes a reply is probed early, even among 100 nodes', () => {
  const detectionMs = (expectsReply: boolean): number => {
    const network = new VirtualNetwork({ size: 100, seed: 17, ...faultFree });
    network.run(20_000);
    network.cut.add(0 * 65536 + 1);
    network.cut.add(1 * 65536 + 0);
    if (expectsReply) network.nodes[0]!.core.expectReply(1, network.now);
    return timeUntil(network, 15_000, () => viewOf(network, 0, 1).avoided);
  };
  const ms = detectionMs(true);
  assert.ok(ms >= 0 && ms <= 1700, `after ${ms} ms`);
  // Without the early probe, detection waits until the rotation of pings reaches the member.
  assert.ok(detectionMs(false) > 1700);
});

test('two nodes partitioned from each other stay alive through indirect probes among 30 nodes', () => {
  const network = new VirtualNetwork({ size: 30, seed: 7, ...faultFree });
  network.run(20_000);
  partition(network, 0, 1);
  network.run(60_000);
  assert.equal(network.falseDowns, 0);
  assert.ok(viewOf(network, 0, 1).avoided);
  assert.notEqual(viewOf(network, 0, 1).seenThrough, undefined);
});

test('an isolated node and its peers declare each other down, and its stale view harms no peer when it returns', () => {
  const network = new VirtualNetwork({ size: 5, seed: 8, ...faultFree });
  network.run(10_000);
  for (let peer = 1; peer < 5; peer++) partition(network, 0, peer);
  network.run(10_000);
  for (let peer = 1; peer < 5; peer++) {
    assert.equal(viewOf(network, 0, peer).status, 'down');
    assert.equal(viewOf(network, peer, 0).status, 'down');
  }
  network.cut.clear();
  const healed = timeUntil(network, 3000, () => {
    for (let peer = 1; peer < 5; peer++) {
      if (viewOf(network, peer, 0).avoided || viewOf(network, 0, peer).avoided) return false;
      // The returning node's gossip must not mark the others as down.
      for (let other = 1; other < 5; other++) {
        if (other !== peer) assert.equal(viewOf(network, peer, other).status, 'alive');
      }
    }
    return true;
  });
  assert.ok(healed >= 0 && healed <= 1000, `healed after ${healed} ms`);
  network.run(5000);
  for (let peer = 0; peer < 5; peer++) {
    for (let other = 0; other < 5; other++) {
      if (other !== peer) assert.equal(viewOf(network, peer, other).status, 'alive');
    }
  }
});

test('when 33 of 100 nodes die at once, 99 % of the views are correct within 8 s, and all within 20 s', () => {
  const network = new VirtualNetwork({ size: 100, seed: 9, ...faultFree });
  network.run(20_000);
  for (let node = 0; node < 33; node++) network.kill(node);
  const unknown = (): number => {
    let count = 0;
    for (let observer = 33; observer < 100; observer++) {
      for (let node = 0; node < 100; node++) {
        if (node === observer) continue;
        const { status } = viewOf(network, observer, node);
        if (node >= 33) assert.notEqual(status, 'down', `${observer} declared the live node ${node} down`);
        else if (status !== 'down') count++;
      }
    }
    return count;
  };
  network.run(8000);
  assert.ok(unknown() <= 0.01 * 33 * 67);
  network.run(12_000);
  assert.equal(unknown(), 0);
});

test('a node that announces its departure is marked as left, and never suspected', () => {
  const network = new VirtualNetwork({ size: 5, seed: 10, ...faultFree });
  network.run(10_000);
  network.nodes[0]!.core.leave();
  network.run(500);
  network.kill(0);
  network.run(10_000);
  for (let peer = 1; peer < 5; peer++) assert.equal(viewOf(network, peer, 0).status, 'left');
  assert.equal(network.suspicions, 0);
  network.revive(0);
  network.run(3000);
  for (let peer = 1; peer < 5; peer++) assert.equal(viewOf(network, peer, 0).status, 'alive');
});

test('the latest reported state of a node reaches all members', () => {
  const network = new VirtualNetwork({ size: 30, seed: 11, ...faultFree });
  network.run(10_000);
  network.nodes[3]!.core.setReportedState({
    epoch: 5,
    settledEpoch: 5,
    rebuildingSince: 1_600_000_000_000,
    hintsClosedUpTo: 1_700_000_000_000,
    hasRoom: false,
  });
  network.run(5000);
  network.nodes[3]!.core.setReportedState({
    epoch: 6,
    settledEpoch: 5,
    rebuildingSince: 0,
    hintsClosedUpTo: 1_700_000_000_001,
    hasRoom: false,
  });
  network.run(5000);
  for (let peer = 0; peer < 30; peer++) {
    if (peer === 3) continue;
    const { epoch, rebuildingSince, hintsClosedUpTo } = viewOf(network, peer, 3);
    assert.deepEqual(
      { epoch, rebuildingSince, hintsClosedUpTo },
      { epoch: 6, rebuildingSince: 0, hintsClosedUpTo: 1_700_000_000_001 },
    );
  }
});

/** Freezes all nodes for about `pauseMs`. Counts the false downs, and how often the first to wake avoids a peer. */
function downsAfterPause(pauseMs: number, networkClass = VirtualNetwork): number {
  const network = new networkClass({ size: 3, seed: 12, ...faultFree });
  network.run(10_000);
  // The others wake slightly later, so the first node finds no new messages waiting.
  for (let node = 0; node < 3; node++) network.freeze(node, pauseMs + node * 150);
  let avoidances = 0;
  const end = pauseMs + 1000;
  for (let at = 0; at < end; at += 10) {
    network.run(10);
    for (let peer = 1; peer < 3; peer++) if (viewOf(network, 0, peer).avoided) avoidances++;
  }
  return network.falseDowns + avoidances;
}

test('a node does not blame its peers for its own pause; mutant own-pause-ignored is found', async () => {
  assert.equal(downsAfterPause(6000), 0);
  assert.ok(downsAfterPause(6000, await networkWith('own-pause-ignored')) > 0);
});

test('a node whose ticks are always late still detects a dead peer, only later', () => {
  let now = 0;
  const random = { u32: () => 0x1234_5678 };
  const actions = { ping() {}, pingRequest() {}, confirm() {}, changed() {}, refuted() {} };
  const times = membershipTimes(200, 1000);
  const options = { self: 'a', members: ['a', 'b'], incarnation: 1, times, random };
  const core = new Membership(options, actions, now);
  const status = (): string => core.view(1, now)!.status;
  while (status() !== 'down' && now < 60_000) {
    now = core.dueAt + 150;
    core.tick(now);
  }
  assert.ok(now > 5000 && now < 20_000, `down after ${now} ms`);
});

/** Freezes a node for 2 s, and counts the false downs. */
function downsAfterFreeze(networkClass = VirtualNetwork): number {
  const network = new networkClass({ size: 3, seed: 13, ...faultFree });
  network.run(10_000);
  network.freeze(0, 2000);
  network.run(5000);
  return network.falseDowns;
}

test('no node is declared down for a freeze of 2 s; mutant down-without-probe is found', async () => {
  assert.equal(downsAfterFreeze(), 0);
  assert.ok(downsAfterFreeze(await networkWith('down-without-probe')) > 0);
});

/** Counts how often an observer reverts to an older incarnation of a node that restarts repeatedly. */
function incarnationRegressions(networkClass = VirtualNetwork): number {
  const network = new networkClass({ size: 10, seed: 14, ...faultFree });
  network.run(10_000);
  const newest = Array.from({ length: 10 }, () => 0);
  let back = 0;
  for (let restart = 0; restart < 3; restart++) {
    network.kill(0);
    network.run(6000);
    network.revive(0);
    for (let step = 0; step < 200; step++) {
      network.run(10);
      for (let peer = 1; peer < 10; peer++) {
        const { incarnation } = viewOf(network, peer, 0);
        if (incarnation < newest[peer]!) back++;
        newest[peer] = incarnation;
      }
    }
  }
  return back;
}

test('a view never reverts to an older incarnation; mutant gossip-old-incarnation-wins is found', async () => {
  assert.equal(incarnationRegressions(), 0);
  assert.ok(incarnationRegressions(await networkWith('gossip-old-incarnation-wins')) > 0);
});

test('the virtual network is deterministic for a given seed', () => {
  const run = (): number[] => {
    const network = new VirtualNetwork({ size: 7, seed: 15, loss: 0.05, freezeEveryMs: 10_000 });
    network.run(60_000);
    return [network.bytesSent, network.messagesSent, network.suspicions, network.freezes];
  };
  assert.deepEqual(run(), run());
});
