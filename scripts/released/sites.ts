/**
 * Two full sites and a witness. Each full site changes the same counters and collections while the other is down, and
 * is then killed, so the directories hold changes that have not been merged yet.
 */

import assert from 'node:assert/strict';
import type { Probe, SitesCluster } from '../../test/released/manifest.ts';
import { until } from '../../test/support/wait.ts';
import { command } from './collections.ts';
import { commandsOf, type HeldWrite, prepare, type RowHold } from './held-writes.ts';
import { FAR_AWAY, Writer } from './writer.ts';

const sites = { eu1: 'eu', eu2: 'eu', us1: 'us', us2: 'us', witness: 'third' };
const names = Object.keys(sites);

/** The rows follow "Counters" in the release's docs/operating/sites.md. */
const cases: readonly (readonly [setup: string, eu: string, us: string, read: string, merged: string])[] = [
  ['SET sum 10', 'INCRBY sum 2', 'DECRBY sum 5', 'GET sum', '7'],
  ['', 'INCR new', 'INCR new', 'GET new', '2'],
  ['SET float 10', 'INCRBYFLOAT float 0.1', 'INCRBYFLOAT float 0.2', 'GET float', '10.3'],
  ['HSET hash a 1', 'HINCRBY hash a 2', 'HINCRBY hash a 3', 'HGET hash a', '6'],
  ['ZADD zset 1 a', 'ZINCRBY zset 4 a', 'ZINCRBY zset 5 a', 'ZSCORE zset a', '10'],
  ['', 'PFADD visitors x y', 'PFADD visitors y z', 'PFCOUNT visitors', '(integer) 3'],
  ['SET assigned 10', 'SET assigned 100', 'INCR assigned', 'GET assigned', '101'],
  ['SET deleted 10', 'INCR deleted', 'DEL deleted', 'EXISTS deleted', '(integer) 0'],
  ['SET ttl 10', `PEXPIREAT ttl ${FAR_AWAY}`, 'INCR ttl', 'PEXPIRETIME ttl', `(integer) ${FAR_AWAY}`],
  [
    'SADD set a b',
    'SREM set a',
    'SADD set c',
    'SMISMEMBER set a b c',
    '[(integer) 0, (integer) 1, (integer) 1]',
  ],
  ['SET text old', 'SET text eu', 'SET text us', 'GET text', 'us'],
  // Both sites have incremented it before, so its row has a share of each.
  ['', 'INCRBY shares 100', 'INCRBY shares 1000', 'GET shares', '1111'],
  ['RPUSH job:list a', 'RPUSH job:list b', '', 'LRANGE job:list 0 -1', '["a", "b"]'],
  ['SET strict:owner none', 'SET strict:owner eu', '', 'GET strict:owner', 'eu'],
];

/** Linearizable keys use the log of the whole cluster, and the others that of their site. */
const heldInEurope: readonly HeldWrite[] = [
  { setup: ['SET held:count 10'], write: ['INCRBY held:count 2'], reads: { 'GET held:count': '15' } },
  { setup: ['RPUSH job:held a b'], write: ['LPOP job:held'], reads: { 'LRANGE job:held 0 -1': '["b"]' } },
  { setup: ['SET strict:held 10'], write: ['INCR strict:held'], reads: { 'GET strict:held': '11' } },
];
const heldInAmerica: readonly HeldWrite[] = [
  { setup: [], write: ['INCRBY held:count 3'], reads: {} },
  { setup: ['HSET held:hash a 1'], write: ['HINCRBY held:hash a 1'], reads: { 'HGET held:hash a': '2' } },
];

/** Waits until a node gives these replies. */
function converged(nodes: Writer, name: string, probes: readonly Probe[]): Promise<void> {
  let differing: Probe[] = [];
  return until(
    async () => {
      const replies = await nodes.record(name, probes).catch(() => undefined);
      differing = replies?.filter(({ reply }, i) => reply !== probes[i]!.reply) ?? [...probes];
      return differing.length === 0;
    },
    () => `${name} converges: ${JSON.stringify(differing)}`,
    60_000,
  );
}

export async function writeSites(scratch: string, hold: RowHold, archive: string): Promise<SitesCluster> {
  const settings = {
    clusterName: 'world',
    partitions: 16,
    replicas: 2,
    policy: 'PA/EC',
    primarySite: 'eu',
    witnessSite: 'third',
    limits: { requestTimeoutMs: '20s', silenceMaxMs: '3s' },
  };
  const nodes = new Writer(scratch, hold.command, names, settings, sites);
  const column = (at: number) => commandsOf(cases.map((each) => each[at]!).filter((line) => line !== ''));
  const writeAndCrash = async (up: string[], at: number, held: readonly HeldWrite[]): Promise<void> => {
    await nodes.record(up[0]!, column(at));
    hold.start();
    await nodes.record(up[1]!, commandsOf(held.flatMap(({ write }) => write)));
    await nodes.crash(up);
    hold.end();
  };
  try {
    await nodes.begin();
    await nodes.policy('eu1', 'strict:', 'PC/EC');
    await nodes.policy('us1', 'job:', 'PA/EC HOME=eu');
    await nodes.record('eu1', column(0));
    const journaled = await prepare(nodes, 'eu1', [...heldInEurope, ...heldInAmerica]);
    await nodes.ask('eu1', 'INCRBY', 'shares', '1');
    await nodes.ask('us1', 'INCRBY', 'shares', '10');
    await converged(nodes, 'eu1', [{ ...command('GET shares'), reply: '11' }]);
    await converged(nodes, 'us1', await nodes.record('eu1', [...column(3), ...journaled]));

    await Promise.all(['us1', 'us2'].map((name) => nodes.end(name, 'SIGTERM')));
    await writeAndCrash(['eu1', 'eu2', 'witness'], 1, heldInEurope);
    await nodes.begin(['us1', 'us2']);
    for (const name of ['us1', 'us2'])
      await until(() => nodes.attempt(name, 'GET', 'sum'), `${name} serves without a majority`, 60_000);
    assert.equal(await nodes.ask('us1', 'GET', 'sum'), '10', 'us lacks the writes of eu');
    await writeAndCrash(['us1', 'us2'], 2, heldInAmerica);
    nodes.pack(archive);

    const reads = cases.map(([, , , line, reply]) => ({ ...command(line), reply }));
    await nodes.begin();
    for (const name of ['eu1', 'us1']) await converged(nodes, name, [...reads, ...journaled]);
    return { nodes: names, settings, sites, policies: nodes.policies, reads, journaled };
  } finally {
    hold.end();
    nodes.kill();
  }
}
