/** An unexpected exception in a command costs that request and nothing else. One of the store still ends the node. */

import assert from 'node:assert/strict';
import { describe, it, type TestContext } from 'node:test';
import { AssertionError } from '../../../../src/base/assert.ts';
import { bytesOf } from '../../../../src/base/bytes.ts';
import { Dispatcher } from '../../../../src/commands/dispatcher.ts';
import type { Command } from '../../../../src/commands/table/command.ts';
import { TransactionKeys } from '../../../../src/commands/transactions/transaction-keys.ts';
import { TransactionView } from '../../../../src/node/execution/transactions/transaction-view.ts';
import { Collection } from '../../../../src/rows/collection.ts';
import { rowKeyOf } from '../../../../src/rows/key.ts';
import type { PumpedOptions } from '../../../support/pumped-cluster.ts';
import {
  type CommandCluster,
  clusterWithClient,
  PumpedClient,
  shown,
} from '../../../support/pumped-commands.ts';

const nothingWritten = /^-ERR the command failed with an internal error.*; nothing was written; see the log/;
const members = Array.from({ length: 300 }, (_, at) => `m${at}`);

function begin(options: PumpedOptions = {}): { cluster: CommandCluster; client: PumpedClient } {
  const limits = { stepsPerSlice: 1 };
  return clusterWithClient('n2', { hasFaultyCommands: true, limits, ...options });
}

function alarmsOf({ machines }: CommandCluster): number {
  return [...machines.values()].flatMap(({ events }) => events).filter((each) => each === 'command-failed')
    .length;
}

/** Makes a method throw after it has done its work, if `isHit` accepts its first argument. */
function breakMethod<T extends object>(
  test: TestContext,
  prototype: T,
  name: keyof T,
  isHit: (first: unknown) => boolean = (first) => String(first).endsWith('bug'),
  thrown: unknown = new TypeError('injected'),
): void {
  const original = prototype[name] as (...args: unknown[]) => unknown;
  function broken(this: T, ...args: unknown[]): unknown {
    const result = original.apply(this, args);
    if (isHit(args[0])) throw thrown;
    return result;
  }
  Object.assign(prototype, { [name]: broken });
  test.after(() => Object.assign(prototype, { [name]: original }));
}

