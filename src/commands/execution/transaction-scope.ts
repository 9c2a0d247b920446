/**
 * Decides which keys one transaction can access, and whether a request may be divided if it cannot access them all.
 *
 * A transaction can access keys of one slot, with linearizable keys apart from those under SIBLINGS, and in a cluster with sites
 * from all others. In the mode `atomic`, it can also access the keys of several slots and databases (`maySpanSlots`), and a
 * request on a linearizable key is never divided (`isIndivisible`).
 */

import type { ByteString } from '../../base/bytes.ts';
import type { CodedError } from '../../base/errors.ts';
import type { RequestOptions } from '../../node/api/api.ts';
import { MajorityDownError } from '../../node/api/majority-down.ts';
import { mixedKeysError, type PolicyOfKey } from '../../node/api/mixed-keys.ts';
import { isLinearizablePolicy, type Policy } from '../../policy/policy.ts';
import type { ErrorReply } from '../../resp/value.ts';
import { databaseOf } from '../../ring/databases.ts';
import { SLOT_COUNT, slotOf } from '../../ring/slots.ts';
import { errorReply, replyOfError } from '../error-replies.ts';
import { GROUP_MIXED, GROUP_NONE, GROUP_SPLIT, GROUP_WIDE } from '../session/order-rules.ts';
import type { Call } from '../table/command.ts';

/**
 * The most keys that one command passes to a transaction. A node is single-threaded, so a transaction delays all other
 * requests.
 */
export const COMMAND_KEYS_MAX = 20_000;
/** The same for MGET, MSET, EXISTS and DEL on linearizable keys. They run in steps, and libraries pass them all keys of a prefix. */
export const INDEPENDENT_KEYS_MAX = 100_000;

export function manyKeysError(keysMax: number): ErrorReply {
  return errorReply(
    `ERR this command may name at most ${keysMax} keys; nothing was done; send them in several commands`,
  );
}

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

/** Returns true if a request on these keys must be one transaction, or be refused. */
export function isIndivisible(call: Call, keys: readonly ByteString[] = call.keys): boolean {
  return call.node.mayCrossSlots && keys.some((key) => hasLinearizablePolicy(call, key));
}

/** Returns true if a log orders all reads and writes of the key, at least while it has a majority. */
export function isOrdered({ node, requestOptions }: Call, key: ByteString): boolean {
  return node.groupOf(key, requestOptions) !== GROUP_NONE;
}

/**
 * Returns true if a command must be atomic for this key, even if that makes it fail.
 * @param error the failure of its transaction, if it has tried one
 */
export function needsAtomicity(call: Call, key: ByteString, error?: CodedError): boolean {
  return hasLinearizablePolicy(call, key) || (!(error instanceof MajorityDownError) && isOrdered(call, key));
}

/** Returns `Footprint.group` for a call with keys. */
export function groupOfCall(call: Call, keys: readonly ByteString[] = call.keys): number {
  const { node, requestOptions } = call;
  const first = node.groupOf(keys[0]!, requestOptions);
  let isOne = true;
  for (let at = 1; at < keys.length; at++) {
    const group = node.groupOf(keys[at]!, requestOptions);
    if (group === first) continue;
    if (group === GROUP_NONE || first === GROUP_NONE) return GROUP_MIXED;
    isOne = false;
  }
  if (isOne) return first;
  return maySpanSlots(call, keys) ? GROUP_WIDE : GROUP_SPLIT;
}

/** Returns a function whose result differs for two of these keys that no transaction in one slot may share. */
function classifierOf(call: Call, keys: readonly ByteString[]): (key: ByteString) => number {
  const { sites, members } = call.node.table;
  const isLinearizable = (key: ByteString): boolean => members.length > 1 && hasLinearizablePolicy(call, key);
  if (sites.length === 0) {
    if (!keys.some(isLinearizable)) return () => 0;
    return (key) => (policyOf(call, key).conflicts === 'siblings' ? 0 : 1);
  }
  return (key) => {
    if (isLinearizable(key)) return 1;
    const { home } = call.node.policyOf(key);
    return home === undefined ? 0 : 3 + sites.findIndex(({ name }) => name === home);
  };
}

function areOfOneClass(call: Call, keys: readonly ByteString[]): boolean {
  if (keys.length < 2) return true;
  const classOf = classifierOf(call, keys);
  const first = classOf(keys[0]!);
  return keys.every((key) => classOf(key) === first);
}

/**
 * Returns true if a transaction over several slots may access these keys. It is false for those of one database other than 0,
 * which has only one slot. Call it outside a transaction.
 */
