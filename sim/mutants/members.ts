/** Bugs of changes of the members: what is moved, what is voted on, who counts meanwhile. */

import { NOT_LED, type PlantedBug } from './mutant.ts';

export const MEMBER_BUGS: readonly PlantedBug[] = [
  {
    name: 'joint-write-one-list',
    bug: 'while members change a write is acknowledged when W of the list that reads ask hold it',
    patches: [
      NOT_LED,
      {
        file: 'src/node/requests/quorum/quorum-write.ts',
        sound: 'quorumOf(w, plan.otherLength)',
        broken: '0',
      },
    ],
  },
  {
    name: 'joint-repair-one-list',
    bug: 'while members change a linearizable read answers when one list of owners shows what it read',
    patches: [
      {
        file: 'src/node/requests/quorum/quorum-read.ts',
        sound: 'this.#second = isJoint ? secondListOf(this.#plan) : undefined;',
        broken: 'this.#second = undefined;',
      },
    ],
  },
  {
    name: 'flight-not-replanned',
    bug: 'a request under way goes on counting by the owners of an epoch that is over',
    patches: [
      NOT_LED,
      {
        file: 'src/node/requests/quorum/quorum-read.ts',
        sound: 'if (hasSameLists(plan, this.#plan)) {',
        broken: 'if (true) {',
      },
      {
        file: 'src/node/requests/quorum/quorum-write.ts',
        sound: 'const isSame = hasSameLists(plan, this.#tracker.plan);',
        broken: 'const isSame = true;',
      },
    ],
  },
  {
    name: 'read-old-owners',
    bug: 'reads ask the old owners although some nodes may write to the new ones alone',
    patches: [
      {
        file: 'src/coordinator/plan.ts',
        sound: 'const { phase, read, other } = topology;',
        broken: `const { phase } = topology;
    const [read, other] =
      phase === 'switch' ? [topology.other, topology.read] : [topology.read, topology.other];`,
      },
    ],
  },
  {
    name: 'copy-from-one',
    bug: 'a node that gains a partition asks one of its old owners, not all',
    patches: [
      {
        file: 'src/node/recovery/rebuild.ts',
        sound: 'owners: peers,',
        broken: 'owners: peers.slice(0, 1),',
      },
    ],
  },
  {
    name: 'copy-before-all-know',
    bug: 'a node that gains a partition compares before all members write to it as well',
    patches: [
      {
        file: 'src/node/recovery/rebuild.ts',
        sound: '&& doAllKnowEpoch(this.#context);',
        broken: ';',
      },
    ],
  },
  {
    name: 'stray-dropped-early',
    bug: 'rows of others are dropped before their owners proved to hold them',
    patches: [
      {
        file: 'src/node/rebalancing/orphaned-rows.ts',
        sound: 'return doAllKnowEpoch(this.#context);',
        broken: 'return true;',
      },
      {
        file: 'src/node/rebalancing/orphaned-rows.ts',
        sound: 'this.#found.add(partition);',
        broken: 'this.#found.add(partition); return this.#forgetHorizon(work);',
      },
    ],
  },
  {
    name: 'epoch-skips-adoption',
    bug: 'the next epoch is proposed before every member knows the one before it',
    patches: [
      {
        file: 'src/node/topology/topology-driver.ts',
        sound: 'if (this.#areSettled) return true;',
        broken: 'return true;',
      },
      {
        file: 'src/node/topology/topology-driver.ts',
        sound: "if (topology.phase !== 'steady' && (this.#areSettled || this.#isInVain(topology))) {",
        broken: "if (topology.phase !== 'steady') {",
      },
    ],
  },
  {
    name: 'epoch-majority-of-next',
    bug: 'an epoch is chosen by a majority of the members it would have, not of those there are',
    patches: [
      {
        file: 'src/node/topology/topology-driver.ts',
        sound: 'const acceptors = topology.voters.map(',
        broken: 'const acceptors = next.voters.map(',
      },
    ],
  },
  {
    name: 'leaver-goes-at-once',
    bug: 'a member that leaves ends before the others know that they go on without it',
    patches: [
      {
        file: 'src/node/topology/graceful-leave.ts',
        sound: 'return now - this.#shownAt >= goodbyeMs || this.#unaware(topology, true).length === 0;',
        broken: 'return true;',
      },
    ],
  },
];
