/** Each kind of topology change: the content of its epochs, and the errors of invalid requests. */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { CodedError, type ErrorCode } from '../../../src/base/errors.ts';
import { copiesOf } from '../../../src/http/api/topology-plan.ts';
import { oldPlacement } from '../../../src/migrate/old-placement.ts';
import { place, setCountOf } from '../../../src/ring/placement.ts';
import {
  advanceEpoch,
  applyRequest,
  cancelChange,
  FORCED_EPOCHS,
  forceRemove,
  isBusy,
  isReturningFromSwitch,
  mustRollBack,
  removeDepartedReplicas,
} from '../../../src/topology/changes.ts';
import { checkTopology } from '../../../src/topology/checks.ts';
import { decodeTopology, encodeTopology } from '../../../src/topology/codec.ts';
import { memberState } from '../../../src/topology/member-state.ts';
import type { TopologyRequest } from '../../../src/topology/request.ts';
import { EPOCH_MAX, Topology } from '../../../src/topology/topology.ts';
import { partitionsOf } from '../../support/ring-balance.ts';
import {
  begin,
  beginCopy,
  bootstrapTopology,
  bootstrapTopologyOfSize,
  completeChange,
  listsOf,
  memberOf,
} from '../../support/topologies.ts';

const three = bootstrapTopologyOfSize(3);

function refuses(topology: Topology, request: TopologyRequest, code: ErrorCode, pattern: RegExp): void {
  assert.throws(
    () => applyRequest(topology, request, 7, 61_000),
    (error) => {
      assert.ok(error instanceof CodedError);
      assert.equal(error.code, code);
      assert.equal(error.outcome, 'fail');
      assert.match(error.message, pattern);
      return true;
    },
  );
}

/** Asserts that the request is already satisfied, and leaves the topology unchanged. */
function assertNoChange(topology: Topology, request: TopologyRequest): void {
  assert.equal(applyRequest(topology, request, 8, 2_000).topology, topology);
}

const ids = (topology: Topology): string[] => topology.members.map(({ id }) => id);

