/**
 * Adding an existing member is a write (`merge-rules.test.ts` shows why), but not a change for WATCH or keyspace
 * notifications.
 */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { eventClassesOf } from '../../../../src/node/api/events.ts';
import type { NodeOptions, NodePorts } from '../../../../src/node/api/options.ts';
import { Node } from '../../../../src/node/node.ts';
import { versionsOfRow } from '../../../../src/rows/siblings.ts';
import { fakeServer, showReply } from '../../../support/fake-server.ts';
import type { PumpedOptions } from '../../../support/pumped-cluster.ts';
import { CommandCluster } from '../../../support/pumped-commands.ts';

const sizes = { small: 1, 'in parts': 1500 } as const;

/** Each command, and the one that created the key. */
const readds = [
  ['SADD k a', 'SADD k a b c'],
  ['ZADD k CH 1 a', 'ZADD k 1 a 2 b 3 c'],
] as const;

class NotifyingNode extends Node {
  constructor(options: NodeOptions, ports: NodePorts) {
    super({ ...options, events: eventClassesOf('EA')! }, ports);
  }
}

function begin(bytes: number, options: PumpedOptions = {}) {
  const cluster = new CommandCluster({ policy: 'PA/EC', ...options });
  const key = cluster.keyOf('n1');
  const connect = (id = 'n1') => {
    const { client } = fakeServer(cluster.node(id));
    const send = (command: string) =>
      client.send(
        command
          .split(' ')
          .map((arg) => (arg === 'k' ? key : /^[a-z]$/.test(arg) ? arg.padEnd(bytes, '_') : arg)),
      );
    const ask = (command: string): string => {
      const answer = send(command);
      cluster.advance(100);
      assert.equal(answer.pending, false, command);
      return showReply(answer.reply);
    };
    return { send, ask, messages: client.messages };
  };
  return { cluster, row: () => cluster.stored('n1', key), connect, one: connect(), other: connect() };
}

for (const [size, bytes] of Object.entries(sizes)) {
  for (const [command, given] of readds) {
    describe(`${command} that changes nothing, ${size}`, () => {
      for (const durability of ['interval', 'always'] as const) {
        it(`is written, but does not abort a transaction that watches the key, with durability ${durability}`, () => {
          const { row, one, other } = begin(bytes, { durability });
          one.ask(given);
          const before = row();
          one.ask('WATCH k');
          for (let i = 0; i < 20; i++) assert.equal((i % 2 === 0 ? one : other).ask(command), ':0|');
          assert.notDeepEqual(row(), before);
          assert.equal(versionsOfRow(row()).vector.length, 2);
          one.ask('MULTI');
          one.ask('EXISTS k');
          assert.equal(one.ask('EXEC'), '*1|:1|');
        });
      }

      it('does not abort a watching transaction in the same batch', () => {
        const { cluster, one, other } = begin(bytes);
        for (const each of [given, 'WATCH k', 'MULTI', 'EXISTS k']) one.ask(each);
        other.send(command);
        const answer = one.send('EXEC');
        cluster.advance(100);
        assert.equal(showReply(answer.reply), '*1|:1|');
      });

      it('does not hide a real change before it, in its transaction or after it from WATCH', () => {
        const change = command.replace(/a$/, 'x');
        const together = ['MULTI', change, command, 'EXEC'];
        for (const commands of [[change, command], together, [command, change]]) {
          const { one, other } = begin(bytes);
          for (const each of [given, command, 'WATCH k', 'MULTI', 'EXISTS k']) one.ask(each);
          for (const each of commands) other.ask(each);
          assert.equal(one.ask('EXEC'), '*-1|');
        }
      });

      it('causes no keyspace notification', () => {
        const { one, other } = begin(bytes, { nodeClass: NotifyingNode });
        one.ask(given);
        other.ask('PSUBSCRIBE __keyevent*');
        const messagesBefore = other.messages.length;
        one.ask(command);
        assert.equal(other.messages.length, messagesBefore);
        one.ask(command.replace(/a$/, 'x'));
        assert.equal(other.messages.length, messagesBefore + 1);
      });

      const unwritten: Readonly<Record<string, PumpedOptions>> = {
        'under a linearizable policy': { policy: 'PC/EC' },
        'on a single node': { nodes: 1 },
      };
      for (const [where, options] of Object.entries(unwritten)) {
        it(`is not written ${where}`, () => {
          const { row, one } = begin(bytes, options);
          one.ask(given);
          const before = row();
          assert.notEqual(before, undefined);
          assert.equal(one.ask(command), ':0|');
          assert.deepEqual(row(), before);
        });
      }
    });
  }
}

describe('with N=1', () => {
  it('a score that is set again wins over an earlier one that a fallback node accepted', () => {
    const { cluster, connect, one } = begin(1, { replicas: 1 });
    one.ask('ZADD k 1 a');
    cluster.isolate('n1');
    cluster.advance(5000, 100);
    assert.equal(connect('n2').ask('ZADD k 2 a'), ':1|');
    assert.equal(one.ask('ZADD k 1 a'), ':0|');
    cluster.healAll();
    cluster.advance(5000, 100);
    assert.equal(one.ask('ZCOUNT k 1 1'), ':1|');
  });
});
