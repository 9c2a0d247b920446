/** Pending indirect probes: which requesters are notified of a reply, for how long, and how many are kept. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Relays } from '../../../src/membership/relays.ts';

test('each requester of an indirect probe is notified once, and only within two seconds', () => {
  const relays = new Relays();
  relays.recordRequest(1, 9, 0);
  relays.recordRequest(1, 9, 10);
  relays.recordRequest(2, 9, 20);
  relays.recordRequest(3, 8, 30);
  assert.deepEqual(relays.answered(9, 100), [1, 2]);
  assert.deepEqual(relays.answered(9, 100), []);
  assert.ok(relays.hasPending, 'the probe of member 8 is pending');
  assert.deepEqual(relays.answered(8, 2031), []);
  assert.ok(!relays.hasPending);
});

test('the oldest requests are dropped beyond the limit, and all when the list is cleared', () => {
  const relays = new Relays();
  for (let requester = 0; requester < 300; requester++) relays.recordRequest(requester, 9, 0);
  const notified = relays.answered(9, 1);
  assert.equal(notified.length, 256);
  assert.equal(notified[0], 44);
  relays.recordRequest(1, 9, 2);
  relays.clear();
  assert.deepEqual(relays.answered(9, 3), []);
});
