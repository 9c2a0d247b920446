/** A dispatcher over one map on the clock of this machine, asked as a server is: for tests that compare the two. */

import { ReplyParser } from '../../src/resp/reply-parser.ts';
import type { RespValue } from '../../src/resp/value.ts';
import { FakeNode } from './fake-node.ts';
import { encoded, fakeServer } from './fake-server.ts';

export type Ask = (args: readonly (string | Uint8Array)[]) => RespValue | Promise<RespValue>;

/** What it answers is encoded and read back, so that it comes through the same parser as what a server answers. */
export function askFakeNode(node: FakeNode = new FakeNode(3, 1024 ** 3)): Ask {
  const { client } = fakeServer(node);
  return (args) => {
    node.now = Date.now();
    const { reply, pending } = client.send(args);
    if (pending) throw new Error(`no answer to ${args.join(' ').slice(0, 200)}`);
    const parser = new ReplyParser();
    parser.push(encoded(reply!, client.session.protocol));
    return parser.next()!;
  };
}