describe('a join', () => {
  const request: TopologyRequest = { kind: 'join', member: memberOf(4) };

  test('goes through enrol, copy and switch to a table that includes the joining node', () => {
    const enrol = begin(three, request, 42);
    assert.deepEqual([enrol.epoch, enrol.phase, ids(enrol)], [2, 'enrol', ['n1', 'n2', 'n3', 'n4']]);
    assert.deepEqual(
      [enrol.read, enrol.other, enrol.old, enrol.next],
      [three.read, undefined, undefined, three.read],
    );
    assert.deepEqual([enrol.joiningNodes.map(({ id }) => id), enrol.voters.length], [['n4'], 3]);
    assert.deepEqual(
      ['n1', 'n4', 'n5'].map((id) => memberState(enrol, id)),
      ['owning', 'joining', 'gone'],
    );
    assert.equal(enrol.isMoving(0), false);
    const copy = advanceEpoch(enrol);
    assert.deepEqual([copy.epoch, copy.phase, ids(copy)], [3, 'copy', ['n1', 'n2', 'n3', 'n4']]);
    assert.equal(copy.read, three.read);
    assert.ok(copy.other!.has('n4'));
    const change = { kind: 'join', id: 42, nodes: ['n4'], gone: [], epoch: 2, beganAt: 1000 };
    assert.deepEqual(copy.change, change);
    const switched = advanceEpoch(copy);
    assert.deepEqual([switched.epoch, switched.phase], [4, 'switch']);
    assert.equal(switched.read, copy.other);
    assert.equal(switched.other, copy.read);
    const steady = advanceEpoch(switched);
    assert.deepEqual([steady.epoch, steady.phase, steady.other], [5, 'steady', undefined]);
    assert.equal(steady.read, copy.other);
    assert.deepEqual(steady.change, change);
    for (const topology of [enrol, copy, switched, steady]) {
      checkTopology(topology);
      assertNoChange(topology, request);
    }
  });

  test('fails validation if its epoch does not describe the joining node consistently', () => {
    const enrol = begin(three, request);
    const { epoch, phase, members, read, other, change } = enrol;
    const content = { epoch, phase, members, read, other, change };
    const wrong: [object, RegExp][] = [
      [{ change: { ...change, nodes: ['n3'] } }, /n4 is a member but is in no ring table/],
      [{ other: read }, /two tables/],
      [{ phase: 'steady' }, /n4 is a member but is in no ring table/],
      [{ change: undefined }, /no change is in progress/],
      [{ change: { ...change, kind: 'replace' } }, /exactly one lost member/],
    ];
    for (const [part, pattern] of wrong) assert.throws(() => checkTopology({ ...content, ...part }), pattern);
  });

  test('is refused if repeated with another address, weight or zone', () => {
    const { member } = request as { member: ReturnType<typeof memberOf> };
    const enrol = begin(three, request);
    refuses(
      enrol,
      { kind: 'join', member: { ...member, host: 'elsewhere' } },
      'invalid',
      /a different host \(10/,
    );
    const copy = advanceEpoch(enrol);
    refuses(
      copy,
      { kind: 'join', member: { ...member, weight: 2 } },
      'invalid',
      /a different weight \(1, not 2\)/,
    );
    refuses(copy, { kind: 'join', member: { ...member, zone: 'y' } }, 'invalid', /a different zone/);
  });

  test('is refused for an invalid member, and for an address that is in use', () => {
    const bad = (part: object, pattern: RegExp): void =>
      refuses(three, { kind: 'join', member: { ...memberOf(4), ...part } }, 'invalid', pattern);
    bad({ id: 'a b' }, /a node ID is/);
    bad({ id: '' }, /a node ID is/);
    bad({ host: 'two words' }, /not a valid host/);
    bad({ weight: 0 }, /weight of n4 must be above 0/);
    bad({ weight: Number.NaN }, /weight of n4 must be above 0/);
    bad({ zone: '' }, /zone of n4/);
    bad({ peerPort: 70_000 }, /70000 is not a valid port/);
    bad({ respPort: 7371 }, /port 7371 twice/);
    bad({ host: '10.0.0.2' }, /10\.0\.0\.2:6371 cannot be an address of n4: it belongs to n2/);
    bad({ host: '10.0.0.2', respPort: 1, peerPort: 2, httpPort: 6371 }, /10\.0\.0\.2:6371/);
  });

  test('treats port 0 as unassigned', () => {
    const ports = { respPort: 0, peerPort: 0, httpPort: 0 };
    const initial = bootstrapTopology(
      [1, 2, 3].map((number) => ({ ...memberOf(number), host: 'h', ...ports })),
    );
    assert.equal(begin(initial, { kind: 'join', member: { ...memberOf(4), host: 'h', ...ports } }).epoch, 2);
  });
});

describe('a leave', () => {
  test('keeps the member until the change is complete', () => {
    const four = bootstrapTopologyOfSize(4);
    const copy = begin(four, { kind: 'leave', id: 'n2' });
    assert.ok(copy.has('n2') && copy.read.has('n2') && !copy.other!.has('n2'));
    const switched = advanceEpoch(copy);
    assert.ok(switched.has('n2'));
    const steady = advanceEpoch(switched);
    assert.deepEqual(ids(steady), ['n1', 'n3', 'n4']);
    for (const topology of [copy, switched, steady]) assertNoChange(topology, { kind: 'leave', id: 'n2' });
    refuses(
      steady,
      { kind: 'leave', id: 'n9' },
      'invalid',
      /n9 is not a member; the members are n1, n3, n4;/,
    );
  });

  test('is allowed with a warning if fewer than N members remain', () => {
    const { topology, warnings } = applyRequest(three, { kind: 'leave', id: 'n2' }, 1, 0);
    assert.equal(topology.next.listLength, 2);
    assert.match(warnings.join(), /Only 2 members will be left: keys have 2 replicas instead of 3/);
    assert.deepEqual(
      applyRequest(bootstrapTopologyOfSize(4), { kind: 'leave', id: 'n2' }, 1, 0).warnings,
      [],
    );
  });

  test('is refused for the last member', () => {
    const one = bootstrapTopologyOfSize(1);
    refuses(one, { kind: 'leave', id: 'n1' }, 'invalid', /n1 is the last member/);
    refuses(one, { kind: 'remove', ids: ['n1'] }, 'invalid', /at least one member must remain/);
  });
});

describe('a change in progress', () => {
  const enrol = begin(three, { kind: 'join', member: memberOf(4) }, 99);
  const copy = advanceEpoch(enrol);

  test('is named in the error that refuses another change', () => {
    const pattern = /join n4 \(change 99, phase copy, started 1m ago\); wait for it, or cancel it/;
    refuses(copy, { kind: 'join', member: memberOf(5) }, 'unavailable', pattern);
    refuses(copy, { kind: 'leave', id: 'n1' }, 'unavailable', pattern);
    refuses(copy, { kind: 'weight', id: 'n1', weight: 2 }, 'unavailable', pattern);
    refuses(copy, { kind: 'replace', id: 'n1', member: memberOf(5) }, 'unavailable', pattern);
    refuses(advanceEpoch(copy), { kind: 'leave', id: 'n1' }, 'unavailable', /phase switch.*; wait for it;/);
    const enrolling = /phase enrol, started 1m ago\); wait for it, or cancel it/;
    refuses(enrol, { kind: 'weight', id: 'n4', weight: 2 }, 'unavailable', enrolling);
    refuses(enrol, { kind: 'leave', id: 'n4' }, 'unavailable', enrolling);
  });

  test('can be cancelled only before the switch, which restores the table and the members', () => {
    for (const during of [enrol, copy]) {
      const back = cancelChange(during).topology;
      assert.deepEqual([back.epoch, back.phase, ids(back)], [during.epoch + 1, 'steady', ['n1', 'n2', 'n3']]);
      assert.equal(back.read, three.read);
      assert.equal(back.change!.isCancelled, true);
      checkTopology(back);
      assertNoChange(back, { kind: 'cancel' });
    }
    const back = cancelChange(copy).topology;
    refuses(advanceEpoch(copy), { kind: 'cancel' }, 'unavailable', /can no longer be cancelled/);
    refuses(three, { kind: 'cancel' }, 'invalid', /no change in progress/);
    const again = beginCopy(back, { kind: 'join', member: memberOf(4) });
    assert.equal(again.epoch, 6);
    // Each table carries the number of its own epoch.
    assert.equal(again.other!.epoch, 6);
    assert.equal(copy.other!.epoch, 3);
  });

  test('restores weights and removed members when it is cancelled', () => {
    const reweighted = begin(three, { kind: 'weight', id: 'n1', weight: 3 });
    assert.equal(reweighted.member('n1')!.weight, 3);
    assert.deepEqual(cancelChange(reweighted).topology.members, three.members);
    const four = bootstrapTopologyOfSize(4);
    const removing = begin(four, { kind: 'remove', ids: ['n3'] });
    assert.deepEqual(cancelChange(removing).topology.members, four.members);
    const replacing = begin(four, { kind: 'replace', id: 'n3', member: memberOf(5) });
    assert.equal(replacing.phase, 'enrol');
    for (const during of [replacing, advanceEpoch(replacing)])
      assert.deepEqual(cancelChange(during).topology.members, four.members);
  });
});

