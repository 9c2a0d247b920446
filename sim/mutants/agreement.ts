/** Mutants of Paxos, gossip and failure detection. */

import type { Mutant } from './mutant.ts';

export const AGREEMENT_MUTANTS: readonly Mutant[] = [
  {
    name: 'paxos-promise-unpersisted',
    description: 'an acceptor sends a promise before it is durable',
    patches: [
      {
        file: 'src/paxos/acceptor.ts',
        original: "{ kind: 'promised', ballot, vote }, state: this.#state, mustStore: this.#mustStore }",
        mutated: "{ kind: 'promised', ballot, vote }, state: this.#state, mustStore: false }",
      },
    ],
  },
  {
    name: 'paxos-vote-unpersisted',
    description: 'an acceptor sends a vote before it is durable',
    patches: [
      {
        file: 'src/paxos/acceptor.ts',
        original: "{ kind: 'accepted', ballot }, state: this.#state, mustStore: this.#mustStore }",
        mutated: "{ kind: 'accepted', ballot }, state: this.#state, mustStore: false }",
      },
    ],
  },
  {
    name: 'paxos-accept-below-promise',
    description: 'an acceptor accepts a ballot lower than the one it promised',
    patches: [
      {
        file: 'src/paxos/acceptor.ts',
        original: 'const { promised } = this.#state;',
        mutated: 'const promised = undefined;',
      },
    ],
  },
  {
    name: 'paxos-majority-wrong',
    description: 'half of the acceptors count as a majority',
    patches: [
      {
        file: 'src/paxos/quorum.ts',
        original: 'if (silent === 0) return true;',
        mutated: 'if (answers.length >= Math.max(1, acceptorCount >> 1)) return true;',
      },
    ],
  },
  {
    name: 'paxos-non-acceptor-counted',
    description: 'a reply from a node that is not an acceptor is counted',
    patches: [
      {
        file: 'src/paxos/proposer.ts',
        original: 'return this.acceptors.includes(from) && compareBallots(ballot, this.ballot) === 0;',
        mutated: 'return compareBallots(ballot, this.ballot) === 0;',
      },
    ],
  },
  {
    name: 'paxos-older-counted',
    description: 'replies to an earlier ballot count for the current one',
    patches: [
      {
        file: 'src/paxos/proposer.ts',
        original: 'return this.acceptors.includes(from) && compareBallots(ballot, this.ballot) === 0;',
        mutated: 'return this.acceptors.includes(from);',
      },
    ],
  },
  {
    name: 'paxos-duplicate-counted',
    description: 'a duplicate reply from an acceptor is counted twice',
    patches: [
      {
        file: 'src/paxos/proposer.ts',
        original: 'this.#acknowledged.set(from, memory);',
        mutated: "this.#acknowledged.set(this.#acknowledged.has(from) ? from + '+' : from, memory);",
      },
    ],
  },
  {
    name: 'paxos-lower-adopted',
    description: 'a proposer adopts the vote with the lowest ballot instead of the highest',
    patches: [
      {
        file: 'src/paxos/proposer.ts',
        original: 'compareBallots(vote.ballot, highest.ballot) > 0',
        mutated: 'compareBallots(vote.ballot, highest.ballot) < 0',
      },
    ],
  },
  {
    name: 'paxos-own-value',
    description: 'a proposer proposes its own value although acceptors reported votes for another',
    patches: [
      {
        file: 'src/paxos/proposer.ts',
        original: 'this.#value = this.#highestVote?.value ?? this.#ownValue;',
        mutated: 'this.#value = this.#ownValue;',
      },
    ],
  },
  {
    name: 'gossip-old-incarnation-wins',
    description: 'the last gossip entry received wins, even if it is about an older incarnation',
    patches: [
      {
        file: 'src/membership/entry.ts',
        original: 'if (from.incarnation < into.incarnation) return CHANGED_NOTHING;',
        mutated: '',
      },
    ],
  },
  {
    name: 'down-without-probe',
    description: 'a silent member is declared down without an indirect probe',
    patches: [
      {
        file: 'src/membership/membership.ts',
        original: 'if (peer.localStatus === STATUS_DOWN) return;\n',
        mutated:
          'if (peer.localStatus === STATUS_DOWN) return;\n    if (silent) {\n      if (this.list.entries[peer.number].status < STATUS_DOWN) this.list.accuse(peer.number, STATUS_DOWN);\n      this.#setLocalStatus(peer, STATUS_DOWN);\n      return;\n    }\n',
      },
    ],
  },
  {
    name: 'own-pause-ignored',
    description: 'a node that was itself paused suspects its peers',
    patches: [
      {
        file: 'src/membership/membership.ts',
        original: 'const late = lateMs > this.#times.lateMs;',
        mutated: 'const late = false;',
      },
    ],
  },
];
