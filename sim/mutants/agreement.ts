/** Mutants of Paxos, gossip and failure detection. */

import type { PlantedBug } from './mutant.ts';

export const AGREEMENT_BUGS: readonly PlantedBug[] = [
  {
    name: 'paxos-promise-unpersisted',
    bug: 'an acceptor sends a promise before it is durable',
    patches: [
      {
        file: 'src/paxos/acceptor.ts',
        sound: "{ kind: 'promised', ballot, vote }, state: this.#state, mustStore: this.#mustStore }",
        broken: "{ kind: 'promised', ballot, vote }, state: this.#state, mustStore: false }",
      },
    ],
  },
  {
    name: 'paxos-vote-unpersisted',
    bug: 'an acceptor sends a vote before it is durable',
    patches: [
      {
        file: 'src/paxos/acceptor.ts',
        sound: "{ kind: 'accepted', ballot }, state: this.#state, mustStore: this.#mustStore }",
        broken: "{ kind: 'accepted', ballot }, state: this.#state, mustStore: false }",
      },
    ],
  },
  {
    name: 'paxos-accept-below-promise',
    bug: 'an acceptor accepts a ballot lower than the one it promised',
    patches: [
      {
        file: 'src/paxos/acceptor.ts',
        sound: 'const { promised } = this.#state;',
        broken: 'const promised = undefined;',
      },
    ],
  },
  {
    name: 'paxos-majority-wrong',
    bug: 'half of the acceptors count as a majority',
    patches: [
      {
        file: 'src/paxos/proposer.ts',
        sound: 'this.majority = Math.floor(acceptors.length / 2) + 1;',
        broken: 'this.majority = Math.max(1, Math.floor(acceptors.length / 2));',
      },
    ],
  },
  {
    name: 'paxos-stranger-counted',
    bug: 'a reply from a node that is not an acceptor is counted',
    patches: [
      {
        file: 'src/paxos/proposer.ts',
        sound: 'return this.acceptors.includes(from) && compareBallots(ballot, this.ballot) === 0;',
        broken: 'return compareBallots(ballot, this.ballot) === 0;',
      },
    ],
  },
  {
    name: 'paxos-older-counted',
    bug: 'replies to an earlier ballot count for the current one',
    patches: [
      {
        file: 'src/paxos/proposer.ts',
        sound: 'return this.acceptors.includes(from) && compareBallots(ballot, this.ballot) === 0;',
        broken: 'return this.acceptors.includes(from);',
      },
    ],
  },
  {
    name: 'paxos-duplicate-counted',
    bug: 'a duplicate reply from an acceptor is counted twice',
    patches: [
      {
        file: 'src/paxos/proposer.ts',
        sound: 'if (!this.#yes.includes(from)) this.#yes.push(from);',
        broken: 'this.#yes.push(from);',
      },
    ],
  },
  {
    name: 'paxos-lower-adopted',
    bug: 'a proposer adopts the vote with the lowest ballot instead of the highest',
    patches: [
      {
        file: 'src/paxos/proposer.ts',
        sound: 'compareBallots(vote.ballot, heard.ballot) > 0',
        broken: 'compareBallots(vote.ballot, heard.ballot) < 0',
      },
    ],
  },
  {
    name: 'paxos-own-value',
    bug: 'a proposer proposes its own value although acceptors reported votes for another',
    patches: [
      {
        file: 'src/paxos/proposer.ts',
        sound: 'this.#value = this.#heard?.value ?? this.#own;',
        broken: 'this.#value = this.#own;',
      },
    ],
  },
  {
    name: 'gossip-old-incarnation-wins',
    bug: 'the last gossip entry received wins, even if it is about an older incarnation',
    patches: [
      {
        file: 'src/membership/entry.ts',
        sound: 'if (from.incarnation < into.incarnation) return CHANGED_NOTHING;',
        broken: '',
      },
    ],
  },
  {
    name: 'down-without-probe',
    bug: 'a silent member is declared down without an indirect probe',
    patches: [
      {
        file: 'src/membership/membership.ts',
        sound: 'if (peer.verdict === STATUS_DOWN) return;\n',
        broken: `if (peer.verdict === STATUS_DOWN) return;
    if (silent) {
      if (this.list.entries[peer.number].status < STATUS_DOWN) this.list.accuse(peer.number, STATUS_DOWN);
      this.#judge(peer, STATUS_DOWN);
      return;
    }
`,
      },
    ],
  },
  {
    name: 'self-doubt-off',
    bug: 'a node that was itself paused suspects its peers',
    patches: [
      {
        file: 'src/membership/membership.ts',
        sound: 'const late = lateMs > this.#times.lateMs;',
        broken: 'const late = false;',
      },
    ],
  },
];