describe('removed members', () => {
  const five = bootstrapTopologyOfSize(5);

  test('cease to be members in the first epoch, but own partitions until the switch', () => {
    const copy = begin(five, { kind: 'remove', ids: ['n2', 'n2'] });
    assert.ok(!copy.has('n2') && copy.read.has('n2') && !copy.other!.has('n2'));
    assert.deepEqual(copy.change!.gone, ['n2']);
    assert.deepEqual(copy.departedReplicas, ['n2']);
    const steady = advanceEpoch(advanceEpoch(copy));
    assert.deepEqual(steady.departedReplicas, []);
    for (const topology of [copy, advanceEpoch(copy), steady]) {
      checkTopology(topology);
      assertNoChange(topology, { kind: 'remove', ids: ['n2'] });
    }
  });

  test('must be named, and be members', () => {
    refuses(five, { kind: 'remove', ids: [] }, 'invalid', /specify which members/);
    refuses(five, { kind: 'remove', ids: ['n1', 'n9'] }, 'invalid', /n9 is not a member/);
  });

  test('are only marked as gone during another change, and leave the tables afterwards', () => {
    const copy = beginCopy(five, { kind: 'join', member: memberOf(6) });
    for (const during of [copy, advanceEpoch(copy)]) {
      const without = begin(during, { kind: 'remove', ids: ['n2'] });
      assert.equal(without.epoch, during.epoch + 1);
      assert.equal(without.phase, during.phase);
      assert.equal(without.read, during.read);
      assert.equal(without.other, during.other);
      assert.ok(!without.has('n2') && without.change!.gone.includes('n2'));
      assert.deepEqual(without.change!.nodes, ['n6']);
      checkTopology(without);
      assertNoChange(without, { kind: 'remove', ids: ['n2'] });
      const switched = without.phase === 'copy' ? advanceEpoch(without) : without;
      const steady = advanceEpoch(switched);
      assert.deepEqual(steady.departedReplicas, ['n2']);
      checkTopology(steady);
      refuses(steady, { kind: 'join', member: memberOf(2) }, 'unavailable', /n2 is being removed/);
      const clean = removeDepartedReplicas(steady, 5, 0)!;
      assert.deepEqual([clean.phase, clean.change!.kind, clean.change!.gone], ['copy', 'remove', ['n2']]);
      const end = advanceEpoch(advanceEpoch(clean));
      assert.deepEqual([end.departedReplicas, ids(end)], [[], ['n1', 'n3', 'n4', 'n5', 'n6']]);
      assert.equal(removeDepartedReplicas(end, 5, 0), undefined);
    }
    assert.equal(removeDepartedReplicas(copy, 5, 0), undefined);
  });

  test('get no partitions in the new table if they are removed during enrol', () => {
    // With five replicas, two members that are gone are no majority.
    const wide = bootstrapTopology(five.members, 64, 5);
    for (const kind of ['join', 'replace'] as const) {
      const enrol = begin(wide, { kind, id: 'n1', member: memberOf(6) });
      const without = begin(enrol, { kind: 'remove', ids: ['n2'] });
      assert.deepEqual([without.phase, without.epoch, without.has('n2')], ['enrol', 3, false]);
      const copy = advanceEpoch(without);
      assert.deepEqual([copy.phase, copy.other!.has('n2'), copy.other!.has('n6')], ['copy', false, true]);
      const steady = advanceEpoch(advanceEpoch(copy));
      const left = kind === 'join' ? ['n1', 'n3', 'n4', 'n5', 'n6'] : ['n3', 'n4', 'n5', 'n6'];
      assert.deepEqual([ids(steady), steady.departedReplicas], [left, []]);
      for (const topology of [without, copy, steady]) checkTopology(topology);
    }
  });

  test('cancel their own join if they are removed before the switch', () => {
    const enrol = begin(five, { kind: 'join', member: memberOf(6) });
    const copy = advanceEpoch(enrol);
    for (const during of [enrol, copy]) {
      const back = begin(during, { kind: 'remove', ids: ['n6'] });
      assert.deepEqual([back.phase, back.change!.isCancelled, ids(back)], ['steady', true, ids(five)]);
      assert.equal(back.read, five.read);
      assertNoChange(back, { kind: 'remove', ids: ['n6'] });
    }
    const switched = begin(advanceEpoch(copy), { kind: 'remove', ids: ['n6'] });
    assert.deepEqual([switched.phase, switched.departedReplicas], ['switch', ['n6']]);
    const replacing = begin(five, { kind: 'replace', id: 'n1', member: memberOf(6) });
    for (const during of [replacing, advanceEpoch(replacing)]) {
      const both = begin(during, { kind: 'remove', ids: ['n6', 'n2'] });
      assert.deepEqual([both.phase, ids(both)], ['steady', ['n1', 'n3', 'n4', 'n5']]);
      assert.deepEqual([both.departedReplicas, both.change!.gone], [['n2'], ['n2']]);
      checkTopology(both);
    }
  });

  test('that are still in the table are dropped by the next change of any kind', () => {
    const copy = begin(beginCopy(five, { kind: 'join', member: memberOf(6) }), {
      kind: 'remove',
      ids: ['n2'],
    });
    const steady = advanceEpoch(advanceEpoch(copy));
    const next = begin(steady, { kind: 'weight', id: 'n1', weight: 2 });
    assert.deepEqual(next.change!.gone, ['n2']);
    assert.ok(!next.other!.has('n2'));
    checkTopology(next);
    assert.deepEqual(cancelChange(next).topology.departedReplicas, ['n2']);
  });
});

