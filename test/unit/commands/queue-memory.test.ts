/** Queues that are never empty, or never drained in the usual way, still release what has left them. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { bytesOf } from '../../../src/base/bytes.ts';
import { type Footprint, GROUP_NONE } from '../../../src/commands/session/order-rules.ts';
import { PipelineOrder } from '../../../src/commands/session/pipeline-order.ts';
import { DeliveryQueue } from '../../../src/node/services/pubsub/delivery-queue.ts';
import { SubscriptionTable } from '../../../src/node/services/pubsub/subscription-table.ts';
import { RequestParser } from '../../../src/resp/parser.ts';

setFlagsFromString('--expose-gc');
const collectGarbage = runInNewContext('gc') as () => void;

function assertNoGrowth(step: () => void): void {
  const heapBytes = () => {
    collectGarbage();
    return process.memoryUsage().heapUsed;
  };
  const before = heapBytes();
  for (let count = 0; count < 200_000; count++) step();
  const grown = heapBytes() - before;
  // The queue must still be in use, or the collection could have freed it.
  step();
  assert.ok(grown < 4_000_000, `the heap grew by ${grown} bytes`);
}

test('a pipeline releases the commands that were batched with another', () => {
  const pipeline = new PipelineOrder();
  const update = (): Footprint => ({
    keys: ['list'],
    mode: 'update',
    publishes: false,
    overlaps: false,
    rank: 0,
    keyCount: 0,
    keepsOrder: false,
    stage: 'waiting',
    group: GROUP_NONE,
    waitsFor: 'conflicts',
    classify() {},
    start() {},
  });
  assertNoGrowth(() => {
    const first = update();
    pipeline.enter(first);
    pipeline.enter(update());
    for (const command of [first, ...pipeline.takeCombinable(first, () => true)]) pipeline.leave(command);
    assert.equal(pipeline.pending, 0);
  });
});

test('a steady backlog of published messages releases the delivered ones', () => {
  const subscriptions = new SubscriptionTable();
  // One message takes the whole budget of an iteration.
  subscriptions.deliver = () => 1_000_000;
  const queue = new DeliveryQueue(subscriptions, () => {});
  let published = 0;
  let delivered = 0;
  const publish = () => {
    const number = published++;
    queue.submit(0, 'channel', new Uint8Array(8), () => assert.equal(delivered++, number));
  };
  for (let count = 0; count < 5; count++) publish();
  assertNoGrowth(() => {
    publish();
    queue.endIteration();
    assert.equal(published - delivered, 4);
  });
});

test('a steady backlog of requests releases the parsed chunks', () => {
  const parser = new RequestParser();
  const ping = bytesOf('*1\r\n$4\r\nPING\r\n');
  for (let count = 0; count < 5; count++) parser.push(ping);
  assertNoGrowth(() => {
    parser.push(ping);
    assert.ok(parser.next());
  });
});
