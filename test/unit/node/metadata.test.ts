/**
 * Notes: what all nodes are told to know beside policies. They go the way of policies (`policies.test.ts`); here is what is
 * theirs alone, and that of changes made at the same time the later stands everywhere.
 */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { byteString, bytesOf } from '../../../src/base/bytes.ts';
import type { CodedError } from '../../../src/base/errors.ts';
import { PumpedCluster } from '../../support/pumped-cluster.ts';

const ids = ['n1', 'n2', 'n3'];
const fast = { r: 1, w: 1, strict: false };

function set(
  cluster: PumpedCluster,
  id: string,
  notes: Record<string, string | undefined>,
): CodedError | undefined {
  const lines = Object.entries(notes).map(([name, note]): [string, Uint8Array | undefined] => [
    name,
    note === undefined ? undefined : bytesOf(note),
  ]);
  const answers: (CodedError | undefined)[] = [];
  cluster.node(id).setMetadata(new Map(lines), (error) => answers.push(error));
  cluster.pump();
  assert.equal(answers.length, 1);
  return answers[0];
}

function everywhere(cluster: PumpedCluster, expected: readonly string[]): void {
  for (const id of ids) {
    const notes = [...cluster.node(id).metadata].map(([name, note]) => `${name} ${byteString(note)}`);
    assert.deepEqual(notes, expected, id);
  }
}

describe('notes for all nodes', () => {
  test('are known by all at once, also by who was away, and after all were started anew', () => {
    const cluster = new PumpedCluster();
    assert.equal(set(cluster, 'n2', { b: '1', a: '2' }), undefined);
    everywhere(cluster, ['b 1', 'a 2']);
    cluster.isolate('n3');
    cluster.advance(2000, 100);
    set(cluster, 'n1', { a: undefined, c: '3' });
    assert.equal(cluster.node('n3').metadata.size, 2);
    cluster.healAll();
    cluster.advance(5000, 100);
    everywhere(cluster, ['b 1', 'c 3']);
    for (const id of ids) cluster.kill(id);
    for (const id of ids) cluster.restart(id);
    cluster.advance(100, 100);
    everywhere(cluster, ['b 1', 'c 3']);
    cluster.finish();
  });

  test('end the same everywhere, whichever of two changes on both sides of a cut was later', () => {
    for (const later of ['written', 'dropped']) {
      const cluster = new PumpedCluster();
      set(cluster, 'n1', { a: '1', b: '1' });
      cluster.isolate('n3');
      cluster.advance(2000, 100);
      const change = {
        written: () => set(cluster, 'n3', { a: '2' }),
        dropped: () => set(cluster, 'n1', { a: undefined }),
      };
      change[later === 'written' ? 'dropped' : 'written']();
      cluster.advance(100, 100);
      change[later === 'written' ? 'written' : 'dropped']();
      cluster.healAll();
      cluster.advance(5000, 100);
      everywhere(cluster, later === 'written' ? ['b 1', 'a 2'] : ['b 1']);
      cluster.finish();
    }
  });

  test('are no policies, and take no room from them for ever', () => {
    const cluster = new PumpedCluster();
    const fingerprint = cluster.node('n1').status().policies?.fingerprint;
    for (let round = 0; round < 15; round++) {
      const names = Array.from({ length: 100 }, (_, at) => `a${round}-${at}`);
      for (const note of ['1', undefined]) {
        const notes = Object.fromEntries(names.map((name) => [name, note]));
        assert.equal(set(cluster, 'n1', notes), undefined, `${round}`);
      }
    }
    everywhere(cluster, []);
    const status = cluster.node('n2').status().policies!;
    assert.deepEqual([status.atRunTime, status.changedAt], [0, 0]);
    assert.notEqual(status.fingerprint, fingerprint, 'they can be told to be behind');
    assert.equal(cluster.node('n1').policies().length, 1);
    cluster.node('n1').setPolicy('\xff{note}a', fast, (error) => assert.equal(error?.code, 'invalid'));
    const tooMuch = set(cluster, 'n1', { a: 'x'.repeat(5 * 1024 * 1024) });
    assert.equal(tooMuch?.code, 'invalid');
    assert.match(tooMuch.message, /the limit is 4194304; nothing was changed$/);
    cluster.finish();
  });

  test('can be written anew and dropped where there are as many as there may be', () => {
    const cluster = new PumpedCluster();
    const all = Object.fromEntries(Array.from({ length: 1000 }, (_, at) => [`a${at}`, '1']));
    assert.equal(set(cluster, 'n1', all), undefined);
    assert.match(set(cluster, 'n1', { b: '1' })?.message ?? '', /the limit is 1000 cluster metadata entries/);
    assert.equal(set(cluster, 'n2', { a7: '2' }), undefined);
    const none = Object.fromEntries(Object.keys(all).map((name) => [name, undefined]));
    assert.equal(set(cluster, 'n3', none), undefined);
    everywhere(cluster, []);
    cluster.finish();
  });
});