describe('a replacement', () => {
  test('takes exactly the replicas of the replaced member, and may reuse its address', () => {
    const five = bootstrapTopologyOfSize(5, 5);
    const member = { ...memberOf(3), id: 'new' };
    const zoned = { ...member, zone: five.member('n3')!.zone };
    const request: TopologyRequest = { kind: 'replace', id: 'n3', member: zoned };
    const enrol = begin(five, request);
    const copy = advanceEpoch(enrol);
    for (const topology of [enrol, copy]) checkTopology(topology);
    assert.deepEqual(
      [enrol.departedReplicas, enrol.lost, copy.lost],
      [['n3'], [five.member('n3')], enrol.lost],
    );
    assert.deepEqual([...copiesOf(copy.read, copy.other!)], [['new', partitionsOf(five.read, 'n3').length]]);
    const steady = advanceEpoch(advanceEpoch(copy));
    for (const topology of [enrol, copy, advanceEpoch(copy), steady]) assertNoChange(topology, request);
    const renamed = listsOf(five).map((list) => list.map((id) => (id === 'n3' ? 'new' : id)));
    assert.deepEqual(listsOf(steady), renamed);
  });

  test('is refused by an existing member, under the same id, of an unknown member, or at a used address', () => {
    refuses(three, { kind: 'replace', id: 'n1', member: memberOf(2) }, 'invalid', /n2 is already a member/);
    refuses(three, { kind: 'replace', id: 'n1', member: memberOf(1) }, 'invalid', /just restart it/);
    refuses(three, { kind: 'replace', id: 'n9', member: memberOf(4) }, 'invalid', /n9 is not a member/);
    const taken = { ...memberOf(4), host: '10.0.0.2' };
    refuses(three, { kind: 'replace', id: 'n1', member: taken }, 'invalid', /belongs to n2/);
  });
});

