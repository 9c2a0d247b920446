/** A coordinator has the head row of a large collection but not all its parts. It must not remove elements that it has not seen. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { CodedError } from '../../../../src/base/errors.ts';
import type { Policy } from '../../../../src/policy/policy.ts';
import { isHeadKey, rowKeyOf } from '../../../../src/rows/key.ts';
import { updatesWithEdit as updates } from '../../../support/edit-hash.ts';
import { SLOPPY_QUORUMS } from '../../../support/leaderless-policies.ts';
import { PumpedCluster } from '../../../support/pumped-cluster.ts';
import { awaitReplies, CommandCluster, PumpedClient } from '../../../support/pumped-commands.ts';

const limits = { parts: { headBytes: 150, partBytes: 200, standbyBytes: 100_000 } };
const policy = { r: 1, w: 1, strict: false };
const fields = Array.from({ length: 12 }, (_, i) => `f${i + 10}`);

/** Returns a cluster in which n2 is the key's second replica, and has only its head row. */
function withoutPartsAtN2() {
  const cluster = new PumpedCluster({ updates, policy, limits });
  const key = cluster.keyOf('n1', 'n2');
  /** Returns the fields that remain. */
  const change = (at: string, ...steps: string[]) => {
    const call = cluster.update(at, key, 'edit', [key, ...steps]);
    for (let i = 0; i < 40 && !call.isDone; i++) cluster.advance(20);
    assert.ok(call.isDone);
    assert.equal(call.error, undefined);
    return (call.reply as string).trim().split(' ').slice(1);
  };
  for (const field of fields) change('n1', `+${field}`);
  deleteParts(cluster, 'n2', key);
  return { cluster, key, change };
}

function deleteParts(cluster: PumpedCluster, id: string, key: string): void {
  const { entries } = cluster.machine(id).storage;
  for (const at of [...entries.keys()])
    if (at.startsWith(rowKeyOf(key)) && !isHeadKey(at)) entries.delete(at);
}

describe('a coordinator that lacks parts under W=1', () => {
  it('reads them from a live replica', () => {
    const { cluster, change } = withoutPartsAtN2();
    cluster.kill('n1');
    cluster.advance(100);
    assert.deepEqual(change('n2'), fields);
  });

  it('keeps their elements when it removes the last one that it sees', () => {
    const { cluster, key, change } = withoutPartsAtN2();
    cluster.isolate('n2');
    cluster.advance(2000);
    const seen = change('n2', '+x');
    assert.ok(seen.length > 1 && seen.length < fields.length);
    for (const field of seen) {
      change('n2', `-${field}`);
      cluster.advance(1500, 50);
    }
    assert.deepEqual(change('n2'), []);

    cluster.healAll();
    cluster.advance(3000);
    const unseen = fields.filter((field) => !seen.includes(field));
    assert.deepEqual(change('n1'), unseen);
    change('n1', ...unseen.map((field) => `-${field}`));
    assert.equal(cluster.mustRead('n1', key), undefined);
  });

  for (const [add, remove, count] of [
    ['SADD KEY', 'SPOP KEY 100', 'SCARD'],
    ['SADD KEY', 'SPOP KEY', 'SCARD'],
    ['ZADD KEY 1', 'ZPOPMIN KEY', 'ZCARD'],
    ['ZADD KEY 1', 'ZREMRANGEBYRANK KEY 0 -1', 'ZCARD'],
    ['RPUSH KEY', 'LTRIM KEY 1 0', 'LLEN'],
  ] as const) {
    it(`keeps their elements when ${remove} removes all that it sees`, () => {
      const cluster = new CommandCluster({ policy, limits });
      const key = cluster.keyOf('n1', 'n2');
      const ask = (at: string, command: string) =>
        new PumpedClient(cluster, at).askAndWait(command.replace('KEY', key));
      const sizeAt = (at: string) => Number(ask(at, `${count} KEY`).slice(1, -1));
      for (const field of fields) ask('n1', `${add} ${field}`);
      cluster.advance(100);
      deleteParts(cluster, 'n2', key);
      cluster.isolate('n2');
      cluster.advance(2000);
      const seen = sizeAt('n2');
      assert.ok(seen > 0 && seen < fields.length);
      for (let left = seen; left > 0 && sizeAt('n2') > 0; left--) ask('n2', remove);
      assert.equal(sizeAt('n2'), 0);
      cluster.healAll();
      cluster.advance(3000);
      assert.equal(sizeAt('n1'), fields.length - seen);
    });
  }

  it('finds them once a replica that has them is back', () => {
    const { cluster, change } = withoutPartsAtN2();
    cluster.kill('n1');
    cluster.isolate('n2');
    cluster.advance(2000);
    assert.ok(change('n2').length < fields.length);
    cluster.heal('n2', 'n3');
    cluster.heal('n3', 'n2');
    cluster.advance(1500);
    assert.deepEqual(change('n2'), fields);
  });
});

