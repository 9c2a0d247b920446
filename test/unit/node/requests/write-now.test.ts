/**
 * The synchronous fast path of writes: which writes take it, and that clients cannot distinguish it from the general
 * path.
 */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { Prng } from '../../../../src/base/prng.ts';
import { REQUEST_DEFAULTS } from '../../../../src/node/api/api.ts';
import { rowExpireAt } from '../../../../src/rows/row.ts';
import { type Answer, type FakeClient, fakeServer, showReply } from '../../../support/fake-server.ts';
import { PumpedCluster, type PumpedOptions, textBody } from '../../../support/pumped-cluster.ts';
import { RandomCommands } from '../../../support/random-commands.ts';
import { OPERATIONS } from '../../../support/scripts.ts';

const stored = { acknowledgements: 1, settled: true };

/** Returns a cluster whose storage completes writes synchronously. */
function instant(options: PumpedOptions = {}): PumpedCluster {
  const cluster = new PumpedCluster({ nodes: 1, ...options });
  for (const { storage } of cluster.machines.values()) storage.storeAtOnce();
  return cluster;
}

function writeNow(cluster: PumpedCluster, key: string, text: string, options = REQUEST_DEFAULTS): unknown {
  return cluster.node('n1').writeNow(key, textBody(text), options);
}

describe('a write on a single node', () => {
  it('is stored and readable within its event-loop iteration, without a request in flight', () => {
    const cluster = instant();
    cluster.advance(20);
    assert.deepEqual(writeNow(cluster, 'k', 'v'), stored);
    assert.ok(cluster.stored('n1', 'k') !== undefined);
    assert.ok(cluster.node('n1').readNow('k', REQUEST_DEFAULTS) instanceof Uint8Array);
    assert.equal(cluster.node('n1').isQuiet, true);
    assert.equal(cluster.node('n1').stats().writes, 1);
    cluster.finish();
  });

  it('gets the default TTL of its policy', () => {
    const cluster = instant({ policy: { r: 1, w: 1, strict: false, ttlMs: 5000 } });
    assert.deepEqual(writeNow(cluster, 'k', 'v'), stored);
    assert.equal(rowExpireAt(cluster.stored('n1', 'k')!), cluster.machine('n1').clock.wallMs + 5000);
    cluster.finish();
  });

  it('does not overtake a pending flush, write or update of its key', () => {
    const cluster = instant();
    writeNow(cluster, 'k', 'before');
    const flush = cluster.flush('n1');
    assert.equal(writeNow(cluster, 'k', 'after'), undefined, 'the flush is not stored yet');
    cluster.pump();
    assert.equal(flush.error, undefined);
    assert.equal(cluster.mustRead('n1', 'k'), undefined);
    assert.deepEqual(writeNow(cluster, 'k', 'after'), stored);
    cluster.write('n1', 'k', 'strict', { policy: { r: 1, w: 1, strict: true } });
    assert.equal(writeNow(cluster, 'k', 'last'), undefined, 'the write is not stored yet');
    cluster.pump();
    assert.deepEqual(writeNow(cluster, 'other', 'v'), stored);
    assert.equal(cluster.mustRead('n1', 'k'), 'strict');
    cluster.update('n1', 'k', 'append', ['!']);
    assert.equal(writeNow(cluster, 'k', 'last'), undefined, 'it must not overtake the update');
    cluster.pump();
    assert.equal(cluster.mustRead('n1', 'k'), 'strict!');
    cluster.finish();
  });

  it('takes the general path for siblings, several nodes, size limits and draining', () => {
    const siblings = instant({ policy: { r: 1, w: 1, strict: false, conflicts: 'siblings' } });
    const two = instant({ nodes: 2 });
    for (const cluster of [siblings, two]) {
      assert.equal(writeNow(cluster, 'k', 'v'), undefined);
      cluster.mustWrite('n1', 'k', 'v');
      assert.equal(cluster.mustRead('n1', 'k'), 'v');
      cluster.finish();
    }
    const full = instant({
      limits: { pairBytesMax: 100 },
      sizeLimit: { bytesMax: 100, policy: 'noeviction' },
    });
    assert.equal(writeNow(full, 'k', 'x'.repeat(100)), undefined);
    assert.equal(writeNow(full, 'k', 'x'.repeat(80)), undefined);
    const refused = full.write('n1', 'k', 'x'.repeat(80));
    full.pump();
    assert.equal(refused.error?.code, 'storage-full');
    full.node('n1').drain();
    assert.equal(writeNow(full, 'k', 'v'), undefined);
    full.finish();
  });
});

/** A client of one node, and its replies. */
interface Side {
  readonly cluster: PumpedCluster;
  readonly client: FakeClient;
  readonly answers: Answer[];
}

function sideOf(cluster: PumpedCluster): Side {
  return { cluster, client: fakeServer(cluster.node('n1')).client, answers: [] };
}

it('random commands get the same replies from the fast path and the general path', () => {
  const updates = OPERATIONS;
  for (let seed = 1; seed <= 20; seed++) {
    const prng = new Prng(seed);
    const fast = sideOf(instant({ updates }));
    const general = sideOf(new PumpedCluster({ nodes: 1, updates }));
    const commands = new RandomCommands(prng);
    const sent: string[] = [];
    for (let i = 0; i < 300; i++) {
      const args = prng.chance(0.5) ? ['SET', prng.pick(['a', 'b', 'c']), `${i}`] : commands.next();
      sent.push(args.join(' '));
      const ends = prng.chance(0.3);
      const passes = prng.chance(0.05);
      for (const { cluster, client, answers } of [fast, general]) {
        answers.push(client.send(args));
        if (ends) cluster.pump();
        if (passes) cluster.advance(50);
      }
    }
    for (const { cluster } of [fast, general]) cluster.pump();
    for (const [i, answer] of fast.answers.entries()) {
      const [actual, expected] = [answer, general.answers[i]!].map(
        ({ reply, pending }) => `${pending} ${showReply(reply)}`,
      );
      assert.equal(actual, expected, `seed ${seed}: ${sent.slice(0, i + 1).join('\n')}`);
    }
    assert.ok(fast.cluster.machine('n1').storage.commits > general.cluster.machine('n1').storage.commits);
    for (const { cluster } of [fast, general]) cluster.finish();
  }
});
