/** Bugs of Paxos and of gossip: how nodes agree on what there is, and on who is there. */

import type { PlantedBug } from './mutant.ts';

export const AGREEMENT_BUGS: readonly PlantedBug[] = [
  {
    name: 'paxos-promise-unpersisted',
    bug: 'an acceptor answers a promise before it is durable',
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
    bug: 'an acceptor answers a vote before it is durable',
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
    bug: 'an acceptor votes for a ballot below the one it promised to listen to',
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
    bug: 'half of the acceptors decide',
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
    bug: 'the answer of a node that is no acceptor counts',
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
    bug: 'answers to an earlier attempt count for this one',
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
    bug: 'an acceptor that answers twice counts twice',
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
    bug: 'a proposer takes up the lowest vote it hears of, not the highest',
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
    bug: 'a proposer puts forward its own value although it heard of votes for another',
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
    bug: 'what is said of a member last wins, though it is about an earlier start of it',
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
    bug: 'a member that is silent is called down without others being asked for it',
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
    bug: 'after a pause of its own a node blames the others for their silence',
    patches: [
      {
        file: 'src/membership/membership.ts',
        sound: 'const late = lateMs > this.#times.lateMs;',
        broken: 'const late = false;',
      },
    ],
  },
];
