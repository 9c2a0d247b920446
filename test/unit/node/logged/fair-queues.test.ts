/** The clients that wait for one key share one queue, whatever their commands, other keys and nodes. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { bytesOf } from '../../../../src/base/bytes.ts';
import { CROSS_SLOT_METADATA_KEY } from '../../../../src/node/api/options.ts';
import { WIDE_KEY } from '../../../../src/ring/slots.ts';
import type { PumpedOptions } from '../../../support/pumped-cluster.ts';
import { CommandCluster, shown } from '../../../support/pumped-commands.ts';
import { advanceUntil } from '../../../support/pumped-faults.ts';
import { leaderOf, replicaOf } from '../../../support/pumped-logs.ts';
import { eu, MultiSiteCluster, us } from '../../../support/pumped-sites.ts';

interface Workload {
  readonly given: readonly string[];
  /** `@` stands for the key, `#` for the worker's number, and `%` for a new request id. */
  readonly workers: readonly string[];
  readonly add: string;
}

const workloads: Record<string, Workload> = {
  list: {
    given: [],
    workers: [
      'BRPOP @ 0',
      'BRPOP @a @b @ @c @d @e 0',
      'BLMOVE @ @mine# RIGHT LEFT 0',
      'DURE.ONCE % FIRST BRPOP @ 0',
      'BLMPOP 0 2 @f @ RIGHT',
      'BRPOP @ 0',
    ],
    add: 'LPUSH @ job',
  },
  'sorted set': {
    given: [],
    workers: ['BZPOPMIN @ 0', 'BZPOPMAX @a @b @ @c 0', 'BZMPOP 0 3 @d @e @ MIN'],
    add: 'ZADD @ 1 job',
  },
  stream: {
    given: ['@', '@a', '@b'].map((key) => `XGROUP CREATE ${key} g $ MKSTREAM`),
    workers: [
      'XREADGROUP GROUP g c# BLOCK 0 STREAMS @ >',
      'XREADGROUP GROUP g c# BLOCK 0 STREAMS @ >',
      'XREADGROUP GROUP g c# COUNT 5 NOACK BLOCK 0 STREAMS @a @ @b > > >',
      'XREADGROUP GROUP g c# BLOCK 0 CLAIM 3600000 STREAMS @ >',
    ],
    add: 'XADD @ * job 1',
  },
};

/** The other keys of these workers share no hash tag with `@`. */
const untagged: Workload = {
  ...workloads.list!,
  workers: ['BRPOP @ 0', 'BRPOP a b c @ 0', 'BLMOVE @ mine RIGHT LEFT 0'],
};

/** Starts the workers one after the other, each at the next node. */
function begin(cluster: CommandCluster, key: string, { given, workers, add }: Workload, ids = cluster.ids) {
  const producer = cluster.client(ids[1]!);
  const clients = workers.map((_, at) => cluster.client(ids[at % ids.length]!));
  const ask = (line: string): string => producer.askAndWait(line.replaceAll('@', key));
  const block = (at: number) => {
    const id = `${key} ${Math.floor(cluster.node(ids[0]!).wall()) * 1000}`;
    const answer = clients[at]!.send(
      workers[at]!.replaceAll('@', key).replace('#', String(at)).replace('%', id),
    );
    cluster.advance(150, 10);
    return answer;
  };
  for (const line of given) ask(line);
  const answers = workers.map((_, at) => block(at));
  /** Adds jobs one by one, and checks that the workers get them in turn. */
  const serveRound = (): void => {
    for (const [at, answer] of answers.entries()) {
      ask(add);
      advanceUntil(cluster, () => answers.some(({ pending }) => !pending));
      assert.equal(answer.pending, false, `it is the turn of ${workers[at]}`);
      assert.match(shown(answer), /job/);
      answers[at] = block(at);
    }
  };
  return { ask, clients, serveRound };
}

