/** An embedded node and a client that is connected to its Redis port, for tests of the API that both provide. */

import { type Client, connect, type Space } from '../../client/index.ts';
import { createNode, type EmbeddedNode, type NodeOptions } from '../../embed/index.ts';
import { freePortBase } from './ports.ts';

export interface ClientAndNode {
  readonly client: Client<unknown>;
  readonly node: EmbeddedNode<unknown>;
  /** Both, by name. */
  readonly spaces: Readonly<Record<'client' | 'node', Space<unknown>>>;
}

export async function withClientAndNode(
  run: (fixture: ClientAndNode) => Promise<void>,
  options: Pick<NodeOptions<unknown>, 'crossSlot'> = {},
): Promise<void> {
  const resp = await freePortBase(1);
  const node = await createNode({ nodeId: 'solo', memory: true, ports: { resp }, ...options });
  try {
    const client = await connect({ nodes: [`127.0.0.1:${resp}`] });
    try {
      await run({ client, node, spaces: { client, node } });
    } finally {
      await client.close({ graceMs: 0 });
    }
  } finally {
    await node.close({ graceMs: 0 });
  }
}
