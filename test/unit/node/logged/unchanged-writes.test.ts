/** Writes that change nothing get no log entry, and still take effect exactly once, in the order of their connection. */

import assert from 'node:assert/strict';
import { describe, it, type TestContext } from 'node:test';
import { LARGE_BYTES } from '../../../../src/node/api/large-values.ts';
import { RECEIPTS_KEPT_MS } from '../../../../src/node/logged/leader/leader.ts';
import { beginLoans } from '../../../support/loans.ts';
import { nodesWithMutant } from '../../../support/mutant-nodes.ts';
import type { PumpedCluster, PumpedOptions } from '../../../support/pumped-cluster.ts';
import { awaitReplies, CommandCluster, PumpedClient, shown } from '../../../support/pumped-commands.ts';
import { elect, replicaOf } from '../../../support/pumped-logs.ts';

type Answer = ReturnType<PumpedClient['send']>;

/** Starts three nodes, of which n1 leads. The faults concern `client`, which is connected to n3. */
function begin(options: PumpedOptions = {}) {
  const cluster = new CommandCluster({ nodes: 3, ...options });
  cluster.disableDetours();
  elect(cluster, 'n1', 'k');
  const [client, other] = [new PumpedClient(cluster, 'n3'), new PumpedClient(cluster, 'n2')];
  for (const each of [client, other]) each.askAndWait('SET taken 1');
  /** Sends each command in an iteration of its own. */
  const send = (...commands: string[]): Answer[] =>
    commands.map((command) => {
      const answer = client.send(command);
      cluster.pump();
      return answer;
    });
  const lastIndex = (): number => replicaOf(cluster, 'n1', 'k').log.entries.last.index;
  const stream = cluster.node('n3').groups.router.streamOf(replicaOf(cluster, 'n3', 'k').group);
  return { cluster, client, other, send, lastIndex, stream };
}

function resumeDisk(cluster: PumpedCluster, id: string): void {
  const { storage } = cluster.machine(id);
  storage.automatic = true;
  while (storage.pending.length > 0) storage.complete();
}

/** Runs a check on the original code, and shows that it fails with the mutant. */
function itDetects(name: string, mutant: string, check: (options: PumpedOptions, t: TestContext) => void) {
  it(name, (t) => check({}, t));
  it(`${name}, but not with the mutant ${mutant}`, async (t) => {
    const options = await nodesWithMutant(mutant);
    assert.throws(() => check(options, t), assert.AssertionError);
  });
}

