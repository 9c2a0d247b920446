/**
 * The output of `dure node` and `dure ring`: the progress of a change, advice, the members, the ring and the location
 * of a key.
 */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import {
  type ListsJson,
  listsJson,
  type TopologyResponse,
  topologyResponse,
} from '../../../src/http/api/topology-json.ts';
import { type RebalanceProgress, rebalanceProgressOf } from '../../../src/http/client/topology-fetch.ts';
import {
  changeLine,
  changeName,
  changeOutcome,
  formatOutcome,
  membersTable,
  waitAdvice,
} from '../../../src/main/cli/node-view.ts';
import { locateKey, renderRing } from '../../../src/main/cli/ring.ts';
import { advanceEpoch, applyRequest } from '../../../src/topology/changes.ts';
import { FakeNode } from '../../support/fake-node.ts';

const joiningMember = {
  id: 'n4',
  host: '::1',
  respPort: 6374,
  peerPort: 7374,
  httpPort: 8374,
  zone: 'z2',
  weight: 1,
};

function growing(phase: 'enrol' | 'copy' = 'copy'): FakeNode {
  const node = new FakeNode(3);
  const { topology } = applyRequest(node.topology, { kind: 'join', member: joiningMember }, 7, 1000);
  node.topology = phase === 'enrol' ? topology : advanceEpoch(topology);
  return node;
}

function progressOf(part: Partial<RebalanceProgress> = {}): RebalanceProgress {
  return {
    partitions: 500,
    partitionsDone: 210,
    bytes: 12 * 1024 * 1024,
    bytesLeft: 20 * 1024 * 1024,
    bytesPerSecond: 4 * 1024 * 1024,
    waitsFor: [],
    strays: 0,
    fetching: [{ node: 'n4', partitions: 500, done: 210 }],
    ...part,
  };
}

describe('the output of dure node', () => {
  test('shows the progress of a change', () => {
    const response = topologyResponse(growing());
    assert.match(
      changeLine(response, progressOf()),
      /^join of n4 \[█{10}─{14}\] 42 % · 210 of 500 partitions · 12\.0 MiB · 4\.0 MiB\/s · 5\.0s left$/,
    );
    const fetching = [
      { node: 'n1', partitions: 10, done: 5 },
      { node: 'n4', partitions: 490, done: 205 },
    ];
    assert.match(changeLine(response, progressOf({ fetching })), / · n1 50 %, n4 41 %$/);
    assert.match(
      changeLine(response, progressOf({ partitions: 0, partitionsDone: 0 })),
      /nothing fetched yet$/,
    );
    assert.match(changeLine({ ...response, phase: 'switch' }, progressOf()), /switching replica sets$/);
    assert.equal(changeLine({ ...response, phase: 'steady' }, progressOf()), 'join of n4: done');
  });

  test('names the members that block a change, and the remedy', () => {
    const response = topologyResponse(growing());
    const waiting = progressOf({ waitsFor: ['n2'] });
    assert.match(changeLine(response, waiting), / · waits for n2$/);
    const advice = waitAdvice(waiting, response);
    assert.match(advice, /^n2 is blocking the change, .*"dure node remove n2", or .*"dure node cancel"/);
    assert.doesNotMatch(waitAdvice(waiting, { ...response, phase: 'switch' }), /cancel/);
    assert.equal(waitAdvice(progressOf(), response), '');
  });

  test('shows that a change waits for the joining node to start', () => {
    const response = topologyResponse(growing('enrol'));
    const none = { partitions: 0, partitionsDone: 0 };
    assert.match(changeLine(response, progressOf(none)), /^join of n4 \[─{24}\] · registering n4$/);
    const notStarted = progressOf({ ...none, waitsFor: ['n4'] });
    assert.match(changeLine(response, notStarted), / · waits for n4 to start$/);
    assert.match(waitAdvice(notStarted, response), /when n4 is running\. Start it, or .*"dure node cancel"/);
    const more = progressOf({ ...none, waitsFor: ['n2', 'n4'] });
    assert.match(changeLine(response, more), / · waits for n4 to start · waits for n2$/);
    assert.match(waitAdvice(more, response), /n2, n4 are blocking the change, .* or cancel the change/);
    assert.match(membersTable(response), /^n4 +joining /m);
  });

  test('adds up the progress of the nodes that know the latest epoch', () => {
    const response = topologyResponse(growing());
    const members = response.members.map((member) => ({ ...member, live: true }));
    const moves = {
      ...response.moves,
      epoch: 3,
      partitions: 10,
      partitionsDone: 4,
      bytes: 100,
      waitsFor: ['n3'],
    };
    const responses: TopologyResponse[] = [
      { ...response, node: 'n4', moves, members },
      {
        ...response,
        node: 'n1',
        moves: { ...moves, partitions: 0, partitionsDone: 0, waitsFor: [] },
        members,
      },
      { ...response, node: 'n2', epoch: 2, moves: { ...moves, partitions: 99 }, members },
    ];
    const all = rebalanceProgressOf(responses);
    assert.equal(all.partitions, 10);
    assert.equal(all.partitionsDone, 4);
    assert.deepEqual(all.fetching, [{ node: 'n4', partitions: 10, done: 4 }]);
    assert.deepEqual(all.waitsFor, ['n2', 'n3']);
  });

  test('names a change and its outcome, and lists the members', () => {
    assert.equal(changeName({ kind: 'replace', nodes: ['n5'], gone: ['n2'] }), 'replacement of n2 by n5');
    const response = topologyResponse(growing());
    assert.match(
      formatOutcome(response.change, response, 1024, 2000),
      /^join of n4: done after 2.*s, 1\.0 KiB fetched\. Epoch 3, 4 members in 1 zone\.$/,
    );
    // A cancelled change is not done, and a later change is not mistaken for the watched one.
    const change = response.change!;
    const cancelled = { ...response, change: { ...change, cancelled: true } } as const;
    assert.equal(changeOutcome(change, cancelled), 'cancelled');
    assert.match(
      formatOutcome(change, cancelled, 1024, 2000),
      /^join of n4: cancelled; .* Epoch 3, 4 members/,
    );
    const members = (state: 'owning' | 'joining') =>
      response.members.map((member) => (member.id === 'n4' ? { ...member, state } : member));
    const other = { ...change, id: change.id + 1, nodes: ['n9'] };
    const joined = { ...response, change: other, members: members('owning') };
    assert.equal(changeOutcome(change, joined), 'done');
    assert.match(formatOutcome(change, joined, 0, 2000), /^join of n4: done after /);
    assert.equal(changeOutcome(change, { ...joined, members: members('joining') }), 'cancelled');
    assert.equal(changeOutcome({ ...change, kind: 'leave' }, joined), 'cancelled');
    assert.equal(changeOutcome({ ...change, kind: 'weight' }, joined), 'unknown');
    assert.match(formatOutcome({ ...change, kind: 'weight' }, joined, 0, 2000), /another change followed/);
    const table = membersTable(response);
    assert.match(table, /^n4 +joining +z2 +1 +0 → \d+ +0 → \d+ +\[::1\]:6374, HTTP 8374/m);
    assert.match(table, /^n1 +owning +z +1 +\d+ → \d+ +1024 → \d+/m);
  });
});

