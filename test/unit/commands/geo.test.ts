/** Geospatial commands. `test/differential/collections.ts` compares their replies with those of Redis. */

import assert from 'node:assert/strict';
import { it } from 'node:test';
import { Prng } from '../../../src/base/prng.ts';
import {
  distanceBetween,
  distanceNorth,
  LATITUDE_MAX,
  positionOfScore,
  scoreOfPosition,
  scoresAround,
} from '../../../src/commands/geo/geohash.ts';
import { FakeNode } from '../../support/fake-node.ts';
import { fakeServer } from '../../support/fake-server.ts';

it('the examples of the Redis documentation get the documented replies', () => {
  const { client } = fakeServer(new FakeNode());
  const ask = (line: string): string => client.ask(line).replaceAll('|', ' ');
  assert.equal(ask('geoadd s 13.361389 38.115556 Palermo 15.087269 37.502669 Catania'), ':2 ');
  assert.equal(ask('geodist s Palermo Catania'), '$11 166274.1516 ');
  assert.equal(ask('geodist s Palermo Catania mi'), '$8 103.3182 ');
  assert.equal(ask('geohash s Palermo Catania x'), '*3 $11 sqc8b49rny0 $11 sqdtr74hyu0 $-1 ');
  assert.equal(ask('zscore s Palermo'), '$16 3479099956230698 ');
  assert.equal(ask('geopos s Palermo x'), '*2 *2 $20 13.36138933897018433 $20 38.11555639549629859 *-1 ');
  assert.equal(
    ask('georadius s 15 37 200 km withdist desc'),
    '*2 *2 $7 Palermo $8 190.4424 *2 $7 Catania $7 56.4413 ',
  );
  assert.equal(ask('geosearch s fromlonlat 15 37 byradius 200 km asc'), '*2 $7 Catania $7 Palermo ');
});

it('a search crosses the 180th meridian', () => {
  const { client } = fakeServer(new FakeNode());
  client.ask('geoadd s 179.9 0 west -179.9 0 east 0 0 far');
  assert.equal(client.ask('geosearch s frommember west byradius 50 km'), '*2|$4|east|$4|west|');
  assert.equal(client.ask('geosearch s frommember west bybox 60 60 km'), '*2|$4|east|$4|west|');
});

it('invalid coordinates are refused and named in the error', () => {
  const { client } = fakeServer(new FakeNode());
  assert.equal(
    client.ask('geoadd s 200 100 a'),
    '-ERR invalid longitude,latitude pair 200.000000,100.000000|',
  );
  assert.equal(client.ask('geoadd s inf 1 a'), '-ERR invalid longitude,latitude pair inf,1.000000|');
  assert.equal(client.ask('exists s'), ':0|');
});

it('a position on the eastern or northern edge stays there, with the score that Redis gives it', () => {
  const { client } = fakeServer(new FakeNode());
  client.ask('geoadd s 0 85.05112878 north 180 85.05112878 corner 180 -20 east');
  assert.equal(client.ask('zscore s north'), '$16|6755399441055744|');
  assert.match(client.ask('geopos s north'), /\|85\.0511287\d+\|$/);
  assert.match(client.ask('geopos s east'), /\|180\|\$\d+\|-(20\.0000|19\.9999)/);
  assert.equal(
    client.ask('geosearch s fromlonlat 179.9 85 byradius 20 km withhash'),
    '*1|*2|$6|corner|:13510798882111488|',
  );
});

it('the hash of a member is an integer, whatever its score', () => {
  const { client } = fakeServer(new FakeNode());
  client.ask('zadd s inf odd');
  assert.equal(
    client.ask('geosearch s frommember odd byradius 1 m withhash'),
    '*1|*2|$3|odd|:-9223372036854775808|',
  );
});

it('the score ranges of a search cover every position within its radius or box', () => {
  const random = new Prng(26);
  const between = (low: number, high: number): number => low + (random.u32() / 2 ** 32) * (high - low);
  const within = (value: number, max: number): number => Math.min(Math.max(value, -max), max);
  let reached = 0;
  for (let run = 0; run < 20_000; run++) {
    const longitude = random.pick([between(-180, 180), 180, -180, between(179.9, 180), 0]);
    const latitude = random.pick([between(-85, 85), LATITUDE_MAX, between(-LATITUDE_MAX, -84), 0]);
    const center = { longitude, latitude };
    const offset = 10 ** between(-6, 2.3);
    const east = longitude + between(-offset, offset);
    const score = scoreOfPosition({
      longitude: random.chance(0.1) ? within(east, 180) : ((east + 540) % 360) - 180,
      latitude: within(latitude + between(-offset, offset), LATITUDE_MAX),
    });
    const position = positionOfScore(score);
    const radius = distanceBetween(center, position);
    const beside = { longitude, latitude: position.latitude };
    const box = [distanceBetween(position, beside), distanceNorth(position.latitude, latitude)] as const;
    for (const spans of [scoresAround(center, radius, radius), scoresAround(center, ...box)]) {
      const holding = spans.filter(([from, to = Infinity]) => from <= score && score < to);
      assert.equal(holding.length, 1, JSON.stringify({ center, position }));
      assert.ok(spans.length <= 18);
    }
    if (score < 2 ** 52) reached++;
  }
  assert.ok(reached > 10_000);
});
