/** Fetches the topology from nodes over HTTP, and waits for a change to end. */

import assert from 'node:assert/strict';
import type { TopologyResponse } from '../../src/http/api/topology-json.ts';
import { httpCall, readBodyText } from '../../src/http/client/http-call.ts';
import { until } from './wait.ts';

const answerMaxMs = 20_000;
const changeMaxMs = 60_000;

/** @param query such as `?lists=true` */
export async function topologyAt(httpPort: number, query: string = ''): Promise<TopologyResponse> {
  const call = { timeoutMs: answerMaxMs };
  const answer = await httpCall(`127.0.0.1:${httpPort}`, `/v1/topology${query}`, call);
  const text = await readBodyText(answer);
  assert.equal(answer.status, 200, text);
  return JSON.parse(text) as TopologyResponse;
}

/** Waits until all these nodes report the same steady epoch, with the members `ids` and without orphaned rows. */
export async function steadyTopology(
  httpPorts: readonly number[],
  ids: readonly string[],
): Promise<readonly TopologyResponse[]> {
  let seen: readonly TopologyResponse[] = [];
  await until(
    async () => {
      seen = await Promise.all(
        httpPorts.map((port) => topologyAt(port).catch(() => ({}) as TopologyResponse)),
      );
      const epoch = seen[0]?.epoch;
      return seen.every((answer) => {
        const hasMembers = answer.members?.map(({ id }) => id).join() === ids.join();
        return answer.phase === 'steady' && answer.epoch === epoch && hasMembers && answer.moves.strays === 0;
      });
    },
    () => {
      const states = seen.map(({ node, epoch, phase, moves }) => [node, epoch, phase, moves]);
      return `steady with ${ids.join(', ')}: ${JSON.stringify(states)}`;
    },
    changeMaxMs,
  );
  return seen;
}
