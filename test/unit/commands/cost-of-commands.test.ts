/** A command that does a fixed amount of work costs the same on a key of ten times the size. It counts operations, not time. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { OPERATIONS } from '../../../sim/world/resp.ts';
import { COMMANDS } from '../../../src/commands/metadata.ts';
import { VALUE_FAMILIES } from '../../../src/commands/multi-key.ts';
import { COST_SAMPLES, costOf, measureSamples } from '../../support/command-costs.ts';
import { clusterWithClient, shown } from '../../support/pumped-commands.ts';
import { advanceUntil } from '../../support/pumped-faults.ts';

/** These read or write a whole value, or apply only to a small one. So do all JSON commands. */
const wholeValueCommands = `
  get getex getdel getset mget delifeq digest lcs incr incrby decr decrby incrbyfloat pfadd pfcount pfmerge move dump restore
  hgetall hkeys hvals smembers sunion sunionstore zunion zunionstore
`;

/** A command may meet a few more parts, or fuller ones, on three replicas. */
const slack = { visits: 30, bytesRead: 20_000, bytesWritten: 30_000 } as const;

describe('the cost of a command', () => {
  it('is measured for every command on a part of a value', () => {
    const measured = COST_SAMPLES.flatMap((sample) => sample.split('; ')).map((line) => line.split(' ')[0]!);
    const known = new Set([
      ...measured.map((name) => name.toLowerCase()),
      ...wholeValueCommands.split(/\s+/),
    ]);
    const onValues = COMMANDS.filter(
      ({ family, keys, refusal }) => VALUE_FAMILIES.has(family) && family !== 'json' && keys && !refusal,
    );
    assert.deepEqual(
      onValues.map(({ name }) => name).filter((name) => !known.has(name)),
      [],
    );
  });

  it('does not grow with its key', () => {
    const usual = measureSamples(1000, costOf);
    const grown: string[] = [];
    for (const [sample, large] of measureSamples(10_000, costOf)) {
      for (const unit of ['visits', 'bytesRead', 'bytesWritten'] as const) {
        const small = usual.get(sample)![unit];
        if (large[unit] > 2 * small + slack[unit])
          grown.push(`${sample}: ${small} and ${large[unit]} ${unit}`);
      }
    }
    assert.deepEqual(grown, []);
  });

  it('does not grow with a list that the wide leader does not store, and that its owner has changed', () => {
    const { cluster, client } = clusterWithClient('n2', { updates: OPERATIONS, nodes: 5 });
    const wideLeader = cluster.table.preferenceList(0)[0]!;
    const [queue, taken] = [cluster.keyNotAt(wideLeader), cluster.keyOf(wideLeader)];
    const move = (): string => client.askAndWait(`LMOVE ${queue} ${taken} RIGHT LEFT`);
    const fill = (): string => client.askAndWait(['RPUSH', queue, ...Array(400).fill('v'.repeat(3000))]);
    fill();
    move();
    client.askAndWait(`RPUSH ${queue} job`);
    const { visits } = costOf(() => assert.equal(move(), '$3|job|'));
    assert.ok(visits < 100, `${visits} visits`);
    // The replicas do not remember so many changed parts.
    fill();
    assert.equal(client.askAndWait('MULTI', `LLEN ${queue}`, `RPUSH ${taken} v`, 'EXEC'), '*2|:799|:3|');
  });

  for (const nodes of [3, 5]) {
    it(`is spread over many iterations for BITOP of large rows, on ${nodes} nodes`, () => {
      const { cluster, client } = clusterWithClient('n2', {
        updates: OPERATIONS,
        nodes,
        limits: { stepsPerSlice: 1 },
      });
      const value = new Uint8Array(1_000_000).fill(1);
      const days = Array.from({ length: 24 }, (_, day) => `day${day}`);
      for (const day of days) {
        const answer = client.client.send(['SET', day, value]);
        advanceUntil(cluster, () => !answer.pending);
      }
      cluster.advance(100);
      const answer = client.send(['BITOP', 'OR', 'all', ...days]);
      let mostBytes = 0;
      for (let round = 0; answer.pending && round < 5000; round++) {
        const { bytesRead } = costOf(() => {
          cluster.endIterations();
          for (const from of cluster.ids)
            for (const to of cluster.ids)
              if (to !== from && cluster.waiting(from, to).length > 0) cluster.deliver(from, to);
        });
        mostBytes = Math.max(mostBytes, bytesRead);
      }
      assert.equal(shown(answer), ':1000000|');
      assert.ok(mostBytes < 12 * value.length, `${mostBytes} bytes were read in one iteration`);
    });
  }

  it('is one read of each source for BITOP, although their indexes must be loaded first', () => {
    const { client } = clusterWithClient('n2', { updates: OPERATIONS });
    const days = Array.from({ length: 30 }, (_, day) => `day${day}`);
    for (const day of days) client.askAndWait(['SETRANGE', day, '0', 'v'.repeat(40_000)], 'SET other v');
    const { bytesRead } = costOf(() =>
      assert.equal(client.askAndWait(['BITOP', 'OR', 'all', ...days]), ':40000|'),
    );
    assert.ok(bytesRead < 2 * 30 * 40_000, `${bytesRead} bytes were read`);
  });
});