for (const [path, policy] of [
  ['in the log', 'PA/EC'],
  ['without a leader', { r: 2, w: 2, strict: false, leaderless: true }],
] as const) {
  describe(`a bug in a command that runs ${path}`, () => {
    const script = "redis.call('INCR', KEYS[1]) pcall(redis.pcall, 'INCR', '{a}bug')";
    for (const [name, commands, thrown] of [
      ['a command', ['INCR {a}bug'], new TypeError('injected')],
      ['a transaction', ['MULTI', 'INCR {a}n', 'INCR {a}bug', 'EXEC'], 'no Error'],
      // It declares both keys, because a run on a guessed key would meet the bug too.
      ['a script that catches errors', [['EVAL', script, '2', '{a}n', '{a}bug']], new RangeError('injected')],
    ] as const) {
      it(`rolls back ${name}, runs it once, and spares the others of its batch`, (test) => {
        const { cluster, client } = begin({ policy });
        client.askAndWait('MSET {a}n 0 {a}bug 0');
        breakMethod(test, TransactionKeys.prototype, 'put', undefined, thrown);
        const before = cluster.client('n2').send('INCR {a}n');
        const failed = client.send(...commands);
        const after = cluster.client('n2').send('INCR {a}n');
        cluster.finish();
        assert.match(shown(failed), nothingWritten);
        assert.deepEqual([shown(before), shown(after)], [':1|', ':2|']);
        assert.equal(client.askAndWait('MGET {a}n {a}bug'), '*2|$1|2|$1|0|');
        assert.equal(alarmsOf(cluster), 1);
      });
    }

    it('spares the other commands of its pipeline', (test) => {
      const { cluster, client } = begin({ policy });
      breakMethod(test, TransactionKeys.prototype, 'put');
      const keys = ['{a}n', '{a}n', '{a}bug', '{a}n'];
      const answers = keys.map((key) => client.send(`INCR ${key}`));
      cluster.finish();
      assert.match(shown(answers[2]!), nothingWritten);
      assert.deepEqual(answers.toSpliced(2, 1).map(shown), [':1|', ':2|', ':3|']);
    });

    it('rolls back a long command that has paused', (test) => {
      const { cluster, client } = begin({ policy });
      client.askAndWait('SADD set first');
      breakMethod(test, Collection.prototype, 'set');
      assert.match(client.askAndWait(['SADD', 'set', ...members, 'bug']), nothingWritten);
      assert.equal(client.askAndWait('SADD set second', 'SCARD set'), ':2|');
      assert.equal(alarmsOf(cluster), 1);
      cluster.finish();
    });

    it('fails the request if its changes cannot be encoded', (test) => {
      const { cluster, client } = begin({ policy });
      breakMethod(test, Collection.prototype, 'rowsInSteps', (rowKey) => rowKey === rowKeyOf('{a}bug'));
      const other = cluster.client('n2').send('SADD {a}set member');
      assert.match(client.askAndWait('SADD {a}bug member'), nothingWritten);
      cluster.finish();
      assert.equal(shown(other), ':1|');
      assert.equal(client.askAndWait('EXISTS {a}bug'), ':0|');
    });

    it('fails a read of several keys', (test) => {
      const { cluster, client } = begin({ policy });
      client.askAndWait('MSET {a}n 0 {a}bug 0');
      breakMethod(test, TransactionView.prototype, 'get');
      breakMethod(test, TransactionView.prototype, 'peek');
      // A read behind a write does not wait for a barrier.
      for (const before of [[], ['SET other 1']])
        for (const name of ['MGET', 'EXISTS'])
          assert.match(
            client.askAndWait(...before, `${name} {a}bug {a}n`),
            /^-ERR the command failed with an internal error/,
          );
      assert.equal(alarmsOf(cluster), 4);
      assert.equal(client.askAndWait('MGET {a}n {a}none'), '*2|$1|0|$-1|');
      cluster.finish();
    });

    it('ends the node if it is a failed assertion', (test) => {
      const { client } = begin({ policy });
      breakMethod(test, TransactionKeys.prototype, 'put', undefined, new AssertionError('injected'));
      assert.throws(() => client.askAndWait(['EVAL', script, '1', '{a}n']), /injected/);
    });

    it('ends the node if it comes from the store', (test) => {
      const { cluster, client } = begin({ policy });
      for (const { storage } of cluster.machines.values())
        breakMethod(test, storage, 'get', (rowKey) => rowKey === rowKeyOf('{a}bug'));
      // A leader reads its own row inside the command. A quorum is read between two runs.
      const expected = policy === 'PA/EC' ? /could not load a key.*injected/ : /^TypeError: injected/;
      assert.throws(() => client.askAndWait(['EVAL', script, '1', '{a}n']), expected);
    });
  });
}

it('fails a blocked client at its leader, and serves the next one with the same write', (test) => {
  const { cluster, client } = begin();
  const failed = cluster.client('n2').send('BLMOVE {a}jobs {a}bug LEFT LEFT 0');
  cluster.advance(50);
  const next = cluster.client('n3').send('BLPOP {a}jobs 0');
  cluster.advance(50);
  breakMethod(test, TransactionView.prototype, 'collection');
  assert.equal(client.askAndWait('RPUSH {a}jobs job'), ':1|');
  cluster.advance(50);
  assert.match(shown(failed), nothingWritten);
  assert.equal(shown(next), '*2|$7|{a}jobs|$3|job|');
});

