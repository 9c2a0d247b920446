/** The faults of the failover benchmark. Each hits the machine of the leader, in the same way for both systems. */

import { setTimeout as sleep } from 'node:timers/promises';
import { kill, type Started } from '../systems/processes.ts';
import type { Testbed } from './testbed.ts';

/** A starved process is stopped and continued in turn, for these times. */
const starvation = { stoppedMs: 300, runningMs: 30 };

export interface Victim {
  readonly machine: number;
  readonly server: Started;
  /** Defined if the fault `needsTestbed`. */
  readonly testbed: Testbed | undefined;
}

export interface Fault {
  readonly title: string;
  readonly needsTestbed: boolean;
  /** True if the leader's own clients count as those of a healthy node. */
  readonly sparesClients: boolean;
  /** Begins the fault. Returns a function if it must be ended before the servers are killed. */
  begin(victim: Victim): Promise<(() => Promise<void>) | undefined>;
}

export const FAULTS: Readonly<Record<string, Fault>> = {
  kill: {
    title: 'killed (SIGKILL)',
    needsTestbed: false,
    sparesClients: false,
    begin: ({ server }) => kill(server).then(() => undefined),
  },
  freeze: {
    title: 'frozen (SIGSTOP)',
    needsTestbed: false,
    sparesClients: false,
    async begin({ server: { child } }) {
      child.kill('SIGSTOP');
      return undefined;
    },
  },
  disk: {
    title: 'hung disk',
    needsTestbed: true,
    sparesClients: false,
    async begin({ machine, testbed }) {
      const disk = testbed!.disks[machine]!;
      await disk.hang();
      return () => disk.resume();
    },
  },
  starve: {
    title: 'starved',
    needsTestbed: false,
    sparesClients: false,
    async begin({ server: { child } }) {
      let isOver = false;
      const slices = (async (): Promise<void> => {
        while (!isOver) {
          child.kill('SIGSTOP');
          await sleep(starvation.stoppedMs);
          child.kill('SIGCONT');
          await sleep(starvation.runningMs);
        }
      })();
      return () => {
        isOver = true;
        return slices;
      };
    },
  },
  link: {
    title: 'cut link',
    needsTestbed: true,
    // Neither end of the link is more at fault than the other.
    sparesClients: true,
    async begin({ machine, testbed }) {
      await testbed!.cutLink(machine, (machine + 1) % 3);
      return undefined;
    },
  },
};
