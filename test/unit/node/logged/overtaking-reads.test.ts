/** A read that is answered before the previous read of its connection runs again, but only after that one. */

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { REQUEST_DEFAULTS } from '../../../../src/node/api/api.ts';
import { ConnectionOrder } from '../../../../src/node/api/connection-order.ts';
import { ClientRequest } from '../../../../src/node/logged/origin/client-request.ts';
import { PumpedCluster, textOf } from '../../../support/pumped-cluster.ts';

it('a read that has overtaken a slow one is sent twice, however long that takes', (t) => {
  const cluster = new PumpedCluster({ nodes: 5 }).settled(600, 20);
  const key = cluster.keyNotAt('n1');
  cluster.mustWrite('n1', key, 'v');
  const { onResult } = ClientRequest.prototype;
  let deliverFirst: (() => void) | undefined;
  const results = t.mock.method(
    ClientRequest.prototype,
    'onResult',
    function (this: ClientRequest, ...args: Parameters<typeof onResult>) {
      assert.ok(results.mock.callCount() < 100, 'the second read is repeated without end');
      if (deliverFirst === undefined) deliverFirst = () => onResult.apply(this, args);
      else onResult.apply(this, args);
    },
  );
  const options = { ...REQUEST_DEFAULTS, order: new ConnectionOrder() };
  const reads = [cluster.read('n1', key, options), cluster.read('n1', key, options)];
  cluster.advance(20, 10);
  assert.deepEqual([results.mock.callCount(), ...reads.map(({ isDone }) => isDone)], [2, false, false]);
  deliverFirst!();
  cluster.advance(20, 10);
  assert.deepEqual([results.mock.callCount(), ...reads.map(({ value }) => textOf(value))], [3, 'v', 'v']);
});
