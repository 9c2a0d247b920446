/**
 * A last phase in which keys and hash fields expire, and nobody touches them again. A node may crash just then. A client
 * that caches them must be told, a hash must go with its last field, and every disk must give up the expired fields.
 *
 * Then a large hash is replaced again and again under a size limit that has room for a few versions. No write may be refused,
 * and the parts of all versions must leave the disks.
 */

import { byteString, bytesOf } from '../../src/base/bytes.ts';
import { Prng } from '../../src/base/prng.ts';
import { MAXMEMORY_METADATA_KEY } from '../../src/node/api/eviction.ts';
import { rowKeyOf } from '../../src/rows/key.ts';
import { isTombstone } from '../../src/rows/row.ts';
import { hasLargeClockJumps } from '../faults/faults.ts';
import { isFaultFree } from '../oracles/fault-free.ts';
import type { Finding } from '../oracles/oracle.ts';
import { isLinearizablePlan } from '../plans/plan.ts';
import { type Plan, patienceOf } from '../plans/plan-types.ts';
import { type Client, DEFAULT_TIMEOUT_MS, describeCall, transaction } from '../workloads/client.ts';
import type { Machine } from '../world/cluster.ts';
import { type CommandLine, commandLayerOf, openSession, type Reply, sendOnSession } from '../world/resp.ts';

/** One in so many plans has this phase. */
const planShare = 4;
const ttlMs = 1500;
/** The time after the expiry or the last write within which every observer must have seen it, in milliseconds. */
const patienceMs = 20_000;
/** The time within which a node's own timer fires. A fast clock elsewhere may have postponed the expiry. */
const timerMs = 1000;
/** Enough for parts under any limits. */
const largeFields = 70;
const filler = 'expiring'.padEnd(40, '.');
const largeBytes = largeFields * 80;
const rounds = 8;

/** Returns true if the plan has this phase. It sets a size limit of its own. */
export function hasExpiryObservers(plan: Plan): boolean {
  return plan.seed % planShare === 1 && plan.eviction === undefined && !hasLargeClockJumps(plan);
}

export function checkExpiryObservers(client: Client, plan: Plan): Finding[] {
  const random = new Prng(plan.seed ^ 0xf1e1d);
  const texts = [...checkExpiry(client, plan, random), ...checkGarbage(client, plan, random)];
  return texts.map((text) => ({ oracle: 'expiry', text }));
}

function pairsOf(count: number): string[] {
  return Array.from({ length: count }, (_, at) => [`f${at}`, filler]).flat();
}

/**
 * Waits until `find` returns nothing, and otherwise returns its last result. The wait begins again while the result changes, because a
 * node with few requests and a slow disk empties only one part at a time.
 */
function awaitNone(client: Client, plan: Plan, find: () => string[]): string[] {
  const limitMs = patienceOf(plan, patienceMs);
  let found = find();
  for (
    let [waitedMs, totalMs] = [0, 0];
    found.length > 0 && waitedMs < limitMs && totalMs < 4 * limitMs;
    totalMs += 200
  ) {
    client.advance(200);
    const before = found.join();
    found = find();
    waitedMs = found.join() === before ? waitedMs + 200 : 0;
  }
  return found;
}

/** Describes each disk that stores a filler value under one of the keys. */
function leftovers({ cluster }: Client, keys: readonly string[]): string[] {
  return cluster.present.flatMap(({ id, disk }) => {
    const rows = [...disk.entries()];
    return keys.flatMap((key) => {
      const { length } = rows.filter(
        ([rowKey, row]) =>
          rowKey.startsWith(rowKeyOf(key)) && !isTombstone(row) && byteString(row).includes(filler),
      );
      return length === 0 ? [] : `${id} still stores dead values of ${key} in ${length} rows`;
    });
  });
}

