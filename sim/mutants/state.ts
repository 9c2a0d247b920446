/** Mutants of the cluster's identity and of its agreed state. */

import { type Mutant, mutant } from './mutant.ts';

const affiliation = 'src/node/cluster/state/affiliation.ts';
const changes = 'src/node/cluster/state/state-changes.ts';
const quorum = 'src/paxos/quorum.ts';

export const STATE_MUTANTS: readonly Mutant[] = [
  mutant(
    'foreign-cluster-admitted',
    'a member admits a peer with the id of another cluster',
    affiliation,
    'introduction.clusterId === clusterId',
    'true',
  ),
  mutant(
    'unnamed-stranger-admitted',
    'a member admits a directory without an id, although that was not among the founders',
    affiliation,
    'isFounder(state.entries.get(FOUNDERS_ENTRY), introduction.actor)',
    'true',
  ),
  mutant(
    'empty-node-admits-all',
    'an empty node connects to peers before it has chosen their cluster',
    affiliation,
    'if (clusterId === undefined) return pending;',
    'if (clusterId === undefined) return undefined;',
  ),
  mutant(
    'empty-node-joins-first',
    'an empty node joins the cluster of the first peer that it meets',
    affiliation,
    'first.length > second.length + silent',
    'true',
  ),
  {
    name: 'founded-by-majority',
    description: 'a majority of empty nodes founds a cluster while another member is down',
    patches: [
      {
        file: 'src/node/cluster/state/founding.ts',
        original: '!sync.hasHeard(link) || sync.reportOf(link)?.revision !== 0',
        mutated: 'link.live && (!sync.hasHeard(link) || sync.reportOf(link)?.revision !== 0)',
      },
      {
        file: 'src/node/cluster/state/founding.ts',
        original: '({ live }) => !live',
        mutated: '() => false',
      },
      {
        file: quorum,
        original: 'if (silent === 0) return true;',
        mutated: 'if (answers.length > silent) return true;',
      },
    ],
  },
  mutant(
    'served-without-state',
    'a node that knows neither users nor policies serves clients',
    'src/node/assembly/lifecycle.ts',
    '(services.state.hasState ? undefined :',
    '(true ? undefined :',
  ),
  mutant(
    'restarted-voter-trusted',
    'a voter that has restarted counts in full, although its disk may be an old image',
    quorum,
    "answers.includes('restarted') ? 1 : 0",
    '0',
  ),
  mutant(
    'emptied-voter-trusted',
    'a voter that has lost its disk counts in full',
    quorum,
    "answers.filter((memory) => memory === 'lost').length",
    '0',
  ),
  mutant(
    'accepted-change-fails',
    'a change is reported as failed although a voter may have accepted it',
    changes,
    "outcome === 'open' && proposal.hasSentAccept",
    'false',
  ),
  mutant(
    'displaced-change-acknowledged',
    'a change is acknowledged although another was chosen in its place',
    changes,
    "id === decree.id ? 'chosen' : 'displaced'",
    "'chosen'",
  ),
  mutant(
    'missed-member-not-named',
    'the reply to a change does not name the members that lack it',
    changes,
    'this.#divideMembers(hasStored)',
    'this.#divideMembers((id) => hasStored(id) || !links.isLive(id))',
  ),
  mutant(
    'one-edited-file-wins',
    "one member's edited configuration changes the cluster's policies",
    'src/node/cluster/state/configured-settings.ts',
    'other.node >= self && isSameValue(other.value, value)',
    'other.node >= self',
  ),
  mutant(
    'removal-takes-quorum',
    'most replicas of a key are removed without force',
    'src/topology/removal-check.ts',
    '2 * missing.length <= replicas.length',
    'missing.length < replicas.length',
  ),
];
