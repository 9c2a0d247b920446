/** The entry of the cluster state that names the lost disks which an operator has accepted. See docs/internals/lost-disks.md. */

import { type ByteString, utf8Bytes, utf8Text } from '../../../base/bytes.ts';
import type { EntryChanges } from '../../../wire/state-messages.ts';
import type { LostDisk } from '../../api/lost-majority.ts';
import type { Entries } from '../state/cluster-state.ts';
import { encodeFeedSetting, FEED_ENTRY, feedSettingIn, nextGeneration } from './feed-setting.ts';

interface AcceptedDisk extends LostDisk {
  /** The time of the acceptance, in Unix milliseconds. */
  readonly at: number;
}

/** A JSON array with the latest `AcceptedDisk` of each node. */
const entryName: ByteString = 'accepted-losses';

function acceptedIn(entries: Entries): readonly AcceptedDisk[] {
  const entry = entries.get(entryName);
  return entry === undefined ? [] : JSON.parse(utf8Text(entry));
}

export function isAccepted(entries: Entries, disk: LostDisk): boolean {
  return acceptedIn(entries).some(({ node, id }) => node === disk.node && id === disk.id);
}

export function isAnyAcceptedSince(entries: Entries, wall: number): boolean {
  return acceptedIn(entries).some(({ at }) => at >= wall);
}

/**
 * Returns the changes that accept some losses. The same decree begins a new generation of the change feed, so no group can serve
 * again while the cursors of its readers stay valid.
 */
export function acceptanceOf(entries: Entries, disks: readonly LostDisk[], wall: number): EntryChanges {
  if (disks.every((disk) => isAccepted(entries, disk))) return new Map();
  const others = acceptedIn(entries).filter(({ node }) => !disks.some((disk) => disk.node === node));
  const accepted = disks.map((disk): AcceptedDisk => ({ ...disk, at: Math.floor(wall) }));
  const changes = new Map([[entryName, utf8Bytes(JSON.stringify([...others, ...accepted]))]]);
  const feed = feedSettingIn(entries);
  if (feed.isOn) changes.set(FEED_ENTRY, encodeFeedSetting(nextGeneration(feed)));
  return changes;
}
