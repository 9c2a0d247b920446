/** A batch without room leaves blocked clients to a later one. Small thresholds make every batch full, and every borrowed row remote. */

import '../../../../sim/knobs/register.ts';
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { withKnobs } from '../../../../sim/knobs/knobs.ts';

const { awaitReply, CommandCluster } = await import('../../../support/pumped-commands.ts');

const knobs = {
  'node/execution/batches/batch.ts wakeupsMin': 1,
  'node/execution/batches/limits.ts bytesMax': 1,
  'node/logged/leader/wide/borrower.ts cacheBytesMax': 0,
};

test('a push ends although the client that it wakes must first fetch its other keys', () =>
  withKnobs(knobs, () => {
    const cluster = new CommandCluster({ nodes: 7 }).settled(200);
    for (let run = 0; run < 8; run++) {
      const blocked = cluster.client('n1').send(`BLPOP a${run} q${run} b${run} c${run} 0`);
      cluster.advance(200);
      assert.equal(cluster.client('n2').askAndWait(`RPUSH q${run} job`), ':1|');
      assert.match(awaitReply(cluster, blocked), /job/);
    }
  }));
