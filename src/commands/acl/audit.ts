/**
 * The audit log: records which user ran which command, in the log of the node that received it. It contains
 * names, never values or passwords.
 *
 * | `log.audit` | Records |
 * |-------------|---------|
 * | `changes`   | changes to users, policies, members, settings, functions and the change feed; FLUSHALL and FLUSHDB; snapshots; failed logins |
 * | `writes`    | the above, and every command that writes keys |
 * | `all`       | the above, and every command that reads keys |
 */

import { byteString, displayText } from '../../base/bytes.ts';
import type { Log } from '../../ports/log.ts';
import { ErrorReply, type RespValue } from '../../resp/value.ts';
import type { AuditLog, Command, Requester } from '../table/command.ts';
import { keysOf } from '../table/key-specs.ts';

export const AUDIT_LEVELS = ['off', 'changes', 'writes', 'all'] as const;
export type AuditLevel = (typeof AUDIT_LEVELS)[number];

/** Commands that are audited at every level except `off`. */
const adminCommands: ReadonlySet<string> = new Set([
  'acl|setuser',
  'acl|deluser',
  'dure.policy|set',
  'dure.policy|unset',
  'dure.changes|enable',
  'dure.changes|disable',
  'config|set',
  'client|kill',
  'flushall',
  'flushdb',
  'function|load',
  'function|delete',
  'function|flush',
  'function|restore',
  'sync',
]);

const namesMax = 10;
const charsMax = 200;

function truncated(text: string): string {
  const decoded = displayText(text);
  return decoded.length > charsMax ? `${decoded.slice(0, charsMax)}…` : decoded;
}

/** Redacts everything after a password prefix (`>`, `<`, `#`, `!`) in a rule, including spaces. */
function withoutPassword(rule: string): string {
  return rule.replace(/(^|[ (])([><#!]).*$/s, '$1$2***');
}

/** Returns the command's targets and options for the log entry, without secrets. */
function detailOf(
  { fullName, spec }: Command,
  args: readonly Uint8Array[],
  keys: readonly string[],
  isDone: boolean,
): string {
  const tokens = args.slice(2).map((arg) => byteString(arg));
  switch (fullName) {
    case 'acl|setuser':
      // A rejected rule may be a password that lacks its prefix, so log only the username.
      return isDone
        ? tokens.map((word, at) => (at === 0 ? word : withoutPassword(word))).join(' ')
        : tokens[0]!;
    case 'acl|deluser':
    case 'dure.policy|set':
    case 'dure.policy|unset':
    case 'dure.changes|enable':
    case 'function|delete':
      return tokens.join(' ');
    case 'config|set':
      return tokens.filter((_, at) => at % 2 === 0).join(' ');
    default: {
      if (spec.keys === undefined) return '';
      const more = keys.length > namesMax ? ` and ${keys.length - namesMax} more` : '';
      return keys.slice(0, namesMax).map(truncated).join(' ') + more;
    }
  }
}

export class Audit implements AuditLog {
  readonly #log: Log | undefined;
  readonly #level: AuditLevel;

  constructor(log?: Log, level: AuditLevel = 'off') {
    this.#log = log;
    this.#level = level;
  }

  /** True if key commands are audited. They must then not take a fast path that bypasses the audit log. */
  get includesKeyCommands(): boolean {
    return this.#level === 'writes' || this.#level === 'all';
  }

  isAudited({ fullName, spec, flags }: Command): boolean {
    if (this.#level === 'off') return false;
    if (adminCommands.has(fullName)) return true;
    if (fullName === 'dure.changes|read') return this.#level === 'all';
    if (!this.includesKeyCommands || spec.keys === undefined || spec.keys.flags === 'not_key') return false;
    return this.#level === 'all' || flags.has('write') || spec.family === 'scripting';
  }

  /** Records a completed command. @param args including the command name */
  logCommand(
    requester: Requester,
    command: Command,
    args: readonly Uint8Array[],
    reply: RespValue | undefined,
  ): void {
    if (!this.isAudited(command)) return;
    const hasArguments = args.length >= Math.abs(command.spec.arity);
    const keys = hasArguments && command.spec.keys !== undefined ? keysOf(command, args) : [];
    const outcome = reply instanceof ErrorReply ? reply.code : 'done';
    const detail = hasArguments ? truncated(detailOf(command, args, keys, outcome === 'done')) : '';
    this.logAction(requester, command.fullName, detail, outcome);
  }

  /** Writes an audit entry. @param outcome `done`, or the error code */
  logAction({ user, from }: Requester, action: string, detail: string, outcome: string): void {
    if (this.#level === 'off') return;
    this.#log!.write('info', 'audit', { user: truncated(user), from, action, detail, outcome });
  }
}

/** An audit log that records nothing. */
export const AUDIT_OFF: Audit = new Audit();
