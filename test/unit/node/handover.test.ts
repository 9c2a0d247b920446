/** Requests whose partitions move between groups. See "Handover" in docs/internals/consensus.md. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { slotOf, WIDE_SLOT } from '../../../src/ring/slots.ts';
import type { Topology } from '../../../src/topology/topology.ts';
import { PumpedCluster } from '../../support/pumped-cluster.ts';
import { PumpedClient, shown } from '../../support/pumped-commands.ts';
import { advanceUntil, deliverOne } from '../../support/pumped-faults.ts';
import { elect, leaderOf } from '../../support/pumped-logs.ts';
import { OPERATIONS } from '../../support/scripts.ts';
import { beginCopy } from '../../support/topologies.ts';
import { TwoLists } from '../../support/two-lists.ts';

const options = { policy: 'PC/EC', updates: OPERATIONS, crossSlot: 'atomic' } as const;
const names = Array.from({ length: 1000 }, (_, number) => `key${number}`);

/** Five nodes in `copy`. Each key is listed with its group, and with the one that it moves to. */
function copying() {
  const topology = (first: Topology) => beginCopy(first, { kind: 'weight', id: 'n4', weight: 3 });
  const cluster = new PumpedCluster({ ...options, nodes: 5, partitionCount: 16, topology });
  cluster.advance(50, 50);
  const { layout, context } = cluster.node('n1').groups;
  const keys = names.map((key) => {
    const plan = context.plans.of(slotOf(key));
    return { key, from: layout.ownerOf(plan)!, to: layout.mirrorOf(plan) };
  });
  return { cluster, keys, wide: layout.ownerOf(context.plans.of(WIDE_SLOT))! };
}

describe('a moving partition', () => {
  it('is handed over although the wide leader wants it from its new group before the old one recalls it', () => {
    const { cluster, keys, wide } = copying();
    const near = keys.find(({ from, to }) => from === wide && to === undefined)!.key;
    const far = keys.find(({ from, to }) => from !== wide && to !== undefined && to !== wide)!.key;
    const leader = leaderOf(cluster, near)!;
    const client = new PumpedClient(cluster, leader);
    assert.equal(client.askAndWait(`MSET ${near} 1 ${far} 1`), '+OK|');
    // The transaction runs in the iteration in which its leader logs `switch`.
    let answer: ReturnType<PumpedClient['send']> | undefined;
    const endIteration = cluster.endIteration.bind(cluster);
    cluster.endIteration = (id) => {
      if (id === leader && cluster.node(id).topology.phase === 'switch')
        answer ??= ['MULTI', `INCR ${near}`, `INCR ${far}`, 'EXEC'].map((line) => client.send(line)).at(-1);
      return endIteration(id);
    };
    advanceUntil(cluster, () => answer?.pending === false);
    assert.equal(shown(answer!), '*2|:2|:2|');
    cluster.finish();
  });

  it('shows no half of a transaction at a node that receives its rows from the new group first', () => {
    const { cluster, keys } = copying();
    const readerOf = ({ from, to }: (typeof keys)[number]) =>
      to?.candidates[0] === from.candidates[0]
        ? undefined
        : from.candidates.slice(1).find((id) => to?.candidates.slice(1).includes(id));
    const moving = keys.find((each) => readerOf(each) !== undefined)!;
    const staying = keys.find(({ from, to }) => from === moving.from && to === undefined)!;
    const [leader, reader] = [leaderOf(cluster, moving.key)!, readerOf(moving)!];
    const writer = new PumpedClient(cluster, leader);
    writer.askAndWait(`MSET ${moving.key} 1 ${staying.key} 1`);
    cluster.hold(leader, reader);
    const read = new PumpedClient(cluster, reader).send(`MGET ${moving.key} ${staying.key}`);
    cluster.pump();
    writer.askAndWait(`MSET ${moving.key} 2 ${staying.key} 2`);
    cluster.releaseAll();
    advanceUntil(cluster, () => !read.pending);
    assert.match(shown(read), /^\*2\|\$1\|(\d)\|\$1\|\1\|$/);
    cluster.finish();
  });
});

describe('a read between two writes of a pipeline', () => {
  it('does not see the second if the epoch changes while its group has no leader', () => {
    const cluster = new TwoLists(1, options);
    elect(cluster, 'n1', 'key');
    const client = new PumpedClient(cluster, 'n4');
    client.askAndWait('SET key 0');
    // The commands queue behind EXEC, and then start together.
    const exec = ['MULTI', 'INCR key', 'EXEC'].map((line) => client.send(line)).at(-1)!;
    const answers = ['SET key 1', 'GET key', 'SET key 2'].map((line) => client.send(line));
    while (exec.pending) assert.ok(deliverOne(cluster));
    cluster.hold('n1', 'n4');
    cluster.pump();
    for (const id of ['n2', 'n3']) cluster.hold('n4', id);
    cluster.kill('n1');
    cluster.advance(10);
    cluster.learn(2, 'n4');
    cluster.releaseAll();
    advanceUntil(cluster, () => answers.every(({ pending }) => !pending));
    assert.deepEqual(answers.map(shown), ['+OK|', '$1|1|', '+OK|']);
  });
});