describe('a leaderless transaction that finds a part missing when it commits', () => {
  it('writes none of its keys before it runs again', () => {
    const cluster = new CommandCluster({ policy, limits });
    const key = cluster.keyOf('n1', 'n2');
    const client = new PumpedClient(cluster, 'n1');
    for (const field of fields) client.askAndWait(`SADD ${key} ${field}`);
    cluster.advance(100);
    deleteParts(cluster, 'n1', key);
    const remove = `SREM ${key} ${fields.slice(1).join(' ')}`;
    assert.equal(client.askAndWait('MULTI', `INCR {${key}}count`, remove, 'EXEC'), '*2|:1|:11|');
    assert.equal(client.askAndWait(`SCARD ${key}`), ':1|');
    cluster.finish();
  });
});

/** Returns a cluster in which n1 has cached the index of a large set, and then lost its parts. */
function withoutPartsAtN1(policy: Policy) {
  const cluster = new CommandCluster({ policy, limits });
  const key = cluster.keyOf('n1', 'n2');
  const ask = (command: string) => new PumpedClient(cluster, 'n1').askAndWait(command);
  for (const field of fields) ask(`SADD ${key} ${field}`);
  cluster.advance(100);
  deleteParts(cluster, 'n1', key);
  const increment = `INCR {${key}}count`;
  /**
   * Runs the pipelines of several clients in one batch, and then an increment, while n2 hears nothing from n1.
   * Returns the last reply of each.
   */
  const race = (...pipelines: string[][]) => {
    const send = (commands: string[]) => new PumpedClient(cluster, 'n1').send(...commands);
    const answers = pipelines.map(send);
    cluster.hold('n1', 'n2');
    cluster.pump();
    answers.push(send([increment]));
    cluster.pump();
    cluster.releaseAll();
    return awaitReplies(cluster, answers);
  };
  return { cluster, key, ask, race, increment, remove: `SREM ${key} ${fields.slice(1).join(' ')}` };
}

for (const [name, quorums] of Object.entries({ 'W=1': policy, LEADERLESS: SLOPPY_QUORUMS })) {
  describe(`a batch that finds a part missing when it commits under ${name}`, () => {
    it('keeps the updates of other keys at its coordinator', () => {
      const { cluster, race, increment, remove } = withoutPartsAtN1(quorums);
      assert.deepEqual(race([increment], [remove]), [':1|', ':11|', ':2|']);
      cluster.finish();
    });

    it('fetches the part, and keeps the transaction that needs it', () => {
      const { cluster, race, increment, remove } = withoutPartsAtN1(quorums);
      assert.deepEqual(race(['MULTI', increment, remove, 'EXEC']), ['*2|:1|:11|', ':2|']);
      cluster.finish();
    });

    it('changes another large collection once', () => {
      const { cluster, key, ask, race, remove } = withoutPartsAtN1(quorums);
      for (const field of fields) ask(`RPUSH {${key}}list ${field}`);
      assert.deepEqual(race([`RPUSH {${key}}list x`], [remove]), [':13|', ':11|', ':1|']);
      assert.equal(ask(`LLEN {${key}}list`), ':13|');
      cluster.finish();
    });

    it('reroutes only the updates of a key that fails again', (t) => {
      const { cluster, key, ask, race, increment, remove } = withoutPartsAtN1(quorums);
      t.mock.method(
        cluster.node('n1').groups.environment.lane('cluster').node.siblings,
        'composeChange',
        () => {
          throw new CodedError('unavailable', 'fail', 'a part is missing');
        },
      );
      assert.deepEqual(race([increment], [remove]), [':1|', ':11|', ':2|']);
      assert.equal(ask(`SCARD ${key}`), ':1|');
      cluster.finish();
    });
  });
}
