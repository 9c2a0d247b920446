/** Waits until nodes have noticed that another one is unreachable, or has returned. */

import type { NodeStatus } from '../../src/node/api/status.ts';
import { until } from './wait.ts';

/** Waits until each of the nodes at these HTTP ports sends no requests to member `id` any more. */
export async function untilUnreachable(httpPorts: readonly number[], id: string): Promise<void> {
  for (const port of httpPorts) {
    await until(async () => {
      const response = await fetch(`http://127.0.0.1:${port}/status`);
      const { members } = (await response.json()) as NodeStatus;
      return members.some((member) => member.id === id && !member.reachable);
    }, `the node at HTTP port ${port} knows that ${id} is away`);
  }
}

/**
 * Waits until each of these nodes sends requests to all members, and vouches for what it holds. A node that starts says that it is ready
 * without that when another is a second late.
 */
export async function untilConnected(httpPorts: readonly number[]): Promise<void> {
  for (const port of httpPorts) {
    await until(async () => {
      const { members, past } = (await (await fetch(`http://127.0.0.1:${port}/status`)).json()) as NodeStatus;
      return members.every(({ reachable }) => reachable) && past!.whole;
    }, `the node at HTTP port ${port} is whole and reaches all`);
  }
}
