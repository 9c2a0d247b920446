/**
 * The audit log: records which user ran which command, in the log of the node that received it. It contains
 * names, never values or passwords.
 *
 * | `log.audit` | Records |
 * |-------------|---------|
 * | `changes`   | changes to users, policies, members, settings and functions; FLUSHALL and FLUSHDB; failed logins |
 * | `writes`    | the above, and every command that writes keys |
 * | `all`       | the above, and every command that reads keys |
 */

import { byteString, bytesOf, utf8Text } from '../../base/bytes.ts';
import type { Log } from '../../ports/log.ts';
import { ErrorReply, type RespValue } from '../../resp/value.ts';
import type { Asker, AuditLog, Command } from '../core/command.ts';
import { keysOf } from '../core/key-specs.ts';

export const AUDIT_LEVELS = ['off', 'changes', 'writes', 'all'] as const;
export type AuditLevel = (typeof AUDIT_LEVELS)[number];

/** Commands that are audited at every level except `off`. */
const changing: ReadonlySet<string> = new Set([
  ...['acl|setuser', 'acl|deluser', 'dure.policy|set', 'dure.policy|unset', 'config|set', 'client|kill'],
  ...['flushall', 'flushdb', 'function|load', 'function|delete', 'function|flush', 'function|restore'],
]);

const namesMax = 10;
const letterMax = 200;

function shown(text: string): string {
  const whole = utf8Text(bytesOf(text));
  return whole.length > letterMax ? `${whole.slice(0, letterMax)}…` : whole;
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
  const words = args.slice(2).map((arg) => byteString(arg));
  switch (fullName) {
    case 'acl|setuser':
      // A rejected rule may be a password that lacks its prefix, so log only the username.
      return isDone
        ? words.map((word, at) => (at === 0 ? word : withoutPassword(word))).join(' ')
        : words[0]!;
    case 'acl|deluser':
    case 'dure.policy|set':
    case 'dure.policy|unset':
    case 'function|delete':
      return words.join(' ');
    case 'config|set':
      return words.filter((_, at) => at % 2 === 0).join(' ');
    default: {
      if (spec.keys === undefined) return '';
      const more = keys.length > namesMax ? ` and ${keys.length - namesMax} more` : '';
      return keys.slice(0, namesMax).map(shown).join(' ') + more;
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
  get isOfKeys(): boolean {
    return this.#level === 'writes' || this.#level === 'all';
  }

  hears({ fullName, spec, flags }: Command): boolean {
    if (this.#level === 'off') return false;
    if (changing.has(fullName)) return true;
    if (!this.isOfKeys || spec.keys === undefined || spec.keys.flags === 'not_key') return false;
    return this.#level === 'all' || flags.has('write') || spec.group === 'scripting';
  }

  /** Records a completed command. @param args including the command name */
  note(asker: Asker, command: Command, args: readonly Uint8Array[], reply: RespValue | undefined): void {
    if (!this.hears(command)) return;
    const hasArguments = args.length >= Math.abs(command.spec.arity);
    const keys = hasArguments && command.spec.keys !== undefined ? keysOf(command, args) : [];
    const outcome = reply instanceof ErrorReply ? reply.code : 'done';
    const detail = hasArguments ? shown(detailOf(command, args, keys, outcome === 'done')) : '';
    this.tell(asker, command.fullName, detail, outcome);
  }

  /** Writes an audit entry. @param outcome `done`, or the error code */
  tell({ user, from }: Asker, action: string, detail: string, outcome: string): void {
    if (this.#level === 'off') return;
    this.#log!.write('info', 'audit', { user: shown(user), from, action, detail, outcome });
  }
}

/** An audit log that records nothing. */
export const AUDIT_OFF: Audit = new Audit();
