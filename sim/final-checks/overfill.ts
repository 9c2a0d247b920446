/**
 * A restore into full nodes, after recovery. The size limit is lowered below the data, and nothing may be evicted. A load step
 * must then be written if its allowance covers the excess of every replica, and refused if it does not, at whichever node.
 */

import { byteString, bytesOf } from '../../src/base/bytes.ts';
import { encodeStep, OUTCOME_WRITTEN, STEP_LAST, STEP_REPLACE } from '../../src/commands/load/step.ts';
import { MAXMEMORY_METADATA_KEY, MAXMEMORY_POLICY_METADATA_KEY } from '../../src/node/api/eviction.ts';
import { ErrorReply } from '../../src/resp/value.ts';
import { KIND_STRING } from '../../src/rows/row.ts';
import { isFaultFree } from '../oracles/fault-free.ts';
import type { Finding } from '../oracles/oracle.ts';
import type { Plan } from '../plans/plan-types.ts';
import { type Client, describeCall } from '../workloads/client.ts';
import type { Machine } from '../world/cluster.ts';

/** More than any plan stores. */
const ampleBytes = 16 * 1024 * 1024;
const deadlineMs = 5000;
/** The nodes learn the limit, and then that their peers are full. */
const announcementMs = 100;

const step = encodeStep({
  flags: STEP_REPLACE | STEP_LAST,
  database: 0,
  kind: KIND_STRING,
  expireAt: 0,
  token: 0,
  index: 0,
  earlierCount: 0,
  earlierUntil: 0,
  elements: [{ name: '', value: bytesOf('restored') }],
});

/** Call it last, since it leaves the nodes full. */
export function checkOverfill(client: Client, plan: Plan): Finding[] {
  const { present } = client.cluster;
  const limit = new Map([
    [MAXMEMORY_METADATA_KEY, bytesOf('1')],
    [MAXMEMORY_POLICY_METADATA_KEY, bytesOf('noeviction')],
  ]);
  client.cluster.input(present[0]!, (node) => node.setMetadata(limit, () => {}));
  const isFull = ({ node }: Machine): boolean => node?.sizeLimit.bytesMax === 1 && node.stats().dataBytes > 1;
  for (let waits = 0; waits < 10 && !present.every(isFull); waits++) client.advance(announcementMs);
  if (!present.every(isFull)) return [];
  client.advance(announcementMs + (plan.sites?.roundTripMs ?? 0));
  const loads = present.flatMap((machine) =>
    [1, ampleBytes].map((allowance) => {
      const deadline = Math.floor(machine.clock.wall()) + deadlineMs;
      const key = `restored:${machine.id}:${allowance}`;
      const command = ['DURE.LOAD', 'OVERFILL', String(deadline), String(allowance), key, byteString(step)];
      return { allowance, call: client.send(machine, [command]) };
    }),
  );
  client.settle();
  return loads.flatMap(({ allowance, call }) => {
    const outcome = [call.reply].flat(2).at(-1);
    const isRefused = outcome instanceof ErrorReply && outcome.code === 'OOM';
    const isExpected = allowance === ampleBytes ? outcome === OUTCOME_WRITTEN : isRefused;
    // On a slow network or disk, a step may time out, and a peer's announcement may be late.
    const isExcused = !isFaultFree(plan) && !(isRefused && allowance === ampleBytes);
    if (isExpected || isExcused) return [];
    const answer = outcome instanceof ErrorReply ? outcome.text : String(outcome);
    return [{ oracle: 'eviction', text: `${describeCall(call)} was answered with ${answer}` }];
  });
}
