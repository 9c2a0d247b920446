/**
 * Overrides the keys' policies for a live import. Under a weaker policy, an increment can miss an earlier write
 * without an error while a node fails, and a prefix's default TTL would expire keys that the source keeps.
 */

import { ErrorReply } from '../../../resp/value.ts';
import { type Cluster, PermissionError } from '../../cluster.ts';
import { TransferError } from '../../errors.ts';
import { ConnectionError, type RespConnection } from '../../resp-connection.ts';

const overridden = new WeakMap<RespConnection, Promise<RespConnection>>();

/**
 * Returns a view of a cluster whose `connect` and `connection` are linearizable. Everything that writes keys while
 * following must use it, the loader and the key copier included.
 */
export function linearizableCluster(cluster: Cluster): Cluster {
  const prepared = (connection: RespConnection): Promise<RespConnection> =>
    overridden.getOrInsertComputed(connection, () => overridePolicy(connection, cluster.user));
  return {
    name: cluster.name,
    id: cluster.id,
    user: cluster.user,
    replicas: cluster.replicas,
    hasFeed: cluster.hasFeed,
    get nodes() {
      return cluster.nodes;
    },
    connect: (node) => cluster.connect(node).then(prepared),
    connection: (node) => cluster.connection(node).then(prepared),
    nodeOfSlot: (slot) => cluster.nodeOfSlot(slot),
    refresh: () => cluster.refresh(),
    call: (args) => cluster.call(args),
    pipeline: (commands, database) => cluster.pipeline(commands, database),
    logInAs: (user, password) => cluster.logInAs(user, password),
    needsLogin: () => cluster.needsLogin(),
    close: () => cluster.close(),
    [Symbol.dispose]: () => cluster.close(),
  };
}

async function overridePolicy(connection: RespConnection, user: string): Promise<RespConnection> {
  const reply = await connection.call(['DURE.CONSISTENCY', 'PC/EC', 'LWW', 'TTL=0']).catch((error: Error) => {
    throw new ConnectionError(error.message, false);
  });
  if (!(reply instanceof ErrorReply)) return connection;
  connection.close();
  if (reply.code === 'NOPERM') throw new PermissionError(reply, user);
  throw new TransferError(`${connection.address} rejected a linearizable connection: ${reply.text}`);
}