describe('dure ring', () => {
  test('draws every partition, and marks the location of a key', () => {
    const node = new FakeNode(3);
    const response = topologyResponse(node);
    const lists = listsJson(node);
    const location = locateKey(response, lists, '{user:17}:cart');
    assert.equal(location.slot, 4440);
    assert.equal(location.hashed, 'user:17');
    assert.deepEqual(location.owners, node.table.preferenceList(4440));
    const text = renderRing(response, lists, location, { width: 100, color: false });
    const strip = [...text.matchAll(/│([ABC]+)│/g)].map(([, cells]) => cells).join('');
    assert.equal(strip.length, 1024);
    assert.equal(strip[277], 'ABC'[['n1', 'n2', 'n3'].indexOf(location.owners[0]!)]);
    const lines = text.split('\n');
    const mark = lines.findIndex((line) => line.includes('▲'));
    assert.equal(lines[mark]!.indexOf('▲') - lines[mark - 1]!.indexOf('│') - 1, 277 % 64);
    assert.match(text, /is in slot 4440, by its hash tag user:17, partition 277, on\n {2}1\. /);
    assert.ok(lines.every((line) => line.length <= 100));
  });

  test('marks only the replica that leads, and none if there is no leader', () => {
    const node = new FakeNode(3);
    const response = topologyResponse(node);
    const render = (lists: ListsJson): string =>
      renderRing(response, lists, locateKey(response, lists, 'k'), { width: 100, color: false });
    node.leaderOf = () => 'n2';
    const led = render(listsJson(node));
    assert.deepEqual(led.match(/n\d(?= .*: leader)|(?<=leads )\d+/g), ['0', '1024', '0', 'n2']);
    assert.doesNotMatch(led, /primary|No leader/);
    node.leaderOf = () => undefined;
    assert.match(render(listsJson(node)), /No leader for 1,024 partitions.*None of them leads now/s);
  });

  test('shows both replica sets while a partition moves', () => {
    const node = growing();
    const response = topologyResponse(node);
    const lists = listsJson(node);
    const locations = Array.from({ length: 200 }, (_, i) => locateKey(response, lists, `key:${i}`));
    const moving = locations.find(({ ownersNext }) => ownersNext?.includes('n4'));
    assert.ok(moving !== undefined);
    const text = renderRing(response, lists, moving, { width: 80, color: false });
    assert.match(text, /after the change in progress on/);
  });

  test('prints the same text with and without colours', () => {
    const node = new FakeNode(3);
    const render = (color: boolean): string =>
      renderRing(topologyResponse(node), listsJson(node), undefined, { width: 100, color });
    const sequence = new RegExp(`${String.fromCharCode(27)}\\[[0-9;]*m`, 'g');
    assert.notEqual(render(true), render(false));
    assert.equal(render(true).replace(sequence, ''), render(false));
  });
});
