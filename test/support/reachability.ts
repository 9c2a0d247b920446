/** Waits until nodes have noticed that another one is unreachable, or has returned. */

import type { NodeStatus } from '../../src/node/api/status.ts';
import { until } from './wait.ts';

/** Waits until the nodes at these HTTP ports have stopped sending requests to member `id`. */
export async function untilUnreachable(httpPorts: readonly number[], id: string): Promise<void> {
  for (const port of httpPorts) {
    await until(async () => {
      const response = await fetch(`http://127.0.0.1:${port}/status`);
      const { members } = (await response.json()) as NodeStatus;
      return members.some((member) => member.id === id && !member.reachable);
    }, `the node at HTTP port ${port} considers ${id} unreachable`);
  }
}

/**
 * Waits until each of these nodes reaches all members, and has verified its disk with them. A starting node reports ready
 * without that if a peer is a second late.
 */
export async function untilConnected(httpPorts: readonly number[]): Promise<void> {
  for (const port of httpPorts) {
    await until(async () => {
      const { members, past } = (await (await fetch(`http://127.0.0.1:${port}/status`)).json()) as NodeStatus;
      return members.every(({ reachable }) => reachable) && past!.whole;
    }, `the node at HTTP port ${port} has verified its disk and reaches all members`);
  }
}
