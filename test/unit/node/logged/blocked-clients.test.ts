/** Blocked clients that wait at a leader ("Blocked clients" in docs/internals/consensus.md). */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { DURE_CLIENT_NAME } from '../../../../src/commands/session/session.ts';
import { Executor } from '../../../../src/node/logged/leader/executor.ts';
import type { Answer } from '../../../support/fake-server.ts';
import type { PumpedOptions } from '../../../support/pumped-cluster.ts';
import { awaitReplies, awaitReply, CommandCluster, shown } from '../../../support/pumped-commands.ts';
import { advanceUntil, deliverOne } from '../../../support/pumped-faults.ts';
import { elect, leaderOf, replicaOf } from '../../../support/pumped-logs.ts';

/** `n1` leads `key`, and `n4` is not its replica. In a command, `@` stands for a tag of that slot. */
function begin(options: PumpedOptions = {}) {
  const cluster = new CommandCluster({ nodes: 4, ...options });
  const key = `{${cluster.keyOf('n1', 'n2', 'n3')}}`;
  const named = (line: string): string => line.replaceAll('@', key);
  const writer = cluster.client('n2');
  const ask = (...lines: string[]): string => writer.askAndWait(...lines.map(named));
  cluster.advance(50);
  elect(cluster, 'n1', key);
  const block = (id: string, line: string, client = cluster.client(id)): Answer => {
    const answer = client.send(named(line));
    cluster.advance(20);
    assert.equal(answer.pending, true);
    return answer;
  };
  return { cluster, key, named, writer, ask, block };
}

