/** The table of requests in flight. */

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { InFlightRequest, InFlightRequests } from '../../../../src/node/runtime/in-flight-requests.ts';

it('a tick visits a request once, although the request takes a new id each time', () => {
  const table = new InFlightRequests(1);
  class Retrying extends InFlightRequest {
    ticks = 0;
    expire(): void {}
    override peerLost(): void {}
    override tick(): void {
      if (++this.ticks < 100) table.renumber(this);
    }
  }
  const requests = [new Retrying(1000), new Retrying(1000)];
  for (const request of requests) table.add(request);
  for (const now of [0, 5]) table.tick(now);
  assert.deepEqual(
    requests.map(({ ticks }) => ticks),
    [2, 2],
  );
});
