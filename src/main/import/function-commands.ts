/** Applies the FUNCTION commands of a replication stream, each in a form that may be retried. */

import { byteString } from '../../base/bytes.ts';
import { isWord } from '../../commands/core/arguments.ts';
import { ErrorReply } from '../../resp/value.ts';
import type { Cluster } from '../transfer/cluster.ts';
import type { Argument } from '../transfer/resp-connection.ts';

export async function applyFunctionCommand(
  args: readonly Uint8Array[],
  cluster: Cluster,
  warn: (message: string) => void,
): Promise<void> {
  const subcommand = byteString(args[1]!).toUpperCase();
  let command: readonly Argument[] = args;
  if (subcommand === 'LOAD') command = ['FUNCTION', 'LOAD', 'REPLACE', args.at(-1)!];
  if (subcommand === 'RESTORE' && !isWord(args.at(-1)!, 'FLUSH')) {
    command = ['FUNCTION', 'RESTORE', args[2]!, 'REPLACE'];
  }
  const reply = await cluster.call(command);
  if (!(reply instanceof ErrorReply) || (subcommand === 'DELETE' && /not found/i.test(reply.message))) return;
  warn(
    `Dure rejected the source's FUNCTION ${subcommand} (${reply.text}), so its function libraries differ; compare FUNCTION LIST on both sides`,
  );
}
