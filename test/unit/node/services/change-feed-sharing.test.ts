/** What the change feed costs: the rounds that its readers share, its cache, and the steps of a large record. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { byteString } from '../../../../src/base/bytes.ts';
import { CodedError } from '../../../../src/base/errors.ts';
import { isSteps, runToEnd, thenInSteps } from '../../../../src/base/steps.ts';
import type {
  FeedChangeDone,
  FeedPage,
  FeedPageDone,
  FeedRead,
  StoredRecord,
} from '../../../../src/node/api/changes.ts';
import { EffectRecorder } from '../../../../src/node/execution/effects/effect-recorder.ts';
import { EffectWriter } from '../../../../src/node/execution/effects/effect-writer.ts';
import { StepScheduler } from '../../../../src/node/runtime/step-scheduler.ts';
import { PageCache } from '../../../../src/node/services/changes/page-cache.ts';
import type { FeedPosition } from '../../../../src/rows/feed-position.ts';
import { decodeFeedRow, encodeFeedRow } from '../../../../src/rows/feed-rows.ts';
import type { PumpedOptions } from '../../../support/pumped-cluster.ts';
import { PumpedClient } from '../../../support/pumped-commands.ts';
import { OPERATIONS } from '../../../support/scripts.ts';
import { TopologyCluster } from '../../../support/topology-cluster.ts';

/** By default three nodes, and so one group. The readers are at n2. */
class Fixture {
  readonly cluster: TopologyCluster;
  readonly client: PumpedClient;
  /** The requests that n2 has made for its readers. */
  rounds = 0;
  /** Those that `isHeld` has kept from being sent. */
  readonly held: (() => void)[] = [];
  isHeld: (after: FeedPosition | undefined) => boolean = () => false;

  constructor(options: PumpedOptions = {}) {
    this.cluster = new TopologyCluster({ updates: OPERATIONS, ...options });
    this.client = new PumpedClient(this.cluster, 'n1');
    this.cluster.allowGaps();
    this.run('DURE.CHANGES ENABLE');
    this.cluster.advance(1000, 20);
    const { environment } = this.cluster.node('n2').groups;
    const send = environment.control.bind(environment);
    const control: typeof send = (group, request, done) => {
      const isRead = request.type === 'changes' || request.type === 'feed-end';
      if (isRead) this.rounds++;
      if (isRead && this.isHeld(request.range?.after)) this.held.push(() => send(group, request, done));
      else send(group, request, done);
    };
    Object.assign(environment, { control });
  }

  run(...commands: readonly string[]): void {
    for (const command of commands) assert.doesNotMatch(this.client.askAndWait(command), /^-/);
  }

  begin(read: Partial<FeedRead>, id = 'n2') {
    const call = this.cluster.call<FeedPageDone>('read');
    this.cluster.node(id).changes.read({ after: 'oldest', countMax: 1000, ...read }, call.done);
    return call;
  }

  pageOf(call: ReturnType<Fixture['begin']>): FeedPage {
    const { error, value } = this.cluster.answered(call);
    assert.ifError(error);
    return value as FeedPage;
  }

  page(read: Partial<FeedRead> = {}, id = 'n2'): FeedPage {
    return this.pageOf(this.begin(read, id));
  }

  roundsIn(ms: number): number {
    const before = this.rounds;
    this.cluster.advance(ms, 10);
    return this.rounds - before;
  }

  /** Writes some records, and returns their positions without a read at n2. */
  write(count: number): FeedPosition[] {
    for (let at = 0; at < count; at++) this.run(`SET k${at} 1`);
    return this.page({}, 'n1').records.map(({ position }) => position);
  }
}

function keysOf({ records }: FeedPage): string {
  return records.map(({ commands }) => byteString(commands[0]!.args[0]!)).join();
}

