/** The estimate of a peer's clock offset over fast and slow links, and its uncertainty. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { PeerClock } from '../../../../src/node/cluster/peers/peer-clock.ts';

const limitMs = 500;

/** Sends a PING at `at` that takes `there` ms, and a PONG that takes `back` ms. The peer's clock is `aheadMs` ahead. */
function measure(clock: PeerClock, at: number, there: number, back: number, aheadMs: number): void {
  clock.pingSent(at, at);
  clock.pongReceived(at, at + there + aheadMs, at + there + back);
}

test('the true offset lies within the uncertainty, however asymmetric the round trip is', async () => {
  const ms = fc.integer({ min: 0, max: 2000 });
  await fc.assert(
    fc.property(ms, ms, fc.integer({ min: -10_000, max: 10_000 }), (there, back, aheadMs) => {
      const clock = new PeerClock();
      measure(clock, 1000, there, back, aheadMs);
      const now = 1000 + there + back;
      assert.ok(Math.abs(clock.offsetMs(now, now) - aheadMs) <= clock.uncertaintyMs + 1e-6);
      if (clock.isCertainlySkewed(limitMs, now, now)) assert.ok(Math.abs(aheadMs) > limitMs);
      if (clock.isCertainlyInSync(limitMs, now, now)) assert.ok(Math.abs(aheadMs) <= limitMs);
    }),
  );
});

test('a clock that was never measured is neither skewed nor in sync', () => {
  const clock = new PeerClock();
  assert.equal(clock.isCertainlySkewed(limitMs, 0, 1e12), false);
  assert.equal(clock.isCertainlyInSync(limitMs, 0, 0), false);
});

test('a slow round trip detects a large skew, but not one within its uncertainty', () => {
  const far = new PeerClock();
  measure(far, 0, 100, 1900, -5000);
  assert.equal(far.isCertainlySkewed(limitMs, 2000, 2000), true);
  const uncertain = new PeerClock();
  measure(uncertain, 0, 1900, 100, 600);
  assert.equal(uncertain.isCertainlySkewed(limitMs, 2000, 2000), false);
  assert.equal(uncertain.isCertainlyInSync(limitMs, 2000, 2000), false);
});

test('a reply that takes longer than the heartbeat interval is measured, but not a reply to an earlier heartbeat', () => {
  const clock = new PeerClock();
  clock.pingSent(1, 0);
  clock.pingSent(2, 200);
  clock.pongReceived(0, 10_300, 300);
  assert.equal(clock.isKnown, false);
  clock.pongReceived(1, 10_350, 700);
  assert.equal(clock.uncertaintyMs, 350);
  assert.equal(clock.offsetMs(700, 700), 10_000);
  // A heartbeat that was lost times out.
  clock.pingSent(3, 1000);
  clock.pingSent(4, 6100);
  clock.pongReceived(4, 16_110, 6120);
  assert.equal(clock.uncertaintyMs, 10);
});

test('a reply to a later heartbeat abandons the pending measurement', () => {
  const clock = new PeerClock();
  clock.pingSent(0xffff_ffff, 0);
  clock.pingSent(0, 200);
  clock.pongReceived(0, 10_205, 210);
  assert.equal(clock.isKnown, false);
  clock.pingSent(1, 400);
  clock.pongReceived(1, 10_405, 410);
  assert.equal(clock.uncertaintyMs, 5);
});

test('the most precise sample is kept until it is old or contradicted, and a local clock jump shows at once', () => {
  const clock = new PeerClock();
  measure(clock, 0, 5, 5, 100);
  measure(clock, 1000, 300, 300, 100);
  assert.equal(clock.uncertaintyMs, 5);
  measure(clock, 2000, 300, 300, 3000);
  assert.equal(clock.uncertaintyMs, 300, "the peer's clock was stepped");
  assert.equal(clock.isCertainlySkewed(limitMs, 2600, 2600), true);
  measure(clock, 3000, 5, 5, 0);
  measure(clock, 8500, 300, 300, 0);
  assert.equal(clock.uncertaintyMs, 300, 'the more precise sample has expired');
  assert.equal(clock.isCertainlyInSync(limitMs, 9100, 9100), true);
  assert.equal(clock.isCertainlySkewed(limitMs, 9100, 9100 - 4000), true);
});
