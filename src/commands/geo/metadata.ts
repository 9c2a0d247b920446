/** Metadata of the geospatial commands. The fields are described in `src/commands/table/command.ts`. */

import type { CommandSpec, KeySpec } from '../table/command.ts';
import { commandFamily } from '../table/families.ts';

const order =
  'Without `ASC` or `DESC` members are returned in score order, and `ANY` returns the first matches in that order.';
const polygon = '`BYPOLYGON` is as in Valkey, with at most 10,000 vertices.';

/** Returns the key spec of a command with an optional STORE or STOREDIST key at or after argument `from`. */
function storesAfter(from: number): KeySpec {
  const after = { words: ['STORE', 'STOREDIST'], from };
  return { first: 1, last: 1, step: 1, after, flags: 'RO access; OW update; OW update' };
}

export const GEO_COMMANDS: readonly CommandSpec[] = commandFamily('geo', [
  {
    name: 'geoadd',
    rank: 1,
    flags: 'write denyoom',
    keys: { first: 1, last: 1, step: 1, flags: 'RW update' },
    since: '3.2.0',
    summary: 'Add one or more geospatial items in the geospatial index represented using a sorted set',
    complexity: 'O(log(N)) for each item added, where N is the number of elements in the sorted set.',
    syntax: 'key [condition=NX|XX] [change=CH] (data=longitude:double latitude:double member)...',
    event: 'zadd',
  },
  {
    name: 'geodist',
    flags: 'readonly',
    keys: { first: 1, last: 1, step: 1, flags: 'RO access' },
    since: '3.2.0',
    summary: 'Returns the distance between two members of a geospatial index',
    complexity: 'O(log(N))',
    syntax: 'key member1 member2 [unit=M|KM|FT|MI]',
  },
  {
    name: 'geohash',
    flags: 'readonly',
    keys: { first: 1, last: 1, step: 1, flags: 'RO access' },
    since: '3.2.0',
    summary: 'Returns members of a geospatial index as standard geohash strings',
    complexity: 'O(log(N)) for each member requested, where N is the number of elements in the sorted set.',
    syntax: 'key [member]...',
  },
  {
    name: 'geopos',
    flags: 'readonly',
    keys: { first: 1, last: 1, step: 1, flags: 'RO access' },
    since: '3.2.0',
    summary: 'Returns longitude and latitude of members of a geospatial index',
    complexity: 'O(N) where N is the number of members requested.',
    syntax: 'key [member]...',
  },
  {
    name: 'geosearch',
    arity: -7,
    flags: 'readonly',
    keys: { first: 1, last: 1, step: 1, flags: 'RO access' },
    since: '6.2.0',
    summary:
      'Query a sorted set representing a geospatial index to fetch members inside an area of a box or a circle',
    complexity:
      'O(N+log(M)) where N is the number of elements in the grid-aligned bounding box area around the shape provided as the filter and M is the number of items inside the shape',
    syntax:
      'key [from=FROMMEMBER member|(fromlonlat=FROMLONLAT longitude:double latitude:double)] (by=(circle=(BYRADIUS radius:double) (unit=M|KM|FT|MI))|(box=(BYBOX width:double) height:double (unit=M|KM|FT|MI))|(polygon=(BYPOLYGON num-vertices:integer) (vertices=longitude:double latitude:double)...)) [order=ASC|DESC] [count-block=(COUNT count) [ANY]] [WITHCOORD] [WITHDIST] [WITHHASH]',
    differs: `${order} ${polygon}`,
  },
  {
    name: 'geosearchstore',
    arity: -8,
    flags: 'write denyoom',
    keys: { first: 1, last: 2, step: 1, flags: 'OW update; RO access' },
    since: '6.2.0',
    summary:
      'Query a sorted set representing a geospatial index to fetch members inside an area of a box or a circle, and store the result in another key',
    complexity:
      'O(N+log(M)) where N is the number of elements in the grid-aligned bounding box area around the shape provided as the filter and M is the number of items inside the shape',
    syntax:
      'destination source [from=FROMMEMBER member|(fromlonlat=FROMLONLAT longitude:double latitude:double)] (by=(circle=(BYRADIUS radius:double) (unit=M|KM|FT|MI))|(box=(BYBOX width:double) height:double (unit=M|KM|FT|MI))|(polygon=(BYPOLYGON num-vertices:integer) (vertices=longitude:double latitude:double)...)) [order=ASC|DESC] [count-block=(COUNT count) [ANY]] [STOREDIST]',
    differs: `${order} ${polygon}`,
  },
  {
    name: 'georadius',
    flags: 'write denyoom movablekeys',
    keys: storesAfter(6),
    since: '3.2.0',
    summary:
      'Query a sorted set representing a geospatial index to fetch members matching a given maximum distance from a point',
    complexity:
      'O(N+log(M)) where N is the number of elements inside the bounding box of the circular area delimited by center and radius and M is the number of items inside the index.',
    syntax:
      'key longitude:double latitude:double radius:double (unit=M|KM|FT|MI) [WITHCOORD] [WITHDIST] [WITHHASH] [count-block=(COUNT count) [ANY]] [order=ASC|DESC] [store=(storekey=STORE key)|(storedistkey=STOREDIST key)]',
    event: 'georadiusstore',
    differs: order,
  },
  {
    name: 'georadius_ro',
    flags: 'readonly',
    keys: { first: 1, last: 1, step: 1, flags: 'RO access' },
    since: '3.2.10',
    summary: 'A read-only variant for GEORADIUS',
    complexity:
      'O(N+log(M)) where N is the number of elements inside the bounding box of the circular area delimited by center and radius and M is the number of items inside the index.',
    syntax:
      'key longitude:double latitude:double radius:double (unit=M|KM|FT|MI) [WITHCOORD] [WITHDIST] [WITHHASH] [count-block=(COUNT count) [ANY]] [order=ASC|DESC]',
    differs: order,
  },
  {
    name: 'georadiusbymember',
    flags: 'write denyoom movablekeys',
    keys: storesAfter(5),
    since: '3.2.0',
    summary:
      'Query a sorted set representing a geospatial index to fetch members matching a given maximum distance from a member',
    complexity:
      'O(N+log(M)) where N is the number of elements inside the bounding box of the circular area delimited by center and radius and M is the number of items inside the index.',
    syntax:
      'key member radius:double (unit=M|KM|FT|MI) [WITHCOORD] [WITHDIST] [WITHHASH] [count-block=(COUNT count) [ANY]] [order=ASC|DESC] [store=(storekey=STORE key)|(storedistkey=STOREDIST key)]',
    event: 'georadiusstore',
    differs: order,
  },
  {
    name: 'georadiusbymember_ro',
    flags: 'readonly',
    keys: { first: 1, last: 1, step: 1, flags: 'RO access' },
    since: '3.2.10',
    summary: 'A read-only variant for GEORADIUSBYMEMBER',
    complexity:
      'O(N+log(M)) where N is the number of elements inside the bounding box of the circular area delimited by center and radius and M is the number of items inside the index.',
    syntax:
      'key member radius:double (unit=M|KM|FT|MI) [WITHCOORD] [WITHDIST] [WITHHASH] [count-block=(COUNT count) [ANY]] [order=ASC|DESC]',
    differs: order,
  },
]);
