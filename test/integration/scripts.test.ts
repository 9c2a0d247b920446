/**
 * Scripts on three processes: one that is loaded at any node is known to all, and one that runs too long is stopped
 * safely.
 */

import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { ErrorReply } from '../../src/resp/value.ts';
import { TestCluster } from '../support/cluster.ts';
import { untilConnected } from '../support/reachability.ts';
import { RedisClient, show } from '../support/redis-client.ts';
import { delay, until } from '../support/wait.ts';

const one = 'e0e1f9fabfc9d4800c877a703b823ac0578ff8db';

describe('scripts on three nodes', () => {
  let cluster: TestCluster;
  let clients: RedisClient[] = [];
  const ask = async (at: number, ...args: string[]): Promise<string> => show(await clients[at]!.ask(args));
  /** A node sends and fetches scripts only among the peers that it reaches. */
  const untilAllConnected = (): Promise<void> =>
    untilConnected([0, 1, 2].map((index) => cluster.node(index).httpPort));

  before(async () => {
    // On a busy machine, the CPU time that a script may use takes much longer in wall time.
    cluster = await TestCluster.start({ hasLongTimeouts: true, flags: ['--limits-script-time-ms', '1s'] });
    clients = [0, 1, 2].map((index) => new RedisClient(cluster.respPort(index)));
  });

  after(async () => {
    for (const client of clients) client.end();
    await cluster?.close();
  });

  it('are known to all nodes once loaded at one, also to a node that restarts later', async () => {
    assert.equal(await ask(0, 'SCRIPT', 'LOAD', 'return 1'), `"${one}"`);
    for (const at of [1, 2]) assert.equal(await ask(at, 'EVALSHA', one, '1', 'a'), '1');
    await cluster.kill(0);
    await cluster.restart(0);
    await untilAllConnected();
    clients[0]!.end();
    clients[0] = new RedisClient(cluster.respPort(0));
    await until(
      async () => (await ask(0, 'EVALSHA', one, '1', 'a')) === '1',
      'the restarted node has the script',
    );
    const ran = 'return redis.call("INCR", KEYS[1])';
    await ask(1, 'EVAL', ran, '1', 'n');
    const sha = 'f793247de6e1e3c553cd42d39c812df499e679e4';
    assert.equal(await ask(2, 'SCRIPT', 'EXISTS', one, sha, 'x'), '[1, 1, 0]');
    for (const line of [['MULTI'], ['EVALSHA', sha, '1', 'n'], ['EVALSHA', sha, '1', 'm']])
      await ask(0, ...line);
    assert.equal(await ask(0, 'EXEC'), '[2, 1]');
    assert.equal(await ask(1, 'SCRIPT', 'FLUSH'), '+OK');
    assert.match(await ask(1, 'EVALSHA', one, '0'), /^-NOSCRIPT/);
  });

  it('persist as functions on all nodes, also across a restart of all', async () => {
    const source = (more: string): string =>
      `#!lua name=mine\nredis.register_function('add', function(keys, args) return redis.call('INCRBY', keys[1], args[1])${more} end)`;
    assert.equal(await ask(0, 'FUNCTION', 'LOAD', source('')), '"mine"');
    for (const at of [0, 1, 2])
      assert.equal(await ask(at, 'FCALL', 'add', '1', 'sum', '5'), String(5 * (at + 1)));
    await cluster.kill(2);
    assert.equal(await ask(1, 'FUNCTION', 'LOAD', 'REPLACE', source(' + 1000')), '"mine"');
    await cluster.restart(2);
    clients[2]!.end();
    clients[2] = new RedisClient(cluster.respPort(2));
    await until(
      async () => (await ask(2, 'FCALL', 'add', '1', 'sum', '0')) === '1015',
      'the node that was down has the new function',
    );
    for (const at of [0, 1, 2]) await cluster.kill(at);
    await Promise.all([0, 1, 2].map((at) => cluster.restart(at)));
    await untilAllConnected();
    for (const client of clients) client.end();
    clients = [0, 1, 2].map((index) => new RedisClient(cluster.respPort(index)));
    for (const at of [0, 1, 2]) {
      await until(
        async () => (await ask(at, 'FCALL', 'add', '1', 'sum', '0')) === '1015',
        `node ${at} still has the function`,
      );
    }
    assert.equal(await ask(2, 'FUNCTION', 'DELETE', 'mine'), '+OK');
    for (const at of [0, 1, 2])
      assert.equal(await ask(at, 'FCALL', 'add', '1', 'sum', '0'), '-ERR Function not found');
  });

  it('are killed at their time limit, write nothing, and do not block other clients', async () => {
    await ask(0, 'SET', 'loop', 'before');
    const endless = ['EVAL', 'while true do redis.call("SET", KEYS[1], "x") end', '1', 'loop'];
    let isOver = false;
    const ended = Promise.all([0, 1, 2].map((at) => clients[at]!.ask(endless))).finally(() => {
      isOver = true;
    });
    const other = new RedisClient(cluster.respPort(1));
    for (; !isOver; await delay(20)) assert.equal(show(await other.ask(['PING'])), '+PONG');
    other.end();
    for (const reply of await ended) {
      assert.ok(reply instanceof ErrorReply);
      assert.match(reply.text, /^ERR Script killed: it ran longer than 1000 ms.*nothing was written$/);
    }
    assert.equal(await ask(2, 'GET', 'loop'), '"before"');
  });

  it('can be stopped by SCRIPT KILL, and their node serves other keys meanwhile', async () => {
    assert.equal(await ask(0, 'CONFIG', 'GET', 'busy-reply-threshold'), '["busy-reply-threshold", "1000"]');
    const other = new RedisClient(cluster.respPort(0));
    let reply = '';
    // On a busy machine, a script may reach its time limit first.
    for (let round = 0; round < 20 && !reply.includes('SCRIPT KILL'); round++) {
      reply = '';
      const ended = ask(0, 'EVAL', 'while true do end', '0').then((text) => {
        reply = text;
      });
      while (reply === '' && show(await other.ask(['SCRIPT', 'KILL'])) !== '+OK')
        assert.equal(show(await other.ask(['SET', 'other', 'served'])), '+OK');
      await ended;
    }
    other.end();
    assert.equal(reply, '-ERR Script killed by user with SCRIPT KILL; nothing was written');
  });
});
