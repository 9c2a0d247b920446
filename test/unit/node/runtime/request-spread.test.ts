/** The status tells how much of a node's load depends on one slot or on the wide leader. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { slotOf } from '../../../../src/ring/slots.ts';
import { awaitReplies, CommandCluster } from '../../../support/pumped-commands.ts';

const keys = Array.from({ length: 40 }, (_, number) => `key${number}`);

/** Runs each pipeline through node n1, and returns its status after the interval has ended. */
function spreadOf(nodes: number, pipelines: string[][]) {
  const cluster = new CommandCluster({ nodes }).settled(200, 50);
  const client = cluster.client('n1');
  for (const commands of pipelines) awaitReplies(cluster, client.sendAll(commands));
  cluster.advance(5000, 50);
  const { hotSlot, wideShare = 0 } = cluster.node('n1').status();
  return { cluster, hotSlot, wideShare };
}

const singly = (commands: string[]) => commands.map((command) => [command]);
const onAllKeys = (name: string, ...rest: string[]) => keys.map((key) => [name, key, ...rest].join(' '));

describe('the hot slot', () => {
  for (const command of ['GET q', 'SET q 1', 'INCR q', 'RPUSH q job', 'HGETALL q', 'MGET q {q}2'])
    it(`needs more than half of the requests, such as ${command}`, () => {
      const withHot = (count: number) =>
        spreadOf(3, singly([...onAllKeys('SET', '1'), ...Array(count).fill(command)])).hotSlot;
      assert.deepEqual([withHot(40), withHot(41)], [undefined, slotOf('q')]);
    });

  it('may be a database, and is forgotten after an interval without its load', () => {
    const { cluster, hotSlot } = spreadOf(3, singly(['SELECT 1', ...onAllKeys('INCR')]));
    assert.notEqual(hotSlot, undefined);
    cluster.advance(5000, 50);
    assert.equal(cluster.node('n1').status().hotSlot, undefined);
  });
});

describe('the share of the wide leader', () => {
  it('counts each command of a pipeline across groups', () => {
    // The first command finds its connection idle, and runs alone.
    assert.equal(spreadOf(5, [onAllKeys('INCR')]).wideShare, 39 / 40);
  });

  it('counts the commands of one key whose partition is lent', () => {
    const mset = `MSET ${keys.map((key) => `${key} 1`).join(' ')}`;
    const pipelines = singly([mset, mset, mset, ...onAllKeys('INCR').flatMap((command) => [command, mset])]);
    assert.ok(spreadOf(5, pipelines).wideShare > 0.7);
  });

  it('counts neither reads across groups nor the requests of a single group', () => {
    assert.equal(spreadOf(5, singly([...onAllKeys('INCR'), `MGET ${keys.join(' ')}`])).wideShare, 0);
    assert.equal(spreadOf(3, [onAllKeys('INCR')]).wideShare, 0);
  });
});
