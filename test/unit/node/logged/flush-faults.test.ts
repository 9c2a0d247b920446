/** A flush has one commit point, whatever fails meanwhile, and a listing in a transaction sees one state. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { loadMutant } from '../../../../sim/mutants/load.ts';
import { Prng } from '../../../../src/base/prng.ts';
import type { FeedChangeDone } from '../../../../src/node/api/changes.ts';
import { encodeFlushHeader, FLUSHING_PREFIX } from '../../../../src/node/execution/transactions/flushing.ts';
import { ClusterSnapshot } from '../../../../src/node/services/snapshots/cluster-snapshot.ts';
import { MemoryPartStore } from '../../../../src/node/services/snapshots/key-assembler.ts';
import * as opening from '../../../../src/node/services/snapshots/opening.ts';
import { FlushMarks } from '../../../../src/replica/flush-marks.ts';
import { ALL_DATABASES, databasePrefix, databaseSlot } from '../../../../src/ring/databases.ts';
import { slotOf, WIDE_SLOT } from '../../../../src/ring/slots.ts';
import { TIMESTAMP_NONE } from '../../../../src/rows/row.ts';
import { MovingPartitionCluster } from '../../../support/moving-partition.ts';
import { nodesWithMutant } from '../../../support/mutant-nodes.ts';
import type { PumpedOptions } from '../../../support/pumped-cluster.ts';
import { type PumpedCluster, updatesForTests } from '../../../support/pumped-cluster.ts';
import { awaitReply, CommandCluster, PumpedClient, shown } from '../../../support/pumped-commands.ts';
import {
  advanceUntil,
  deliverAll,
  deliverOne,
  directionsOf,
  holdAll,
  replyOf,
} from '../../../support/pumped-faults.ts';
import { elect, leaderOf, replicaOf } from '../../../support/pumped-logs.ts';

const keys = Array.from({ length: 8 }, (_, at) => `key${at}`);
const setAll = `MSET ${keys.map((key) => `${key} old`).join(' ')}`;
const reload = ['MULTI', 'FLUSHDB', 'MSET key0 new key1 new key2 new', 'EXEC'];

function begin(nodes: number, options: PumpedOptions = {}): PumpedCluster {
  return new CommandCluster({ nodes, partitionCount: 8, ...options }).settled(3000, 100);
}

/** Runs a scenario on the product, where it must return `expected`, and on a mutant, where it must not. */
function itUnlessMutated<T>(
  title: string,
  mutant: string,
  expected: T,
  run: (mutant?: string) => Promise<T>,
) {
  it(title, async () => assert.deepEqual(await run(), expected));
  it(`mutant ${mutant} is found`, async () => assert.notDeepEqual(await run(mutant), expected));
}

/** Each fault begins at once, and returns the function that ends it. n1 is the origin of the flush. */
const faults: Record<string, (cluster: PumpedCluster) => () => void> = {
  'its origin is cut off': (cluster) => isolating(cluster, 'n1'),
  'the wide leader is cut off': (cluster) => isolating(cluster, leaderOf(cluster, '')!),
  'all nodes lose power': (cluster) => {
    for (const id of cluster.ids) cluster.kill(id);
    for (const id of cluster.ids) cluster.restart(id);
    return () => {};
  },
};

function isolating(cluster: PumpedCluster, id: string): () => void {
  cluster.isolate(id);
  return () => cluster.healAll();
}

