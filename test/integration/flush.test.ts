/**
 * Clients at three real processes increment a linearizable key while one of them flushes. The history must be
 * linearizable.
 */

import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { checkKey } from '../../sim/oracles/linearizability/checker.ts';
import { UPDATES, type UpdateAction } from '../../sim/oracles/linearizability/model.ts';
import type { Operation } from '../../sim/oracles/linearizability/search.ts';
import { TestCluster } from '../support/cluster.ts';
import { RedisClient, show } from '../support/redis-client.ts';

const historiesWanted = 150;
const historiesMax = 1500;

describe('a flush during increments', () => {
  let cluster: TestCluster;
  let clients: RedisClient[];

  before(async () => {
    cluster = await TestCluster.start();
    clients = Array.from({ length: 7 }, (_, at) => new RedisClient(cluster.respPort(at % 3)));
  });

  after(() => {
    for (const client of clients) client.end();
    return cluster.close();
  });

  /** Runs one history. Returns undefined if a request failed, as it may on a busy machine. */
  async function history(round: number): Promise<Operation<UpdateAction>[] | undefined> {
    const flusher = clients[round % clients.length]!;
    const operations: Operation<UpdateAction>[] = [];
    let step = 0;
    let isComplete = true;
    const count = async (client: RedisClient) => {
      const invoke = step++;
      const result = await client.ask(['INCR', `counter${round}`]);
      if (typeof result !== 'number') isComplete = false;
      else operations.push({ invoke, return: step++, action: { kind: 'increment', by: 1, result } });
    };
    const work = async (client: RedisClient) => {
      for (let i = 0; i < 8; i++) {
        await count(client);
        if (client !== flusher || i !== 2) continue;
        const invoke = step++;
        if (show(await client.ask([round % 2 === 0 ? 'FLUSHALL' : 'FLUSHDB'])) !== '+OK') isComplete = false;
        operations.push({ invoke, return: step++, action: { kind: 'delete' } });
      }
    };
    await Promise.all(clients.map(work));
    return isComplete ? operations : undefined;
  }

  it('is linearizable, so no later increment continues from the flushed value', async () => {
    let checked = 0;
    for (let round = 0; checked < historiesWanted; round++) {
      assert.ok(round < historiesMax, `requests failed in all but ${checked} of ${round} histories`);
      const operations = await history(round);
      if (operations === undefined) continue;
      const { verdict, text } = checkKey(round, UPDATES, operations);
      assert.equal(verdict, 'linearizable', text);
      checked++;
    }
  });
});
