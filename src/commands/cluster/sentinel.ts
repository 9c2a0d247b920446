/**
 * SENTINEL: the discovery commands that non-cluster Redis clients use to find the master after losing their
 * connection.
 *
 * Every Dure node accepts writes, so there is nothing to monitor or fail over, and each node reports itself
 * as the master. A client that loses its node asks the next one it learned from SENTINEL SENTINELS, and
 * continues there immediately. The master name is the cluster name. Clients that do not ask again on their
 * own are notified by `sentinel-events.ts`.
 */

import type { MemberView } from '../../node/api/api.ts';
import { nodeIdHex } from '../../node/shared/id-hex.ts';
import { partitionsWithoutQuorum } from '../../node/status/availability.ts';
import { MapReply, NULL_ARRAY, type RespValue, SimpleString } from '../../resp/value.ts';
import { refuse } from '../core/arguments.ts';
import type { Call, HandlerTable } from '../core/command.ts';
import { errorReply } from '../core/error-replies.ts';
import { siteMembersOf } from '../core/own-site.ts';
import { successorOf } from './sentinel-events.ts';

const errorName = errorReply('ERR No such master with that name');

/** Returns the members that have a Redis port, including this node. */
function reachable({ node }: Call): readonly MemberView[] {
  return siteMembersOf(node).filter(({ respPort }) => respPort > 0);
}

/** Returns this node, or its successor while this node is draining. */
function master(call: Call): MemberView | undefined {
  const own = reachable(call).find(({ id }) => id === call.node.id);
  if (own !== undefined && !call.context.server.isDraining) return own;
  return successorOf(call.context);
}

/**
 * Builds an instance description with the Redis fields that apply to Dure. Numbers are strings, as in Redis.
 */
function instance(
  member: MemberView,
  name: string,
  role: 'master' | 'sentinel',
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

function masterInstance(call: Call): MapReply | undefined {
  const { node } = call;
  const member = master(call);
  if (member === undefined) return undefined;
  const others = reachable(call).filter(({ id }) => id !== node.id).length;
  return instance(member, node.clusterName, 'master', {
    'role-reported': 'master',
    'config-epoch': node.topology.epoch,
    'num-slaves': 0,
    'num-other-sentinels': others,
    quorum: 1,
  });
}

/** Wraps a handler with a check that the master name argument is the cluster name. */
function withMasterName(answer: (call: Call) => RespValue): (call: Call) => void {
  return (call) => {
    if (call.text(2) !== call.node.clusterName) refuse(errorName);
    call.reply(answer(call));
  };
}

function address(call: Call): void {
  const member = call.text(2) === call.node.clusterName ? master(call) : undefined;
  call.reply(member === undefined ? NULL_ARRAY : [member.host, String(member.respPort)]);
}

function others(call: Call): RespValue {
  return reachable(call)
    .filter(({ id }) => id !== call.node.id)
    .map((member) => instance(member, member.id, 'sentinel'));
}

function quorum(call: Call): RespValue {
  const usable = reachable(call).filter(({ live }) => live).length;
  const lost = partitionsWithoutQuorum(call.node);
  if (lost === 0) return new SimpleString(`OK ${usable} usable Sentinels. Every key has its quorum`);
  return errorReply(`NOQUORUM ${usable} usable Sentinels. ${lost} partitions have no quorum`);
}

export const SENTINEL_HANDLERS: HandlerTable = {
  'sentinel|get-master-addr-by-name': address,
  'sentinel|masters': (call) => call.reply([masterInstance(call) ?? []].flat()),
  'sentinel|master': withMasterName((call) => masterInstance(call) ?? refuse(errorName)),
  'sentinel|sentinels': withMasterName(others),
  // Clients that find no replica read from the master.
  'sentinel|replicas': withMasterName(() => []),
  'sentinel|slaves': withMasterName(() => []),
  'sentinel|ckquorum': withMasterName(quorum),
  'sentinel|myid': (call) => call.reply(call.node.idHex),
};