describe('a write that changes nothing', () => {
  for (const origin of ['n1', 'n3']) {
    it(`is answered at ${origin} without an entry or a write to any disk`, (t) => {
      const { cluster, other, lastIndex } = begin();
      const client = new PumpedClient(cluster, origin);
      other.askAndWait('SADD set a', 'PFADD sketch a');
      cluster.advance(2000, 50);
      const before = lastIndex();
      const writes = cluster.ids.map((id) => t.mock.method(cluster.machine(id).storage, 'write'));
      for (const [commands, reply] of [
        [['DEL k'], ':0|'],
        [['DEL k j'], ':0|'],
        [['SETNX taken 2'], ':0|'],
        [['SET taken 2 NX PX 500'], '$-1|'],
        [['SADD set a'], ':0|'],
        [['PFADD sketch a'], ':0|'],
        [['LPOP k'], '$-1|'],
        [['EXPIRE k 10'], ':0|'],
        [[['EVAL', 'return redis.call("DEL", KEYS[1])', '1', 'k']], ':0|'],
        [['MULTI', 'DEL k', 'SREM set b', 'EXEC'], '*2|:0|:0|'],
        [['DEL k', 'SADD set a', 'GET taken'], '$1|1|'],
      ] as const) {
        assert.equal(client.ask(...commands), reply);
        assert.equal(lastIndex(), before, commands.join());
      }
      assert.deepEqual(
        writes.map(({ mock }) => mock.callCount()),
        [0, 0, 0],
      );
      assert.equal(client.ask('DEL taken'), ':1|');
      assert.equal(lastIndex(), before + 1);
      assert.ok(writes.every(({ mock }) => mock.callCount() > 0));
      cluster.finish();
    });
  }

  it('leaves no receipt in the entry of a later write, once it is answered', () => {
    const { cluster, client } = begin();
    client.ask('DEL k');
    client.ask('DEL k');
    client.ask('INCR a', 'INCR b');
    const { receipts } = replicaOf(cluster, 'n1', 'k').state;
    const counts = [...receipts.values()].flat().map(({ lowest, highest }) => highest - lowest + 1);
    assert.equal(Math.max(...counts), 2);
    cluster.finish();
  });

  it('waits for the commit of the entries before it', () => {
    const { cluster, other, send, lastIndex } = begin();
    const before = lastIndex();
    for (const id of cluster.ids) cluster.machine(id).storage.automatic = false;
    const first = other.send('DEL taken');
    cluster.pump();
    const answers = send('DEL taken');
    assert.equal(answers[0]!.pending, true);
    for (const id of cluster.ids) resumeDisk(cluster, id);
    assert.deepEqual(awaitReplies(cluster, [first, ...answers]), [':1|', ':0|']);
    assert.equal(lastIndex(), before + 1);
    cluster.finish();
  });

  itDetects('is not answered by a deposed leader', 'result-not-confirmed', (options) => {
    const { cluster, other } = begin(options);
    for (const id of ['n2', 'n3']) {
      cluster.hold(id, 'n1');
      cluster.hold('n1', id);
    }
    other.askAndWait('SET k 1');
    const answer = new PumpedClient(cluster, 'n1').send('DEL k');
    cluster.pump();
    cluster.releaseAll();
    assert.deepEqual(awaitReplies(cluster, [answer]), [':1|']);
    cluster.finish();
  });

  itDetects('stays before the next write of its connection', 'deferred-receipt-not-logged', (options) => {
    const { cluster, other, send } = begin(options);
    cluster.hold('n1', 'n3');
    const answers = send('DEL k', 'SET k 1');
    assert.equal(other.ask('GET k'), '$1|1|');
    cluster.drop('n1', 'n3');
    cluster.kill('n1');
    assert.deepEqual(awaitReplies(cluster, answers), [':0|', '+OK|']);
    assert.equal(other.askAndWait('GET k'), '$1|1|');
    cluster.finish();
  });

  itDetects('gets the reply of a repetition that took effect', 'unchanged-despite-repetition', (options) => {
    const { cluster, other, send } = begin(options);
    cluster.hold('n1', 'n3');
    const answers = send('DEL k');
    other.ask('SET k 1');
    cluster.hold('n3', 'n2');
    elect(cluster, 'n2', 'k');
    cluster.hold('n2', 'n3');
    cluster.release('n3', 'n2');
    cluster.pump();
    assert.equal(other.ask('EXISTS k'), ':0|');
    // The former leader's reply arrives first.
    cluster.release('n1', 'n3');
    cluster.pump();
    cluster.releaseAll();
    assert.deepEqual(awaitReplies(cluster, answers), [':1|']);
    cluster.finish();
  });

  itDetects('is not answered before its predecessor', 'unchanged-overtakes', (options, t) => {
    const { cluster, other, send, stream } = begin(options);
    t.mock.method(stream, 'receive', () => {}, { times: 1 });
    const answers = send('DEL k', 'SETNX taken 2');
    assert.deepEqual(
      answers.map(({ pending }) => pending),
      [true, false],
    );
    other.ask('DEL taken', 'SET k 1');
    cluster.kill('n1');
    // A DEL that found the key would follow the other client's commands, and the SETNX precedes them.
    assert.deepEqual(awaitReplies(cluster, answers), [':0|', ':0|']);
    cluster.finish();
  });

  itDetects('keeps its reply once it is repeated at its leader', 'repetition-without-receipt', (options) => {
    const { cluster, other, send, stream } = begin(options);
    cluster.hold('n1', 'n3');
    const answers = send('DEL k');
    other.ask('SET k 1');
    stream.resend();
    cluster.pump();
    cluster.drop('n1', 'n3');
    cluster.kill('n1');
    assert.deepEqual(awaitReplies(cluster, answers), [':0|']);
    assert.equal(other.askAndWait('GET k'), '$1|1|');
    cluster.finish();
  });

  for (const when of ['before it has run', 'after it has run']) {
    it(`is answered if it is repeated ${when}`, () => {
      const { cluster, client, stream } = begin();
      const answer = client.send('DEL k');
      cluster.hold(...((when === 'before it has run' ? ['n3', 'n1'] : ['n1', 'n3']) as [string, string]));
      cluster.pump();
      stream.resend();
      cluster.pump();
      cluster.releaseAll();
      cluster.pump();
      assert.equal(shown(answer), ':0|');
      cluster.finish();
    });
  }

  it('is answered if it must be sent again, but is too old for that', () => {
    const { cluster, send, stream } = begin({ limits: { requestTimeoutMs: 20_000 } });
    for (const id of cluster.ids) cluster.machine(id).storage.automatic = false;
    const answers = send('INCR a', 'DEL k');
    cluster.advance(RECEIPTS_KEPT_MS / 2 + 500, 100);
    stream.resend();
    for (const id of cluster.ids) resumeDisk(cluster, id);
    assert.deepEqual(awaitReplies(cluster, answers), [':1|', ':0|']);
    cluster.finish();
  });

  it('is answered if it is too old to be repeated, and follows a large reply', () => {
    const { cluster, client, send } = begin({ limits: { requestTimeoutMs: 20_000 } });
    client.askAndWait(['SET', 'large', 'x'.repeat(8 * LARGE_BYTES)]);
    for (const id of cluster.ids) cluster.machine(id).storage.automatic = false;
    const answers = send('GETDEL large', 'DEL k');
    cluster.advance(RECEIPTS_KEPT_MS / 2 + 500, 100);
    for (const id of cluster.ids) resumeDisk(cluster, id);
    assert.equal(awaitReplies(cluster, answers)[1], ':0|');
    cluster.finish();
  });

  it('is logged if its reply is large', () => {
    const { cluster, client, lastIndex } = begin();
    client.askAndWait(['SET', 'k', 'x'.repeat(LARGE_BYTES + 1)]);
    const before = lastIndex();
    assert.ok(client.askAndWait('SET k 1 NX GET').length > LARGE_BYTES);
    assert.ok(lastIndex() > before);
    cluster.finish();
  });

  it('is logged if its origin does not allow the leader to omit the receipt', (t) => {
    const { cluster, client, lastIndex } = begin();
    const { messenger } = cluster.node('n3').groups.environment;
    const sendRequests = messenger.sendRequests.bind(messenger);
    t.mock.method(messenger, 'sendRequests', ((to, group, message) => {
      const attempts = message.attempts.map((attempt) => ({ ...attempt, mayOmitReceipt: false }));
      sendRequests(to, group, { ...message, attempts });
    }) as typeof sendRequests);
    const before = lastIndex();
    assert.equal(client.ask('DEL k'), ':0|');
    assert.equal(lastIndex(), before + 1);
    cluster.finish();
  });

  it('leaves WAIT with the write before it', () => {
    const { cluster, client } = begin();
    cluster.machine('n2').storage.automatic = false;
    client.ask('INCR k', 'DEL j');
    const answer = client.send('WAIT 2 0');
    cluster.advance(50);
    client.server.tick();
    assert.equal(answer.pending, true);
    resumeDisk(cluster, 'n2');
    cluster.advance(50);
    client.server.tick();
    assert.equal(shown(answer), ':2|');
    cluster.finish();
  });

  it('needs no entry of the wide group, if its keys belong to several groups', () => {
    const { cluster, wide, near, far, owner, at } = beginLoans();
    const lastIndex = (): number => replicaOf(cluster, wide, near).log.entries.last.index;
    const before = lastIndex();
    assert.equal(at(owner).askAndWait(`MSETNX ${near} 1 ${far} 1`), ':0|');
    assert.equal(lastIndex(), before);
    assert.equal(at(owner).askAndWait(`DEL ${far} ${near}`), ':1|');
    assert.equal(at(owner).askAndWait(`DEL ${far} ${near}`), ':0|');
    cluster.finish();
  });
});