export function maySpanSlots(call: Call, keys: readonly ByteString[] = call.keys): boolean {
  if (!call.node.mayCrossSlots) return false;
  if (call.node.topology.hasSites && !areOfOneClass(call, keys)) return false;
  if (keys.some((key) => databaseOf(key) !== 0) && !mixesDatabases(call, keys)) return false;
  return keys.every((key) => policyOf(call, key).conflicts !== 'siblings');
}

/** Returns the options for a transaction of these commands, with `spansSlots` if it does. */
export function withSpan(options: RequestOptions, commands: readonly Pick<Call, 'keys'>[]): RequestOptions {
  const all = commands.length === 1 ? commands[0]!.keys : commands.flatMap(({ keys }) => keys);
  return areInOneSlot(all) ? options : { ...options, spansSlots: true };
}

/** Returns true for keys of several databases in the mode `atomic`. Only `maySpanSlots` lets them share a transaction. */
export function mixesDatabases({ data }: Call, keys: readonly ByteString[]): boolean {
  return data.mayCrossSlots && keys.some((key) => databaseOf(key) !== databaseOf(keys[0]!));
}

/**
 * Returns true if a transaction over several slots wrote nothing because a majority is down, and its keys are available
 * without one. Its parts then run separately.
 */
export function lacksMajority(call: Call, keys: readonly ByteString[], error: CodedError): boolean {
  if (!(error instanceof MajorityDownError) || error.outcome === 'unknown') return false;
  return !keys.some((key) => hasLinearizablePolicy(call, key));
}

/** Reports that the parts of a failed transaction now run separately, unless it was only too large. */
export function reportSplit(call: Call, keys: readonly ByteString[], failure: CodedError): void {
  if (!isTooLarge(failure))
    call.node.onSplit?.(keys, policyOf(call, keys[0] ?? ''), failure.outcome === 'none');
}

/** Returns true if a transaction wrote nothing because it exceeds a size limit. */
export function isTooLarge({ code, outcome }: CodedError): boolean {
  return (code === 'invalid' || code === 'pair-too-large') && outcome !== 'unknown';
}

/** Returns true if one transaction in one slot can access all keys of a call. */
export function fitsSlotTransaction(call: Call): boolean {
  return areInOneSlot(call.keys) && areOfOneClass(call, call.keys);
}

/** Returns the refusal of a request that `isIndivisible`, if one transaction cannot access all its keys. */
export function mixedKeysErrorOf(
  call: Call,
  keys: readonly ByteString[] = call.keys,
): ErrorReply | undefined {
  if (keys.length < 2 || !isIndivisible(call, keys)) return undefined;
  const { hasSites } = call.node.topology;
  const other = keys.find((key) =>
    hasSites ? !hasLinearizablePolicy(call, key) : policyOf(call, key).conflicts === 'siblings',
  );
  if (other === undefined || (areInOneSlot(keys) && areOfOneClass(call, keys))) return undefined;
  const [first, second] = [keys.find((key) => hasLinearizablePolicy(call, key))!, other].map(
    (key): PolicyOfKey => ({ key, policy: policyOf(call, key) }),
  );
  return replyOfError(mixedKeysError(first!, second!, call.node.replicas));
}

/** Positions in `Call.keys`, ascending. */
export interface KeyDivision {
  /** The keys of each transaction, which are at least two. */
  readonly shared: readonly (readonly number[])[];
  readonly singles: readonly number[];
}

/**
 * Divides the keys of a call among transactions in one slot. If the keys are in several slots, those without a hash tag stay single: they
 * share a slot by chance, and would make the command depend on their leader or coordinator.
 * @param staysSingle selects keys that must not join a transaction
 */
export function divideKeys(call: Call, staysSingle?: (key: ByteString) => boolean): KeyDivision {
  const { keys } = call;
  const isOneSlot = areInOneSlot(keys);
  const classOf = classifierOf(call, keys);
  const byId: Map<number, number[]> = new Map();
  const singles: number[] = [];
  for (const [at, key] of keys.entries()) {
    if ((!isOneSlot && !key.includes('{')) || staysSingle?.(key) === true) {
      singles.push(at);
      continue;
    }
    const id = (isOneSlot ? 0 : slotOf(key)) + classOf(key) * SLOT_COUNT;
    byId.getOrInsert(id, []).push(at);
  }
  const shared: number[][] = [];
  for (const positions of byId.values()) {
    if (positions.length > 1) shared.push(positions);
    else singles.push(positions[0]!);
  }
  return { shared, singles: shared.length === 0 ? singles : singles.sort((a, b) => a - b) };
}