describe('readers at the end', () => {
  it('share one poll, and then one list of records', () => {
    const feed = new Fixture();
    const calls = [feed.begin({ after: 'latest', waitMs: 60_000 })];
    feed.roundsIn(100);
    const alone = feed.roundsIn(200);
    for (let count = 0; count < 50; count++) calls.push(feed.begin({ after: 'latest', waitMs: 60_000 }));
    feed.roundsIn(100);
    assert.deepEqual([alone, feed.roundsIn(200)], [10, 10]);
    feed.run('SET a 1');
    const pages = calls.map((call) => feed.pageOf(call));
    assert.deepEqual([keysOf(pages[0]!), new Set(pages.map(({ records }) => records)).size], ['a', 1]);
  });

  it('get no empty page from a round that began before their read', () => {
    const feed = new Fixture();
    const { cursor } = feed.page({ after: 'latest' });
    for (const after of [cursor, 'latest'] as const) {
      const before = feed.rounds;
      const calls = [1, 2, 3].map(() => feed.begin({ after }));
      for (const call of calls) assert.equal(keysOf(feed.pageOf(call)), '');
      assert.equal(feed.rounds - before, 2);
    }
  });

  it('outlast one poll that times out, but not two', () => {
    const feed = new Fixture();
    const { environment } = feed.cluster.node('n2').groups;
    const { requestTimeoutMs } = environment.context.limits;
    const call = feed.begin({ after: 'latest', waitMs: 60_000 });
    feed.roundsIn(100);
    const failures: (() => void)[] = [];
    const control: typeof environment.control = (_group, _request, done) => {
      failures.push(() => done(new CodedError('deadline-exceeded', 'none', 'late'), null, undefined));
    };
    Object.assign(environment, { control });
    for (const isDone of [false, true]) {
      feed.cluster.advance(requestTimeoutMs + 100, 50);
      failures.pop()!();
      feed.roundsIn(10);
      assert.equal(call.isDone, isDone);
    }
  });

  it('are served while those behind, of which four have a round, wait', () => {
    const feed = new Fixture();
    const positions = feed.write(8).slice(0, 6);
    const waiting = feed.begin({ after: 'latest', waitMs: 60_000 });
    feed.roundsIn(100);
    feed.isHeld = (after) => after !== undefined && positions.includes(after);
    const behind = positions.map((after) => feed.begin({ after }));
    feed.run('SET a 1');
    assert.deepEqual([keysOf(feed.pageOf(waiting)), feed.held.length], ['a', 4]);
    const before = feed.rounds;
    for (const send of feed.held) send();
    assert.deepEqual(
      behind.map((call) => feed.pageOf(call).records.length),
      [8, 7, 6, 5, 4, 3],
    );
    assert.equal(feed.rounds, before, 'the cache serves the last two');
  });
});

describe('a reader that is behind', () => {
  it('fails if it gets no round within the timeout', () => {
    const feed = new Fixture();
    const positions = feed.write(5);
    feed.isHeld = () => true;
    const calls = positions.map((after) => feed.begin({ after }));
    assert.match(feed.cluster.answered(calls[4]!).error!.message, /slow or failing/);
  });

  it('gets its count from the cache, but no page that is empty, old, or of another generation', () => {
    const feed = new Fixture();
    const [first, , , last] = feed.write(4) as [FeedPosition, FeedPosition, FeedPosition, FeedPosition];
    feed.page();
    const costOf = (read: Partial<FeedRead>): [string, number] => {
      const before = feed.rounds;
      return [keysOf(feed.page(read)), feed.rounds - before];
    };
    assert.deepEqual(costOf({ after: first, countMax: 2 }), ['k1,k2', 0]);
    assert.deepEqual(costOf({ after: last }), ['', 1]);
    feed.cluster.advance(5100, 100);
    assert.deepEqual(costOf({ after: first }), ['k1,k2,k3', 1]);
    feed.run('DURE.CHANGES ENABLE PREFIX k');
    assert.match(feed.cluster.answered(feed.begin({ after: first })).error!.message, /too old/);
  });
});

describe('a round', () => {
  it('returns no records of a generation that begins between its requests', () => {
    const feed = new Fixture({ nodes: 5 });
    const { cursor } = feed.page({ after: 'latest' });
    const answers: (() => void)[] = [];
    let areAnswersHeld = true;
    for (const id of ['n1', 'n2', 'n3', 'n4', 'n5']) {
      const { environment } = feed.cluster.node(id).groups;
      const send = environment.control.bind(environment);
      const control: typeof send = (group, request, done) => {
        // Without an answer to this, the next generation gets no floor.
        if (request.type === 'feed-end') return;
        if (request.type !== 'changes' || !areAnswersHeld) send(group, request, done);
        else send(group, request, (...answer) => answers.push(() => done(...answer)));
      };
      Object.assign(environment, { control });
    }
    // The idle groups hold this write back, so the round asks again.
    feed.isHeld = () => areAnswersHeld;
    const call = feed.begin({ after: cursor });
    feed.roundsIn(10);
    feed.run('SET a 1');
    for (const send of feed.held) send();
    feed.roundsIn(50);
    const enabling = feed.cluster.call<FeedChangeDone>('enable');
    feed.cluster.node('n1').changes.enable({ prefixes: ['b'] }, enabling.done);
    feed.roundsIn(200);
    feed.run('SET a 2', 'SET b 1');
    areAnswersHeld = false;
    for (const answer of answers) answer();
    const { error, value } = feed.cluster.answered(call);
    assert.match(error?.message ?? keysOf(value as FeedPage), /is starting/);
  });

  it('answers the readers that it has not reached when the node stops serving', () => {
    const feed = new Fixture({ limits: { stepsPerSlice: 1 } });
    const [after] = feed.write(2) as [FeedPosition];
    const calls = Array.from({ length: 10 }, () => feed.begin({ after }));
    while (!calls[1]!.isDone) feed.cluster.step();
    assert.equal(calls[9]!.isDone, false);
    // A node that leaves the cluster does this without stopping its services.
    feed.cluster.node('n2').groups.environment.context.inFlight.expireAll();
    assert.ok(calls.every(({ isDone }) => isDone));
  });

  it('is not awaited by a read that comes after the stop', () => {
    const feed = new Fixture();
    feed.write(1);
    const { cursor } = feed.page();
    feed.begin({ after: cursor, waitMs: 1000 });
    feed.cluster.pump();
    feed.cluster.node('n2').stop();
    assert.ok(feed.begin({ after: cursor, waitMs: 1000 }).isDone);
  });
});