for (const [nodes, name, lines] of [
  [3, 'a reload', reload],
  [5, 'a reload', reload],
  [5, 'FLUSHALL', ['FLUSHALL']],
] as const) {
  describe(`${name} on ${nodes} nodes takes effect at one instant, or never`, () => {
    for (const [fault, begun] of Object.entries(faults)) {
      it(`if at any step ${fault}`, () => {
        const cluster = begin(nodes);
        const flushed = keys.map((_, at) => (lines === reload && at < 3 ? '$3|new|' : '$-1|'));
        const outcomes: Set<boolean> = new Set();
        for (let steps = 0, isAnswered = false; !isAnswered; steps += nodes === 3 ? 2 : 7) {
          assert.ok(steps < 200, 'the flush is answered');
          assert.equal(new PumpedClient(cluster, 'n2').askAndWait(setAll), '+OK|');
          cluster.advance(500, 100);
          const reader = cluster.ids.findLast((id) => id !== leaderOf(cluster, ''))!;
          holdAll(cluster);
          const origin = new PumpedClient(cluster, 'n1');
          const answer = origin.send(...lines);
          for (let step = 0; step < steps; step++) if (!deliverOne(cluster)) cluster.advance(1, 1);
          isAnswered = !answer.pending;
          const end = begun(cluster);
          cluster.releaseAll();
          // Whether each read in turn has seen the flush. Each has its own connection, and so needs no other group.
          const seen: boolean[] = [];
          for (const next of [end, () => {}]) {
            cluster.advance(2500, 100);
            for (const [at, key] of keys.entries()) {
              const found = new PumpedClient(cluster, reader).askAndWait(`GET ${key}`);
              assert.ok(found === '$3|old|' || found === flushed[at], `step ${steps}: ${key} is ${found}`);
              seen.push(found === flushed[at]);
            }
            next();
          }
          const isFlushed = seen.at(-1)!;
          const where = `step ${steps}: ${seen.map(Number).join('')}`;
          assert.deepEqual(seen, seen.toSorted(), where);
          assert.equal(seen[keys.length], isFlushed, where);
          if (!answer.pending && !shown(answer).startsWith('-UNKNOWN'))
            assert.equal(isFlushed, !shown(answer).startsWith('-'), where);
          outcomes.add(isFlushed);
        }
        assert.ok(outcomes.has(true));
      });
    }
  });
}

/** Commits FLUSHALL at a node, and lets neither its origin nor heartbeats spread the mark. */
function flushOnlyInLogs(cluster: PumpedCluster, id: string): void {
  for (const each of cluster.ids) {
    const { links } = cluster.node(each).groups.environment.context;
    const tick = links.tick.bind(links);
    links.tick = (now, wall) => tick(now, wall, new FlushMarks());
  }
  cluster.advance(5);
  const header = encodeFlushHeader(TIMESTAMP_NONE, ALL_DATABASES);
  let isDone = false;
  cluster.node(id).update('', FLUSHING_PREFIX, [header], { spansSlots: true }, (error) => {
    assert.equal(error, undefined);
    isDone = true;
  });
  advanceUntil(cluster, () => isDone);
}

describe('a flush mark reaches a leader that shares no log with its flush', () => {
  itUnlessMutated('with the end of a loan', 'flush-mark-not-delivered', 1, async (mutant) => {
    const cluster = begin(4, {
      partitionCount: 2,
      updates: updatesForTests,
      ...(await nodesWithMutant(mutant)),
    });
    const wide = cluster.table.preferenceList(WIDE_SLOT);
    const owner = cluster.ids.find((id) => !wide.includes(id))!;
    const key = keys.find((each) => cluster.table.preferenceList(slotOf(each)).includes(owner))!;
    elect(cluster, owner, key);
    replyOf(cluster, cluster.update(owner, key, 'incr'));
    flushOnlyInLogs(cluster, wide[0]!);
    advanceUntil(cluster, () => replicaOf(cluster, owner, key).state.loans.size === 0);
    return replyOf(cluster, cluster.update(owner, key, 'incr'));
  });

  itUnlessMutated('with a handover', 'flush-mark-not-handed-over', 1, async (mutant) => {
    const cluster = new MovingPartitionCluster(2, await nodesWithMutant(mutant));
    const [next] = cluster.node('n4').groups.members.values();
    next!.findLeader('n4', next!.replica.log.promised);
    advanceUntil(cluster, () => next!.leader !== undefined);
    replyOf(cluster, cluster.update('n1', 'count', 'incr'));
    flushOnlyInLogs(cluster, 'n1');
    cluster.learn(3);
    return replyOf(cluster, cluster.update('n4', 'count', 'incr'));
  });
});

