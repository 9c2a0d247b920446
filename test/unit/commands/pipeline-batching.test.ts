/** Batching the pipelined leaderless commands of one slot keeps the order of the commands on each key. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { clusterWithClient, shown } from '../../support/pumped-commands.ts';

/** Sends the commands as one chunk of input, and returns their replies. */
function pipeline(...lines: string[]): string[] {
  const { cluster, client } = clusterWithClient('n1', { policy: 'PA/EL' });
  const answers = client.sendChunk(lines);
  cluster.pump();
  return answers.map((answer) => shown(answer).slice(0, -1));
}

describe('a batch of pipelined commands', () => {
  it('does not overtake an earlier command of another batch', () => {
    assert.deepEqual(pipeline('incr {t}n', 'rpush {t}l a', 'rpush {t}l b c', 'llen {t}l'), [
      ':1',
      ':1',
      ':3',
      ':3',
    ]);
    assert.deepEqual(pipeline('incr {t}n', 'incrby {t}k 5', 'incr {t}n', 'incr {t}k'), [
      ':1',
      ':5',
      ':2',
      ':6',
    ]);
  });
});