const clusters: Record<string, PumpedOptions> = {
  'three nodes': { nodes: 3 },
  'five nodes': { nodes: 5 },
  'five nodes that read at R=1': { nodes: 5, policy: 'PC/EL' },
  'three sites': { nodes: 6, sites: ['a', 'a', 'b', 'b', 'c', 'c'] },
};

function clusterOf(options: PumpedOptions): CommandCluster {
  return new CommandCluster({ crossSlot: 'atomic', ...options }).settled(200);
}

describe('workers get jobs in the order in which they began to wait', () => {
  for (const [name, options] of Object.entries(clusters))
    for (const [type, workload] of Object.entries(workloads))
      it(`at a ${type} on ${name}`, () => {
        for (const key of ['jobs', 'mail', 'tasks']) {
          const { serveRound } = begin(clusterOf(options), key, workload);
          serveRound();
          serveRound();
        }
      });

  it('after a long pause, and beside many other requests for their partition', () => {
    const cluster = clusterOf({ nodes: 5 });
    const key = `{${cluster.keyOf('n3', 'n4', 'n5')}}`;
    const { ask, serveRound } = begin(cluster, key, untagged);
    const loanCount = () =>
      cluster.node(leaderOf(cluster, WIDE_KEY)!).groups.environment.context.counters.loans;
    for (let round = 0; round < 2; round++) {
      for (let left = 40; left > 0; left--) ask('INCR @count');
      const loans = loanCount();
      cluster.advance(12_000, 50);
      assert.ok(loanCount() - loans < 5, 'an idle worker does not borrow again and again');
      serveRound();
    }
  });

  it('after the wide leader has crashed', () => {
    const cluster = clusterOf({ nodes: 5 });
    const wide = leaderOf(cluster, WIDE_KEY)!;
    const survivors = cluster.ids.filter((id) => id !== wide);
    const { serveRound } = begin(cluster, `{${cluster.keyOf('n3', 'n4', 'n5')}}`, untagged, survivors);
    cluster.kill(wide);
    cluster.advance(3000, 10);
    serveRound();
  });
});

for (const cause of ['its workers of several groups have left', 'the mode has become `split`'])
  it(`a partition goes back to its owner once ${cause}`, () => {
    const cluster = clusterOf({ nodes: 5, crossSlot: undefined });
    const key = `{${cluster.keyOf('n3', 'n4', 'n5')}}`;
    const { clients } = begin(cluster, key, { ...untagged, workers: untagged.workers.slice(0, 2) });
    const loansOf = () => replicaOf(cluster, 'n4', key).state.loans.size;
    assert.ok(loansOf() > 0);
    if (cause.includes('split'))
      cluster.node('n1').setMetadata(new Map([[CROSS_SLOT_METADATA_KEY, bytesOf('split')]]), () => {});
    else clients[1]!.client.session.end();
    for (let seconds = 0; seconds < 12; seconds++) {
      cluster.advance(1000, 50);
      for (const { server } of clients) server.tick();
    }
    assert.equal(loansOf(), 0);
  });

it('a worker that began to wait while the home of its key was away shares no element with a pop at home', () => {
  const cluster = new MultiSiteCluster();
  const [worker, home] = [cluster.client('n1'), cluster.client('n4')];
  const run = (ms: number): void => {
    for (let left = ms; left > 0; left -= 100) {
      cluster.advance(100, 50);
      worker.server.tick();
    }
  };
  cluster.isolateSite(us);
  run(6000);
  const answer = worker.send('BLPOP job:q 0');
  run(6000);
  cluster.healAll();
  run(10_000);
  cluster.holdFrom(eu);
  home.askAndWait('RPUSH job:q only');
  run(200);
  const popped = home.askAndWait('LPOP job:q');
  cluster.releaseAll();
  run(2000);
  const replies = [popped, answer.pending ? '' : shown(answer)];
  assert.equal(replies.filter((reply) => reply.includes('only')).length, 1);
});
