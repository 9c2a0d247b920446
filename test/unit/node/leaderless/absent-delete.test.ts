/** A delete must take effect on every replica, also when the replicas of its read quorum hold nothing. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { byteString, bytesOf } from '../../../../src/base/bytes.ts';
import { EXEC_TRANSACTION, encodeTransaction } from '../../../../src/commands/transactions/codec.ts';
import type { Policy } from '../../../../src/policy/policy.ts';
import { slotOf } from '../../../../src/ring/slots.ts';
import { rowKeyOf } from '../../../../src/rows/key.ts';
import { isRowLive } from '../../../../src/rows/row.ts';
import { updatesWithEdit } from '../../../support/edit-hash.ts';
import { SLOPPY_QUORUMS } from '../../../support/leaderless-policies.ts';
import { PumpedCluster } from '../../../support/pumped-cluster.ts';
import { CommandCluster, PumpedClient } from '../../../support/pumped-commands.ts';
import { OPERATIONS } from '../../../support/scripts.ts';

const updates = new Map([...updatesWithEdit, ...OPERATIONS]);
const quorum: Policy = { r: 2, w: 2, strict: false };
const single: Policy = { r: 1, w: 1, strict: false };
const linearizable: Policy = { r: 2, w: 2, strict: true };
const key = 'page';

function transactionOf(...command: string[]): readonly [string, ...string[]] {
  const args = encodeTransaction({
    database: 0,
    watched: [],
    eventClasses: 0,
    commands: [command.map(bytesOf)],
  });
  return [EXEC_TRANSACTION, ...args.map((arg) => byteString(arg))];
}

const deletes: Readonly<Record<string, readonly [string, ...string[]]>> = {
  'DEL and UNLINK': ['del'],
  GETDEL: ['getdel'],
  'EXPIRE in the past': ['expire', '1', ''],
  'GETEX in the past': ['getex', '1'],
  'the source of RENAME': ['delsame', 'old', '0'],
  'DEL in a transaction': transactionOf('DEL', key, `{${key}}other`),
};

class Replicas {
  readonly cluster: PumpedCluster;
  readonly owners: readonly string[];

  constructor(policy: Policy, nodes = 3) {
    const limits = { repairShareMax: 0 };
    this.cluster = new PumpedCluster({ nodes, policy, updates, limits });
    this.owners = this.cluster.table.preferenceList(slotOf(key));
  }

  get last(): string {
    return this.owners[2]!;
  }

  /** Removes the key from the two replicas that a read quorum uses. */
  leaveOnLast(): void {
    this.cluster.advance(200, 20);
    for (const id of this.owners.slice(0, 2)) this.cluster.machine(id).storage.entries.delete(rowKeyOf(key));
  }

  run(operation: string, ...args: string[]): unknown {
    const call = this.cluster.update(this.owners[0]!, key, operation, args);
    for (let i = 0; i < 100 && !call.isDone; i++) this.cluster.advance(10, 10);
    assert.deepEqual([call.isDone, call.error], [true, undefined]);
    return call.reply;
  }

  assertDeleted(): void {
    const { cluster } = this;
    cluster.healAll();
    cluster.releaseAll();
    cluster.advance(3000, 50);
    const holders = cluster.ids.filter((id) =>
      isRowLive(cluster.stored(id, key), cluster.machine(id).clock.wallMs),
    );
    assert.deepEqual(holders, []);
    cluster.finish();
  }
}

for (const [setting, policy, nodes] of [
  ['R=1 W=1', single, 3],
  ['a sloppy quorum with fallback nodes', SLOPPY_QUORUMS, 5],
] as const) {
  describe(`a key that only the last replica holds, in ${setting}`, () => {
    for (const [command, [operation, ...args]] of Object.entries(deletes)) {
      it(`is deleted by ${command}`, () => {
        const replicas = new Replicas(policy, nodes);
        replicas.cluster.mustWrite(replicas.last, key, 'old');
        replicas.leaveOnLast();
        replicas.run(operation, ...args);
        replicas.assertDeleted();
      });
    }

    it('is deleted if it is a collection', () => {
      const replicas = new Replicas(policy, nodes);
      replicas.run('edit', key, '+a', '+b');
      replicas.leaveOnLast();
      replicas.run('del');
      replicas.assertDeleted();
    });
  });
}

it('under R=1 W=1, a delete of a key that no replica holds stores nothing', () => {
  const replicas = new Replicas(single);
  for (const [operation, ...args] of Object.values(deletes)) replicas.run(operation, ...args);
  for (const id of replicas.owners) assert.equal(replicas.cluster.stored(id, key), undefined);
  replicas.cluster.finish();
});