describe('a snapshot', () => {
  const refused = -1;
  itUnlessMutated(
    'has all of a reload or none, or is refused while that is in doubt',
    'flush-missing-from-snapshot',
    [refused, 3, 8],
    async (mutant) => {
      const { openSnapshot } =
        mutant === undefined
          ? opening
          : await loadMutant<typeof opening>(mutant, 'src/node/services/snapshots/opening.ts');
      const cluster = begin(3);
      const client = new PumpedClient(cluster, 'n1');
      const sizes: Set<number> = new Set();
      for (let steps = 0, isAnswered = false; !isAnswered; steps++) {
        assert.ok(steps < 50, 'the reload is answered');
        client.askAndWait('FLUSHALL', setAll);
        holdAll(cluster);
        const answer = client.send('MULTI', 'FLUSHDB', 'MSET a 1 b 2 c 3', 'EXEC');
        for (let step = 0; step < steps; step++) deliverOne(cluster);
        isAnswered = !answer.pending;
        let size = 0;
        let isRead = false;
        const readAll = (reader: ClusterSnapshot): void =>
          reader.next((error, found) => {
            assert.equal(error, undefined);
            size += found?.length ?? 0;
            isRead = found === undefined;
            if (isRead) reader.close();
            else readAll(reader);
          });
        openSnapshot(
          {
            nodes: cluster.ids,
            send: (id, request, done) => cluster.node(id).snapshotRequest(id, request, done),
            random: new Prng(steps),
          },
          (_, opened) => {
            if (opened !== undefined) readAll(new ClusterSnapshot(opened, new MemoryPartStore(1e6), 1024));
            else [size, isRead] = [refused, true];
          },
        );
        cluster.pump();
        cluster.releaseAll();
        advanceUntil(cluster, () => isRead && !answer.pending);
        sizes.add(size);
      }
      return [...sizes].sort((a, b) => a - b);
    },
  );

  it('is refused while a flush is in doubt whose record of the feed is in an earlier entry', () => {
    const parts = { headBytes: 150, partBytes: 400, standbyBytes: 100, entryFragmentBytes: 1 };
    const cluster = begin(3, { limits: { parts } });
    const enabling = cluster.call<FeedChangeDone>('enable');
    cluster.node('n1').changes.enable({}, enabling.done);
    advanceUntil(cluster, () => enabling.isDone);
    const client = new PumpedClient(cluster, 'n1');
    client.askAndWait(setAll);
    const { entries } = replicaOf(cluster, leaderOf(cluster, '')!, '').log;
    holdAll(cluster);
    client.send('FLUSHDB');
    const isLogged = () => entries.inMemory.some(({ content }) => content.changes.at(0)?.type === 'flush');
    for (let steps = 0; !isLogged(); steps++) {
      assert.ok(steps < 50, 'the flush is logged');
      deliverOne(cluster);
    }
    assert.ok(entries.inMemory.at(-2)!.isContinued);
    let outcome = 'pending';
    opening.openSnapshot(
      {
        nodes: cluster.ids,
        send: (id, request, done) => cluster.node(id).snapshotRequest(id, request, done),
        random: new Prng(1),
      },
      (error) => {
        outcome = error?.message ?? 'opened';
      },
    );
    cluster.pump();
    // It would list the record of the flush, and still hold the keys.
    assert.match(outcome, /a transaction with a flush was not committed/);
  });
});

/** Delivers a frame of a random direction. From time to time, or if none waits, it lets 5 ms pass instead. */
function deliverAny(cluster: PumpedCluster, random: Prng, step: number): void {
  while (cluster.endIterations());
  const ready = directionsOf(cluster).filter(([from, to]) => cluster.waiting(from, to).length > 0);
  if (ready.length === 0 || step % 40 === 39) cluster.advance(5);
  else cluster.deliver(...ready[random.u32() % ready.length]!);
}

describe('a listing outside a transaction', () => {
  const expected = { 'KEYS *': /^\*8\|/, 'SCAN 0 COUNT 1000': /^\*2\|\$1\|0\|\*8\|/, DBSIZE: /^:8\|/ };
  for (const nodes of [3, 5]) {
    it(`finds the keys that each reload writes again, on ${nodes} nodes`, () => {
      const cluster = begin(nodes);
      const random = new Prng(1);
      const writer = new PumpedClient(cluster, 'n1');
      writer.askAndWait(setAll);
      const readers = Object.entries(expected).flatMap(([line, pattern], at) =>
        [at, at + 2].map((position) => {
          const client = new PumpedClient(cluster, cluster.ids[position % nodes]!);
          return { line, pattern, client, answer: client.send(line) };
        }),
      );
      holdAll(cluster);
      for (let round = 0; round < 4; round++) {
        const answer = writer.send('MULTI', 'FLUSHDB', setAll, 'EXEC');
        const unanswered = new Set(readers);
        for (let step = 0; unanswered.size > 0; step++) {
          assert.ok(step < 5000, 'the reload and the listings are answered');
          for (const reader of readers.filter((each) => !each.answer.pending && random.u32() % 4 === 0)) {
            assert.match(shown(reader.answer), reader.pattern);
            if (!answer.pending) unanswered.delete(reader);
            reader.answer = reader.client.send(reader.line);
          }
          deliverAny(cluster, random, step);
        }
        assert.equal(shown(answer), '*2|+OK|+OK|');
      }
    });
  }
});

