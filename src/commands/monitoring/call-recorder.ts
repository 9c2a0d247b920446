/**
 * Records completed commands for SLOWLOG, COMMANDLOG, LATENCY and HOTKEYS: every command that had to wait,
 * and one in eight of the others (`Statistics.countCall`).
 */

import type { ByteString } from '../../base/bytes.ts';
import type { RespValue } from '../../resp/value.ts';
import type { Command } from '../core/command.ts';
import type { Session } from '../core/session.ts';
import { replyBytes, requestBytes } from './call-size.ts';
import type { CallLog } from './slow-log.ts';
import type { Statistics } from './statistics.ts';

/**
 * Returns true for blocking commands, whose wait is not slowness, and for commands that may contain a
 * password (AUTH, HELLO, ACL, CONFIG).
 */
function isUnlogged({ beforeAuth, flags, fullName }: Command): boolean {
  return flags.has('blocking') || beforeAuth || /^(wait|acl|config)/.test(fullName);
}

/** A completed command. */
export interface NotedCall {
  readonly session: Session;
  readonly command: Command;
  readonly args: readonly Uint8Array[];
  readonly keys: readonly ByteString[];
}

export class CallNotes {
  readonly #statistics: Statistics;
  readonly #wall: () => number;

  /** @param wall returns the wall-clock time in milliseconds */
  constructor(statistics: Statistics, wall: () => number) {
    this.#statistics = statistics;
    this.#wall = wall;
  }

  /** Records a call. No reference to its arguments is retained. */
  note(call: NotedCall, reply: RespValue | undefined, milliseconds: number): void {
    const { slowLog, latencyEvents, largeRequests, largeReplies, keyUsage } = this.#statistics;
    const sent = requestBytes(call.args);
    const answered = replyBytes(reply);
    if (keyUsage?.isActive) keyUsage.note(call.keys, milliseconds * 1000, sent + answered);
    const isSlow = milliseconds * 1000 >= slowLog.least;
    const isEvent = milliseconds >= latencyEvents.leastMs;
    const isLarge = sent >= largeRequests.least || answered >= largeReplies.least;
    if ((!isSlow && !isEvent && !isLarge) || isUnlogged(call.command)) return;
    if (isSlow) this.#log(slowLog, call, milliseconds * 1000);
    if (isEvent) latencyEvents.note('command', milliseconds, this.#wall());
    if (sent >= largeRequests.least) this.#log(largeRequests, call, sent);
    if (answered >= largeReplies.least) this.#log(largeReplies, call, answered);
  }

  #log(log: CallLog, { session, args }: NotedCall, amount: number): void {
    const { address, name, account } = session;
    log.note({ args, address, name, user: account.name, endedAt: this.#wall(), amount });
  }
}
