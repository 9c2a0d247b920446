/** A SORT that accesses a linearizable key is one transaction, or is refused. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { STEP_ITEMS } from '../../../src/base/steps.ts';
import { TransactionKeys } from '../../../src/commands/transactions/transaction-keys.ts';
import { policyFromText } from '../../../src/policy/policy-text.ts';
import { PART_LIMITS } from '../../../src/rows/parts.ts';
import type { PumpedCluster, PumpedOptions } from '../../support/pumped-cluster.ts';
import { clusterWithClient, PumpedClient, shown } from '../../support/pumped-commands.ts';
import { directionsOf } from '../../support/pumped-faults.ts';
import { numbered } from '../../support/pumped-loader.ts';
import { MultiSiteCluster } from '../../support/pumped-sites.ts';

/** More than a SORT that may be divided runs as a transaction. */
const count = 5200;
const [first, last] = ['{w}0', `{w}${count - 1}`];

function rulesOf(policies: Record<string, string>): NonNullable<PumpedOptions['rules']> {
  return Object.entries(policies).map(([prefix, text]) => ({ prefix, policy: policyFromText(text, 3) }));
}

/** Runs one iteration of each node, and delivers one frame in each direction. */
function round(cluster: PumpedCluster): void {
  cluster.endIterations();
  for (const [from, to] of directionsOf(cluster))
    if (cluster.waiting(from, to).length > 0) cluster.deliver(from, to);
}

/**
 * Reads a key for each element of a long list, while another client keeps setting the first and the last of those keys to one
 * value. Returns true if the result has the same value for both.
 */
function readsSnapshot(options: PumpedOptions): boolean {
  const { cluster, client } = clusterWithClient('n2', { limits: { stepsPerSlice: 8 }, ...options });
  const writer = new PumpedClient(cluster, 'n3');
  client.askAndWait(['RPUSH', 'list', ...numbered(count)]);
  let written = 0;
  let write = writer.send(`MSET ${first} 0 ${last} 0`);
  cluster.pump();
  const answer = client.send('SORT list BY nosort GET {w}* STORE result');
  for (let rounds = 0; answer.pending; rounds++) {
    assert.ok(rounds < 5000, 'SORT ends although its keys keep changing');
    if (!write.pending) {
      assert.equal(shown(write), '+OK|');
      written++;
      write = writer.send(`MSET ${first} ${written} ${last} ${written}`);
    }
    round(cluster);
  }
  assert.equal(shown(answer), `:${count}|`);
  const [one, other] = [0, -1].map((index) => client.askAndWait(`LINDEX result ${index}`));
  assert.match(one!, /^\$\d+\|\d+\|$/);
  cluster.finish();
  return one === other;
}

