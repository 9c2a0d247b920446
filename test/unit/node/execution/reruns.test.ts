/** A request that starts again sees the same random numbers and the same time, so that it needs the same keys. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { LuaScripts } from '../../../../src/adapters/lua/scripts.ts';
import { Prng } from '../../../../src/base/prng.ts';
import { REDIS_VERSION } from '../../../../src/commands/server/versions.ts';
import { scriptsContext, transactionFunctionsOf } from '../../../../src/commands/transaction-functions.ts';
import { SCRIPT_LIMITS_DEFAULT } from '../../../../src/ports/scripts.ts';
import { slotOf, WIDE_SLOT } from '../../../../src/ring/slots.ts';
import { PumpedCluster, type PumpedOptions } from '../../../support/pumped-cluster.ts';
import { PumpedClient, shown } from '../../../support/pumped-commands.ts';

/** What each run of a script has logged. */
const runs: string[] = [];
const updates = transactionFunctionsOf(
  scriptsContext(
    new LuaScripts(SCRIPT_LIMITS_DEFAULT, REDIS_VERSION, {
      write: (_level, _event, fields) => void runs.push(JSON.stringify(fields)),
    }),
    new Prng(1),
  ),
);

const ids = Array.from({ length: 60 }, (_, at) => String(at));
const milliseconds = "math.floor(redis.call('TIME')[2] / 1000)";

class SteppedCluster extends PumpedCluster {
  /** Ends the iterations, or else delivers one frame on each link. Returns false if there was nothing to do. */
  step(): boolean {
    return this.endIterations() || this.deliverOneEach();
  }
}

function begin(options: PumpedOptions = {}): { cluster: SteppedCluster; client: PumpedClient } {
  const cluster = new SteppedCluster({
    limits: { loanIdleMs: 100 },
    nodes: 5,
    partitionCount: 32,
    updates,
    ...options,
  });
  cluster.advance(100, 20);
  return { cluster, client: new PumpedClient(cluster, 'n2') };
}

/** Returns a key of the wide group, or of another. */
function keyOf({ table }: PumpedCluster, isWide: boolean): string {
  const groupOf = (slot: number): string => table.preferenceList(slot).toSorted().join();
  return ids
    .map((id) => `pool${id}`)
    .find((key) => (groupOf(slotOf(key)) === groupOf(WIDE_SLOT)) === isWide)!;
}

/** Like `PumpedClient.ask`, but every hop takes a millisecond, so that no two runs have the same clock. */
function askSlowly(cluster: SteppedCluster, client: PumpedClient, ...commands: string[][]): string {
  runs.length = 0;
  const answer = client.send(...commands);
  for (let hop = 0; answer.pending && hop < 1000; hop++) {
    cluster.advanceClocks(1);
    if (!cluster.step()) cluster.advance(5);
  }
  return shown(answer);
}

/** Returns a script that logs the ids that it draws, and increments the key of each. */
function scriptOf(draw: string): string {
  return `local ids = ${draw} redis.log(redis.LOG_WARNING, table.concat(ids, ' '))
    for _, id in ipairs(ids) do redis.call('INCR', 'item:' .. id) end return table.concat(ids, ' ')`;
}

const forms: Readonly<Record<string, (command: string[]) => string[][]>> = {
  alone: (command) => [command],
  'inside MULTI': (command) => [['MULTI'], command, ['EXEC']],
};

