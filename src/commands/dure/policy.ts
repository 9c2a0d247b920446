/**
 * DURE.POLICY: reads and changes the policies of key prefixes at run time. Changes apply to all nodes and
 * persist across restarts (`src/node/cluster/policies/policy-handler.ts`).
 */

import { type ByteString, byteString, bytesOf } from '../../base/bytes.ts';
import type { PolicyDone, PolicyEntry } from '../../node/api/api.ts';
import type { Policy } from '../../policy/policy.ts';
import { policyFromText, policyText } from '../../policy/policy-text.ts';
import { mapReply, type RespValue } from '../../resp/value.ts';
import { databaseOf, databasePrefix, keyInDatabase } from '../../ring/databases.ts';
import type { Account } from '../../users/account.ts';
import { isWord, refuse } from '../arguments.ts';
import { ERROR_SYNTAX } from '../error-replies.ts';
import type { Call, HandlerTable } from '../table/command.ts';

/** Returns true if the policy can apply to a key of the user. The default policy names no key. */
export function canSeePolicy(account: Account, { prefix }: PolicyEntry): boolean {
  return prefix === '' || account.canSeePrefix(prefix);
}

function entryReply(call: Call, { prefix, policy, origin, time }: PolicyEntry): RespValue {
  return mapReply({
    prefix: bytesOf(keyInDatabase(prefix)),
    policy: policyText(policy, call.node.topology.read.replicaCount),
    origin,
    'set-at': time,
  });
}

/** Returns the policies of the connection's database, and the cluster default unless the database has its own. */
function entriesOf({ node, session }: Call): readonly PolicyEntry[] {
  const own = node.policies().filter(({ prefix }) => databaseOf(prefix) === session.database);
  const hasOwnDefault = own.some(({ prefix }) => keyInDatabase(prefix) === '');
  return hasOwnDefault ? own : [...node.policies().filter(({ prefix }) => prefix === ''), ...own];
}

function list(call: Call): void {
  const visible = entriesOf(call).filter((entry) => canSeePolicy(call.session.account, entry));
  call.reply(visible.map((entry) => entryReply(call, entry)));
}

/** Returns the prefix argument, qualified with the connection's database. */
function prefixOf(call: Call): ByteString {
  return databasePrefix(call.session.database) + call.text(2);
}

/** Replies with the longest-prefix rule that matches the argument. */
function get(call: Call): void {
  const text = prefixOf(call);
  let found: PolicyEntry | undefined;
  for (const entry of call.node.policies()) {
    if (!text.startsWith(entry.prefix)) continue;
    if (found === undefined || entry.prefix.length >= found.prefix.length) found = entry;
  }
  call.reply(entryReply(call, found!));
}

function change(call: Call, policy: Policy | undefined, force: boolean): void {
  const answer: PolicyDone = (error, done) => {
    if (error !== undefined) {
      call.fail(error);
      return;
    }
    const { acknowledged, missed } = done!;
    call.reply(mapReply({ acknowledged, missed }));
  };
  call.node.setPolicy(prefixOf(call), policy, answer, { force });
}

function set(call: Call): void {
  const force = isWord(call.args.at(-1)!, 'FORCE');
  const tokens = call.args.slice(3, force ? -1 : undefined).map((word) => byteString(word));
  change(call, policyFromText(tokens.join(' '), call.node.topology.read.replicaCount), force);
}

function unset(call: Call): void {
  const [option, ...more] = call.args.slice(3);
  if (more.length > 0 || (option !== undefined && !isWord(option, 'FORCE'))) refuse(ERROR_SYNTAX);
  change(call, undefined, option !== undefined);
}

export const POLICY_HANDLERS: HandlerTable = {
  'dure.policy|list': list,
  'dure.policy|visible': list,
  'dure.policy|get': get,
  'dure.policy|set': set,
  'dure.policy|unset': unset,
};
