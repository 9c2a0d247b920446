/** A loaded script lasts as long as the cluster, within the limits, and a flushed one does not return. */

import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { describe, it } from 'node:test';
import { ByteReader, bytesOf } from '../../../../src/base/bytes.ts';
import { CodedError } from '../../../../src/base/errors.ts';
import {
  STORED_SCRIPT_BYTES_MAX,
  STORED_SCRIPTS_MAX,
  scriptsKey,
} from '../../../../src/node/services/scripts/script-store.ts';
import { readScriptBatch } from '../../../../src/wire/script-messages.ts';
import { nodesWithMutant } from '../../../support/mutant-nodes.ts';
import { PumpedCluster, type PumpedOptions } from '../../../support/pumped-cluster.ts';
import { PumpedClient, shown } from '../../../support/pumped-commands.ts';
import { cutBetween, deliverAll } from '../../../support/pumped-faults.ts';

const all = ['n1', 'n2', 'n3'];
const shaOf = (source: string): string => createHash('sha1').update(source).digest('hex');
const numbered = (count: number, from = 0): string[] =>
  Array.from({ length: count }, (_, i) => `return ${from + i}`);

class Scripts {
  readonly cluster: PumpedCluster;

  constructor(options: PumpedOptions = {}) {
    this.cluster = new PumpedCluster(options);
  }

  ask(id: string, ...commands: readonly string[][]): string {
    return new PumpedClient(this.cluster, id).askAndWait(...commands);
  }

  load(id: string, ...sources: readonly string[]): void {
    const reply = this.ask(id, ...sources.map((source) => ['SCRIPT', 'LOAD', source]));
    assert.match(reply, new RegExp(shaOf(sources.at(-1)!)));
  }

  /** Returns the nodes at which EVALSHA finds a script. */
  runsAt(source: string): string[] {
    return all.filter((id) => !this.ask(id, ['EVALSHA', shaOf(source), '0']).includes('NOSCRIPT'));
  }

  storedAt(id: string): number {
    const record = this.cluster.machine(id).storage.get(scriptsKey);
    return record === undefined ? 0 : readScriptBatch(new ByteReader(record)).scripts.length;
  }

  restartAll(): void {
    for (const id of all) this.cluster.kill(id);
    for (const id of all) this.cluster.restart(id);
    this.cluster.advance(1100, 50);
  }

  isolate(id: string): void {
    cutBetween(this.cluster, id, ...all.filter((other) => other !== id));
    this.cluster.advance(3000, 50);
  }

  heal(): void {
    this.cluster.healAll();
    this.cluster.advance(7000, 50);
  }
}

