/**
 * Encodes positions as sorted-set scores, as Redis does: a 52-bit geohash that interleaves 26 bits each of
 * longitude and latitude. A score identifies a small cell, and decodes to the cell's centre.
 */

export interface Position {
  readonly longitude: number;
  readonly latitude: number;
}

export const LONGITUDE_MAX = 180;
/** The limit of the Mercator projection. */
export const LATITUDE_MAX = 85.05112878;

const steps = 2 ** 26;
/** The largest score with 27 bits per coordinate. */
const scoreMax = 2 ** 54 - 2;
/** Metres. */
const earthRadius = 6372797.560856;
const alphabet = '0123456789bcdefghjkmnpqrstuvwxyz';

/**
 * Quantizes a coordinate. As in Redis, the eastern and northern edges map to one step beyond the 26-bit
 * range.
 */
function stepOf(degrees: number, max: number): number {
  return Math.floor(((degrees + max) / (2 * max)) * steps);
}

/** Interleaves the coordinates, with the latitude in the even bits. */
function interleaved(across: number, up: number): number {
  let hash = 0;
  for (let bit = 26; bit >= 0; bit--) hash = hash * 4 + ((across >> bit) & 1) * 2 + ((up >> bit) & 1);
  return hash;
}

function hashOf({ longitude, latitude }: Position, latitudeMax: number): number {
  return interleaved(stepOf(longitude, LONGITUDE_MAX), stepOf(latitude, latitudeMax));
}

export function scoreOfPosition(position: Position): number {
  return hashOf(position, LATITUDE_MAX);
}

function cellCenter(step: number, max: number): number {
  const low = -max + (step / steps) * (2 * max);
  const high = -max + ((step + 1) / steps) * (2 * max);
  return Math.min(Math.max((low + high) / 2, -max), max);
}

/** Returns the even bits of a word, moved together. */
function evenBitsOf(word: number): number {
  let bits = word & 0x5555_5555;
  bits = (bits | (bits >> 1)) & 0x3333_3333;
  bits = (bits | (bits >> 2)) & 0x0f0f_0f0f;
  bits = (bits | (bits >> 4)) & 0x00ff_00ff;
  return (bits | (bits >> 8)) & 0xffff;
}

/** Decodes a score. An out-of-range score is clamped to the edge. */
export function positionOfScore(score: number): Position {
  const hash = Math.min(Math.max(Math.trunc(score), 0), scoreMax);
  const high = Math.floor(hash / 2 ** 32);
  const low = hash | 0;
  const across = (evenBitsOf(high >> 1) << 16) | evenBitsOf(low >> 1);
  const up = (evenBitsOf(high) << 16) | evenBitsOf(low);
  return { longitude: cellCenter(across, LONGITUDE_MAX), latitude: cellCenter(up, LATITUDE_MAX) };
}

/**
 * Returns the standard 11-character geohash. Its latitudes span ±90°, and 52 bits fill only ten characters.
 */
export function geohashOfScore(score: number): string {
  const hash = hashOf(positionOfScore(score), 90);
  let text = '';
  for (let letter = 1; letter <= 10; letter++)
    text += alphabet[Math.floor(hash / 2 ** (52 - 5 * letter)) % 32];
  return `${text}0`;
}

function radians(degrees: number): number {
  return degrees * (Math.PI / 180);
}

/** Returns the distance along a meridian, in metres. */
export function distanceNorth(a: number, b: number): number {
  return earthRadius * Math.abs(radians(b) - radians(a));
}

/** Returns the great-circle distance in metres, by the haversine formula. */
export function distanceBetween(a: Position, b: Position): number {
  const across = Math.sin((radians(b.longitude) - radians(a.longitude)) / 2);
  if (across === 0) return distanceNorth(a.latitude, b.latitude);
  const from = radians(a.latitude);
  const to = radians(b.latitude);
  const up = Math.sin((to - from) / 2);
  return 2 * earthRadius * Math.asin(Math.sqrt(up * up + Math.cos(from) * Math.cos(to) * across * across));
}

/** A half-open range of scores, unbounded if `to` is omitted. */
export type ScoreRange = readonly [from: number, to?: number];

/** The most cells along each axis that cover a search area. */
const cellsMax = 4;

/**
 * Returns sorted score ranges that cover all positions within `across` metres east or west and `up` metres
 * north or south of a position. Positions with a common geohash prefix form one cell, and have contiguous
 * scores.
 */
export function scoresAround({ longitude, latitude }: Position, across: number, up: number): ScoreRange[] {
  const height = up / earthRadius / radians(1);
  const south = Math.max(latitude - height, -LATITUDE_MAX);
  const north = Math.min(latitude + height, LATITUDE_MAX);
  // A metre spans the most degrees of longitude at the latitude nearest the pole.
  const sine =
    Math.sin(Math.min(across / earthRadius, Math.PI) / 2) / Math.cos(radians(Math.max(-south, north)));
  const width = (2 * Math.asin(Math.min(sine, 1))) / radians(1);
  // Add one step in each direction for rounding errors.
  let left = stepOf(longitude - width, LONGITUDE_MAX) - 1;
  let right = stepOf(longitude + width, LONGITUDE_MAX) + 1;
  let low = Math.max(stepOf(south, LATITUDE_MAX) - 1, 0);
  let high = Math.min(stepOf(north, LATITUDE_MAX) + 1, steps - 1);
  let side = 1;
  for (; right - left >= cellsMax || high - low >= cellsMax; side *= 2) {
    left = left >> 1;
    right = right >> 1;
    low = low >> 1;
    high = high >> 1;
  }
  const firsts: Set<number> = new Set();
  // Longitudes wrap around at 180°.
  for (let x = left; x <= right; x++)
    for (let y = low; y <= high; y++) firsts.add(interleaved((x * side) & (steps - 1), y * side));
  const cells = [...firsts].sort((a, b) => a - b).map((first): ScoreRange => [first, first + side * side]);
  // Positions on the edge and out-of-range scores belong to no cell.
  return [[-Infinity, 0], ...cells, [steps * steps]];
}
