/**
 * What is noted of an answered command for SLOWLOG, COMMANDLOG, LATENCY and HOTKEYS: of those that waited for something, and of one in
 * eight of the others (`Statistics.countCall`).
 */

import type { ByteString } from '../../base/bytes.ts';
import type { RespValue } from '../../resp/value.ts';
import type { Command } from '../core/command.ts';
import type { Session } from '../core/session.ts';
import { replyBytes, requestBytes } from './call-size.ts';
import type { CallLog } from './slow-log.ts';
import type { Statistics } from './statistics.ts';

/** What waits for something to happen is not slow, and what may say a password (AUTH, HELLO, ACL, CONFIG SET) is shown to nobody. */
function isUnlogged({ beforeAuth, flags, fullName }: Command): boolean {
  return flags.has('blocking') || beforeAuth || /^(wait|acl|config)/.test(fullName);
}

/** What is known of a command that was answered. */
export interface NotedCall {
  readonly session: Session;
  readonly command: Command;
  readonly args: readonly Uint8Array[];
  readonly keys: readonly ByteString[];
}

export class CallNotes {
  readonly #statistics: Statistics;
  readonly #wall: () => number;

  /** @param wall milliseconds */
  constructor(statistics: Statistics, wall: () => number) {
    this.#statistics = statistics;
    this.#wall = wall;
  }

  /** @param call of whose arguments nothing is kept */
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
