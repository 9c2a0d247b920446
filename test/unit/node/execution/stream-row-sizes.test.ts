/** A stream that was stored with larger rows keeps working, and its rows take the current sizes as they are written. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { Prng } from '../../../../src/base/prng.ts';
import { NODE_LIMITS_DEFAULT } from '../../../../src/node/api/options.ts';
import { PART_LIMITS } from '../../../../src/rows/parts.ts';
import { CommandCluster } from '../../../support/pumped-commands.ts';

/** With these limits, a stream has the head row and the parts of 4 KiB that earlier releases wrote. */
const formerParts = { ...PART_LIMITS, scatteredPartBytes: PART_LIMITS.partBytes };

/** Returns a command that adds, delivers, acknowledges or removes entries. */
function commandOf(prng: Prng, id: number): string {
  const earlier = `${1 + prng.below(id)}-0`;
  return prng.pick([
    `XADD s ${id}-0 field ${'v'.repeat(40)}`,
    `XADD s ${id}-0 field ${'v'.repeat(40)}`,
    `XADD s MAXLEN 150 ${id}-0 field value`,
    `XREADGROUP GROUP g c${id % 3} COUNT 2 STREAMS s >`,
    `XACK s g ${earlier}`,
    `XDEL s ${earlier}`,
  ]);
}

/** Writes a stream with the former limits, restarts all nodes, and goes on. Returns all replies. */
function repliesOf(formerCount: number, parts: typeof PART_LIMITS): string[] {
  const cluster = new CommandCluster({ limits: { parts: formerParts } });
  const prng = new Prng(formerCount);
  const replies: string[] = [];
  const run = (from: number, to: number): void => {
    const clients = cluster.clients();
    for (let id = from; id < to; id++) replies.push(prng.pick(clients).askAndWait(commandOf(prng, id)));
    for (const client of clients)
      for (const read of ['XRANGE s - +', 'XPENDING s g', 'XINFO GROUPS s'])
        replies.push(client.askAndWait(read));
  };
  assert.equal(cluster.client('n1').askAndWait('XGROUP CREATE s g 0 MKSTREAM'), '+OK|');
  run(1, formerCount);
  for (const id of cluster.ids) {
    cluster.kill(id);
    cluster.machine(id).configuration = { limits: { ...NODE_LIMITS_DEFAULT, parts } };
  }
  for (const id of cluster.ids) cluster.restart(id);
  cluster.advance(2000, 50);
  run(formerCount, formerCount + 250);
  return replies;
}

describe('a stream with the rows of an earlier release', () => {
  for (const [rows, count] of [
    ['one row above 1 KiB', 30],
    ['a head row and parts of 4 KiB', 250],
  ] as const)
    it(`gives the same replies after the limits change: ${rows}`, () => {
      const replies = repliesOf(count, PART_LIMITS);
      assert.equal(
        replies.find((reply) => reply.startsWith('-')),
        undefined,
      );
      assert.deepEqual(replies, repliesOf(count, formerParts));
    });
});
