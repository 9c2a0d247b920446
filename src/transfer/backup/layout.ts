/**
 * The names of the objects in a repository. Objects with other names are never read or deleted.
 *
 *     backups/ID.json            the manifest, written last
 *     data/ID-N.rdb.zst          records that backup ID stored; later backups may refer to them
 *     data/ID-N.fingerprints     one fingerprint per record of that file
 *     data/….damaged             marks a file whose checksum did not match at the last verify
 *     changes/….zst              a segment of the change feed's archive (`src/transfer/archive/segment.ts`); it may have a mark too
 *     ends/….zst                 an empty file with the name of a feed's last segment (`src/transfer/archive/ends.ts`)
 *     leases/ID.lease            exists while backup ID runs
 *
 * An ID is a UTC time and a random suffix, such as `20260301T020000Z-3f9a1c`. IDs sort by age.
 */

import { randomBytes } from 'node:crypto';

export const MANIFESTS = 'backups';
export const DATA = 'data';
export const CHANGES = 'changes';
export const ENDS = 'ends';
export const LEASES = 'leases';

const id = String.raw`\d{8}T\d{6}Z-[0-9a-f]{6}`;
/** Matches the part of the name that a data file and its fingerprints share. */
export const STEM_PATTERN: RegExp = new RegExp(String.raw`^${id}-\d+$`);
const ownPattern = new RegExp(
  String.raw`^(?:${MANIFESTS}/(${id})\.json|${DATA}/(${id})-\d+\.(?:rdb\.zst|fingerprints)(?:\.damaged)?|${LEASES}/(${id})\.lease)$`,
);

export const manifestName = (backup: string): string => `${MANIFESTS}/${backup}.json`;
export const leaseName = (backup: string): string => `${LEASES}/${backup}.lease`;
export const recordsName = (stem: string): string => `${DATA}/${stem}.rdb.zst`;
export const fingerprintsName = (stem: string): string => `${DATA}/${stem}.fingerprints`;
export const damageMarkerName = (name: string): string => `${name}.damaged`;
export const unmarkedName = (name: string): string => name.replace(/\.damaged$/, '');

/** Returns the ID of the backup that wrote an object, or undefined for a foreign object. */
export function writerOf(name: string): string | undefined {
  const match = ownPattern.exec(name);
  return match?.[1] ?? match?.[2] ?? match?.[3];
}

/** Returns a new ID that sorts after `latest`, even if that came from a clock that is ahead. */
export function nextId(latest: string | undefined): string {
  const latestTime =
    Date.parse(latest?.replace(/^(....)(..)(..T..)(..)(..Z).*/, '$1-$2-$3:$4:$5') ?? '') || 0;
  const time = new Date(Math.max(Date.now(), latestTime + 1000));
  return `${time.toISOString().replace(/[-:]|\.\d+/g, '')}-${randomBytes(3).toString('hex')}`;
}
