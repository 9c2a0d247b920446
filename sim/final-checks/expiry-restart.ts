/**
 * A last phase for plans with keyspace notifications: keys expire together while one node stops or crashes, and returns at
 * once or some seconds later. A subscriber at another node must get an `expired` event for each key.
 */

import { Prng } from '../../src/base/prng.ts';
import { hasLargeClockJumps } from '../faults/faults.ts';
import type { Finding } from '../oracles/oracle.ts';
import { type Plan, patienceOf } from '../plans/plan-types.ts';
import { type Client, DEFAULT_TIMEOUT_MS } from '../workloads/client.ts';
import { subscribe } from '../workloads/subscriber.ts';

const keyCount = 12;
const ttlMs = 1500;
/** The time after the restart within which the events must arrive, in milliseconds. */
const eventsWithinMs = 20_000;

/** Returns true if the plan has this phase. The other last phases leave nodes down, or evict the keys. */
export function hasExpiryRestart(plan: Plan): boolean {
  if (plan.notifications === undefined || plan.hasPartialOutage || plan.eviction !== undefined) return false;
  return plan.n > 1 && !hasLargeClockJumps(plan);
}

export function checkExpiryRestart(client: Client, plan: Plan): Finding[] {
  const { cluster, schedule } = client;
  const random = new Prng(plan.seed ^ 0xe791);
  const listener = random.pick(cluster.present);
  const others = cluster.present.filter((machine) => machine !== listener);
  if (others.length === 0) return [];
  const events = subscribe(schedule, cluster, listener.index);
  const expireAt = Math.round(listener.clock.wall()) + ttlMs;
  const keys = Array.from({ length: keyCount }, (_, at) => `lease ${at}`);
  // A key whose write ends late may have reached only one replica by its expiry.
  const writtenBy = schedule.now + (ttlMs / 2) * 1000;
  const calls = keys.map((key) =>
    client.send(listener, [['SET', key, 'x', 'PXAT', String(expireAt)]], DEFAULT_TIMEOUT_MS),
  );
  client.advance(ttlMs + random.between(-300, 100));
  const written = keys.filter((_, at) => calls[at]!.outcome === 'ok' && calls[at]!.answeredAt < writtenBy);
  const victim = random.pick(others);
  const how = random.pick(['crash', 'stop'] as const);
  const downMs = random.pick([0, 300, 300, 2000]);
  cluster[how](victim.index);
  client.advance(downMs);
  cluster.start(victim.index);
  const missing = (): string[] => written.filter((key) => !events.some((event) => event.key === key));
  for (let waitedMs = 0; missing().length > 0 && waitedMs < patienceOf(plan, eventsWithinMs); waitedMs += 100)
    client.advance(100);
  if (missing().length === 0) return [];
  const text = `after a ${how} of ${victim.id} for ${downMs} ms, ${listener.id} got no expired event for ${missing().join(', ')}`;
  return [{ oracle: 'events', text }];
}