describe('SORT on linearizable keys', () => {
  for (const nodes of [3, 5]) {
    it(`reads a snapshot of many keys on ${nodes} nodes`, () => {
      assert.equal(readsSnapshot({ nodes }), true);
    });
  }

  it('reads a snapshot if only some keys of a pattern are linearizable', () => {
    const rules = rulesOf({ [first]: 'PC/EC', [last]: 'PC/EC' });
    assert.equal(readsSnapshot({ policy: 'PA/EC', rules }), true);
  });

  for (const options of [{ policy: 'PA/EC' }, { crossSlot: 'split' }] as const) {
    it(`runs key by key with ${JSON.stringify(options)}`, () => {
      assert.equal(readsSnapshot(options), false);
    });
  }

  it('does not block its leader', ({ mock }) => {
    const { cluster, client } = clusterWithClient('n2', { limits: { stepsPerSlice: 1 } });
    client.askAndWait(['RPUSH', 'list', ...numbered(1000)], 'SET w0 1');
    const { mock: reads } = mock.method(TransactionKeys.prototype, 'read');
    const answer = client.send('SORT list BY w* DESC LIMIT 0 1');
    for (let rounds = 0; answer.pending && rounds < 1000; rounds++) {
      const before = reads.callCount();
      round(cluster);
      assert.ok(reads.callCount() - before <= 2 * STEP_ITEMS, `${reads.callCount() - before} at once`);
    }
    assert.equal(shown(answer), '*1|$1|0|');
    assert.ok(reads.callCount() >= 1000);
  });

  it('outlasts the request timeout while it fetches keys from other groups', () => {
    const requestTimeoutMs = 400;
    const { cluster, client } = clusterWithClient('n2', { nodes: 5, limits: { requestTimeoutMs } });
    const weights = numbered(count).flatMap((element) => [`w${element}`, `-${element}`]);
    client.askAndWait(['RPUSH', 'list', ...numbered(count)], ['MSET', ...weights]);
    // The leader returns its loans, and with them the rows that it has cached.
    cluster.advance(12_000, 100);
    const answer = client.send('SORT list BY w* LIMIT 0 1');
    let elapsedMs = 0;
    for (; answer.pending && elapsedMs < 30_000; elapsedMs += 25) {
      cluster.endIterations();
      const inFlight = directionsOf(cluster).flatMap((link) => cluster.waiting(...link).map(() => link));
      for (const link of inFlight) cluster.deliver(...link);
      cluster.advanceClocks(25);
      for (const id of cluster.ids) cluster.node(id).tick();
    }
    assert.equal(shown(answer), `*1|$4|${count - 1}|`);
    assert.ok(elapsedMs > 2 * requestTimeoutMs, `${elapsedMs} ms`);
  });

  it('reads the fields of large hashes', () => {
    const { client } = clusterWithClient('n2', { nodes: 5 });
    const padding = numbered(300).flatMap((field) => [field, 'v'.repeat(50)]);
    for (const id of numbered(5))
      client.askAndWait(['HSET', `user:${id}`, 'age', `-${id}`, ...padding], `RPUSH list ${id}`);
    assert.equal(
      client.askAndWait('SORT list BY user:*->age LIMIT 0 1 GET # GET user:*->age'),
      '*2|$1|4|$2|-4|',
    );
  });

  it('refuses too many lookups, and writes nothing', () => {
    const { client } = clusterWithClient('n2');
    client.askAndWait(['RPUSH', 'list', ...numbered(2501)], 'SET result old');
    const gets = ' GET w*'.repeat(100);
    assert.match(
      client.askAndWait(`SORT list${gets} STORE result`),
      /^-ERR SORT would read 250100 keys, and the limit in one transaction is 250000; nothing was written/,
    );
    assert.equal(client.askAndWait('GET result'), '$3|old|');
    assert.equal(client.askAndWait(`SORT list LIMIT 0 1${gets} STORE result`), ':100|');
  });

  it('refuses more lookups than the leader has memory for', () => {
    const { client } = clusterWithClient('n2', {
      limits: { parts: { ...PART_LIMITS, indexBytesMax: count * 1280 } },
    });
    client.askAndWait(['RPUSH', 'list', ...numbered(count)]);
    assert.equal(client.askAndWait('SORT list BY w* LIMIT 0 1'), '*1|$1|0|');
    assert.match(
      client.askAndWait('SORT list BY w* LIMIT 0 1 GET w*'),
      /5201 keys.* is 5200; .*memoryBudgetBytes/,
    );
    assert.equal(client.askAndWait('DURE.WITH PA/EC DO SORT list BY w* LIMIT 0 1 GET w*'), '*1|$-1|');
  });

  for (const nodes of [3, 5]) {
    it(`names two keys that cannot share a transaction on ${nodes} nodes, and writes nothing`, () => {
      const { client } = clusterWithClient('n2', { nodes, rules: rulesOf({ 'cart:': 'PA/EL SIBLINGS' }) });
      client.askAndWait('RPUSH list 1 2', 'RPUSH cart:list 1 2', 'SET cart:1 5', 'SET result old');
      for (const [command, one, other] of [
        ['SORT list BY cart:* STORE result', 'list', 'cart:1'],
        ['SORT_RO list GET cart:*', 'list', 'cart:1'],
        ['SORT list STORE cart:result', 'list', 'cart:result'],
        ['SORT cart:list STORE result', 'result', 'cart:list'],
        ['SORT cart:list BY w* STORE cart:result', 'w1', 'cart:list'],
      ])
        assert.match(client.askAndWait(command!), new RegExp(`^-ERR .*cannot mix.*${one}. .*${other}. `));
      assert.equal(client.askAndWait('GET result'), '$3|old|');
      assert.equal(client.askAndWait('EXISTS cart:result'), ':0|');
      assert.equal(client.askAndWait('SORT cart:list BY cart:*'), '*2|$1|2|$1|1|');
    });
  }

  it('joins only linearizable keys in a cluster with sites', () => {
    const cluster = new MultiSiteCluster(undefined, { policy: 'PA/EC' });
    for (const command of ['RPUSH lock:list 1 2', 'RPUSH list 1 2', 'SET lock:1 5'])
      cluster.ask('n1', command);
    assert.equal(cluster.ask('n4', 'SORT lock:list BY lock:*'), '*2|$1|2|$1|1');
    assert.match(cluster.ask('n4', 'SORT lock:list BY w*'), /cannot mix.*lock:list.*w1/);
    assert.match(cluster.ask('n1', 'SORT list BY lock:*'), /cannot mix.*lock:1.*list/);
  });
});
