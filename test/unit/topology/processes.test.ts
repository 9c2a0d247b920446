/** A request that names a machine applies to all its processes, in one change. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { memberIdOf } from '../../../src/ring/machines.ts';
import { decodeTopology, encodeTopology } from '../../../src/topology/codec.ts';
import { ownPortsOf, withOwnPorts } from '../../../src/topology/processes.ts';
import type { TopologyRequest } from '../../../src/topology/request.ts';
import type { Topology, TopologyMember } from '../../../src/topology/topology.ts';
import { begin, bootstrapTopologyOfSize, completeChange, memberOf } from '../../support/topologies.ts';

function processOf(number: number, process: number): TopologyMember {
  const first = memberOf(number, 'z0');
  return { ...first, id: memberIdOf(first.id, process), ...ownPortsOf(first, process) };
}

function withProcesses(machines: number): Topology {
  const join = (topology: Topology, process: number): Topology =>
    completeChange(topology, { kind: 'join', member: processOf(1, process) });
  return [2, 3].reduce(join, bootstrapTopologyOfSize(machines, machines));
}

function after(request: TopologyRequest): string[] {
  const topology = withProcesses(4);
  assert.doesNotThrow(() => decodeTopology(encodeTopology(begin(topology, request))));
  return completeChange(topology, request).members.map(({ id, weight }) =>
    weight === 1 ? id : `${id}*${weight}`,
  );
}

test('a machine leaves, is removed, is replaced or changes its weight with all its processes', () => {
  const others = ['n2', 'n3', 'n4'];
  assert.deepEqual(after({ kind: 'leave', id: 'n1' }), others);
  assert.deepEqual(after({ kind: 'remove', ids: ['n1'] }), others);
  assert.deepEqual(after({ kind: 'replace', id: 'n1', member: memberOf(5, 'z0') }), [...others, 'n5']);
  assert.deepEqual(after({ kind: 'weight', id: 'n1', weight: 2 }), ['n1*2', 'n1~2*2', 'n1~3*2', ...others]);
});

test('an additional process can leave without its machine', () => {
  assert.deepEqual(after({ kind: 'leave', id: 'n1~3' }), ['n1', 'n1~2', 'n2', 'n3', 'n4']);
});

test('the only machine cannot leave', () => {
  assert.throws(() => begin(withProcesses(1), { kind: 'leave', id: 'n1' }), /n1 is the last member/);
});

test('the first process gets its own Redis port only if its machine has several processes', () => {
  const ports = withOwnPorts(withProcesses(2).members).map((each) => [each.respPort, each.peerPort]);
  assert.deepEqual(ports, [
    [6381, 7371],
    [6391, 7391],
    [6401, 7401],
    [6371, 7371],
  ]);
});
