/** A pipeline takes effect in order within a group, as other connections observe it, and its commands overlap. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { LARGE_BYTES } from '../../../src/node/api/large-values.ts';
import { type Answer, fakeServer } from '../../support/fake-server.ts';
import type { PumpedOptions } from '../../support/pumped-cluster.ts';
import { CommandCluster, shown } from '../../support/pumped-commands.ts';
import { advanceUntil, cutBetween, deliverAll, deliverOne } from '../../support/pumped-faults.ts';
import { elect } from '../../support/pumped-logs.ts';

function start(options: PumpedOptions = {}): CommandCluster {
  const cluster = new CommandCluster(options);
  assert.equal(cluster.client('n1').askAndWait('set warm 1'), '+OK|');
  return cluster;
}

const areAnswered = (answers: readonly Answer[]): boolean => answers.every(({ pending }) => !pending);

function repliesOf(cluster: CommandCluster, answers: readonly Answer[]): string[] {
  advanceUntil(cluster, () => areAnswered(answers), 30_000);
  return answers.map(shown);
}

/** Delivers one frame, or lets time pass if there is none. */
function step(cluster: CommandCluster): void {
  cluster.endIterations();
  if (!deliverOne(cluster)) cluster.advance(5);
}

const range = (length: number): number[] => Array.from({ length }, (_, at) => at);

