/** Mutants of topology changes: rebalancing, voting on epochs, and joint quorums. */

import { NOT_LED, type PlantedBug } from './mutant.ts';

export const MEMBER_BUGS: readonly PlantedBug[] = [
  {
    name: 'joint-write-one-list',
    bug: 'during a topology change, a write waits for a quorum of only the replica set that serves reads',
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
    bug: 'during a topology change, a linearizable read returns once only one replica set holds its result',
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
    bug: 'an in-flight request keeps using the replica set of an old epoch',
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
    bug: 'reads use the old replicas although some nodes may write only to the new ones',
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
    bug: 'a node that gains a partition copies it from one old replica instead of all',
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
    bug: 'a node that gains a partition starts copying before all members send it their writes',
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
    bug: 'orphaned rows are dropped before their replicas are proven to hold them',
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
    bug: 'the next epoch is proposed before every member has adopted the current one',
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
    bug: 'an epoch is chosen by a majority of its own voters instead of the current ones',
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
    bug: 'a decommissioned member exits before its peers learn that it has left',
    patches: [
      {
        file: 'src/node/topology/graceful-leave.ts',
        sound: 'return now - this.#shownAt >= goodbyeMs || this.#unaware(topology, true).length === 0;',
        broken: 'return true;',
      },
    ],
  },
];
