/** Commands with many keys keep a bounded number of requests in flight, so that none waits past its deadline. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { OPERATIONS } from '../../../sim/world/resp.ts';
import { FakeClient, fakeServer, showReply } from '../../support/fake-server.ts';
import { CommandCluster } from '../../support/pumped-commands.ts';
import { advanceUntil } from '../../support/pumped-faults.ts';

describe('in the mode split, transactions over many slots', () => {
  for (const [clientCount, keyCount, inFlightMax] of [
    [1, 1500, 256],
    [30, 100, 512 + 30 * 4],
  ] as const) {
    it(`${clientCount} of ${keyCount} keys have at most ${inFlightMax} requests in flight`, (test) => {
      const cluster = new CommandCluster({ updates: OPERATIONS, crossSlot: 'split' });
      const node = cluster.node('n1');
      let [inFlight, peak] = [0, 0];
      const update = node.update.bind(node);
      test.mock.method(node, 'update', ((key, operation, args, options, done) => {
        peak = Math.max(peak, ++inFlight);
        update(key, operation, args, options, (...result) => {
          inFlight--;
          done(...result);
        });
      }) satisfies typeof update);
      const { dispatcher, serverContext } = fakeServer(node);
      const answers = Array.from({ length: clientCount }, (_, at) => {
        const client = new FakeClient(dispatcher, serverContext);
        client.ask('MULTI');
        for (let key = 0; key < keyCount; key++) client.ask(`INCRBY ${at}:${key} ${key}`);
        return client.send(['EXEC']);
      });
      advanceUntil(cluster, () => answers.every(({ pending }) => !pending));
      const expected = showReply(Array.from({ length: keyCount }, (_, key) => key));
      for (const { reply } of answers) assert.equal(showReply(reply), expected);
      assert.ok(peak >= 256 && peak <= inFlightMax, `${peak} requests`);
      assert.equal(dispatcher.statistics.partsInFlight, 0);
    });
  }
});