describe('a weight change', () => {
  test("changes the member's share, and does nothing if the weight is the same", () => {
    const five = bootstrapTopologyOfSize(5, 1, 1024);
    const steady = completeChange(five, { kind: 'weight', id: 'n1', weight: 0.5 });
    const counts = steady.read.replicaCounts();
    assert.ok(Math.abs(counts[0]! / (3 * 1024) - 0.5 / 4.5) < 0.01, `${counts}`);
    assertNoChange(steady, { kind: 'weight', id: 'n1', weight: 0.5 });
    assertNoChange(begin(five, { kind: 'weight', id: 'n1', weight: 2 }), {
      kind: 'weight',
      id: 'n1',
      weight: 2,
    });
    refuses(five, { kind: 'weight', id: 'n1', weight: -1 }, 'invalid', /above 0/);
    refuses(five, { kind: 'weight', id: 'n9', weight: 1 }, 'invalid', /not a member/);
  });
});

describe('a rebalance', () => {
  const members = [1, 2, 3, 4, 5, 6].map((number) => memberOf(number));
  const released = Topology.bootstrap(members, place(undefined, members, { style: oldPlacement }));

  test('converts a scattered table once, and can be cancelled', () => {
    const copy = begin(released, { kind: 'rebalance' });
    assert.deepEqual([copy.phase, setCountOf(copy.read), setCountOf(copy.next)], ['copy', 20, 6]);
    assert.deepEqual(decodeTopology(encodeTopology(copy)).change, copy.change);
    assertNoChange(copy, { kind: 'rebalance' });
    assertNoChange(completeChange(released, { kind: 'rebalance' }), { kind: 'rebalance' });
    assertNoChange(bootstrapTopology(members), { kind: 'rebalance' });
    assert.equal(begin(copy, { kind: 'cancel' }).read, released.read);
  });

  test('is the one change for which other requests need not wait', () => {
    const rebalancing = begin(released, { kind: 'rebalance' });
    const leaving = begin(released, { kind: 'leave', id: 'n1' });
    assert.deepEqual([released, rebalancing, leaving].map(isBusy), [false, false, true]);
  });

  test('is refused while another change is in progress', () => {
    const leaving = begin(released, { kind: 'leave', id: 'n1' });
    refuses(leaving, { kind: 'rebalance' }, 'unavailable', /another change is in progress: leave n1/);
  });
});

describe('a forced removal', () => {
  test('continues a thousand epochs later, without the lost members', () => {
    const five = bootstrapTopologyOfSize(5);
    const gone = five.read.preferenceList(0);
    const { topology, warnings } = forceRemove(five, gone, 3, 0);
    assert.equal(topology.epoch, 1 + FORCED_EPOCHS);
    assert.deepEqual([topology.phase, ids(topology)], ['copy', ids(five).filter((id) => !gone.includes(id))]);
    assert.match(
      warnings[0]!,
      /partitions had no other replica: data that only the removed members held is lost/,
    );
    assert.match(warnings[1]!, /Only 2 members will be left/);
    checkTopology(topology);
    assertNoChange(topology, { kind: 'force', gone });
    refuses(five, { kind: 'force', gone: ids(five) }, 'invalid', /at least one member must remain/);
  });

  test('keeps the phase and tables of a change in progress', () => {
    const enrol = begin(bootstrapTopologyOfSize(5), { kind: 'join', member: memberOf(6) });
    for (const during of [enrol, advanceEpoch(enrol), advanceEpoch(advanceEpoch(enrol))]) {
      const { topology } = forceRemove(during, ['n1', 'n2', 'n3'], 3, 0);
      assert.equal(topology.epoch, during.epoch + FORCED_EPOCHS);
      assert.deepEqual(
        [topology.phase, topology.read, topology.other],
        [during.phase, during.read, during.other],
      );
      checkTopology(topology);
    }
  });
});

