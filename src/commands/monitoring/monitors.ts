/** MONITOR: sends the commands that this node receives to the connections that have asked for them. */

import { bytesOf } from '../../base/bytes.ts';
import { commandNeed } from '../../users/needs.ts';
import { reportedOf } from '../acl/command-needs.ts';
import type { Session } from '../session/session.ts';
import type { Call, Command } from '../table/command.ts';

/** The most bytes of arguments that one line shows. */
const shownBytesMax = 64 * 1024;

const namedEscapes: ReadonlyMap<number, string> = new Map(
  [...'\\"\n\r\t\x07\b'].map((char, at) => [char.charCodeAt(0), `\\${'\\"nrtab'[at]}`]),
);

/** The form of each byte in a quoted argument, as in `redis-cli`. */
const escapes: readonly string[] = Array.from(
  { length: 256 },
  (_, byte) =>
    namedEscapes.get(byte) ??
    (byte >= 0x20 && byte < 0x7f ? String.fromCharCode(byte) : `\\x${byte.toString(16).padStart(2, '0')}`),
);

/** Call it for each command that has passed its permission checks. */
export function feedMonitors(call: Call): void {
  const { statistics, table } = call.context;
  let line: Uint8Array | undefined;
  for (const session of statistics.monitors) {
    if (session.closed || !session.isMonitor) statistics.monitors.delete(session);
    else if (isShown(call.command) && maySee(session, table.findFull('monitor')!, call)) {
      line ??= lineOf(call);
      session.link.push(line);
    }
  }
}

/** Administrative commands and MIGRATE may contain passwords. */
function isShown({ flags, fullName }: Command): boolean {
  return !flags.has('admin') && fullName !== 'migrate';
}

/** The monitor's permissions may have changed since it began. */
function maySee({ account }: Session, monitor: Command, { session, command, keys }: Call): boolean {
  return (
    account.meets([commandNeed(monitor)]) &&
    account.canSeeReported(reportedOf(session, command, keys), monitor)
  );
}

function lineOf({ session, command, args, node }: Call): Uint8Array {
  const firstSecret = command.fullName === 'auth' ? 1 : command.fullName === 'hello' ? 2 : args.length;
  let line = `+${(node.wall() / 1000).toFixed(6)} [${session.database} ${session.address}]`;
  let left = shownBytesMax;
  for (const [at, arg] of args.entries()) {
    if (left <= 0) return bytesOf(`${line} "... (${args.length - at} more arguments)"\r\n`);
    line += ` "${at >= firstSecret ? '(redacted)' : escaped(arg, left)}"`;
    left -= arg.length + 3;
  }
  return bytesOf(`${line}\r\n`);
}

function escaped(arg: Uint8Array, bytesMax: number): string {
  let text = '';
  for (const byte of arg.subarray(0, bytesMax)) text += escapes[byte];
  return arg.length > bytesMax ? `${text}... (${arg.length - bytesMax} more bytes)` : text;
}
