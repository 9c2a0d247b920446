/**
 * The client code that `dure config init` prints: the setups of docs/coding/connecting.md, with a login and TLS. Each library
 * connects to the Sentinels and to the master separately, so both get them. The login comes from the environment, so the output
 * holds no secret.
 */

import type { ClusterPlan } from './cluster-plan.ts';
import { AUTHORITY_FILE } from './shared-secrets.ts';

/** Creates a user that the three libraries can work with, and that can neither flush nor administer. */
export const APPLICATION_USER = 'ACL SETUSER app on >PASSWORD ~* &* +@all -@dangerous +info +role +sentinel';

/** Returns the code for each library. Names and hosts cannot contain quotes. */
export function clientSettings({ clusterName, nodes }: ClusterPlan): Readonly<Record<string, string>> {
  const objects = nodes.map(({ host, respPort }) => `{ host: '${host}', port: ${respPort} }`).join(', ');
  const tuples = nodes.map(({ host, respPort }) => `('${host}', ${respPort})`).join(', ');
  const login = `const login = { username: process.env.DURE_USER ?? 'default', password: process.env.DURE_PASSWORD };
const ca = readFileSync('${AUTHORITY_FILE}');`;
  return {
    ioredis: `import { readFileSync } from 'node:fs';
import { Redis } from 'ioredis';

${login}
const redis = new Redis({
  name: '${clusterName}',
  sentinels: [${objects}],
  ...login,
  sentinelUsername: login.username,
  sentinelPassword: login.password,
  tls: { ca },
  sentinelTLS: { ca },
  enableTLSForSentinelMode: true,
  connectTimeout: 1000,
  sentinelCommandTimeout: 1000,
  socketTimeout: 4000,
  autoResendUnfulfilledCommands: false,
});
redis.on('error', console.error);`,

    'node-redis': `import { readFileSync } from 'node:fs';
import { createSentinel } from 'redis';

${login}
const socket = { tls: true, ca, connectTimeout: 1000 };
const redis = createSentinel({
  name: '${clusterName}',
  sentinelRootNodes: [${objects}],
  sentinelClientOptions: { ...login, pingInterval: 500, socket: { ...socket, socketTimeout: 1500 } },
  nodeClientOptions: { ...login, socket },
  maxCommandRediscovers: 0,
});
redis.on('error', console.error);
await redis.connect();`,

    'redis-py': `import os
from redis.backoff import ConstantBackoff, NoBackoff
from redis.retry import Retry
from redis.sentinel import Sentinel, SentinelManagedSSLConnection

class Connection(SentinelManagedSSLConnection):
    def connect(self):  # retries only the connecting, and no command
        Retry(ConstantBackoff(0.5), 4).call_with_retry(super().connect, lambda *_: None)

secure = dict(
    username=os.environ.get('DURE_USER', 'default'), password=os.environ['DURE_PASSWORD'],
    ssl_ca_certs='${AUTHORITY_FILE}', ssl_check_hostname=True,
)
sentinel = Sentinel(
    [${tuples}],
    sentinel_kwargs=dict(secure, ssl=True, socket_timeout=0.5, retry=Retry(NoBackoff(), 0)),
)
redis = sentinel.master_for(
    '${clusterName}', connection_class=Connection, **secure,
    socket_connect_timeout=1, socket_timeout=4, retry=Retry(NoBackoff(), 0),
)`,
  };
}