function checkExpiry(client: Client, plan: Plan, random: Prng): string[] {
  const { cluster } = client;
  const reader = random.pick(cluster.present);
  const expireAt = Math.round(reader.clock.wall()) + ttlMs;
  const writes = new Map<string, readonly CommandLine[]>();
  for (const count of [1, largeFields]) {
    const expiring = (key: string): CommandLine =>
      ['HSETEX', key, 'PXAT', `${expireAt}`, 'FIELDS', `${count}`].concat(pairsOf(count));
    const [all, some, whole] = [`fields:all:${count}`, `fields:some:${count}`, `whole:${count}`];
    writes.set(all, [expiring(all)]);
    writes.set(some, [['HSET', some, 'stays', '1'], expiring(some)]);
    writes.set(whole, [
      ['HSET', whole, ...pairsOf(count)],
      ['PEXPIREAT', whole, `${expireAt}`],
    ]);
  }
  const calls = [...writes].map(([key, commands]) => ({ key, call: client.send(reader, commands, ttlMs) }));
  client.settle();
  const keys = calls.filter(({ call }) => call.outcome === 'ok').map(({ key }) => key);
  const isInMulti = random.chance(0.3);
  const cached = cacheAt(client, reader, keys, isInMulti);
  client.advance(Math.max(0, expireAt - reader.clock.wall() + random.between(-200, 100)));
  const others = cluster.present.filter((machine) => machine !== reader);
  // Under a weaker policy, or without fsync, a crash may lose the writes.
  if (others.length > 0 && plan.n > 2 && isLinearizablePlan(plan) && random.chance(0.3)) {
    const victim = random.pick(others);
    cluster.crash(victim.index);
    client.advance(random.pick([0, 300, 2000]));
    cluster.start(victim.index);
  }
  const fieldKeys = keys.filter((key) => key.startsWith('fields'));
  const stale = (isOverdue: (key: string) => boolean): string[] =>
    [...cached]
      .filter(isOverdue)
      .map((key) => `a client of ${reader.id} still caches ${key}, which has expired`);
  client.advance(Math.max(0, expireAt + timerMs - reader.clock.wall()));
  // The expiry of a key needs only a timer at the reader. Later, the collection of its rows would invalidate it too.
  const findings = stale((key) => !isInMulti && key.startsWith('whole'));
  findings.push(...awaitNone(client, plan, () => [...stale(() => true), ...leftovers(client, fieldKeys)]));
  for (const key of fieldKeys) {
    const call = client.call(reader, ['EXISTS', key]);
    if (call.outcome === 'ok' && call.reply !== Number(key.includes('some')))
      findings.push(`${describeCall(call)} returned ${call.reply} after the expiry`);
  }
  return findings;
}

/** Reads a field of each hash with tracking. The result holds the keys that were found, until they are invalidated. */
function cacheAt(client: Client, machine: Machine, keys: readonly string[], isInMulti: boolean): Set<string> {
  const cached = new Set<string>();
  const invalidated = new Set<string>();
  const push = (message: Uint8Array): void => {
    const words = byteString(message).split('\r\n');
    for (const key of keys.filter((each) => words.includes(each) || words.includes('_'))) {
      cached.delete(key);
      invalidated.add(key);
    }
  };
  const start: CommandLine[] = [
    ['HELLO', '3'],
    ['CLIENT', 'TRACKING', 'ON'],
  ];
  if (machine.ready)
    client.cluster.input(machine, (node) => {
      const session = openSession(commandLayerOf(node), { push, timeoutMs: DEFAULT_TIMEOUT_MS });
      const read = (key: string): void => {
        const commands = isInMulti ? transaction(['HGET', key, 'f0']) : [['HGET', key, 'f0']];
        const done = (replies: readonly Reply[]): void => {
          if ([replies.at(-1)].flat()[0] === filler && !invalidated.has(key)) cached.add(key);
          const next = keys[keys.indexOf(key) + 1];
          if (next !== undefined) later(() => read(next));
        };
        invalidated.delete(key);
        sendOnSession(node, session, [{ commands, done }]);
      };
      const later = (action: () => void, us = 1): void =>
        client.schedule.after(us, () => client.cluster.input(machine, action));
      // The invalidations of the writes themselves arrive first.
      const done = (): void => later(() => keys.slice(0, 1).forEach(read), 300_000);
      sendOnSession(node, session, [{ commands: start, done }]);
    });
  return cached;
}

function checkGarbage(client: Client, plan: Plan, random: Prng): string[] {
  const { cluster } = client;
  const setLimit = (bytes: number): void => {
    const limit = new Map([[MAXMEMORY_METADATA_KEY, bytesOf(`${bytes}`)]]);
    cluster.input(cluster.present[0]!, (node) => node.setMetadata(limit, () => {}));
    client.advance(300 + 3 * (plan.sites?.roundTripMs ?? 0));
  };
  // With faults, a node may still be receiving data, and the limit may be set late.
  const isLimited = isFaultFree(plan) && plan.churn === undefined && plan.pairs === undefined;
  if (isLimited) {
    setLimit(2 ** 40);
    setLimit(Math.max(...cluster.present.map(({ node }) => node?.stats().dataBytes ?? 0)) + 3 * largeBytes);
  }
  const key = 'replaced';
  const machine = random.pick(cluster.present);
  const replacements: CommandLine[] = plan.siblings === undefined ? [['SET', key, 'small']] : [];
  const findings: string[] = [];
  let isCertain = true;
  for (let round = 0; round < rounds && isCertain; round++) {
    const replacement = random.chance(0.7) ? replacements : [];
    for (const command of [['HSET', key, ...pairsOf(largeFields)], ...replacement, ['DEL', key]]) {
      const call = client.call(machine, command);
      isCertain &&= call.outcome === 'ok';
      if (call.error?.code === 'OOM') findings.push(`${describeCall(call)} was refused for garbage`);
    }
  }
  if (isLimited) setLimit(0);
  // Under a weaker policy, a DEL may miss the hash.
  if (isCertain && isLinearizablePlan(plan))
    findings.push(...awaitNone(client, plan, () => leftovers(client, [key])));
  return findings;
}
