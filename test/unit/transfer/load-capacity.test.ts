/** What a load concludes from the eviction counters of several nodes. */

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { bytesOf } from '../../../src/base/bytes.ts';
import { watchEvictions } from '../../../src/transfer/capacity.ts';
import { ConnectionError } from '../../../src/transfer/resp-connection.ts';

/** Undefined for a node that is down. */
type State = Readonly<Record<string, string | number>> | undefined;

async function verdict(before: readonly State[], after: readonly State[]): Promise<string | undefined> {
  let states = before;
  const connection = async (node: string) => {
    const state = states[Number(node.slice(1)) - 1];
    if (state === undefined) throw new ConnectionError('refused', false);
    const fields = {
      maxmemory: 100,
      maxmemory_policy: 'allkeys-lru',
      evicted_keys: 7,
      run_id: node,
      ...state,
    };
    const lines = Object.entries(fields).map(([name, value]) => `${name}:${value}\r\n`);
    const info = bytesOf(lines.join(''));
    return { call: async () => [0, 0, 0, info] };
  };
  const evictionsSince = await watchEvictions({ nodes: ['n1', 'n2'], connection }, 0);
  states = after;
  return (await evictionsSince())?.message ?? 'none';
}

it('a load sums the evictions of all nodes, and reports when they cannot be known', async () => {
  const keeping = { maxmemory_policy: 'noeviction' };
  const cases: readonly (readonly [State[], State[], RegExp])[] = [
    [[{}, {}], [{ evicted_keys: 9 }, { evicted_keys: 10 }], /evicted 5 keys/],
    [[{}, {}], [{}, { used_memory: 101 }], /n2 holds 101/],
    [[{}, {}], [{}, undefined], /n2 has stopped or restarted/],
    [[{}, {}], [{}, { run_id: 'new', evicted_keys: 0 }], /n2 has stopped or restarted/],
    [[{}, undefined], [{}, undefined], /^none$/],
    [[keeping, keeping], [keeping, undefined], /^none$/],
  ];
  const verdicts = await Promise.all(cases.map(([before, after]) => verdict(before, after)));
  for (const [at, [, , expected]] of cases.entries()) assert.match(verdicts[at]!, expected);
});