describe('a loaded script', () => {
  it('survives a crash of all nodes right after the reply', () => {
    const scripts = new Scripts();
    scripts.load('n1', 'return 1');
    scripts.restartAll();
    assert.deepEqual(scripts.runsAt('return 1'), all);
  });

  it('survives the loss of every disk, one at a time', () => {
    const scripts = new Scripts();
    const { cluster } = scripts;
    scripts.load('n1', 'return 1');
    for (const id of all) {
      cluster.kill(id);
      cluster.machine(id).storage.entries.clear();
      cluster.restart(id);
      cluster.advance(4000, 50);
    }
    assert.deepEqual(scripts.runsAt('return 1'), all);
  });

  it('that was loaded after a flush reaches a node with an empty disk', () => {
    const scripts = new Scripts();
    const { cluster } = scripts;
    scripts.ask('n1', ['SCRIPT', 'FLUSH']);
    scripts.load('n1', 'return 1');
    cluster.kill('n3');
    cluster.machine('n3').storage.entries.clear();
    cluster.restart('n3');
    cluster.advance(4000, 50);
    assert.equal(scripts.storedAt('n3'), 1);
  });

  it('is copied from the cluster metadata, where release 0.5.0 keeps it', () => {
    const scripts = new Scripts();
    const { cluster } = scripts;
    for (const source of [bytesOf('return 1'), undefined]) {
      cluster.node('n1').setMetadata(new Map([[`script ${shaOf('return 1')}`, source]]), () => {});
      cluster.advance(200);
    }
    scripts.restartAll();
    assert.deepEqual(scripts.runsAt('return 1'), all);
  });

  it('is acknowledged only once it is on disk, unless the disk hangs', () => {
    const { cluster } = new Scripts();
    cluster.machine('n1').storage.automatic = false;
    const answer = new PumpedClient(cluster, 'n1').send(['SCRIPT', 'LOAD', 'return 1']);
    cluster.advance(200);
    assert.equal(answer.pending, true);
    cluster.advance(10_000, 50);
    assert.match(shown(answer), new RegExp(shaOf('return 1')));
  });

  it('is usable when the disk refuses it, and is stored later', () => {
    const scripts = new Scripts();
    const { storage } = scripts.cluster.machine('n1');
    storage.automatic = false;
    const answer = new PumpedClient(scripts.cluster, 'n1').send(['SCRIPT', 'LOAD', 'return 1']);
    scripts.cluster.pump();
    storage.complete(new CodedError('storage-full', 'fail', 'the disk is full'));
    storage.automatic = true;
    scripts.cluster.pump();
    assert.match(shown(answer), new RegExp(shaOf('return 1')));
    assert.deepEqual([scripts.runsAt('return 1'), scripts.storedAt('n1')], [all, 0]);
    scripts.cluster.advance(2000, 50);
    assert.equal(scripts.storedAt('n1'), 1);
    scripts.restartAll();
    assert.deepEqual(scripts.runsAt('return 1'), all);
  });

  it('needs no quorum, and the loads of both sides of a network partition survive', () => {
    const scripts = new Scripts();
    scripts.isolate('n3');
    scripts.load('n3', 'return 3');
    scripts.load('n1', 'return 1');
    scripts.heal();
    assert.deepEqual(
      all.map((id) => scripts.storedAt(id)),
      [2, 2, 2],
    );
  });

  it('is stored when many connections load at once, and in a transaction', () => {
    const scripts = new Scripts();
    const answers = numbered(100).map((source) =>
      new PumpedClient(scripts.cluster, 'n1').send(['SCRIPT', 'LOAD', source]),
    );
    scripts.cluster.pump();
    assert.ok(answers.every(({ pending }) => !pending));
    const reply = scripts.ask('n2', ['MULTI'], ['SCRIPT', 'LOAD', 'return -1'], ['EXEC']);
    assert.match(reply, new RegExp(shaOf('return -1')));
    assert.equal(scripts.storedAt('n3'), 101);
  });

  it('is stored if SCRIPT EXISTS has confirmed it, since the client then does not load it', () => {
    const scripts = new Scripts();
    scripts.ask('n1', ['EVAL', 'return 1', '0']);
    assert.equal(scripts.ask('n2', ['SCRIPT', 'EXISTS', shaOf('return 1'), shaOf('return 2')]), '*2|:1|:0|');
    scripts.restartAll();
    assert.deepEqual(scripts.runsAt('return 1'), all);
  });
});

describe('the limits of stored scripts', () => {
  it('keep EVAL off the disk, and let it evict only the least recently used of its own scripts', () => {
    const scripts = new Scripts();
    scripts.load('n1', 'return -1');
    const used = ['EVALSHA', shaOf('return -2'), '0'];
    const evals = numbered(600).flatMap((source, i) => [
      ['EVAL', source, '0'],
      ...(i % 100 === 0 ? [used] : []),
    ]);
    scripts.ask('n1', ['EVAL', 'return -2', '0'], ...evals);
    assert.deepEqual(
      ['return -1', 'return -2', 'return 0'].map((source) => scripts.runsAt(source)),
      [all, all, []],
    );
    assert.equal(scripts.storedAt('n1'), 1);
  });

  it('keep the earliest scripts, hold later ones in memory, and leave room for libraries', () => {
    const scripts = new Scripts();
    const [first, late] = ['return -1', `return ${STORED_SCRIPTS_MAX + 5}`];
    scripts.load('n1', `return -2 --${'x'.repeat(STORED_SCRIPT_BYTES_MAX)}`, first);
    assert.equal(scripts.storedAt('n2'), 1);
    scripts.load('n1', ...numbered(STORED_SCRIPTS_MAX + 10), `return -3 --${'x'.repeat(1000)}`);
    assert.equal(scripts.storedAt('n2'), STORED_SCRIPTS_MAX);
    assert.equal(
      scripts.cluster.machine('n1').events.filter((event) => event === 'script-not-stored').length,
      1,
    );
    const library = `#!lua name=big\nredis.register_function('f', function() end) --${'x'.repeat(4 * 1024 * 1024 - 1000)}`;
    assert.equal(scripts.ask('n1', ['FUNCTION', 'LOAD', library]), '$3|big|');
    scripts.ask('n1', ['FUNCTION', 'FLUSH']);
    scripts.cluster.kill('n1');
    scripts.cluster.restart('n1');
    assert.deepEqual(scripts.runsAt(late), all);
    scripts.restartAll();
    assert.deepEqual([scripts.runsAt(first), scripts.runsAt(late)], [all, []]);
  });

  it('hold when both sides of a network partition have filled the store', () => {
    const scripts = new Scripts();
    const large = (n: number): string => `return ${n} --${'x'.repeat(STORED_SCRIPT_BYTES_MAX / 2)}`;
    scripts.isolate('n3');
    scripts.load('n3', large(3));
    scripts.load('n1', large(1));
    scripts.heal();
    assert.deepEqual(
      all.map((id) => scripts.storedAt(id)),
      [1, 1, 1],
    );
    scripts.restartAll();
    assert.deepEqual([scripts.runsAt(large(1)), scripts.runsAt(large(3))], [all, all]);
  });
});

