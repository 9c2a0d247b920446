/**
 * Five nodes with three replicas a key, killed under load with acknowledged writes that only their replicated logs hold:
 * updates of single keys and of collections, and transactions across groups with their loans and undelivered rows.
 */

import assert from 'node:assert/strict';
import type { KilledCluster } from '../../test/released/manifest.ts';
import { delay, until } from '../../test/support/wait.ts';
import { commandsOf, type HeldWrite, prepare, type RowHold } from './held-writes.ts';
import { findTags, inOneSlot, repeat, transfer } from './journal.ts';
import { Writer } from './writer.ts';

const names = ['n1', 'n2', 'n3', 'n4', 'n5'];
/** Key prefixes: the default policy, and linearizable. */
const policies = ['', 'strict:'];
/** The load runs alone for so long. More would only enlarge the archive. */
const loadMs = 400;

/** A transaction between a key of the wide group and a key of another one, and the same with an amount of 0. */
function acrossGroups(from: string, to: string): HeldWrite & { readonly borrow: readonly string[] } {
  return {
    setup: [`SET ${from} 100`, `SET ${to} 0`],
    borrow: transfer(from, to, 0),
    write: transfer(from, to, 30),
    reads: { [`GET ${from}`]: '70', [`GET ${to}`]: '30' },
  };
}

export async function writeLogs(scratch: string, hold: RowHold, archive: string): Promise<KilledCluster> {
  // So many partitions, that no other key shares a lent one. The timeouts outlast the hold.
  const settings = {
    clusterName: 'bank',
    partitions: 1024,
    limits: { requestTimeoutMs: '20s', silenceMaxMs: '10s' },
  };
  const nodes = new Writer(scratch, hold.command, names, settings);
  const anywhere = (i: number): string => names[i % names.length]!;
  try {
    await nodes.begin();
    await nodes.policy('n1', 'strict:', 'PC/EC');
    const { shared, other } = await findTags(nodes);
    const transfers = policies.map((policy) =>
      acrossGroups(`${policy}held:${shared.pop()}from`, `${policy}held:${other.pop()}to`),
    );
    const writes = policies.flatMap((policy): HeldWrite[] => [
      ...inOneSlot(`${policy}held:`),
      {
        setup: [`SET ${policy}held:plain old`],
        write: [`SET ${policy}held:plain new`],
        reads: { [`GET ${policy}held:plain`]: 'new' },
      },
    ]);
    writes.push(...transfers);
    const journaled = await prepare(nodes, 'n1', writes);
    const requests = policies.flatMap((policy) => [
      [`INCR ${policy}load:count`],
      [`RPUSH ${policy}load:list x`],
      [`HINCRBY ${policy}load:hash f 1`],
      [
        'MULTI',
        `INCR ${policy}load:${shared.pop()}left`,
        `RPUSH ${policy}load:${other.pop()}right x`,
        'EXEC',
      ],
    ]);
    const load = Promise.all(requests.map((lines, i) => repeat(nodes.port(anywhere(i)), lines)));
    await delay(loadMs);
    // A loan begins only once its entry is applied. The wide leader keeps one that transactions use repeatedly.
    for (let i = 0; i < 20; i++)
      await nodes.record('n1', commandsOf(transfers.flatMap(({ borrow }) => borrow)));
    await delay(100);
    hold.start();
    await Promise.all(writes.map(({ write }, i) => nodes.record(anywhere(i), commandsOf(write))));
    await nodes.crash(names);
    hold.end();
    const tallies = await load;
    for (const { request, acknowledged } of tallies) assert.ok(acknowledged > 5, String(request));
    nodes.pack(archive);

    await nodes.begin();
    await until(() => nodes.attempt('n1', 'DBSIZE'), 'the nodes serve all partitions', 60_000);
    assert.deepEqual(await nodes.record('n1', journaled), journaled, 'the release recovers its own logs');
    const again = writes.flatMap(({ write, reads }) => [...write, ...Object.keys(reads)]);
    const updates = await nodes.record('n2', commandsOf(again));
    return { nodes: names, settings, journaled, tallies, updates };
  } finally {
    hold.end();
    nodes.kill();
  }
}
