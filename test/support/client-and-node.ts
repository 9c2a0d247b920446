/**
 * An embedded node and a client that is connected to its Redis port, for tests of the API that both provide.
 *
 * The client logs in as a user with the rules that docs/operating/users.md recommends: it may access only the keys `client:*` and
 * the channels `client.*`, and run no dangerous command. Such a user exercises more code than an unrestricted one.
 */

import assert from 'node:assert/strict';
import { type Client, connect, type Space } from '../../client/index.ts';
import { createNode, type EmbeddedNode, type NodeOptions } from '../../embed/index.ts';
import { freePortBase } from './ports.ts';
import { RedisClient, show } from './redis-client.ts';

export interface ClientAndNode {
  readonly client: Client<unknown>;
  readonly node: EmbeddedNode<unknown>;
  /** The keys `client:*`, through both. */
  readonly spaces: Readonly<Record<'client' | 'node', Space<unknown>>>;
  /** The options that connect another client as the same user. */
  readonly login: { readonly nodes: readonly string[]; readonly user: string; readonly password: string };
  /** Runs a command as the unrestricted default user, and returns the reply as text. */
  administer(line: string): Promise<string>;
}

/** Fails if the node has denied the user anything, unless the test has reset `ACL LOG` since. */
export async function withClientAndNode(
  run: (fixture: ClientAndNode) => Promise<void>,
  options: Pick<NodeOptions<unknown>, 'crossSlot'> = {},
): Promise<void> {
  const resp = await freePortBase(1);
  const node = await createNode({ nodeId: 'solo', memory: true, ports: { resp }, ...options });
  const administrator = new RedisClient(resp);
  const administer = async (line: string): Promise<string> => show(await administrator.ask(line.split(' ')));
  try {
    assert.equal(await administer('ACL SETUSER app on >s3cret ~client:* &client.* +@all -@dangerous'), '+OK');
    const login = { nodes: [`127.0.0.1:${resp}`], user: 'app', password: 's3cret' };
    const client = await connect(login);
    try {
      const spaces = { client: client.space('client:'), node: node.space('client:') };
      await run({ client, node, spaces, login, administer });
    } finally {
      await client.close({ graceMs: 0 });
    }
    // The client ignores the replies to some of its own commands.
    assert.equal(await administer('ACL LOG'), '[]');
  } finally {
    administrator.end();
    await node.close({ graceMs: 0 });
  }
}
