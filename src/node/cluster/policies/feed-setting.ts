/** The change feed's entry in the cluster state, and which keys it covers. See docs/internals/change-feed.md. */

import { type ByteString, utf8Bytes, utf8Text } from '../../../base/bytes.ts';
import { CodedError } from '../../../base/errors.ts';
import { isLinearizablePolicy, type PolicyTable } from '../../../policy/policy.ts';
import { keyInDatabase } from '../../../ring/databases.ts';
import { isInternalKey } from '../../../ring/internal-keys.ts';
import { type FeedPosition, POSITION_MIN } from '../../../rows/feed-position.ts';
import { FEED_DEFAULTS, type FeedOptions } from '../../api/changes.ts';
import type { Entries } from '../state/cluster-state.ts';
import { notChanged } from '../state/state-changes.ts';

export const FEED_ENTRY: ByteString = 'feed';

/** It is stored as JSON, so its field names are part of the format. */
export interface FeedSetting extends FeedOptions {
  /** Rises whenever the covered keys change: when the feed is turned on or off, or gets other prefixes. It also rises if records may have been lost. */
  readonly generation: number;
  readonly isOn: boolean;
  /** True once every group has logged the generation, and `floor` has passed all that they wrote before. */
  readonly isSettled: boolean;
  /** The rows up to this position are dead. It only rises. */
  readonly floor: FeedPosition;
  /** True if `bytesMax` was the reason for the last rise of the floor. */
  readonly isCutShort: boolean;
  /** A recent epoch. A removal by force skips many, which shows that it has happened since. */
  readonly epoch: number;
}

export const FEED_NEVER_USED: FeedSetting = {
  ...FEED_DEFAULTS,
  generation: 0,
  isOn: false,
  isSettled: true,
  floor: POSITION_MIN,
  isCutShort: false,
  epoch: 0,
};

export const ERROR_BYPASSES_FEED: CodedError = new CodedError(
  'invalid',
  'fail',
  'the change feed covers this key, and would miss a write under a policy that is not linearizable; nothing was written; use the policy of the key, or give its prefix a weaker one',
);

export function feedSettingIn(entries: Entries): FeedSetting {
  const entry = entries.get(FEED_ENTRY);
  return entry === undefined ? FEED_NEVER_USED : JSON.parse(utf8Text(entry));
}

export function encodeFeedSetting(setting: FeedSetting): Uint8Array {
  return utf8Bytes(JSON.stringify(setting));
}

export function nextGeneration(setting: FeedSetting): FeedSetting {
  return { ...setting, generation: setting.generation + 1, isSettled: false };
}

/** @param key as it is stored, with its database */
export function isCovered(
  { isOn, prefixes }: Pick<FeedSetting, 'isOn' | 'prefixes'>,
  table: Pick<PolicyTable, 'policyOf' | 'n'>,
  key: ByteString,
): boolean {
  if (!isOn || isInternalKey(key) || !isLinearizablePolicy(table.policyOf(key), table.n)) return false;
  return prefixes.length === 0 || prefixes.some((prefix) => keyInDatabase(key).startsWith(prefix));
}

/** Returns the prefixes at which the coverage can change, within those of the feed. The keys of other databases have the default policy. */
function boundariesOf({ prefixes }: FeedSetting, tables: readonly PolicyTable[]): ByteString[] {
  const ofRules = tables.flatMap(({ rules }) => rules.map(({ prefix }) => prefix));
  const isInside = (inner: ByteString): boolean =>
    prefixes.length === 0 || prefixes.some((each) => inner.startsWith(each));
  return [...new Set(['', ...prefixes, ...ofRules.filter(isInside)])].sort();
}

function isLinearizableIn(table: PolicyTable, prefix: ByteString): boolean {
  return isLinearizablePolicy(table.policyOf(prefix), table.n);
}

/** See `FeedStatus.uncovered`. */
export function uncoveredPrefixesOf(setting: FeedSetting, table: PolicyTable): ByteString[] {
  return boundariesOf(setting, [table]).filter((prefix) => !isLinearizableIn(table, prefix));
}

/**
 * The feed lacks the earlier writes of a key that it has not covered, so its later records would apply to an unknown value.
 * @throws CodedError if a change of the policies would bring keys under the feed
 */
export function checkNoKeyEntersFeed(setting: FeedSetting, before: PolicyTable, after: PolicyTable): void {
  const enters = (prefix: ByteString): boolean =>
    !isLinearizableIn(before, prefix) && isLinearizableIn(after, prefix);
  if (!setting.isOn || !boundariesOf(setting, [before, after]).some(enters)) return;
  const why = 'this policy would add keys to the change feed, which lacks their earlier writes';
  throw notChanged(
    'invalid',
    `${why}: run "dure changes disable", change the policy, and enable the feed again`,
  );
}
