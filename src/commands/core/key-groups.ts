/**
 * Groups a command's keys into sets that one transaction can access: keys of one slot, with the linearizable
 * keys apart from the others. The two kinds are replicated by different protocols, so no transaction spans
 * both. In the mode `atomic`, one transaction can also access any keys of database 0 (`maySpanSlots`).
 */

import type { ByteString } from '../../base/bytes.ts';
import type { CodedError } from '../../base/errors.ts';
import { isLinearizablePolicy, type Policy } from '../../coordinator/policy.ts';
import type { RequestOptions } from '../../node/api/api.ts';
import { databaseOf } from '../../ring/databases.ts';
import { SLOT_COUNT, slotOf } from '../../ring/slots.ts';
import type { Call } from './command.ts';

/**
 * The most keys that MGET, MSET and similar commands pass to one transaction. A node is single-threaded, so a
 * transaction delays all other requests.
 */
export const GROUP_KEYS_MAX = 5000;

export function areInOneSlot(keys: readonly ByteString[]): boolean {
  if (keys.length < 2) return true;
  const slot = slotOf(keys[0]!);
  return keys.every((key) => slotOf(key) === slot);
}

/** Returns the key's policy, with the overrides of `DURE.WITH` or `DURE.CONSISTENCY` applied. */
export function policyOf({ node, requestOptions: { policy } }: Call, key: ByteString): Policy {
  const own = node.policyOf(key);
  return policy === undefined ? own : { ...own, ...policy };
}

export function hasLinearizablePolicy(call: Call, key: ByteString): boolean {
  return isLinearizablePolicy(policyOf(call, key), call.node.table.siteListLength);
}

/** Returns true if the leader of the slot orders all changes of the key. A single node needs no leader. */
export function isLinearizable(call: Call, key: ByteString): boolean {
  return call.node.table.members.length > 1 && hasLinearizablePolicy(call, key);
}

/** Returns a number that differs for two keys that no transaction in one slot may share: linearizable or not, and their home. */
function classOf(call: Call, key: ByteString): number {
  if (isLinearizable(call, key)) return 1;
  const { sites } = call.node.table;
  const home = sites.length === 0 ? undefined : call.node.policyOf(key).home;
  return home === undefined ? 0 : 3 + sites.findIndex(({ name }) => name === home);
}

/** Returns true if a transaction over several slots may access these keys. Call it outside a transaction. */
export function maySpanSlots(call: Call, keys: readonly ByteString[] = call.keys): boolean {
  if (!call.node.mayCrossSlots) return false;
  if (call.node.topology.hasSites && keys.some((key) => classOf(call, key) !== classOf(call, keys[0]!)))
    return false;
  return keys.every((key) => databaseOf(key) === 0 && policyOf(call, key).conflicts !== 'siblings');
}

/** Returns the options for a transaction of these commands, with `spansSlots` if it does. */
export function withSpan(options: RequestOptions, commands: readonly Pick<Call, 'keys'>[]): RequestOptions {
  if (commands.length === 1 && commands[0]!.keys.length < 2) return options;
  return areInOneSlot(commands.flatMap(({ keys }) => keys)) ? options : { ...options, spansSlots: true };
}

/** Returns true if keys of two databases must not share a transaction even in one slot, because one may be lent. */
export function mixesDatabases({ data }: Call, keys: readonly ByteString[]): boolean {
  return data.mayCrossSlots && keys.some((key) => databaseOf(key) !== databaseOf(keys[0]!));
}

/**
 * Returns true if a transaction over several slots wrote nothing for lack of a majority, and its keys are available
 * without one. Its parts then run separately.
 */
export function lacksMajority(
  call: Call,
  keys: readonly ByteString[],
  { code, outcome }: CodedError,
): boolean {
  if (code !== 'quorum-unreachable' || outcome === 'unknown') return false;
  return !keys.some((key) => hasLinearizablePolicy(call, key));
}

/** Returns true if a transaction wrote nothing because it exceeds a size limit. */
export function isTooLarge({ code, outcome }: CodedError): boolean {
  return (code === 'invalid' || code === 'pair-too-large') && outcome !== 'unknown';
}

/** Returns true if one transaction in one slot can access all keys of a call. */
export function isOneGroup(call: Call): boolean {
  const { keys } = call;
  if (keys.length < 2) return true;
  const first = classOf(call, call.key);
  return areInOneSlot(keys) && keys.every((key) => classOf(call, key) === first);
}

/** Positions in `Call.keys`, ascending. */
export interface KeyGroups {
  /** Each has at least two keys. */
  readonly groups: readonly (readonly number[])[];
  readonly singles: readonly number[];
}

/**
 * Divides the keys of a call into groups. In a cross-slot command, keys without a hash tag stay single: they
 * share a slot by chance, and would make the command depend on that slot's coordinator.
 * @param staysSingle selects keys that must not join a transaction
 */
export function groupsOf(call: Call, staysSingle?: (key: ByteString) => boolean): KeyGroups {
  const { keys } = call;
  const isOneSlot = areInOneSlot(keys);
  const byId: Map<number, number[]> = new Map();
  const singles: number[] = [];
  for (const [at, key] of keys.entries()) {
    if ((!isOneSlot && !key.includes('{')) || staysSingle?.(key) === true) {
      singles.push(at);
      continue;
    }
    const id = (isOneSlot ? 0 : slotOf(key)) + classOf(call, key) * SLOT_COUNT;
    const group = byId.get(id);
    if (group === undefined) byId.set(id, [at]);
    else group.push(at);
  }
  const groups: number[][] = [];
  for (const group of byId.values()) {
    if (group.length > 1) groups.push(group);
    else singles.push(group[0]!);
  }
  return { groups, singles: groups.length === 0 ? singles : singles.sort((a, b) => a - b) };
}