describe('a script whose keys follow from random numbers', () => {
  const fill = {
    set: ['SADD', ...ids],
    hash: ['HSET', ...ids.flatMap((id) => [id, '1'])],
    zset: ['ZADD', ...ids.flatMap((id) => ['1', id])],
  };
  const draws = [
    [fill.set, "redis.call('SRANDMEMBER', KEYS[1], 8)"],
    [fill.set, "redis.call('SPOP', KEYS[1], 8)"],
    [fill.hash, "redis.call('HRANDFIELD', KEYS[1], -8)"],
    [fill.zset, "redis.call('ZRANDMEMBER', KEYS[1], 8)"],
    [fill.set, '{math.random(1e6), math.random(1e6), math.random(1e6), math.random(1e6), math.random(1e6)}'],
  ] as const;

  for (const [form, commandsOf] of Object.entries(forms)) {
    it(`draws the same ones at its own and at the wide leader, and others in the next request, ${form}`, () => {
      const { cluster, client } = begin();
      const key = keyOf(cluster, false);
      client.askAndWait(['MSET', ...ids.flatMap((id) => [`item:${id}`, '0'])]);
      for (const [[name, ...items], draw] of draws) {
        client.askAndWait(['DEL', key], [name!, key, ...items]);
        const replies = [1, 2].map(() => {
          // The loans of the last request end.
          cluster.advance(600, 100);
          const reply = askSlowly(cluster, client, ...commandsOf(['EVAL', scriptOf(draw), '1', key]));
          assert.match(reply, /\$\d+\|[\d ]+\|$/, draw);
          assert.ok(runs.length > 1, `${draw} ran again`);
          assert.equal(new Set(runs).size, 1, `${draw}: ${runs.join()}`);
          return reply;
        });
        assert.notEqual(replies[0], replies[1], draw);
      }
    });
  }

  it('draws anew for each command and each script of one transaction', () => {
    const { client } = begin({ nodes: 3 });
    client.askAndWait(['SADD', 'pool', ...ids]);
    const script = ['EVAL', "return {math.random(1e9), redis.call('SRANDMEMBER', KEYS[1], 8)}", '1', 'pool'];
    const draw = ['SRANDMEMBER', 'pool', '8'];
    const answer = client.send(['MULTI'], script, script, draw, draw, ['EXEC']);
    client.askAndWait('GET other');
    const [first, second, ...plain] = answer.reply as unknown[][];
    const drawn = [...first!, ...second!, ...plain].map((each) => JSON.stringify(each));
    assert.equal(new Set(drawn).size, 6);
  });
});

describe('a script whose keys follow from the time', () => {
  for (const [form, commandsOf] of Object.entries(forms)) {
    for (const draw of [milliseconds, "redis.call('XADD', KEYS[1], '*', 'f', 'v')"]) {
      it(`sees one time while it borrows and fetches them: ${draw} ${form}`, () => {
        const { cluster, client } = begin();
        const script = scriptOf(`{} local time = ${draw} for at = 1, 8 do ids[at] = time .. at end`)
          // The last key exists, so that the script must run again.
          .replace('return', `redis.call('INCR', '${keyOf(cluster, false)}') return`);
        client.askAndWait(['SET', keyOf(cluster, false), '1']);
        const command = ['EVAL', script, '2', keyOf(cluster, true), `{${keyOf(cluster, false)}}other`];
        assert.match(askSlowly(cluster, client, ...commandsOf(command)), /\$\d+\|[-\d ]+\|$/);
        assert.ok(runs.length > 1, 'it ran again');
        assert.equal(new Set(runs).size, 1, runs.join());
      });
    }
  }

  it('stays in the slot of the key that it found at its origin', () => {
    const { cluster, client } = begin({ crossSlot: 'split' });
    const script = `return redis.call('INCR', 'hits:' .. ${milliseconds})`;
    assert.equal(askSlowly(cluster, client, ['EVAL', script, '0']), ':1|');
  });

  it("sees its leader's clock, whatever that of its origin says", () => {
    const { cluster } = begin({ nodes: 3 });
    cluster.machine('n2').clock.wallMs += 200;
    const script = "local time = redis.call('TIME') redis.call('INCR', 'k') return time";
    const times = cluster.ids.flatMap((id) =>
      [['0'], ['1', 'k']].map((keys) => new PumpedClient(cluster, id).ask(['EVAL', script, ...keys])),
    );
    assert.equal(new Set(times).size, 1);
  });

  it('does not find a key that has expired since its first run', () => {
    const { cluster, client } = begin({ nodes: 3, policy: { r: 2, w: 2, strict: false, leaderless: true } });
    client.askAndWait('SET {a}lease held PX 50');
    const script = `redis.log(redis.LOG_WARNING, ${milliseconds}) return redis.call('PERSIST', '{a}lease')`;
    runs.length = 0;
    const answer = client.send(['EVAL', script, '1', '{a}other']);
    while (runs.length === 0) assert.ok(cluster.step());
    cluster.advanceClocks(60);
    cluster.pump();
    assert.deepEqual(runs, [runs[0], runs[0]]);
    assert.equal(shown(answer), ':0|');
  });
});
