/** A logged transaction reads a leaderless key from R replicas, because the key's writes do not pass through the log. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { Policy } from '../../../../src/policy/policy.ts';
import { beginLoans } from '../../../support/loans.ts';
import { textOf } from '../../../support/pumped-cluster.ts';
import { CommandCluster, PumpedClient } from '../../../support/pumped-commands.ts';
import { outcomeOf } from '../../../support/pumped-faults.ts';
import { elect } from '../../../support/pumped-logs.ts';

const leaderless: Policy = { r: 2, w: 2, strict: true, leaderless: true };
const rules = [{ prefix: 'l:', policy: leaderless }];

/** n1 leads the only group. The leaderless `key` has the acknowledged value `new`, but `old` at the replica `stale`. */
function begin(stale: string) {
  const cluster = new CommandCluster({ rules });
  const key = `l:{${cluster.keyOf('n3')}}`;
  elect(cluster, 'n1', 'logged');
  cluster.mustWrite('n1', 'logged', '1');
  cluster.mustWrite('n1', key, 'old');
  cluster.advance(50);
  cluster.hold('n3', stale);
  assert.equal(outcomeOf(cluster, cluster.write('n3', key, 'new')), 'ok');
  assert.equal(textOf(cluster.stored(stale, key)), 'old');
  return { cluster, key, client: new PumpedClient(cluster, stale) };
}

describe('an acknowledged quorum write that one replica lacks', () => {
  for (const [role, stale] of Object.entries({ leader: 'n1', follower: 'n2' })) {
    for (const keys of ['KEY logged', 'logged KEY', 'KEY l:other']) {
      it(`is found by MGET ${keys} if that replica is the ${role}`, () => {
        const { client, key } = begin(stale);
        assert.match(client.askAndWait(`MGET ${keys.replace('KEY', key)}`), /\|new\|/);
      });
    }
  }

  it('is not overwritten by a transaction if that replica is the leader', () => {
    const { cluster, key, client } = begin('n1');
    for (const line of ['MULTI', 'INCR logged', `APPEND ${key} +`]) client.ask(line);
    assert.equal(client.askAndWait('EXEC'), '*2|:2|:4|');
    cluster.finish();
    assert.equal(cluster.mustRead('n2', key), 'new+');
  });

  it('is found by a transaction whose batch has read the key under a logged override', () => {
    const { cluster, key, client } = begin('n1');
    const other = new PumpedClient(cluster, 'n1');
    assert.equal(other.ask('DURE.CONSISTENCY PC/EC LWW'), '+OK|');
    other.send(`SETNX ${key} x`);
    assert.match(client.askAndWait(`MGET ${key} logged`), /\|new\|/);
  });
});

describe('a wide read of leaderless keys', () => {
  it('runs at its origin, and not at the wide leader', (t) => {
    const { wide, wideGroup, owner, far, beside, local, at, leaderAt, near } = beginLoans({ rules });
    at(wide).askAndWait(`INCR ${near}`);
    at(owner).askAndWait(`SET l:{${far}} a`);
    const borrowing = t.mock.method(leaderAt(wide, wideGroup).executor.ownership, 'ensureBorrower');
    assert.match(at(owner).askAndWait(`MGET l:{${far}} l:{${beside}} l:{${local}}`), /^\*3\|\$1\|a\|/);
    assert.equal(borrowing.mock.callCount(), 0);
  });
});