describe('SCRIPT FLUSH', () => {
  it('removes scripts permanently, also from an isolated node, but none that is loaded after it', () => {
    const scripts = new Scripts();
    scripts.load('n1', ...numbered(10));
    scripts.ask('n3', ['EVAL', 'return -1', '0']);
    scripts.isolate('n3');
    scripts.load('n3', 'return -2');
    scripts.cluster.advance(10);
    scripts.ask('n1', ['SCRIPT', 'FLUSH'], ['SCRIPT', 'LOAD', 'return 7']);
    scripts.heal();
    const found = (): string[][] =>
      ['return 0', 'return -1', 'return -2', 'return 7'].map((each) => scripts.runsAt(each));
    assert.deepEqual(found(), [[], [], [], all]);
    scripts.restartAll();
    assert.deepEqual(found(), [[], [], [], all]);
    assert.deepEqual(
      all.map((id) => scripts.storedAt(id)),
      [1, 1, 1],
    );
  });

  for (const mutant of [undefined, 'flushed-script-returns']) {
    it(`removes a script that only an unreachable node has stored (mutant: ${mutant ?? 'none'})`, async () => {
      const scripts = new Scripts(await nodesWithMutant(mutant));
      scripts.isolate('n3');
      scripts.load('n3', 'return 1');
      scripts.cluster.advance(10);
      scripts.ask('n1', ['SCRIPT', 'FLUSH']);
      // On slow links, n3 compares its scripts with those of the others before it has fetched the flush.
      const { cluster } = scripts;
      const links = ['n1', 'n2'].flatMap((id) => [[id, 'n3'] as const, ['n3', id] as const]);
      for (const [from, to] of links) cluster.hold(from, to);
      cluster.healAll();
      for (let round = 0; round < 10; round++) {
        for (const [from, to] of links) {
          deliverAll(cluster, from, to);
          cluster.advance(10, 10);
        }
      }
      cluster.releaseAll();
      scripts.heal();
      assert.deepEqual(scripts.runsAt('return 1'), mutant === undefined ? [] : all);
    });
  }

  for (const mutant of [undefined, 'flushed-script-fetched']) {
    it(`is not undone by the reply of a node that has not applied it (mutant: ${mutant ?? 'none'})`, async () => {
      const scripts = new Scripts(await nodesWithMutant(mutant));
      const { cluster } = scripts;
      const command = ['SCRIPT', 'EXISTS', shaOf('return 1')];
      scripts.ask('n3', ['EVAL', 'return 1', '0']);
      // The lookup reaches n3 before the flush does, and its answer reaches n2 after the flush.
      cluster.hold('n3', 'n2');
      new PumpedClient(cluster, 'n2').send(command);
      cluster.pump();
      assert.equal(scripts.ask('n1', ['SCRIPT', 'FLUSH']), '+OK|');
      cluster.releaseAll();
      cluster.pump();
      const exists = scripts.ask('n2', command);
      assert.equal(exists, mutant === undefined ? '*1|:0|' : '*1|:1|');
    });
  }

  it('takes effect each time, also within one millisecond', () => {
    const scripts = new Scripts();
    const client = new PumpedClient(scripts.cluster, 'n1');
    const round = [['EVAL', 'return 1', '0'], 'SCRIPT FLUSH', ['SCRIPT', 'EXISTS', shaOf('return 1')]];
    assert.deepEqual([client.ask(...round), client.ask(...round)], ['*1|:0|', '*1|:0|']);
  });
});
