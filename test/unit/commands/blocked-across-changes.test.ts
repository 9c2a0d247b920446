/** A blocked command runs under the settings at the time when it is served, not under those at the time when it was sent. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { bytesOf } from '../../../src/base/bytes.ts';
import { EVENTS_METADATA_KEY } from '../../../src/node/api/events.ts';
import { CommandCluster, shown } from '../../support/pumped-commands.ts';
import { advanceUntil } from '../../support/pumped-faults.ts';

function start(nodes: number) {
  const cluster = new CommandCluster({ nodes }).settled(200);
  const [writer, worker] = [cluster.client('n1'), cluster.client('n2')];
  /** Blocks the worker, and returns a function that waits for its reply. */
  const block = (line: string): (() => string) => {
    const answer = worker.send(line);
    cluster.advance(200);
    assert.equal(answer.pending, true);
    return () => {
      advanceUntil(cluster, () => !answer.pending);
      cluster.advance(100);
      return shown(answer);
    };
  };
  const setEvents = (letters: string): void => {
    cluster.node('n1').setMetadata(new Map([[EVENTS_METADATA_KEY, bytesOf(letters)]]), assert.ifError);
    cluster.advance(200);
  };
  return { cluster, writer, worker, block, setEvents };
}

for (const nodes of [3, 5]) {
  describe(`a blocked client of ${nodes} nodes`, () => {
    for (const [before, after, wait, write, events] of [
      ['', 'EA', 'BLMOVE q work LEFT LEFT 0', 'RPUSH q job', 'del lpop lpush rpush'],
      ['Eg', 'Ezn', 'BZPOPMIN q 0', 'ZADD q 1 job', 'new zadd zpopmin'],
      ['EA', '', 'BLPOP q 0', 'RPUSH q job', ''],
    ] as const) {
      it(`emits the events of ${wait} after a change from "${before}" to "${after}"`, () => {
        const { cluster, writer, block, setEvents } = start(nodes);
        const listener = cluster.client('n3');
        listener.askAndWait('PSUBSCRIBE __keyevent@0__:*');
        setEvents(before);
        const reply = block(wait);
        setEvents(after);
        writer.askAndWait(write);
        assert.match(reply(), /job/);
        const names = listener.client.messages.map((message) => /__keyevent@0__:(\w+)/.exec(message)![1]);
        assert.equal(names.sort().join(' '), events);
      });
    }

    it('is recorded by a change feed that was enabled meanwhile', () => {
      const { cluster, writer, block } = start(nodes);
      const reply = block('BLMOVE q work LEFT LEFT 0');
      assert.doesNotMatch(writer.askAndWait('DURE.CHANGES ENABLE'), /^-/);
      cluster.advance(500);
      writer.askAndWait('RPUSH q job');
      assert.match(reply(), /job/);
      cluster.advance(500);
      assert.match(writer.askAndWait('XRANGE __changes__ - +'), /PUSH","key":"work"/);
    });

    it('writes under a policy that was set meanwhile', () => {
      const { cluster, writer, block } = start(nodes);
      const reply = block('BLMOVE job:q job:work LEFT LEFT 0');
      assert.doesNotMatch(writer.askAndWait(['DURE.POLICY', 'SET', 'job:', 'PC/EC TTL=100s']), /^-/);
      cluster.advance(200);
      writer.askAndWait('RPUSH job:q job');
      assert.match(reply(), /job/);
      assert.match(writer.askAndWait('TTL job:work'), /^:(99|100)\|/);
    });

    it('that tracks its keys is told not to cache the reply of XREAD', () => {
      const { cluster, writer, worker, block } = start(nodes);
      worker.askAndWait('HELLO 3', 'CLIENT TRACKING on');
      writer.askAndWait('XADD s 1-1 a 1');
      cluster.advance(100);
      const reply = block('XREAD BLOCK 0 STREAMS s 1-1');
      writer.askAndWait('XDEL s 1-1');
      cluster.advance(100);
      const { messages } = worker.client;
      const invalidation = '>2|$10|invalidate|*1|$1|s|';
      assert.equal(messages.splice(0).at(-1), invalidation, 'the first write ends the tracking');
      writer.askAndWait('XADD s 2-1 job 1');
      assert.match(reply(), /job/);
      assert.deepEqual(messages, [invalidation]);
    });

    it('waits at its leader however many events its first run has', () => {
      const { writer, block } = start(nodes);
      const key = 'k'.repeat(5000);
      writer.askAndWait(`XGROUP CREATE ${key} g $ MKSTREAM`);
      const reply = block(`XREADGROUP GROUP g c BLOCK 0 STREAMS ${key} >`);
      writer.askAndWait(`XADD ${key} * job 1`, `DEL ${key}`);
      assert.match(reply(), /job/);
    });
  });
}
