/** A shared write behaves as it would alone, whatever the other writes of its request are. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { TransactionFunction } from '../../../../src/node/api/api.ts';
import { PumpedCluster, type PumpedOptions, textBody } from '../../../support/pumped-cluster.ts';
import { PumpedClient, shown } from '../../../support/pumped-commands.ts';
import { advanceUntil, freeze } from '../../../support/pumped-faults.ts';
import { leaderOf } from '../../../support/pumped-logs.ts';
import { OPERATIONS } from '../../../support/scripts.ts';

type Answer = ReturnType<PumpedClient['send']>;

const codeOf = (answer: Answer) => (answer.pending ? 'pending' : shown(answer).split(/[ |]/)[0]);

function begin(options: PumpedOptions = {}) {
  const cluster = new PumpedCluster({ updates: OPERATIONS, ...options });
  const at = (id: string) => new PumpedClient(cluster, id);
  for (const id of cluster.ids) at(id).askAndWait('SET {a}0 old');
  cluster.advance(100);
  const leader = leaderOf(cluster, '{a}0')!;
  const [origin, third] = cluster.ids.filter((id) => id !== leader) as [string, string];
  const awaitCodes = (answers: readonly Answer[]) => {
    advanceUntil(cluster, () => answers.every(({ pending }) => !pending), 20_000);
    return answers.map(codeOf);
  };
  return { cluster, at, leader, origin, third, awaitCodes };
}

describe('shared writes', () => {
  it('get no default TTL from a rule that their origin knows to be removed', () => {
    const { cluster, at, leader, origin, third, awaitCodes } = begin();
    assert.match(at(third).askAndWait('DURE.POLICY SET tmp: PA/EC TTL=5s'), /acknowledged/);
    cluster.advance(2000);
    at(origin).askAndWait('SET tmp:before 1');
    assert.match(at(origin).askAndWait('PTTL tmp:before'), /^:\d+/);
    cluster.hold(third, leader);
    at(third).send('DURE.POLICY UNSET tmp:');
    cluster.pump();
    const answers = [at(origin).send('SET other 1'), at(origin).send('SET tmp:after 1')];
    assert.deepEqual(awaitCodes(answers), ['+OK', '+OK']);
    cluster.releaseAll();
    assert.equal(at(origin).askAndWait('PTTL tmp:after'), ':-1|');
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
    const { cluster, at, leader, origin } = begin({
      nodes: 5,
      crossSlot: 'split',
      updates: new Map([...OPERATIONS, ['slow', slow]]),
    });
    const names = Array.from({ length: 40 }, (_, index) => `key${index}`);
    for (const name of ['{a}0', ...names]) at(origin).askAndWait(['SET', name, 'old']);
    const other = names.find((name) => leaderOf(cluster, name) !== leader)!;
    cluster.update(leader, '{a}0', 'slow', []);
    cluster.advance(20);
    const client = at(origin);
    client.send('SET {a}0 1');
    client.send(['SET', other, '1']);
    at(origin).send(['SET', `{${other}}x`, '1']);
    cluster.endIteration(origin);
    const later = client.send(['SET', other, '2']);
    cluster.advance(8000, 10);
    assert.equal(codeOf(later), '+OK');
  });

  it('do not grow a store above maxmemory because another client shrinks a key', () => {
    const { cluster, at, origin, awaitCodes } = begin({
      sizeLimit: { bytesMax: 100_000, policy: 'noeviction' },
    });
    for (let index = 0; index < 20; index++) at(origin).askAndWait(['SET', `fill${index}`, 'v'.repeat(2000)]);
    for (const id of cluster.ids)
      cluster
        .node(id)
        .groups.environment.lane('cluster')
        .node.capacity.use({ bytesMax: 10_000, policy: 'noeviction' });
    cluster.advance(1000);
    const answers = [at(origin).send('SET fill0 small'), at(origin).send(['SET', 'new', 'v'.repeat(1000)])];
    assert.deepEqual(awaitCodes(answers), ['+OK', '-OOM']);
  });

  it('that wait for W=3 do not hold back a later command of their connection', () => {
    const { cluster, at, leader, origin, third } = begin({
      rules: [{ prefix: 'w3:', policy: { r: 2, w: 3, strict: true } }],
    });
    freeze(cluster, third);
    const client = at(origin);
    client.send('SET w3:a 1');
    at(origin).send('SET w3:b 1');
    cluster.advance(20);
    client.send('SET plain 1');
    const delayMs = advanceUntil(cluster, () => at(leader).ask('EXISTS plain') === ':1|');
    assert.ok(delayMs < 100, `it took effect after ${delayMs} ms`);
  });

  it('to a stalled group do not hold back a later command for another group, in the mode split', () => {
    const { cluster, at, leader } = begin({ nodes: 5, crossSlot: 'split' });
    const names = Array.from({ length: 40 }, (_, index) => `key${index}`);
    const origin = cluster.ids.find((id) => id !== leader)!;
    for (const name of ['{a}0', ...names]) at(origin).askAndWait(['SET', name, 'old']);
    const other = names.find((name) => leaderOf(cluster, name) !== leader)!;
    const client = at(origin);
    freeze(cluster, leader);
    client.send('SET {a}0 1');
    at(origin).send('SET {a}1 1');
    cluster.advance(5);
    const later = client.send(['SET', other, '1']);
    const delayMs = advanceUntil(cluster, () => !later.pending);
    assert.ok(delayMs < 100, `it took effect after ${delayMs} ms`);
  });

  it('are not refused for the receipt budget, since they have no reply to keep', () => {
    const value = 'v'.repeat(5000);
    const { cluster, at, leader, origin, awaitCodes } = begin({ limits: { groupReceiptBytesMax: 4000 } });
    at(origin).askAndWait(['SET', 'large', value]);
    cluster.hold(leader, origin);
    at(origin).send('GETDEL large');
    cluster.pump();
    const answers = [at(origin).send('SET {a}0 1'), at(origin).send('SET {a}1 1')];
    cluster.pump();
    const seen = at(leader).askAndWait('EXISTS {a}1');
    cluster.releaseAll();
    cluster.pump();
    assert.deepEqual([seen, ...answers.map(codeOf)], [':1|', '+OK', '+OK']);
    awaitCodes(answers);
  });

  it('do not count as an update across groups', () => {
    const { cluster, at, awaitCodes } = begin({ nodes: 5 });
    const names = Array.from({ length: 40 }, (_, index) => `key${index}`);
    for (const name of names) at('n2').askAndWait(['SET', name, 'old']);
    at('n1').askAndWait(['MSET', ...names.slice(30).flatMap((name) => [name, 'lent'])]);
    awaitCodes(names.map((name) => at('n2').send(['SET', name, 'new'])));
    assert.equal(cluster.node('n2').stats().wideUpdates, 0);
  });
});
