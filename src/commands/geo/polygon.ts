/** The polygons of GEOSEARCH BYPOLYGON. As in Valkey, an edge is a straight line in longitude and latitude. */

import { distanceNorth, type Position, type ScoreRange, scoresAround } from './geohash.ts';

const radiansPerDegree = Math.PI / 180;

/** Returns the mean of the vertices on the sphere, from which distances are measured. */
export function centroidOf(vertices: readonly Position[]): Position {
  let x = 0;
  let y = 0;
  let z = 0;
  for (const { longitude, latitude } of vertices) {
    const radius = Math.cos(latitude * radiansPerDegree);
    x += radius * Math.cos(longitude * radiansPerDegree);
    y += radius * Math.sin(longitude * radiansPerDegree);
    z += Math.sin(latitude * radiansPerDegree);
  }
  return {
    longitude: Math.atan2(y, x) / radiansPerDegree,
    latitude: Math.atan2(z, Math.hypot(x, y)) / radiansPerDegree,
  };
}

/** Applies the even-odd rule: a position is inside if a ray from it to the east crosses an odd number of edges. */
export function isInPolygon(vertices: readonly Position[], { longitude, latitude }: Position): boolean {
  let isInside = false;
  let from = vertices.at(-1)!;
  for (const to of vertices) {
    if (from.latitude > latitude !== to.latitude > latitude) {
      const share = (latitude - to.latitude) / (from.latitude - to.latitude);
      if (longitude < to.longitude + share * (from.longitude - to.longitude)) isInside = !isInside;
    }
    from = to;
  }
  return isInside;
}

/** Returns sorted score ranges that cover the polygon's bounding box. */
export function scoresOfPolygon(vertices: readonly Position[]): ScoreRange[] {
  const longitudes = vertices.map(({ longitude }) => longitude);
  const latitudes = vertices.map(({ latitude }) => latitude);
  const west = Math.min(...longitudes);
  const east = Math.max(...longitudes);
  const south = Math.min(...latitudes);
  const north = Math.max(...latitudes);
  const middle = { longitude: (west + east) / 2, latitude: (south + north) / 2 };
  // A degree of longitude is nowhere longer than a degree of latitude.
  return scoresAround(middle, distanceNorth(west, east) / 2, distanceNorth(south, north) / 2);
}