it('a listing fails while the rows of a reload are in a group without a majority', () => {
  const cluster = begin(5);
  const wide = cluster.table.preferenceList(WIDE_SLOT);
  const ownerOf = (each: number) => cluster.table.preferenceList(databaseSlot(each));
  const database = ALL_DATABASES.slice(1).find(
    (each) => ownerOf(each).filter((id) => wide.includes(id)).length === 1,
  )!;
  const shared = ownerOf(database).find((id) => wide.includes(id))!;
  const [leader, follower] = wide.filter((id) => id !== shared) as [string, string];
  const owner = ownerOf(database).find((id) => id !== shared)!;
  const client = new PumpedClient(cluster, leader);
  client.askAndWait('SET key 1', `SELECT ${database}`, 'SET key 1');
  elect(cluster, leader, '');
  elect(cluster, owner, databasePrefix(database));
  holdAll(cluster);
  for (const line of ['MULTI', 'FLUSHALL', 'SET key 2', 'EXEC']) client.send(line);
  for (let step = 0; cluster.node(leader).groups.environment.context.replica.flushes.changes === 0; step++) {
    assert.ok(step < 500, 'the flush is committed');
    if (!deliverOne(cluster)) cluster.advance(1, 1);
  }
  deliverAll(cluster, leader, shared);
  for (const id of [leader, follower]) cluster.kill(id);
  cluster.releaseAll();
  cluster.advance(4000, 100);
  const reader = new PumpedClient(cluster, owner);
  for (const line of ['KEYS *', 'DBSIZE'])
    assert.match(reader.askAndWait(`SELECT ${database}`, line), /^-TRYAGAIN/);
});

describe('a listing in a transaction agrees with its commands', () => {
  it('on a key that expires meanwhile', () => {
    const cluster = begin(3);
    const client = new PumpedClient(cluster, 'n1');
    for (let steps = 0; steps < 14; steps++) {
      client.askAndWait('SET key old PX 3');
      holdAll(cluster);
      const answer = client.send('MULTI', 'SET key new', 'DBSIZE', 'EXEC');
      for (let step = 0; step < steps; step++) deliverOne(cluster);
      cluster.advanceClocks(5);
      cluster.releaseAll();
      assert.equal(awaitReply(cluster, answer), '*2|+OK|:1|', `after ${steps} frames`);
    }
  });

  it("on a key that has expired only by the followers' clocks", () => {
    const cluster = begin(3);
    const client = new PumpedClient(cluster, 'n1');
    client.askAndWait('SET key v PX 80');
    for (const id of cluster.ids)
      if (id !== leaderOf(cluster, 'key')) cluster.machine(id).clock.wallMs += 100;
    const reply = client.askAndWait('MULTI', 'EXISTS key', 'KEYS *', 'DEL key', 'DBSIZE', 'EXEC');
    assert.equal(reply, '*4|:1|*1|$3|key|:1|:0|');
  });
});

describe('a count of five nodes, while other clients rename keys', () => {
  for (const [where, lines, expected] of [
    ['a transaction', [['MULTI'], ['DBSIZE'], ['EXEC']], '*1|:8|'],
    ['a script', [['EVAL', "return #redis.call('keys', '*')", '0']], ':8|'],
  ] as const) {
    itUnlessMutated(`is exact in ${where}`, 'listed-database-unlocked', [expected], async (mutant) => {
      const cluster = begin(5, { ...(await nodesWithMutant(mutant)), seed: 1 });
      const random = new Prng(1);
      const counter = new PumpedClient(cluster, 'n1');
      counter.askAndWait(setAll);
      const movers = keys.map((key, at) => {
        const client = new PumpedClient(cluster, cluster.ids[at % 5]!);
        return { client, key, answer: client.send('PING') };
      });
      const counts: Set<string> = new Set();
      let moves = 0;
      holdAll(cluster);
      for (let round = 0; round < 16; round++) {
        const answer = counter.send(...lines);
        for (let step = 0; answer.pending; step++) {
          assert.ok(step < 5000, 'the count is answered');
          for (const mover of movers.filter((each) => !each.answer.pending && moves < 16 * (round + 1))) {
            assert.match(shown(mover.answer), /^\+/);
            mover.answer = mover.client.send(`RENAME ${mover.key} moved${++moves}`);
            mover.key = `moved${moves}`;
          }
          deliverAny(cluster, random, step);
        }
        counts.add(shown(answer));
      }
      assert.ok(moves > 2 * keys.length, 'the counts starve no other request');
      return [...counts];
    });
  }
});
