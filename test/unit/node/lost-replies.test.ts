/** A peer's connection can break and lose replies while the coordinator's own connection to it stays up. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { ByteWriter } from '../../../src/base/bytes.ts';
import type { ScanPage } from '../../../src/node/api/api.ts';
import { StateTransfer } from '../../../src/node/consensus/state-transfer.ts';
import type { NodeContext } from '../../../src/node/shared/context.ts';
import { InFlightRequests } from '../../../src/node/shared/in-flight-requests.ts';
import type { ConsensusLog } from '../../../src/replica/consensus-log.ts';
import { PumpedCluster } from '../../support/pumped-cluster.ts';

/** Returns a cluster with one key, in which the frames from n2 to n1 wait. */
function clusterWithKey(isThirdDown = true) {
  const cluster = new PumpedCluster();
  const key = cluster.keyOf('n2');
  cluster.mustWrite('n1', key, 'value');
  if (isThirdDown) cluster.kill('n3');
  cluster.advance(20);
  cluster.hold('n2', 'n1');
  return { cluster, key };
}

/** Loses the replies of n2, and lets a later frame reveal the gap. No time passes. */
function loseReplies(cluster: PumpedCluster) {
  cluster.pump();
  cluster.dropWithGap('n2', 'n1');
  cluster.release('n2', 'n1');
  cluster.mustWrite('n2', 'absent', undefined);
}

describe('after a lost reply', () => {
  it('a scan asks again', () => {
    const { cluster, key } = clusterWithKey();
    const scan = cluster.scan('n1', 0, 100);
    loseReplies(cluster);
    assert.deepEqual([scan.isDone, scan.error], [true, undefined]);
    assert.deepEqual(
      (scan.value as ScanPage).entries.map((entry) => entry.key),
      [key],
    );
    cluster.finish();
  });

  it('a count asks again', () => {
    const { cluster } = clusterWithKey();
    const count = cluster.count('n1');
    loseReplies(cluster);
    assert.deepEqual([count.isDone, count.error, count.value], [true, undefined, 1]);
    cluster.finish();
  });

  for (const [what, isThirdDown] of [
    ['asks for the clock', true],
    ['sends its mark', false],
  ] as const) {
    it(`a flush ${what} again`, () => {
      const { cluster, key } = clusterWithKey(isThirdDown);
      const flush = cluster.flush('n1');
      loseReplies(cluster);
      assert.deepEqual([flush.isDone, flush.error], [true, undefined]);
      assert.equal(cluster.mustRead('n2', key), undefined);
      cluster.finish();
    });
  }

  for (const [peer, code] of [
    ['n2', 'unavailable'],
    ['n3', undefined],
  ] as const) {
    it(`of ${peer}, a state transfer from n2 ${code ? 'fails although its end arrives' : 'succeeds'}`, () => {
      const inFlight = new InFlightRequests(1);
      const context = {
        inFlight,
        now: () => 0,
        links: { writerTo: () => new ByteWriter() },
      } as unknown as NodeContext;
      const codes: unknown[] = [];
      const transfer = new StateTransfer(context, {} as ConsensusLog, 0, 'n2', (error) =>
        codes.push(error?.code),
      );
      transfer.start();
      inFlight.framesLost(peer);
      transfer.fetchedAll();
      assert.deepEqual(codes, [code]);
    });
  }
});
