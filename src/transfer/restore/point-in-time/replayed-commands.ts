/** Turns the commands of the feed into ones that a node accepts, however much they change. */

import { byteString, bytesOf } from '../../../base/bytes.ts';
import type { FeedCommand } from '../../../node/api/changes.ts';
import { dividedArguments, isDivisible } from '../../../rows/feed-commands.ts';
import type { LoggedCommand } from '../../import/append-only/command-parser.ts';

export function replayedCommands({ database, name, args }: FeedCommand): LoggedCommand[] {
  const command = (word: string, rest: readonly Uint8Array[]): LoggedCommand => ({
    database,
    name: word.toLowerCase(),
    args: [bytesOf(word), ...rest],
  });
  // Release 0.6.0 limited the elements of a command only by their number, so they may exceed the size of a request.
  if (isDivisible(name)) return dividedArguments(name, args).map((part) => command(name, part));
  if (name !== 'LPOP' && name !== 'RPOP') return [command(name, args)];
  // The feed records LTRIM as pops, whose reply would hold all removed elements and may exceed the size of a reply.
  const count = Number(byteString(args[1]!));
  const range = name === 'LPOP' ? [count, -1] : [0, -count - 1];
  return [command('LTRIM', [args[0]!, ...range.map((index) => bytesOf(String(index)))])];
}
