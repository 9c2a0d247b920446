/** Compares the users of a backup with those of a cluster. */

import { type ByteString, bytesOf } from '../../base/bytes.ts';
import { quotedKey } from '../../base/quoted-key.ts';
import type { UserRecord } from '../metadata.ts';
import type { MetadataItem, SectionPlan } from './metadata-item.ts';

/** The rules of a default user that has never been changed, without its passwords, as ACL LIST shows them. */
const initialRules = 'on sanitize-payload ~* &* +@all';

/** Resets everything except the passwords. */
const resetPermissions = ['clearselectors', 'resetkeys', 'resetchannels', '-@all'];

const notePasswordKept =
  'the default user keeps the password of this cluster, which differs from that of the backup';
const notePasswordSet =
  'the default user now needs the password that it had in the backup. A password that you configure is valid beside it, ' +
  'and replaces it after "ACL SETUSER default configpass"';

export function planUsers(saved: readonly UserRecord[], present: readonly UserRecord[]): SectionPlan {
  const rulesByName = new Map(present.map(({ name, rules }) => [name, rules]));
  const [savedDefault, ownDefault] = [defaultRulesOf(saved), defaultRulesOf(present)];
  const isKept = passwordsOf(savedDefault).some((rule) => rule !== 'nopass' && !ownDefault.includes(rule));
  return {
    items: saved.map((user) => itemOf(user, rulesByName.get(user.name))),
    hasOwn:
      present.some(({ name }) => name !== 'default') || permissionsOf(ownDefault).join(' ') !== initialRules,
    extras: present
      .filter(({ name }) => !saved.some((user) => user.name === name))
      .map(({ name }) => userLabel(name)),
    notes: isKept && !ownDefault.includes('nopass') ? [notePasswordKept] : [],
  };
}

export function userLabel(name: ByteString): string {
  return `user ${quotedKey(name)}`;
}

/** Returns true if a client needs no login. */
export function isOpen(users: readonly UserRecord[]): boolean {
  const { rules = [] } = users.find(({ name }) => name === 'default') ?? {};
  return rules.every((line) => ['on', 'nopass'].every((rule) => line.split(' ').includes(rule)));
}

function itemOf({ name, rules }: UserRecord, present: readonly ByteString[] | undefined): MetadataItem {
  const label = userLabel(name);
  const [wanted, current] = [splitRules(rules), splitRules(present ?? [])];
  const item =
    name === 'default'
      ? defaultUserItem(wanted, current)
      : ({
          target:
            present === undefined ? 'absent' : wanted.join(' ') === current.join(' ') ? 'equal' : 'different',
          isProtective: present !== undefined,
          change: changeOf(name, ['reset', ...wanted]),
        } as const);
  if (rules.length === 1) return { label, ...item };
  const problem = 'it had conflicting rules after concurrent changes; set it with ACL SETUSER';
  return { label, ...item, change: { problem } };
}

/**
 * The default user keeps its passwords, and gets those of the backup only if it needs none. ACL LIST does not distinguish the
 * configured password from others, so replacing them would lock out joining nodes, or remove the cluster's password.
 *
 * `configpass` stays in effect beside the backup's passwords. A backup has only their hashes, so an operator who no longer knows
 * them can still get in by configuring a password.
 */
function defaultUserItem(
  wanted: readonly ByteString[],
  current: readonly ByteString[],
): Omit<MetadataItem, 'label'> {
  const [permissions, ownPermissions] = [permissionsOf(wanted), permissionsOf(current).join(' ')];
  const getsPasswords = current.includes('nopass') && !wanted.includes('nopass');
  const hashes = passwordsOf(wanted);
  // Without a hash, `configpass` would leave the user open.
  const passwords = hashes.length > 0 ? ['configpass', ...hashes] : ['resetpass'];
  const isSame = permissions.join(' ') === ownPermissions;
  const isUnchanged = isSame || ownPermissions === initialRules;
  return {
    target: isSame && !getsPasswords ? 'equal' : isUnchanged ? 'absent' : 'different',
    isProtective: true,
    change: changeOf('default', [...resetPermissions, ...(getsPasswords ? passwords : []), ...permissions]),
    note: getsPasswords && hashes.length > 0 ? notePasswordSet : undefined,
  };
}

function changeOf(name: ByteString, rules: readonly ByteString[]): MetadataItem['change'] {
  return { command: ['ACL', 'SETUSER', ...[name, ...rules].map(bytesOf)] };
}

function defaultRulesOf(users: readonly UserRecord[]): ByteString[] {
  return splitRules(users.find(({ name }) => name === 'default')?.rules ?? []);
}

function splitRules(lines: readonly ByteString[]): ByteString[] {
  return lines.flatMap((line) => line.split(' '));
}

const isPasswordRule = (rule: ByteString): boolean => rule === 'nopass' || rule.startsWith('#');
const passwordsOf = (rules: readonly ByteString[]): ByteString[] => rules.filter(isPasswordRule);
const permissionsOf = (rules: readonly ByteString[]): ByteString[] =>
  rules.filter((rule) => !isPasswordRule(rule));