describe('a blocked client', () => {
  for (const [wait, write, given] of [
    ['BLPOP @other @ 0', 'RPUSH @ job'],
    ['BLMOVE @ @other LEFT LEFT 0', 'RPUSH @ job'],
    ['BZMPOP 0 1 @ MIN', 'ZADD @ 1 job'],
    ['XREAD BLOCK 0 STREAMS @ $', 'XADD @ * job 1'],
    ['XREADGROUP GROUP g c BLOCK 0 STREAMS @ >', 'XADD @ * job 1', 'XGROUP CREATE @ g $ MKSTREAM'],
  ] as const) {
    it(`${wait} is served before the next command of the writer`, () => {
      const { cluster, ask, block } = begin();
      if (given !== undefined) ask(given);
      const answer = block('n4', wait);
      ask(write, 'DEL @');
      assert.match(awaitReply(cluster, answer), /job/);
      cluster.finish();
    });
  }

  it('is not served by a transaction that deletes its element again, or by a key of another type', () => {
    const { cluster, ask, block } = begin();
    const answer = block('n4', 'BLPOP @ 0');
    ask('MULTI', 'RPUSH @ gone', 'DEL @', 'EXEC');
    ask('SET @ text');
    assert.match(ask('BLPOP @ 0'), /^-WRONGTYPE/);
    ask('DEL @', 'RPUSH @ job');
    assert.match(awaitReply(cluster, answer), /job/);
  });

  it('serves the next one with the element that it moves', () => {
    const { cluster, ask, block } = begin();
    const answers = [block('n3', 'BLPOP @other 0'), block('n4', 'BLMOVE @ @other LEFT LEFT 0')];
    assert.equal(ask('RPUSH @ job', 'EXISTS @ @other'), ':0|');
    for (const answer of answers) assert.match(awaitReply(cluster, answer), /job/);
  });

  for (const change of ['none', 'transfer', 'crash', 'loan'] as const) {
    it(`keeps its place among those of all nodes (change: ${change})`, () => {
      const { cluster, key, ask, block } = begin();
      const answers = ['n4', 'n2', 'n3', 'n4', 'n2', 'n3'].map((id) => block(id, 'BLPOP @ 0'));
      if (change === 'transfer') elect(cluster, 'n3', key);
      else if (change === 'crash') cluster.kill('n1');
      else if (change === 'loan') ask(`MSET @other 1 ${cluster.keyOf('n4')} 1`);
      cluster.advance(change === 'loan' ? 100 : 1000);
      ask('RPUSH @ e0 e1 e2 e3 e4 e5', 'DEL @');
      for (const [at, answer] of answers.entries())
        assert.match(awaitReply(cluster, answer), new RegExp(`e${at}`));
    });
  }

  it('gets its element exactly once if the leader crashes at any step, even after later requests of its node', () => {
    const { cluster, key, named, writer, ask, block } = begin();
    for (let frames = 0, isAnswered = false; !isAnswered; frames++) {
      elect(cluster, 'n1', key);
      const answer = block('n4', 'BLPOP @ 0');
      const other = cluster.client('n4');
      other.askAndWait(named('INCR @count'));
      const push = writer.send(named('RPUSH @ first second'));
      other.send(named('INCR @count'));
      for (let left = frames; left > 0; left--) deliverOne(cluster);
      isAnswered = !answer.pending;
      cluster.kill('n1');
      assert.match(awaitReply(cluster, answer), /first/);
      awaitReply(cluster, push);
      cluster.restart('n1');
      assert.equal(ask('LPOP @ 5'), '*1|$6|second|');
      cluster.advance(200);
    }
  });

  it('is served promptly by a RENAME across groups', () => {
    const cluster = new CommandCluster({ nodes: 5 });
    for (let at = 0; at < 20; at++) {
      const answer = cluster.client(cluster.ids[at % 5]!).send(`BLPOP to${at} 0`);
      cluster.advance(200);
      cluster.client('n2').askAndWait(`RPUSH from${at} job`, `RENAME from${at} to${at}`);
      assert.match(awaitReply(cluster, answer, 100), /job/);
    }
  });

  it('takes no element after it has disconnected, or after its node has died', () => {
    const { cluster, ask, block } = begin();
    const client = cluster.client('n3');
    block('n3', 'BLMOVE @ @other LEFT LEFT 0', client);
    block('n4', 'BLPOP @ 0');
    client.client.session.end();
    cluster.kill('n4');
    cluster.advance(50);
    assert.equal(ask('RPUSH @ job', 'LLEN @'), ':1|');
  });

  it('is not executed if its connection has ended behind an earlier command', () => {
    const { cluster, named, ask } = begin();
    for (const end of ['closed', 'half-closed']) {
      const client = cluster.client('n4');
      const { session } = client.client;
      client.send(named('LREM @work 1 done'));
      const answer = client.send(named('BLMOVE @ @work LEFT LEFT 0'));
      if (end === 'closed') session.end();
      else Object.assign(session.link, { hasInputEnded: true });
      assert.match(awaitReply(cluster, answer), /^-ERR the client has closed/);
      assert.equal(ask('RPUSH @ job', 'LPOP @'), '$3|job|');
    }
  });

  for (const stage of ['parked', 'sent', 'sent to the next leader'] as const) {
    it(`counts as in flight at a node that drains, until its result arrives (${stage})`, () => {
      const { cluster, key, named, ask, block } = begin();
      const node = cluster.node('n4');
      const leader = stage === 'sent to the next leader' ? 'n3' : 'n1';
      cluster.disableDetours();
      const client = cluster.client('n4');
      client.askAndWait(named('DEL @'));
      if (stage === 'sent') cluster.hold(leader, 'n4');
      const answer = block('n4', 'BLPOP @ 0', client);
      if (leader === 'n3') elect(cluster, 'n3', key);
      cluster.advance(50);
      cluster.hold(leader, 'n4');
      ask('RPUSH @ job');
      node.drain();
      assert.notEqual(node.stats().requestsInFlight, 0);
      assert.equal(client.client.session.isTrying, true);
      cluster.release(leader, 'n4');
      advanceUntil(cluster, () => node.stats().requestsInFlight === 0);
      assert.equal(answer.pending, false);
      assert.match(awaitReply(cluster, answer), /job/);
    });
  }

  it('leaves its queue when its node drains, which still returns the element of a closed connection', () => {
    const { cluster, ask, block } = begin();
    const [closing, idle] = [cluster.client('n4'), cluster.client('n4')];
    const node = cluster.node('n4');
    cluster.disableDetours();
    block('n4', 'BLPOP @ 0', closing);
    const answer = block('n4', 'BLPOP @ 0', idle);
    cluster.hold('n1', 'n4');
    ask('RPUSH @ first');
    node.drain();
    closing.client.session.end();
    cluster.release('n1', 'n4');
    advanceUntil(cluster, () => node.stats().requestsInFlight === 0);
    assert.deepEqual([answer.pending, idle.client.session.isTrying], [true, false]);
    assert.equal(ask('RPUSH @ second', 'LRANGE @ 0 -1'), '*2|$5|first|$6|second|');
  });

  for (const isServed of [true, false]) {
    it(`whose permission is revoked ${isServed ? 'after it was served gets its element' : 'takes nothing'}`, () => {
      const { cluster, ask, block } = begin();
      const [admin, worker] = [cluster.client('n4'), cluster.client('n4')];
      admin.askAndWait('ACL SETUSER worker on nopass ~* +@all');
      worker.server.tick();
      assert.equal(worker.askAndWait('AUTH worker any'), '+OK|');
      const answer = block('n4', 'BLMOVE @ @work LEFT LEFT 0', worker);
      if (isServed) {
        cluster.hold('n1', 'n4');
        ask('RPUSH @ job');
      }
      admin.send('ACL SETUSER worker resetkeys');
      advanceUntil(cluster, () => worker.client.session.wait?.isWithdrawn !== false);
      cluster.release('n1', 'n4');
      assert.match(awaitReply(cluster, answer), isServed ? /job/ : /^-NOPERM/);
      assert.equal(ask('RPUSH @ next', 'LLEN @', 'LLEN @work'), `:${Number(isServed)}|`);
    });
  }

  it('of a consumer group writes nothing while it waits', () => {
    const { cluster, key, ask, block } = begin();
    ask('XGROUP CREATE @ g $ MKSTREAM');
    block('n4', 'XREADGROUP GROUP g c BLOCK 0 STREAMS @ >');
    const { index } = replicaOf(cluster, 'n1', key).log.entries.last;
    cluster.advance(5000, 50);
    assert.equal(replicaOf(cluster, 'n1', key).log.entries.last.index, index);
    assert.match(ask('XINFO CONSUMERS @ g'), /name\|\$1\|c\|/);
  });

  it('claims an entry as soon as that is idle, also one that was delivered while it waited', () => {
    const { cluster, ask, block } = begin();
    ask('XGROUP CREATE @ g $ MKSTREAM');
    const dead = block('n3', 'XREADGROUP GROUP g dead BLOCK 0 STREAMS @ >');
    const answer = block('n4', 'XREADGROUP GROUP g c BLOCK 0 CLAIM 300 STREAMS @ >');
    cluster.advance(1000);
    ask('XADD @ * job 1');
    assert.match(awaitReply(cluster, dead), /job/);
    cluster.advance(250);
    assert.equal(answer.pending, true);
    cluster.advance(120);
    assert.match(shown(answer), /job/);
  });

  it('that waits with CLAIM does not run again and again for a pending entry that was deleted', (t) => {
    const { cluster, ask, block } = begin();
    ask(
      'XGROUP CREATE @ g $ MKSTREAM',
      'XADD @ 1-1 job 1',
      'XREADGROUP GROUP g dead STREAMS @ >',
      'XDEL @ 1-1',
    );
    block('n4', 'XREADGROUP GROUP g c BLOCK 0 CLAIM 100 STREAMS @ >');
    const runs = t.mock.method(Executor.prototype, 'record');
    cluster.advance(3000, 10);
    assert.ok(runs.mock.callCount() <= 4, `${runs.mock.callCount()} runs`);
  });

  it('runs once after a write, however many keys it awaits', (t) => {
    const { cluster, ask, block } = begin();
    const keys = Array.from({ length: 200 }, (_, at) => `@${at}`).join(' ');
    const answers = ['n3', 'n4'].map((id) => block(id, `BLPOP ${keys} 0`));
    const runs = t.mock.method(Executor.prototype, 'record');
    ask('RPUSH @7 job');
    assert.match(awaitReply(cluster, answers[0]!), /job/);
    assert.ok(runs.mock.callCount() <= 5, `${runs.mock.callCount()} runs`);
  });

  it('with a request id ends, and takes nothing, once a retry has reported that it found nothing', () => {
    const { cluster, ask, block } = begin();
    const once = (attempt: string) =>
      `DURE.ONCE id ${Math.floor(cluster.node('n4').wall()) * 1000} ${attempt} BLPOP @ 0`;
    const [first, retry] = [once('FIRST'), once('RETRY')];
    const answers = [block('n4', first), block('n3', 'BLPOP @ 0')];
    assert.equal(ask(retry), '*-1|');
    ask('RPUSH @ job');
    assert.match(awaitReply(cluster, answers[0]!), /^-NOID/);
    assert.match(awaitReply(cluster, answers[1]!), /job/);
  });

  it('of dure/client keeps its place if it repeats its command right after a timeout, and any other does not', () => {
    const { cluster, ask, block } = begin();
    const clients = [0, 1, 2].map(() => cluster.client('n4'));
    for (const own of clients.slice(1)) own.askAndWait(`CLIENT SETNAME ${DURE_CLIENT_NAME}`);
    const timed = clients.map((client) => block('n4', 'BLPOP @ 0.1', client));
    const endless = block('n3', 'BLPOP @ 0');
    cluster.advance(100);
    for (const { server } of clients) server.tick();
    assert.deepEqual(awaitReplies(cluster, timed), ['*-1|', '*-1|', '*-1|']);
    const [plain, prompt] = clients.slice(0, 2).map((client) => block('n4', 'BLPOP @ 0', client));
    cluster.advance(600);
    const late = block('n4', 'BLPOP @ 0', clients[2]);
    ask('RPUSH @ e0 e1 e2 e3');
    for (const [at, answer] of [prompt!, endless, plain!, late].entries())
      assert.match(awaitReply(cluster, answer), new RegExp(`e${at}`));
  });

  it('waits longer than receipts are kept, without an entry or a place among the requests, and survives a crash then', () => {
    const { cluster, key, ask, block } = begin({ limits: { requestsMax: 8 } });
    const answers = Array.from({ length: 12 }, () => block('n4', 'BLPOP @ 0'));
    const { index } = replicaOf(cluster, 'n1', key).log.entries.last;
    cluster.advance(40_000, 50);
    assert.equal(leaderOf(cluster, key), 'n1');
    assert.equal(replicaOf(cluster, 'n1', key).log.entries.last.index, index);
    cluster.kill('n1');
    ask(`RPUSH @${' job'.repeat(answers.length)}`);
    for (const answer of answers) assert.match(awaitReply(cluster, answer), /job/);
  });

  it('outlasts the request timeout without a leader, and gets the element that the dead leader has popped', () => {
    const { cluster, ask, block } = begin();
    const answers = [block('n4', 'BLPOP @ 0'), block('n4', 'BLPOP @ 0')];
    cluster.hold('n1', 'n4');
    ask('RPUSH @ first');
    cluster.kill('n1');
    cluster.kill('n3');
    cluster.advance(10_000, 20);
    for (const answer of answers) assert.equal(answer.pending, true);
    cluster.restart('n3');
    assert.match(awaitReply(cluster, answers[0]!), /first/);
    assert.equal(ask('RPUSH @ second third', 'LLEN @'), ':1|');
    assert.match(awaitReply(cluster, answers[1]!), /second/);
  });

  it('has an unknown outcome without a leader once it has timed out, or its receipt may be gone', () => {
    const { cluster, block } = begin();
    const client = cluster.client('n4');
    const timed = block('n4', 'BLPOP @ 1', client);
    const endless = block('n4', 'BLPOP @ 0');
    cluster.kill('n1');
    cluster.kill('n3');
    cluster.advance(1000, 20);
    client.server.tick();
    cluster.advance(3100, 20);
    assert.match(shown(timed), /^-UNKNOWN/);
    cluster.advance(15_000, 50);
    assert.match(shown(endless), /^-UNKNOWN/);
  });

  for (const end of ['timeout', 'CLIENT UNBLOCK'] as const) {
    it(`ends by ${end} while its leader is replaced, and takes no element afterwards`, () => {
      const { cluster, ask, block } = begin();
      const client = cluster.client('n4');
      const answer = block('n4', 'BLPOP @ 0.01', client);
      cluster.kill('n1');
      if (end === 'timeout') client.server.tick();
      else client.client.session.unblock?.(true);
      assert.match(awaitReply(cluster, answer), end === 'timeout' ? /^\*-1/ : /^-UNBLOCKED/);
      assert.equal(ask('RPUSH @ job', 'LLEN @'), ':1|');
    });
  }

  it('does not hold up a change of policy, and is served under the new one', () => {
    const { cluster, key, writer, ask, block } = begin();
    const answer = block('n4', 'BLPOP @ 0');
    assert.match(writer.askAndWait(['DURE.POLICY', 'SET', key, 'PA/EC LEADERLESS']), /missed\|\*0/);
    cluster.advance(500);
    assert.equal(ask('RPUSH @ job'), ':1|');
    assert.match(awaitReply(cluster, answer), /job/);
  });
});
