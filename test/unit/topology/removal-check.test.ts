/** A removal or replacement that could lose an acknowledged write needs `--force`. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { memberIdOf } from '../../../src/ring/machines.ts';
import { place } from '../../../src/ring/placement.ts';
import { advanceEpoch, applyRequest } from '../../../src/topology/changes.ts';
import { ownPortsOf } from '../../../src/topology/processes.ts';
import type { RemovalContext } from '../../../src/topology/removal-check.ts';
import type { TopologyRequest } from '../../../src/topology/request.ts';
import { Topology } from '../../../src/topology/topology.ts';
import {
  begin,
  beginCopy,
  bootstrapTopology,
  bootstrapTopologyOfSize,
  completeChange,
  listsOf,
  memberOf,
} from '../../support/topologies.ts';

const five = bootstrapTopologyOfSize(5);
const [a, b] = five.read.preferenceList(0).toSorted() as [string, string];
const remove = (...ids: string[]): TopologyRequest => ({ kind: 'remove', ids });
const replace = (id: string): TopologyRequest => ({ kind: 'replace', id, member: memberOf(20) });

/** Returns a member that shares a replica set with the given one. */
function partnerOf(topology: Topology, id: string): string {
  return listsOf(topology)
    .find((list) => list.includes(id))!
    .find((other) => other !== id)!;
}

/** Returns the message of the refusal, or "accepted". */
function outcomeOf(
  topology: Topology,
  request: TopologyRequest,
  context: Partial<RemovalContext> = {},
): string {
  try {
    applyRequest(topology, request, 1, 0, { rebuilding: [], hasSiteQuorums: false, ...context });
    return 'accepted';
  } catch (error) {
    return (error as Error).message;
  }
}

test('a majority of a replica set is refused, with its members and the remedy', () => {
  assert.equal(
    outcomeOf(five, remove(a, b)),
    `this could lose acknowledged writes, because ${a}, ${b} are 2 of the 3 replicas, and so a write quorum, of some ` +
      `keys: restart or reconnect ${a}, ${b}; only if they are permanently lost, run ` +
      `"dure node remove ${a} ${b} --force"; nothing was changed`,
  );
  assert.equal(outcomeOf(five, { kind: 'force', gone: [a, b] }), 'accepted');
});

test('half of a replica set, and members that share none, are accepted', () => {
  assert.equal(outcomeOf(bootstrapTopology(five.members, 64, 4), remove('n1', 'n2')), 'accepted');
  const zoned = bootstrapTopologyOfSize(6, 3);
  const zone = zoned.members.filter((member) => member.zone === zoned.members[0]!.zone).map(({ id }) => id);
  assert.deepEqual([zone.length, outcomeOf(zoned, remove(...zone))], [2, 'accepted']);
});

test('the only replica is neither removed nor replaced, but a joining node that holds nothing yet is', () => {
  const alone = bootstrapTopology([memberOf(1), memberOf(2)], 64, 1);
  for (const request of [remove('n1'), replace('n1')])
    assert.match(outcomeOf(alone, request), /n1 is the only replica of some keys.*remove n1 --force/);
  const joining = beginCopy(alone, { kind: 'join', member: memberOf(3) });
  assert.equal(outcomeOf(joining, remove('n3')), 'accepted');
  assert.match(outcomeOf(advanceEpoch(joining), remove('n3')), /n3 is the only replica/);
});

test('a member that is already gone counts until no table lists it', () => {
  for (const first of [remove(a), replace(a)]) {
    let topology = begin(five, first);
    for (; topology.phase !== 'steady'; topology = advanceEpoch(topology))
      assert.match(outcomeOf(topology, remove(b)), new RegExp(`${a} \\(already removed\\), ${b} are 2 of`));
    assert.equal(outcomeOf(topology, remove(b)), 'accepted');
  }
  const during = begin(beginCopy(five, { kind: 'join', member: memberOf(6) }), remove(a));
  const listed = advanceEpoch(advanceEpoch(during));
  const partner = partnerOf(listed, a);
  for (const request of [remove(partner), replace(partner)])
    assert.match(outcomeOf(listed, request), /already removed/);
});

test('the new replica sets of a change count too', () => {
  const switched = advanceEpoch(beginCopy(five, { kind: 'join', member: memberOf(6) }));
  const partner = partnerOf(switched, 'n6');
  assert.match(outcomeOf(begin(switched, remove('n6')), remove(partner)), /n6 \(already removed\)/);
});

test('a member that is rebuilding counts, because the removed one may hold its writes alone', () => {
  const context = { rebuilding: [a] };
  for (const request of [remove(b), replace(b)])
    assert.match(outcomeOf(five, request, context), /which has lost data and is rebuilding/);
  assert.equal(outcomeOf(five, remove(a), context), 'accepted');
});

test('a machine counts with all its processes', () => {
  const first = memberOf(1, 'z0');
  const member = { ...first, id: memberIdOf('n1', 2), ...ownPortsOf(first, 2) };
  const topology = completeChange(bootstrapTopologyOfSize(3, 3), { kind: 'join', member });
  assert.equal(outcomeOf(topology, remove('n1')), 'accepted');
  assert.match(outcomeOf(begin(topology, remove('n1~2')), remove('n2')), /n1~2 \(already removed\), n2 are/);
  assert.match(outcomeOf(topology, remove('n1', 'n2')), /"dure node remove n1 n2 --force"/);
});

test("a site's own replica sets count if a policy runs in each site, but not those of a witness", () => {
  const members = ['eu', 'eu', 'eu', 'us', 'us', 'us', 'w'].map((site, at) => ({
    ...memberOf(at + 1),
    site,
  }));
  const sites = [
    { name: 'eu', role: 'full' },
    { name: 'us', role: 'full' },
    { name: 'w', role: 'witness' },
  ] as const;
  const topology = Topology.bootstrap(members, place(undefined, members, { partitionCount: 64, sites }));
  const inSites = { hasSiteQuorums: true };
  assert.equal(outcomeOf(topology, remove('n1', 'n2', 'n3')), 'accepted');
  assert.match(outcomeOf(topology, remove('n1', 'n2', 'n4', 'n5')), /4 of the 7 replicas/);
  assert.match(outcomeOf(topology, remove('n1', 'n2'), inSites), /n1, n2 are 2 of the 3 replicas/);
  assert.equal(outcomeOf(topology, remove('n1', 'n4', 'n7'), inSites), 'accepted');
});
