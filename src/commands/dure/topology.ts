/**
 * DURE.TOPOLOGY: the members and their partition counts in this node's current topology epoch, or the
 * replicas of one key.
 */

import { MapReply, mapReply, type RespValue } from '../../resp/value.ts';
import { databasePrefix } from '../../ring/databases.ts';
import { slotOf } from '../../ring/slots.ts';
import { memberState } from '../../topology/member-state.ts';
import { isWord, syntaxError } from '../arguments.ts';
import type { Call, HandlerTable } from '../table/command.ts';

function membersReply(call: Call): RespValue {
  const { node } = call;
  const { topology } = node;
  return node.members().map((member) => {
    const { id, host, respPort, peerPort, httpPort, zone, weight, live } = member;
    const { primaries, replicas } = topology.read.sharesOf(id);
    return new MapReply([
      ['id', id],
      ['state', memberState(topology, id)],
      ['host', host],
      ['port', respPort],
      ['peer-port', peerPort],
      ['http-port', httpPort],
      ['zone', zone],
      // A string, as Redis returns non-integer numbers.
      ['weight', String(weight)],
      ['live', live ? 1 : 0],
      ['primaries', primaries],
      ['replicas', replicas],
      ['replicas-next', topology.next.sharesOf(id).replicas],
    ]);
  });
}

function clusterTopology(call: Call): void {
  const { topology } = call.node;
  const { epoch, phase, change, partitionCount, read } = topology;
  const isChanging = phase !== 'steady' && change !== undefined;
  call.reply(
    mapReply({
      epoch,
      phase,
      change: isChanging ? change.kind : '',
      nodes: isChanging ? [...change.nodes] : [],
      gone: isChanging ? [...change.gone] : [],
      partitions: partitionCount,
      replicas: read.replicaCount,
      members: membersReply(call),
    }),
  );
}

function keyPlacement(call: Call): void {
  const { topology } = call.node;
  const slot = slotOf(databasePrefix(call.session.database) + call.text(2));
  const partition = topology.read.partitionOfSlot(slot);
  call.reply(
    mapReply({
      epoch: topology.epoch,
      slot,
      partition,
      owners: [...topology.read.preferenceListOfPartition(partition)],
      'owners-next': [...topology.next.preferenceListOfPartition(partition)],
    }),
  );
}

function topology(call: Call): void {
  const { args } = call;
  if (args.length === 1) clusterTopology(call);
  else if (args.length === 3 && isWord(args[1]!, 'KEY')) keyPlacement(call);
  else syntaxError();
}

export const TOPOLOGY_HANDLERS: HandlerTable = { 'dure.topology': topology };
