/** Placement, encoding and changes of a topology with sites. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { place } from '../../../src/ring/placement.ts';
import type { Site } from '../../../src/ring/sites.ts';
import { advanceEpoch, applyRequest } from '../../../src/topology/changes.ts';
import { decodeTopology, encodeTopology } from '../../../src/topology/codec.ts';
import type { TopologyRequest } from '../../../src/topology/request.ts';
import { Topology } from '../../../src/topology/topology.ts';
import { pumpedMember } from '../../support/pumped-cluster.ts';
import { fairSharesOf } from '../../support/ring-balance.ts';

/** A member's site is its id without the digits. */
const member = (id: string) => ({ ...pumpedMember(id), site: id.replace(/\d+$/, '') });

function bootstrap(ids: string, sites: readonly Site[] = []): Topology {
  const members = ids.split(' ').map((id) => (sites.length > 0 ? member(id) : pumpedMember(id)));
  return Topology.bootstrap(members, place(undefined, members, { partitionCount: 64, sites }));
}

/** Runs a change to its end. Every epoch must survive its encoding, which also validates it. */
function changed(topology: Topology, request: TopologyRequest): Topology {
  for (let next = applyRequest(topology, request, 1, 0).topology; ; next = advanceEpoch(next)) {
    const bytes = encodeTopology(next);
    assert.deepEqual(encodeTopology(decodeTopology(bytes)), bytes);
    if (next.phase === 'steady') return next;
  }
}

const sitesOfList = ({ read }: Topology, partition = 0) =>
  read.preferenceListOfPartition(partition).map((id) => read.members[read.indexOf(id)]!.site);
const full = (name: string): Site => ({ name, role: 'full' });
const threeSites = () =>
  bootstrap('us1 us2 us3 eu1 eu2 eu3 eu4 eu5 w1 w2', [
    { name: 'w', role: 'witness' },
    full('us'),
    full('eu'),
  ]);

describe('a table with sites', () => {
  it('has N replicas in each full site and one in the witness, which comes last', () => {
    const topology = threeSites();
    for (let partition = 0; partition < 64; partition++)
      assert.deepEqual(sitesOfList(topology, partition), ['us', 'us', 'us', 'eu', 'eu', 'eu', 'w']);
    assert.deepEqual([topology.read.listLength, topology.read.siteListLength], [7, 3]);
    assert.deepEqual(topology.servingSites, ['us', 'eu']);
    const counts = topology.read.replicaCounts();
    for (const [at, fair] of fairSharesOf(topology.read).replicas.entries())
      assert.ok(Math.abs(counts[at]! - fair) < 1);
  });

  it('gives a large site no more votes than a small one', () => {
    const sites = threeSites().voters.map(({ site }) => site);
    assert.deepEqual(sites, ['eu', 'eu', 'eu', 'us', 'us', 'us', 'w']);
  });

  it('moves nothing in other sites when a node joins', () => {
    const before = threeSites();
    const after = changed(before, { kind: 'join', member: member('us4') });
    assert.ok(after.read.sharesOf('us4').replicas > 40);
    for (const site of ['eu', 'w']) {
      for (let slot = 0; slot < 16_384; slot += 256)
        assert.deepEqual(
          after.read.ofSite(site)!.preferenceList(slot),
          before.read.ofSite(site)!.preferenceList(slot),
        );
    }
  });
});

describe('changes of sites', () => {
  it('can name the first site, add a second, retire the first and remove a lost one', () => {
    const plain = bootstrap('eu1 eu2 eu3 eu4');
    let topology = changed(plain, { kind: 'site', ...full('eu') });
    assert.deepEqual(topology.read.preferenceList(77), plain.read.preferenceList(77));
    for (const id of ['us1', 'us2', 'us3'])
      topology = changed(topology, { kind: 'join', member: member(id) });
    assert.deepEqual([sitesOfList(topology), topology.servingSites], [['eu', 'eu', 'eu'], ['eu']]);
    const adding = applyRequest(topology, { kind: 'site', ...full('us') }, 1, 0);
    assert.match(adding.warnings.join(), /Increments of such keys are refused/);
    assert.deepEqual(adding.topology.servingSites, ['eu']);
    topology = changed(topology, { kind: 'site', ...full('us') });
    assert.deepEqual(topology.servingSites, ['eu', 'us']);
    assert.deepEqual(sitesOfList(changed(topology, { kind: 'site', name: 'eu', role: 'new' })), [
      'us',
      'us',
      'us',
    ]);
    assert.deepEqual(changed(topology, { kind: 'remove', ids: ['us1', 'us2', 'us3'] }).read.sites, [
      full('eu'),
    ]);
  });

  it('are refused with the reason if they are invalid', () => {
    const five = bootstrap('a1 a2 a3 b1 b2 b3 c1 c2 c3 d1 d2 d3 e1 e2 e3', [...'abcde'].map(full));
    const sixth = changed(five, { kind: 'join', member: member('f1') });
    const one = changed(bootstrap('eu1', [full('eu')]), { kind: 'join', member: member('us1') });
    const cases: [Topology, TopologyRequest, RegExp][] = [
      [bootstrap('n1'), { kind: 'join', member: member('us1') }, /has no sites: first name its present site/],
      [bootstrap('n1'), { kind: 'site', ...full('EU') }, /a site's name is/],
      [threeSites(), { kind: 'join', member: pumpedMember('x') }, /x needs the setting "site"/],
      [threeSites(), { kind: 'replace', id: 'eu1', member: member('us9') }, /cannot replace a member of eu/],
      [threeSites(), { kind: 'site', ...full('ap') }, /no member is in site ap/],
      [one, { kind: 'site', name: 'eu', role: 'new' }, /eu is the only full site/],
      [one, { kind: 'leave', id: 'eu1' }, /at least one member must remain/],
      [sixth, { kind: 'site', ...full('f') }, /may have 15 replicas of a key, not 16/],
    ];
    for (const [topology, request, message] of cases)
      assert.throws(() => applyRequest(topology, request, 1, 0), message);
  });
});
