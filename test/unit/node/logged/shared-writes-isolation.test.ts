/** A shared write behaves as it would alone, whatever the other writes of its request are. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { TransactionFunction } from '../../../../src/node/api/api.ts';
import { type PumpedOptions, textBody } from '../../../support/pumped-cluster.ts';
import { clusterWithLeaderOf, type PumpedClient, shown } from '../../../support/pumped-commands.ts';
import { advanceUntil, freeze } from '../../../support/pumped-faults.ts';
import { leaderOf } from '../../../support/pumped-logs.ts';
import { OPERATIONS } from '../../../support/scripts.ts';

type Answer = ReturnType<PumpedClient['send']>;

const codeOf = (answer: Answer) => (answer.pending ? 'pending' : shown(answer).split(/[ |]/)[0]);

function begin(options: PumpedOptions = {}) {
  const { cluster, leader, origin, third } = clusterWithLeaderOf('{a}0', options);
  const awaitCodes = (answers: readonly Answer[]) => {
    advanceUntil(cluster, () => answers.every(({ pending }) => !pending), 20_000);
    return answers.map(codeOf);
  };
  return { cluster, leader, origin, third, awaitCodes };
}

describe('shared writes', () => {
  it('get no default TTL from a rule that their origin knows to be removed', () => {
    const { cluster, leader, origin, third, awaitCodes } = begin();
    assert.match(cluster.client(third).askAndWait('DURE.POLICY SET tmp: PA/EC TTL=5s'), /acknowledged/);
    cluster.advance(2000);
    cluster.client(origin).askAndWait('SET tmp:before 1');
    assert.match(cluster.client(origin).askAndWait('PTTL tmp:before'), /^:\d+/);
    cluster.hold(third, leader);
    cluster.client(third).send('DURE.POLICY UNSET tmp:');
    cluster.pump();
    const answers = [
      cluster.client(origin).send('SET other 1'),
      cluster.client(origin).send('SET tmp:after 1'),
    ];
    assert.deepEqual(awaitCodes(answers), ['+OK', '+OK']);
    cluster.releaseAll();
    assert.equal(cluster.client(origin).askAndWait('PTTL tmp:after'), ':-1|');
  });

  it('do not make a later command wait for a lock in another group, in the mode split', () => {
    const slow: TransactionFunction = {
      keysOf: (_, key) => [key],
      *run(view, _, key) {
        view.put(key, textBody('slow'), false);
        yield () => {};
        return null;
      },
    };
    const { cluster, leader, origin } = begin({
      nodes: 5,
      crossSlot: 'split',
      updates: new Map([...OPERATIONS, ['slow', slow]]),
    });
    const names = Array.from({ length: 40 }, (_, index) => `key${index}`);
    for (const name of ['{a}0', ...names]) cluster.client(origin).askAndWait(['SET', name, 'old']);
    const other = names.find((name) => leaderOf(cluster, name) !== leader)!;
    cluster.update(leader, '{a}0', 'slow', []);
    cluster.advance(20);
    const client = cluster.client(origin);
    client.send('SET {a}0 1');
    client.send(['SET', other, '1']);
    cluster.client(origin).send(['SET', `{${other}}x`, '1']);
    cluster.endIteration(origin);
    const later = client.send(['SET', other, '2']);
    cluster.advance(8000, 10);
    assert.equal(codeOf(later), '+OK');
  });

  it('do not grow a store above maxmemory because another client shrinks a key', () => {
    const { cluster, origin, awaitCodes } = begin({
      sizeLimit: { bytesMax: 100_000, policy: 'noeviction' },
    });
    for (let index = 0; index < 20; index++)
      cluster.client(origin).askAndWait(['SET', `fill${index}`, 'v'.repeat(2000)]);
    for (const id of cluster.ids)
      cluster
        .node(id)
        .groups.environment.lane('cluster')
        .node.capacity.use({ bytesMax: 10_000, policy: 'noeviction' });
    cluster.advance(1000);
    const answers = [
      cluster.client(origin).send('SET fill0 small'),
      cluster.client(origin).send(['SET', 'new', 'v'.repeat(1000)]),
    ];
    assert.deepEqual(awaitCodes(answers), ['+OK', '-OOM']);
  });

  it('that wait for W=3 do not hold back a later command of their connection', () => {
    const { cluster, leader, origin, third } = begin({
      rules: [{ prefix: 'w3:', policy: { r: 2, w: 3, strict: true } }],
    });
    freeze(cluster, third);
    const client = cluster.client(origin);
    client.send('SET w3:a 1');
    cluster.client(origin).send('SET w3:b 1');
    cluster.advance(20);
    client.send('SET plain 1');
    const delayMs = advanceUntil(cluster, () => cluster.client(leader).ask('EXISTS plain') === ':1|');
    assert.ok(delayMs < 100, `it took effect after ${delayMs} ms`);
  });

  it('to a stalled group do not hold back a later command for another group, in the mode split', () => {
    const { cluster, leader } = begin({ nodes: 5, crossSlot: 'split' });
    const names = Array.from({ length: 40 }, (_, index) => `key${index}`);
    const origin = cluster.ids.find((id) => id !== leader)!;
    for (const name of ['{a}0', ...names]) cluster.client(origin).askAndWait(['SET', name, 'old']);
    const other = names.find((name) => leaderOf(cluster, name) !== leader)!;
    const client = cluster.client(origin);
    freeze(cluster, leader);
    client.send('SET {a}0 1');
    cluster.client(origin).send('SET {a}1 1');
    cluster.advance(5);
    const later = client.send(['SET', other, '1']);
    const delayMs = advanceUntil(cluster, () => !later.pending);
    assert.ok(delayMs < 100, `it took effect after ${delayMs} ms`);
  });

  it('are not refused for the receipt budget, since they have no reply to keep', () => {
    const value = 'v'.repeat(5000);
    const { cluster, leader, origin, awaitCodes } = begin({ limits: { groupReceiptBytesMax: 4000 } });
    cluster.client(origin).askAndWait(['SET', 'large', value]);
    cluster.hold(leader, origin);
    cluster.client(origin).send('GETDEL large');
    cluster.pump();
    const answers = [cluster.client(origin).send('SET {a}0 1'), cluster.client(origin).send('SET {a}1 1')];
    cluster.pump();
    const seen = cluster.client(leader).askAndWait('EXISTS {a}1');
    cluster.releaseAll();
    cluster.pump();
    assert.deepEqual([seen, ...answers.map(codeOf)], [':1|', '+OK', '+OK']);
    awaitCodes(answers);
  });

  it('do not count as an update across groups', () => {
    const { cluster, awaitCodes } = begin({ nodes: 5 });
    const names = Array.from({ length: 40 }, (_, index) => `key${index}`);
    for (const name of names) cluster.client('n2').askAndWait(['SET', name, 'old']);
    cluster.client('n1').askAndWait(['MSET', ...names.slice(30).flatMap((name) => [name, 'lent'])]);
    awaitCodes(names.map((name) => cluster.client('n2').send(['SET', name, 'new'])));
    assert.equal(cluster.node('n2').stats().wideUpdates, 0);
  });
});
