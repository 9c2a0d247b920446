/** Mutants of topology changes: rebalancing, voting on epochs, and joint quorums. */

import type { Mutant } from './mutant.ts';

export const TOPOLOGY_MUTANTS: readonly Mutant[] = [
  {
    name: 'joint-write-one-set',
    description:
      'during a topology change, a write waits for a quorum of only the replica set that serves reads',
    patches: [
      {
        file: 'src/node/leaderless/quorum/quorum-write.ts',
        original: 'quorumOf(policyIn(plan, this.#policy, otherLength).w, otherLength)',
        mutated: '0',
      },
    ],
  },
  {
    name: 'joint-repair-one-set',
    description:
      'during a topology change, a linearizable read returns once only one replica set holds its result',
    patches: [
      {
        file: 'src/node/leaderless/quorum/quorum-read.ts',
        original: 'this.#second = isJoint ? secondReplicaSetOf(this.#plan) : undefined;',
        mutated: 'this.#second = undefined;',
      },
    ],
  },
  {
    name: 'request-not-replanned',
    description: 'an in-flight request keeps using the replica set of an old epoch',
    patches: [
      {
        file: 'src/node/leaderless/quorum/quorum-read.ts',
        original: 'if (hasSameReplicaSets(plan, this.#plan)) {',
        mutated: 'if (true) {',
      },
      {
        file: 'src/node/leaderless/quorum/quorum-write.ts',
        original: 'const isSame = hasSameReplicaSets(plan, this.#tracker.plan);',
        mutated: 'const isSame = true;',
      },
    ],
  },
  {
    name: 'read-old-owners',
    description: 'reads use the old replicas although some nodes may write only to the new ones',
    patches: [
      {
        file: 'src/quorum/plan.ts',
        original: 'const { phase, read, other } = topology;',
        mutated: `const { phase } = topology;
    const [read, other] =
      phase === 'switch' ? [topology.other, topology.read] : [topology.read, topology.other];`,
      },
    ],
  },
  {
    name: 'copy-from-one',
    description: 'a node that gains a partition copies it from one old replica instead of all',
    patches: [
      {
        file: 'src/node/repair/recovery/rebuild.ts',
        original: 'owners: peers,',
        mutated: 'owners: peers.slice(0, 1),',
      },
    ],
  },
  {
    name: 'copy-before-all-know',
    description: 'a node that gains a partition starts copying before all members send it their writes',
    patches: [
      {
        file: 'src/node/repair/recovery/rebuild.ts',
        original: '&& doAllUseEpoch(this.#context);',
        mutated: ';',
      },
    ],
  },
  {
    name: 'orphan-dropped-early',
    description: 'orphaned rows are dropped before their replicas are proven to hold them',
    patches: [
      {
        file: 'src/node/repair/rebalancing/orphaned-rows.ts',
        original: 'return doAllKnowEpoch(this.#context);',
        mutated: 'return true;',
      },
      {
        file: 'src/node/repair/rebalancing/orphaned-rows.ts',
        original: 'this.#found.add(partition);',
        mutated: 'this.#found.add(partition); return this.#forgetHorizon(cleanup);',
      },
    ],
  },
  {
    name: 'epoch-skips-adoption',
    description: 'the next epoch is proposed before every member has adopted the current one',
    patches: [
      {
        file: 'src/node/cluster/topology/topology-driver.ts',
        original: 'if (this.#areSettled) return true;',
        mutated: 'return true;',
      },
      {
        file: 'src/node/cluster/topology/topology-driver.ts',
        original:
          "if (topology.phase !== 'steady' && (this.#areSettled || this.#rollsBackAtOnce(topology))) {",
        mutated: "if (topology.phase !== 'steady') {",
      },
    ],
  },
  {
    name: 'epoch-majority-of-next',
    description: 'an epoch is chosen by a majority of its own voters instead of the current ones',
    patches: [
      {
        file: 'src/node/cluster/topology/topology-driver.ts',
        original: "if (request.kind !== 'remove' && request.kind !== 'replace') return false;",
        mutated: 'return false;',
      },
      {
        file: 'src/node/cluster/topology/topology-driver.ts',
        original: 'this.#agreement.propose(value, deadline);',
        mutated: 'this.#agreement.propose(value, deadline, next);',
      },
      {
        file: 'src/node/cluster/agreement/agreement.ts',
        original: 'const acceptors = topology.voters.map(',
        mutated: 'const acceptors = (arguments[2] ?? topology).voters.map(',
      },
    ],
  },
  {
    name: 'leaving-node-exits-early',
    description: 'a decommissioned member exits before its peers learn that it has left',
    patches: [
      {
        file: 'src/node/cluster/topology/graceful-leave.ts',
        original:
          'return now - this.#announcedAt >= leaveTimeoutMs || this.#unconfirmed(topology, true).length === 0;',
        mutated: 'return true;',
      },
    ],
  },
];
