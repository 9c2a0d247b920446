/** The changes of the feed's setting: those of the operator, which are validated, and those that the nodes make by themselves. */

import { formatDuration } from '../../../base/format.ts';
import { isLinearizablePolicy, type PolicyTable } from '../../../policy/policy.ts';
import { compareFeedPositions, type FeedPosition, laterPosition } from '../../../rows/feed-position.ts';
import { FORCED_EPOCHS } from '../../../topology/changes.ts';
import {
  FEED_BYTES_MIN,
  FEED_DEFAULTS,
  FEED_PREFIXES_MAX,
  FEED_RETENTION_MS_MAX,
  FEED_RETENTION_MS_MIN,
  type FeedOptions,
} from '../../api/changes.ts';
import { ANNOUNCEMENT_ENTRY } from '../../cluster/policies/announcement.ts';
import { type FeedSetting, nextGeneration } from '../../cluster/policies/feed-setting.ts';
import { POLICY_PREFIX_MAX } from '../../cluster/policies/policy-edits.ts';
import type { Entries } from '../../cluster/state/cluster-state.ts';
import { notChanged } from '../../cluster/state/state-changes.ts';

/** See `ChangesApi.enable`. @throws CodedError */
export function enabled(
  setting: FeedSetting,
  given: Partial<FeedOptions>,
  table: PolicyTable,
  entries: Entries,
): FeedSetting {
  const base = setting.isOn ? setting : FEED_DEFAULTS;
  const { retentionMs = base.retentionMs, bytesMax = base.bytesMax, prefixes: named = base.prefixes } = given;
  const prefixes = named.includes('') ? [] : [...new Set(named)].sort();
  const options = { retentionMs, bytesMax, prefixes };
  checkOptions(options);
  if (setting.isOn && JSON.stringify(prefixes) === JSON.stringify(setting.prefixes))
    return { ...setting, ...options };
  if (
    ![table.defaultPolicy, ...table.rules.map(({ policy }) => policy)].some((policy) =>
      isLinearizablePolicy(policy, table.n),
    )
  )
    throw notChanged(
      'invalid',
      'the change feed covers only linearizable keys, and no policy is linearizable: give a prefix the policy PC/EC',
    );
  // Some keys may still be written under their former policy.
  if (entries.has(ANNOUNCEMENT_ENTRY))
    throw notChanged('unavailable', 'a policy is being changed: try again in a moment');
  return { ...nextGeneration(setting), ...options, isOn: true };
}

export function disabled(setting: FeedSetting): FeedSetting {
  return setting.isOn ? { ...nextGeneration(setting), isOn: false } : setting;
}

export function settled(setting: FeedSetting, end: FeedPosition): FeedSetting {
  if (setting.isSettled) return setting;
  return { ...setting, isSettled: true, isCutShort: false, floor: laterPosition(setting.floor, end) };
}

export function trimmed(setting: FeedSetting, floor: FeedPosition, isCutShort: boolean): FeedSetting {
  return compareFeedPositions(floor, setting.floor) > 0 ? { ...setting, floor, isCutShort } : setting;
}

/** Returns true if members have been removed by force since the setting was stored. Records may have been lost with them. */
export function mayHaveLostRecords(setting: FeedSetting, epoch: number): boolean {
  return setting.isOn && epoch - setting.epoch >= FORCED_EPOCHS;
}

/** Begins a generation after a removal by force. Ordinary epochs are noted now and then, so that they never add up to such a jump. */
export function inEpoch(setting: FeedSetting, epoch: number): FeedSetting {
  if (epoch - setting.epoch < FORCED_EPOCHS / 10) return setting;
  return { ...(mayHaveLostRecords(setting, epoch) ? nextGeneration(setting) : setting), epoch };
}

function checkOptions({ retentionMs, bytesMax, prefixes }: FeedOptions): void {
  if (
    !(
      Number.isInteger(retentionMs) &&
      retentionMs >= FEED_RETENTION_MS_MIN &&
      retentionMs <= FEED_RETENTION_MS_MAX
    )
  )
    throw notChanged(
      'invalid',
      `the retention must be between ${formatDuration(FEED_RETENTION_MS_MIN)} and ${formatDuration(FEED_RETENTION_MS_MAX)}`,
    );
  if (!(Number.isSafeInteger(bytesMax) && bytesMax >= FEED_BYTES_MIN))
    throw notChanged('invalid', `the size limit of the change feed must be at least ${FEED_BYTES_MIN} bytes`);
  if (prefixes.length > FEED_PREFIXES_MAX || prefixes.some(({ length }) => length > POLICY_PREFIX_MAX))
    throw notChanged(
      'invalid',
      `the change feed takes at most ${FEED_PREFIXES_MAX} prefixes, of at most ${POLICY_PREFIX_MAX} bytes`,
    );
}