describe('a pipeline within a group', () => {
  for (const killed of [undefined, 'n1', 'n2', 'n3']) {
    it(`shows another connection only prefixes of its writes, if ${killed ?? 'no node'} dies`, () => {
      for (const killedAt of killed === undefined ? [0] : [0, 1, 2, 3, 5, 8]) {
        const cluster = start();
        const [writer, observer] = cluster.ids.filter((id) => id !== killed).map((id) => cluster.client(id));
        // Only the observer's node knows the script, so the writer's must look it up.
        const source = "return redis.call('incr', KEYS[1])";
        observer!.askAndWait(['eval', source, '1', 'other']);
        const sha = observer!
          .askAndWait(['eval', 'return redis.sha1hex(ARGV[1])', '0', source])
          .split('|')[1];
        const writes = [
          'incr k0',
          'rpush k1 a',
          'set k2 a',
          `evalsha ${sha} 1 k3`,
          'dure.with PC/EC do set k4 a',
          'pfmerge k5',
          'mset k6 a other a',
          'sadd k7 a',
          'hset k8 a a',
          'set k9 a',
        ];
        const answers = writer!.sendChunk(writes);
        const snapshots: Answer[] = [];
        for (let steps = 0; !areAnswered(answers); steps++) {
          if (steps === killedAt && killed !== undefined) cluster.kill(killed);
          if (areAnswered(snapshots))
            snapshots.push(
              observer!.sendChunk(['multi', ...range(10).map((at) => `exists k${at}`), 'exec']).at(-1)!,
            );
          step(cluster);
        }
        assert.equal(answers.map(shown).join(''), ':1|:1|+OK|:1|+OK|+OK|+OK|:1|:1|+OK|');
        for (const snapshot of repliesOf(cluster, snapshots))
          assert.match(snapshot, /^\*10\|(:1\|)*(:0\|)*$/);
      }
    });
  }

  for (const [name, fill, change, read] of [
    ['value', `set large ${'0'.repeat(LARGE_BYTES + 1)}`, 'setrange large 0 1', 'getrange large 0 0'],
    [
      'collection',
      `hset large ${range(3000)
        .map((at) => `f${at} 0`)
        .join(' ')}`,
      'hset large f0 1',
      'hget large f0',
    ],
  ] as const) {
    it(`does not let later commands overtake the read of a large ${name}`, () => {
      const cluster = start();
      for (const id of cluster.ids) {
        const [reader, writer] = [cluster.client(id), cluster.client('n1')];
        writer.askAndWait(fill, 'set small 0');
        reader.held = [];
        const answers = reader.sendChunk(['get warm', read, 'get small', 'set small 2']);
        for (const request of reader.held.splice(0)) request();
        cluster.advance(50);
        // This comes between the first request of each read and any second one.
        writer.askAndWait('set small 1', change);
        const late = reader.held;
        reader.held = undefined;
        for (const request of late) request();
        const [, large, small] = repliesOf(cluster, answers);
        assert.equal(small, large, id);
      }
    });
  }

  describe('with a chunked string', () => {
    function begin() {
      const cluster = start();
      elect(cluster, 'n1', '{t}big');
      const [writer, client] = [cluster.client('n1'), cluster.client('n2')];
      writer.askAndWait('setrange {t}big 19999 x');
      cluster.advance(50);
      return { cluster, writer, client };
    }
    const missing = '$-1|';

    for (const read of ['get', 'strlen', 'dump', 'digest', 'dure.get']) {
      it(`${read} does not see a later script of its connection`, () => {
        const { cluster, client } = begin();
        const expected = client.askAndWait(`${read} {t}big`);
        const script = ['eval', "return redis.call('del', KEYS[1] .. 'big')", '1', '{t}'];
        const [reply] = repliesOf(cluster, client.sendChunk([`${read} {t}big`, script]));
        assert.ok(reply === expected, reply!.slice(0, 40));
      });
    }

    for (const read of ['get', 'dump', 'digest']) {
      it(`a read behind ${read} does not go back in time`, () => {
        const { cluster, writer, client } = begin();
        const value = client.askAndWait(`${read} {t}big`);
        cluster.hold('n2', 'n1');
        const answers = client.sendChunk([`${read} {t}big`, 'exists {t}big', 'incr {t}n']);
        // The key is deleted while the leader's answers to both reads are on their way.
        deliverAll(cluster, 'n2', 'n1');
        cluster.pump();
        writer.askAndWait('del {t}big');
        cluster.release('n2', 'n1');
        const [first, exists] = repliesOf(cluster, answers);
        assert.ok(first === value || (first === missing && exists === ':0|'), exists);
      });
    }
  });

  for (const [lines, roundTripsMax] of [
    [['incr n'], 1],
    [['hset job a 1', 'rpush queue job'], 1],
    [['mget a b c'], 1],
    [['hget h f', 'get a'], 1],
    [['set a 1', 'get a', 'hset h f 1', 'hget h f'], 2],
  ] as const) {
    it(`runs 20 times ${lines.join('; ')} in ${roundTripsMax} round trips`, () => {
      const cluster = start();
      const client = cluster.client('n2');
      client.held = [];
      const answers = client.sendChunk(range(20).flatMap(() => lines));
      for (const _ of range(roundTripsMax)) {
        for (const request of client.held.splice(0)) request();
        cluster.advance(20);
      }
      for (const answer of answers) assert.doesNotMatch(shown(answer), /^-/);
    });
  }

  it('keeps the order of each key when it falls back', () => {
    const cluster = start({ nodes: 5, policy: 'PA/EC' });
    for (const id of ['n4', 'n5']) cutBetween(cluster, id, 'n1', 'n2', 'n3');
    cluster.advance(3000);
    const client = cluster.client('n4');
    for (const key of range(10)) {
      const lines = [
        `set ${key} 1`,
        `incr ${key}`,
        `set ${key} 5`,
        `incr ${key}`,
        `get ${key}`,
        `del ${key}`,
        `get ${key}`,
      ];
      assert.equal(repliesOf(cluster, client.sendChunk(lines)).join(''), '+OK|:2|+OK|:6|$1|6|:1|$-1|');
    }
  });

  it('keeps the order of each key between commands on one group and on several', () => {
    const cluster = start({ nodes: 5 });
    const lines = range(20).flatMap((at) => [
      'set a 0',
      `mset a 1 k${at} 1`,
      `incr k${at}`,
      `mget a k${at}`,
      'del a',
    ]);
    const replies = repliesOf(cluster, cluster.client('n2').sendChunk(lines));
    assert.equal(replies.join(''), '+OK|+OK|:2|*2|$1|1|$1|2|:1|'.repeat(20));
  });

  it('counts all replicas for WAIT after a burst of writes, and again', () => {
    const cluster = start();
    for (const id of cluster.ids) {
      const { client, serverContext } = fakeServer(cluster.node(id));
      const lines = [...range(200).map((at) => `set k${at} a`), 'wait 0 0', 'wait 2 0', 'wait 2 0'];
      const answers = lines.map((line) => client.send(line.split(' ')));
      advanceUntil(cluster, () => {
        serverContext.tick();
        return areAnswered(answers);
      });
      assert.deepEqual(answers.slice(-2).map(shown), [':2|', ':2|']);
    }
  });
});
