/**
 * SENTINEL: the discovery commands that non-cluster Redis clients use to find the master after losing their
 * connection.
 *
 * Every node acts as a Sentinel, and the master name is the cluster name. Every node also accepts writes, so nothing is
 * promoted: the master is just the member that an application should connect to (`sentinel-masters.ts`), and the other
 * members are its replicas.
 */

import type { MemberView } from '../../node/api/api.ts';
import { nodeIdHex } from '../../node/cluster/identity/id-hex.ts';
import { partitionsWithoutQuorum } from '../../node/services/status/availability.ts';
import { MapReply, NULL_ARRAY, type RespValue, SimpleString } from '../../resp/value.ts';
import { machineOf } from '../../ring/machines.ts';
import { refuse } from '../arguments.ts';
import { errorReply } from '../error-replies.ts';
import type { Call, Handler, HandlerTable } from '../table/command.ts';
import { siteMembersOf } from './own-site.ts';
import { machineViewOf } from './sentinel-members.ts';

const errorName = errorReply('ERR No such master with that name');

/** Returns the machines that have a Redis port, including this one. */
function reachable({ node }: Call): readonly MemberView[] {
  const members = siteMembersOf(node).filter(({ respPort }) => respPort > 0);
  return [...Map.groupBy(members, ({ id }) => machineOf(id)).values()].map((each) =>
    machineViewOf(node, each),
  );
}

function otherSentinels(call: Call): readonly MemberView[] {
  return reachable(call).filter(({ id }) => id !== machineOf(call.node.id));
}

/** Replies once the master of the caller's application is known, which can take a round trip or a failure detection. */
function replyWithMaster(
  call: Call,
  replyOf: (master: MemberView | undefined) => RespValue,
  usesReplicas = false,
): void {
  const { context, session } = call;
  const tryReply = (): boolean => {
    const master = session.closed ? undefined : context.masters.masterFor(session, usesReplicas);
    if (master !== 'pending') call.reply(replyOf(master));
    return master !== 'pending';
  };
  if (!tryReply()) context.server.poll(tryReply);
}

/**
 * Builds an instance description with the Redis fields that apply to Dure. Numbers are strings, as in Redis.
 */
function instance(
  member: MemberView,
  name: string,
  role: 'master' | 'slave' | 'sentinel',
  more: object = {},
): MapReply {
  const fields = {
    name,
    ip: member.host,
    port: member.respPort,
    runid: nodeIdHex(member.id),
    flags: member.live ? role : `${role},s_down,disconnected`,
    ...more,
  };
  return new MapReply(
    Object.entries(fields).map(([key, value]): [RespValue, RespValue] => [key, String(value)]),
  );
}

function masterInstance(call: Call, master: MemberView): MapReply {
  const { node } = call;
  // Clients reject a master that is flagged as down, and this node may be the only one that cannot reach it.
  return instance({ ...master, live: true }, node.clusterName, 'master', {
    'role-reported': 'master',
    'config-epoch': node.topology.epoch,
    'num-slaves': replicasOf(call, master).length,
    'num-other-sentinels': otherSentinels(call).length,
    quorum: 1,
  });
}

function replicasOf({ context }: Call, master: MemberView): readonly MemberView[] {
  return context.masters.members.view().candidates.filter(({ id }) => id !== master.id);
}

function replicaInstances(call: Call, master: MemberView): RespValue {
  return replicasOf(call, master).map((member) =>
    instance(member, `${member.host}:${member.respPort}`, 'slave', {
      'role-reported': 'slave',
      'master-link-status': 'ok',
      'master-host': master.host,
      'master-port': master.respPort,
    }),
  );
}

/** Wraps a handler with a check that the master name argument is the cluster name. */
function withMasterName(handler: Handler): Handler {
  return (call) => {
    if (call.text(2) !== call.node.clusterName) refuse(errorName);
    handler(call);
  };
}

function address(call: Call): void {
  if (call.text(2) !== call.node.clusterName) call.reply(NULL_ARRAY);
  else replyWithMaster(call, (member) => (member ? [member.host, String(member.respPort)] : NULL_ARRAY));
}

function masters(call: Call): void {
  replyWithMaster(call, (member) => (member ? [masterInstance(call, member)] : []));
}

function master(call: Call): void {
  replyWithMaster(call, (member) => (member ? masterInstance(call, member) : errorName));
}

function replicas(call: Call): void {
  replyWithMaster(call, (member) => (member ? replicaInstances(call, member) : []), true);
}

function others(call: Call): RespValue {
  return otherSentinels(call).map((member) => instance(member, member.id, 'sentinel'));
}

function quorum(call: Call): RespValue {
  const usable = reachable(call).filter(({ live }) => live).length;
  const lost = partitionsWithoutQuorum(call.node);
  if (lost === 0) return new SimpleString(`OK ${usable} usable Sentinels. Every key has its quorum`);
  return errorReply(`NOQUORUM ${usable} usable Sentinels. ${lost} partitions have no quorum`);
}

export const SENTINEL_HANDLERS: HandlerTable = {
  'sentinel|get-master-addr-by-name': address,
  'sentinel|masters': masters,
  'sentinel|master': withMasterName(master),
  'sentinel|sentinels': withMasterName((call) => call.reply(others(call))),
  'sentinel|replicas': withMasterName(replicas),
  'sentinel|slaves': withMasterName(replicas),
  'sentinel|ckquorum': withMasterName((call) => call.reply(quorum(call))),
  'sentinel|myid': (call) => call.reply(nodeIdHex(machineOf(call.node.id))),
};