test('a change is rolled back phase by phase if all new replicas of a partition are lost', () => {
  const copy = begin(bootstrapTopologyOfSize(4), { kind: 'leave', id: 'n4' });
  for (const during of [copy, advanceEpoch(copy)]) {
    let { topology } = forceRemove(during, ['n1', 'n2', 'n3'], 3, 0);
    assert.equal(mustRollBack(topology), true);
    const epochs: string[] = [];
    for (let i = 0; i < 3 && topology.phase !== 'steady'; i++) {
      topology = advanceEpoch(topology);
      checkTopology(topology);
      assert.equal(topology.old ?? topology.read, copy.read);
      epochs.push(topology.phase);
    }
    assert.deepEqual(epochs, during.phase === 'copy' ? ['steady'] : ['copy', 'steady']);
    assert.deepEqual([ids(topology), topology.departedReplicas], [['n4'], ['n1', 'n2', 'n3']]);
    const end = advanceEpoch(advanceEpoch(removeDepartedReplicas(topology, 4, 0)!));
    assert.deepEqual([ids(end), partitionsOf(end.read, 'n4').length], [['n4'], 64]);
  }
  assert.equal(mustRollBack(copy), false);
  // One of two members leaves and the other is lost. The leave is cancelled without --force.
  const leaving = begin(bootstrapTopologyOfSize(2), { kind: 'leave', id: 'n2' });
  const back = begin(leaving, { kind: 'remove', ids: ['n1'] });
  assert.deepEqual([back.phase, ids(back), back.departedReplicas], ['steady', ['n2'], ['n1']]);
});

test('a join is rolled back when its joining node is removed by force', () => {
  const enrol = begin(bootstrapTopologyOfSize(3), { kind: 'join', member: memberOf(4) });
  for (const during of [enrol, advanceEpoch(enrol)]) {
    assert.equal(mustRollBack(during), false);
    const { topology } = forceRemove(during, ['n4'], 3, 0);
    assert.deepEqual([topology.phase, mustRollBack(topology)], [during.phase, true]);
    const back = advanceEpoch(topology);
    assert.deepEqual([back.phase, ids(back), back.departedReplicas], ['steady', ['n1', 'n2', 'n3'], []]);
    assert.equal(back.change!.isCancelled, true);
  }
});

test('the loss of a joining node does not end a forced `copy` at once, since others may be in `switch`', () => {
  const members = [1, 2, 3, 4].map((number) => memberOf(number));
  const copy = advanceEpoch(begin(bootstrapTopology(members, 64, 5), { kind: 'join', member: memberOf(5) }));
  const without = begin(forceRemove(copy, ['n1'], 3, 0).topology, { kind: 'remove', ids: ['n5'] });
  assert.deepEqual([without.phase, isReturningFromSwitch(without)], ['copy', true]);
});

test('a joining node continues alone when all other members are removed by force', () => {
  const enrol = begin(bootstrapTopologyOfSize(2), { kind: 'join', member: memberOf(3) });
  let { topology } = forceRemove(enrol, ['n1', 'n2'], 3, 0);
  assert.deepEqual([topology.voters.map(({ id }) => id), mustRollBack(topology)], [['n3'], false]);
  for (const phase of ['copy', 'switch', 'steady']) {
    topology = advanceEpoch(topology);
    checkTopology(topology);
    assert.equal(topology.phase, phase);
  }
  assert.deepEqual([ids(topology), topology.departedReplicas], [['n3'], []]);
});

test('a change cannot be cancelled when none of the earlier members is left', () => {
  const copy = begin(bootstrapTopologyOfSize(1), { kind: 'join', member: memberOf(2) });
  const { topology } = forceRemove(copy, ['n1'], 3, 0);
  refuses(topology, { kind: 'cancel' }, 'invalid', /none of the members from before/);
});

test('a change is refused at the highest epoch number that a frame can carry', () => {
  const { members, read } = three;
  const last = new Topology({
    epoch: EPOCH_MAX,
    phase: 'steady',
    members,
    read,
    other: undefined,
    change: undefined,
  });
  refuses(last, { kind: 'leave', id: 'n1' }, 'invalid', /epoch numbers are exhausted/);
});
