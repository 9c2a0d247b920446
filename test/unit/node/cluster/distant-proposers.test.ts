/** A proposer at a distant site gets its turn while another site changes the cluster state without a pause. */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { bytesOf } from '../../../../src/base/bytes.ts';
import { begin } from '../../../support/cluster-state.ts';
import { PumpedCluster } from '../../../support/pumped-cluster.ts';
import { directionsOf, holdAll } from '../../../support/pumped-faults.ts';

const stepMs = 10;

/**
 * Returns three sites, and a function that lets time pass. Every frame takes the whole delay. With `hop`, a frame that is sent just
 * before a hop takes no time, and the nodes would measure half of the real round trip.
 */
function beginSites(delayMs: number): { cluster: PumpedCluster; wait(ms: number): void } {
  const cluster = new PumpedCluster({ sites: ['eu', 'us', 'asia'] });
  // A node measures the round trip anew on each connection.
  for (const id of cluster.ids) cluster.isolate(id);
  holdAll(cluster);
  cluster.healAll();
  const directions = directionsOf(cluster).map(([from, to]) => ({ from, to, arrivals: [] as number[] }));
  let now = 0;
  const wait = (ms: number): void => {
    for (const end = now + ms; now < end;) {
      for (const { from, to, arrivals } of directions)
        while (arrivals.length < cluster.waiting(from, to).length) arrivals.push(now + delayMs);
      now += stepMs;
      cluster.advance(stepMs, stepMs);
      for (const { from, to, arrivals } of directions)
        for (; arrivals[0]! <= now; arrivals.shift()) cluster.deliver(from, to);
      cluster.pump();
    }
  };
  wait(4000);
  return { cluster, wait };
}

describe('clients that change the state at one site without a pause', () => {
  for (const delayMs of [80, 150])
    for (const busy of ['n1', 'n3'])
      test(`at ${busy} do not starve n2, which is ${delayMs} ms away`, () => {
        const { cluster, wait } = beginSites(delayMs);
        const loop = (): void => cluster.node(busy).setMetadata(new Map([['a', bytesOf('1')]]), loop);
        for (let clients = 0; clients < 3; clients++) {
          loop();
          wait(100);
        }
        for (let round = 0; round < 3; round++) {
          wait(1500 + 70 * round);
          const answer = begin((done) =>
            cluster.node('n2').setMetadata(new Map([['b', bytesOf('1')]]), done),
          );
          for (let ms = 0; ms < 10_000 && !answer.isDone; ms += stepMs) wait(stepMs);
          assert.deepEqual([answer.isDone, answer.error?.message], [true, undefined]);
        }
      });
});