it('a delete of an absent key stores nothing while too few nodes are down to hide a write', () => {
  for (const nodes of [3, 5]) {
    const replicas = new Replicas(quorum, nodes);
    replicas.cluster.kill(replicas.last);
    replicas.cluster.advance(2000, 50);
    assert.equal(replicas.run('del'), 0);
    for (const id of replicas.owners) assert.equal(replicas.cluster.stored(id, key), undefined);
  }
});

it('a delete reaches a write that only fallback nodes acknowledged', () => {
  const replicas = new Replicas(quorum, 5);
  const { cluster, owners } = replicas;
  const fallbacks = cluster.ids.filter((id) => !owners.includes(id));
  for (const one of fallbacks) {
    for (const other of owners) {
      cluster.cut(one, other);
      cluster.cut(other, one);
    }
  }
  cluster.advance(3000, 50);
  cluster.mustWrite(fallbacks[0]!, key, 'old');
  assert.equal(replicas.run('del'), 0);
  cluster.advance(1000, 50);
  replicas.assertDeleted();
});

describe('a delete under R=1 W=1 that cannot reach the last replica', () => {
  function partitioned(): Replicas {
    const replicas = new Replicas(single);
    replicas.cluster.isolate(replicas.last);
    replicas.cluster.advance(2000, 50);
    return replicas;
  }

  function readAfterHealing({ cluster }: Replicas): (string | undefined)[] {
    cluster.healAll();
    cluster.advance(3000, 50);
    return cluster.ids.map((id) => cluster.mustRead(id, key));
  }

  it('stores nothing, and removes an earlier string when that arrives', () => {
    const replicas = partitioned();
    replicas.cluster.mustWrite(replicas.last, key, 'old');
    replicas.cluster.advance(10);
    assert.equal(replicas.run('del'), 0);
    replicas.cluster.advance(1000, 50);
    for (const id of replicas.owners.slice(0, 2)) assert.equal(replicas.cluster.stored(id, key), undefined);
    replicas.assertDeleted();
  });

  it('leaves a later string', () => {
    const replicas = partitioned();
    replicas.run('del');
    replicas.cluster.advance(1000, 50);
    replicas.cluster.mustWrite(replicas.last, key, 'new');
    assert.deepEqual(readAfterHealing(replicas), ['new', 'new', 'new']);
  });

  it('leaves a string that a node with a slower clock writes right afterwards', () => {
    const replicas = partitioned();
    replicas.cluster.machine(replicas.owners[1]!).clock.wallMs -= 200;
    replicas.cluster.advance(1000, 50);
    replicas.run('del');
    replicas.cluster.mustWrite(replicas.owners[1]!, key, 'new');
    assert.deepEqual(readAfterHealing(replicas), ['new', 'new', 'new']);
  });

  it('leaves the fields of a collection that it has not seen', () => {
    const replicas = partitioned();
    replicas.cluster.update(replicas.last, key, 'edit', [key, '+a']);
    replicas.cluster.advance(1000, 50);
    assert.equal(replicas.run('del'), 0);
    replicas.cluster.healAll();
    replicas.cluster.advance(3000, 50);
    assert.equal(replicas.run('edit', key), '1 a');
  });
});

for (const [setting, policy] of Object.entries({
  quorum,
  linearizable,
  siblings: { ...quorum, conflicts: 'siblings' },
})) {
  describe(`a key that has expired only by the clock of the node that deletes it, under ${setting}`, () => {
    for (const [create, read, absent] of [
      [`SET ${key} old`, `GET ${key}`, '$-1|'],
      [`HSET ${key} field old`, `HLEN ${key}`, ':0|'],
    ]) {
      it(`stays deleted after ${create}`, () => {
        const cluster = new CommandCluster({ nodes: 3, policy: policy as Policy });
        const [leader, other] = cluster.table
          .preferenceList(slotOf(key))
          .map((id) => new PumpedClient(cluster, id));
        cluster.machine(other!.node.id).clock.wallMs -= 200;
        leader!.askAndWait(create!, `PEXPIRE ${key} 1000`);
        cluster.advance(1050, 10);
        assert.equal(leader!.askAndWait(`DEL ${key}`), ':0|');
        cluster.advance(20, 10);
        for (const { clock } of cluster.machines.values()) clock.wallMs -= 200;
        assert.deepEqual([leader!.askAndWait(read!), other!.askAndWait(read!)], [absent, absent]);
      });
    }
  });
}