describe('a bug in a command at its origin', () => {
  /** Returns a client whose node has other code for a command. */
  function clientWith(cluster: CommandCluster, name: string, code: Partial<Command>): PumpedClient {
    class FaultyDispatcher extends Dispatcher {
      constructor(...args: ConstructorParameters<typeof Dispatcher>) {
        super(...args);
        Object.assign(this.context.table.findFull(name)!, code);
      }
    }
    return new PumpedClient(cluster, 'n2', FaultyDispatcher);
  }

  function fail(): never {
    throw new TypeError('injected');
  }

  for (const [name, code, command] of [
    ['append', { handler: fail }, 'APPEND k v'],
    ['get', { fastPath: fail }, 'GET k'],
  ] as const) {
    it(`fails ${name} before it has made a request`, () => {
      const { cluster } = begin();
      const client = clientWith(cluster, name, code);
      assert.match(client.askAndWait(command), nothingWritten);
      assert.equal(client.askAndWait('INCR k'), ':1|');
      assert.equal(alarmsOf(cluster), 1);
    });
  }

  it('does not claim that nothing was written after a request, and replies once', () => {
    const { cluster } = begin();
    const client = clientWith(cluster, 'incr', {
      handler(call) {
        call.data.update(call.key, 'incr', [call.args[1]!], {}, () => call.reply(1));
        fail();
      },
    });
    assert.match(client.askAndWait('INCR 7'), /^-UNKNOWN the command failed with an internal error/);
    cluster.finish();
    assert.equal(client.askAndWait('GET 7'), '$1|7|');
  });

  for (const commands of [
    ['RPUSH k v'],
    ['RPUSH k v', 'RPUSH k v', 'RPUSH k v'],
    ['MSET {k}1 v {k}2 v'],
    ['MULTI', 'RPUSH k v', 'EXEC'],
    ['EVAL return(redis.call("RPUSH",KEYS[1],"v")) 1 k'],
  ]) {
    it(`answers ${commands.join(', ')} if the leader's reply cannot be decoded`, (test) => {
      const { cluster, client } = begin();
      const node = cluster.node('n2');
      const update = node.update.bind(node);
      const mocked = test.mock.method(node, 'update', ((key, operation, args, options, done) =>
        update(key, operation, args, options, (error, _, progress) =>
          done(error, bytesOf('?'), progress),
        )) as typeof update);
      const answers = client.sendAll(commands);
      cluster.finish();
      for (const answer of commands[0] === 'MULTI' ? answers.slice(-1) : answers)
        assert.match(shown(answer), /^-UNKNOWN /);
      mocked.mock.restore();
      assert.equal(client.askAndWait('RPUSH other v'), ':1|');
    });
  }

  it('fails a blocking command, and lets the next client of its key go on', () => {
    // Under a logged policy, the leader would run the command.
    const { cluster } = begin({ policy: { r: 2, w: 2, strict: false, leaderless: true } });
    const client = clientWith(cluster, 'lmpop', { handler: fail });
    client.askAndWait('RPUSH jobs job');
    assert.match(client.askAndWait('BLMPOP 0 1 jobs LEFT'), nothingWritten);
    assert.equal(client.askAndWait('BLMOVE jobs {jobs}done LEFT LEFT 0'), '$3|job|');
  });

  it('closes the connection if the command has replied', () => {
    const { cluster } = begin();
    const client = clientWith(cluster, 'ping', {
      handler(call) {
        call.reply(1);
        call.reply(2);
      },
    });
    assert.equal(client.ask('PING'), ':1|');
    assert.deepEqual(client.client.closes, ['at-once']);
    assert.equal(alarmsOf(cluster), 1);
  });

  for (const [command, calls] of [
    ['SRANDMEMBER set', 1],
    ['SRANDMEMBER set -1000', 900],
  ] as const) {
    it(`fails ${command} when its read has returned`, (test) => {
      const { cluster, client } = begin();
      client.askAndWait('SADD set a b c');
      let left: number = calls;
      breakMethod(test, Collection.prototype, 'nameAt', () => --left === 0);
      assert.match(client.askAndWait(command), nothingWritten);
      assert.equal(client.askAndWait('SCARD set'), ':3|');
      assert.equal(alarmsOf(cluster), 1);
      cluster.finish();
    });
  }
});