describe('the cache', () => {
  const at = (time: number): FeedPosition => ({ time, sequence: 0 });
  const add = (cache: PageCache, after: number, cursor: number, bytes?: number): void => {
    const records: StoredRecord[] = bytes
      ? [{ position: at(cursor), time: cursor, commands: [], bytes }]
      : [];
    cache.add({ after: at(after), cursor: at(cursor), records, isWhole: true }, 0);
  };
  const timesAfter = (cache: PageCache, after: number, bytesMax = Infinity): number[] =>
    cache.read({ after: at(after), countMax: 1000, bytesMax }).records.map(({ time }) => time);
  const MiB = 1024 * 1024;

  it('joins pages, also across an empty one, but never across a gap', () => {
    const cache = new PageCache();
    add(cache, 1, 2, MiB);
    add(cache, 2, 3);
    add(cache, 3, 4, MiB);
    add(cache, 5, 6);
    add(cache, 6, 7, MiB);
    assert.deepEqual([timesAfter(cache, 0), timesAfter(cache, 1)], [[], [2, 4]]);
    assert.deepEqual(
      [2 * MiB, 2 * MiB - 1, 1].map((bytes) => timesAfter(cache, 1, bytes)),
      [[2, 4], [2], [2]],
    );
  });

  it('holds 64 pages, and 16 MiB or one larger page', () => {
    for (const [count, bytes] of [
      [64, 1],
      [16, MiB],
      [1, 20 * MiB],
    ] as const) {
      const cache = new PageCache();
      for (let time = 0; time < count; time++) add(cache, time, time + 1, bytes);
      assert.equal(timesAfter(cache, 0).length, count);
      add(cache, count, count + 1, bytes);
      assert.deepEqual([timesAfter(cache, 0).length, timesAfter(cache, 1).length], [0, count]);
    }
  });
});

describe('a large record', () => {
  const wordsOf = (count: number): string[] => Array.from({ length: count }, (_, at) => `w${at}`);

  it('is derived in steps, also inside a transaction, and a small one is not', (t) => {
    const feed = new Fixture();
    const { endCommand } = EffectRecorder.prototype;
    const ends = t.mock.method(EffectRecorder.prototype, 'endCommand');
    const isInSteps = (command: string): boolean => {
      ends.mock.resetCalls();
      feed.run(command);
      return ends.mock.calls.some(({ result }) => isSteps(result));
    };
    assert.deepEqual(
      [200, 300].map((count) => isInSteps(`RPUSH l${count} ${wordsOf(count).join(' ')}`)),
      [false, true],
    );

    // Work that `runToEnd` drives sees no end of an iteration.
    let [first, last] = [0, 0];
    const paused = new TopologyCluster({ updates: OPERATIONS, nodes: 1, limits: { stepsPerSlice: 1 } });
    const client = new PumpedClient(paused, 'n1');
    client.askAndWait('DURE.CHANGES ENABLE');
    client.askAndWait(`RPUSH l ${wordsOf(1000).join(' ')}`);
    const iterations = t.mock.method(StepScheduler.prototype, 'endIteration');
    ends.mock.mockImplementation(function (this: EffectRecorder) {
      const work = endCommand.call(this);
      if (!isSteps(work)) return;
      first = iterations.mock.callCount();
      return thenInSteps(work, () => {
        last = iterations.mock.callCount();
      });
    });
    assert.equal(client.askAndWait('MULTI', 'COPY l m', 'SET a 1', 'EXEC'), '*2|:1|+OK|');
    assert.ok(last - first > 15, `${last - first} iterations`);
  });

  it('survives its division into fragments at every boundary, and is decoded in steps', () => {
    const encoded = (write: (out: EffectWriter) => void): Uint8Array[] => {
      const out = new EffectWriter();
      write(out);
      return encodeFeedRow(0, { time: 1, logical: 0 }, 1, [out.end()!.bytes]).map(({ row }) => row);
    };
    const counts = new Set<number>();
    for (let length = 1024 * 1024 - 28; length < 1024 * 1024 - 22; length++) {
      const value = Buffer.alloc(length, 'abcdefg');
      const rows = encoded((out) => out.command('SADD', 'k', value));
      counts.add(rows.length);
      assert.ok(value.equals(runToEnd(decodeFeedRow(rows))[0]!.commands[0]!.args[1]!));
    }
    assert.deepEqual([...counts], [2, 3]);
    for (const count of [15, 16]) {
      const rows = encoded((out) => {
        for (let left = 640; left > 0; left--) out.command('SADD', 'k', ...wordsOf(count));
      });
      assert.equal([...decodeFeedRow(rows)].length, 10);
      const { args } = runToEnd(decodeFeedRow(rows))[0]!.commands.at(-1)!;
      assert.deepEqual(
        args.map((arg) => byteString(arg)),
        ['k', ...wordsOf(count)],
      );
    }
  });
});
