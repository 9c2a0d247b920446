/** Clients at three real processes count on a linearizable key while another flushes: the flush is one step among their increments. */

import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { checkKey } from '../../sim/linearizability/checker.ts';
import { UPDATES, type UpdateAction } from '../../sim/linearizability/model.ts';
import type { Operation } from '../../sim/linearizability/search.ts';
import { TestCluster } from '../support/cluster.ts';
import { RedisClient, show } from '../support/redis-client.ts';

const historiesWanted = 150;
const historiesMax = 1500;

describe('a flush among increments', () => {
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

  /** Undefined if a request failed, as it may on a busy machine. */
  async function history(turn: number): Promise<Operation<UpdateAction>[] | undefined> {
    const flusher = clients[turn % clients.length]!;
    const operations: Operation<UpdateAction>[] = [];
    let place = 0;
    let isWhole = true;
    const count = async (client: RedisClient) => {
      const invoke = place++;
      const result = await client.ask(['DURE.WITH', 'PC/EC', 'DO', 'INCR', `counter${turn}`]);
      if (typeof result !== 'number') isWhole = false;
      else operations.push({ invoke, return: place++, action: { kind: 'increment', by: 1, result } });
    };
    const work = async (client: RedisClient) => {
      for (let i = 0; i < 8; i++) {
        await count(client);
        if (client !== flusher || i !== 2) continue;
        const invoke = place++;
        if (show(await client.ask([turn % 2 === 0 ? 'FLUSHALL' : 'FLUSHDB'])) !== '+OK') isWhole = false;
        operations.push({ invoke, return: place++, action: { kind: 'delete' } });
      }
    };
    await Promise.all(clients.map(work));
    return isWhole ? operations : undefined;
  }

  it('lets none go on from the flushed sum', async () => {
    let judged = 0;
    for (let turn = 0; judged < historiesWanted; turn++) {
      assert.ok(turn < historiesMax, `requests failed in all but ${judged} of ${turn} histories`);
      const operations = await history(turn);
      if (operations === undefined) continue;
      const { verdict, text } = checkKey(turn, UPDATES, operations);
      assert.equal(verdict, 'linearizable', text);
      judged++;
    }
  });
});
