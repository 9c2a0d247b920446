/** Geospatial commands. An index is a sorted set whose scores encode positions; see `geohash.ts`. */

import { byteString, bytesOf } from '../../base/bytes.ts';
import { mapInSteps } from '../../base/steps.ts';
import { DoubleReply, NULL_ARRAY, type RespValue } from '../../resp/value.ts';
import type { Collection } from '../../rows/collection.ts';
import { KIND_SORTED_SET } from '../../rows/names.ts';
import { isWord, syntaxError } from '../arguments.ts';
import { expectKind, expectWritable, reading, readingAny, writingAny } from '../collections/collections.ts';
import { listReply } from '../collections/long-commands.ts';
import { type AddRequest, addMembers, storeScored } from '../sorted-sets/commands.ts';
import { scoreOf } from '../sorted-sets/score-order.ts';
import type { Call, Handler, HandlerTable } from '../table/command.ts';
import {
  distanceBetween,
  geohashOfScore,
  type Position,
  positionOfScore,
  scoreOfPosition,
} from './geohash.ts';
import { type GeoMatch, positionOf, type Search, type SearchForm, searchOf, unitOf } from './search.ts';

function additionOf(args: readonly Uint8Array[]): AddRequest {
  const flags = new Set<string>();
  let from = 2;
  for (; from < args.length; from++) {
    const word = ['NX', 'XX', 'CH'].find((each) => isWord(args[from]!, each));
    if (word === undefined) break;
    flags.add(word);
  }
  const count = (args.length - from) / 3;
  if (count === 0 || !Number.isInteger(count) || (flags.has('NX') && flags.has('XX'))) syntaxError();
  const members = Array.from({ length: count }, (_, index) => {
    const at = from + 3 * index;
    return {
      score: scoreOfPosition(positionOf(args[at]!, args[at + 1]!)),
      member: byteString(args[at + 2]!),
    };
  });
  return { flags, members };
}

function distanceReply(distance: number): RespValue {
  return bytesOf(distance.toFixed(4));
}

/** Returns a position as a reply. RESP2 uses 17 decimal places, as Redis does. */
function positionReply({ session }: Call, { longitude, latitude }: Position): RespValue {
  return [longitude, latitude].map((degrees) =>
    session.protocol === 3 ? new DoubleReply(degrees) : bytesOf(degrees.toFixed(17).replace(/\.?0+$/, '')),
  );
}

function geodist({ args }: Call, set: Collection): RespValue {
  if (args.length > 5) syntaxError();
  const unit = args.length === 5 ? unitOf(args[4]!) : 1;
  expectKind(set, KIND_SORTED_SET);
  const [a, b] = [args[2]!, args[3]!].map((member) => scoreOf(set, byteString(member)));
  if (a === undefined || b === undefined) return null;
  return distanceReply(distanceBetween(positionOfScore(a), positionOfScore(b)) / unit);
}

/** ZADD may have set any score, but an integer reply must fit in 64 bits. */
function hashReply(score: number): RespValue {
  return Math.abs(score) < 2 ** 63 ? BigInt(Math.trunc(score)) : -(2n ** 63n);
}

function matchReply(call: Call, search: Search, found: GeoMatch): RespValue {
  const { member, score, distance, position } = found;
  const parts: RespValue[] = [bytesOf(member)];
  if (search.withDistance) parts.push(distanceReply(distance));
  if (search.withHash) parts.push(hashReply(score));
  if (search.withPosition) parts.push(positionReply(call, position));
  return parts.length === 1 ? parts[0]! : parts;
}

function found(form: SearchForm): Handler {
  return readingAny(function* (call, set) {
    expectKind(set, KIND_SORTED_SET);
    const search = searchOf(call, set, form);
    return yield* listReply(yield* search.run(), (one) => matchReply(call, search, one));
  });
}

function searchStoreHandler(form: SearchForm): Handler {
  return writingAny(function* (call, first, second) {
    const [set, target] = form.stores === 'always' ? [second!, first!] : [first!, second!];
    expectKind(set, KIND_SORTED_SET);
    const search = searchOf(call, set, form);
    const list = yield* search.run();
    return yield* storeScored(
      target,
      search.storesDistance
        ? yield* mapInSteps(list, ({ member, distance }) => ({ member, score: distance }))
        : list,
    );
  });
}

/** Returns the handler of GEORADIUS or GEORADIUSBYMEMBER, which write only if given a destination key. */
function radiusHandler(from: 'place' | 'member'): Handler {
  const find = found({ from, stores: 'word' });
  const store = searchStoreHandler({ from, stores: 'word' });
  return (call) => (call.keys.length > 1 ? store(call) : find(call));
}

function perMemberHandler(reply: (call: Call, score: number) => RespValue, missing: RespValue): Handler {
  return reading(KIND_SORTED_SET, (call, set) =>
    call.args.slice(2).map((member) => {
      const score = scoreOf(set, byteString(member));
      return score === undefined ? missing : reply(call, score);
    }),
  );
}

export const GEO_HANDLERS: HandlerTable = {
  geoadd: writingAny(({ args }, set) => {
    const addition = additionOf(args);
    expectWritable(set, KIND_SORTED_SET);
    return addMembers(set, addition);
  }),
  geodist: readingAny(geodist),
  geohash: perMemberHandler((_, score) => bytesOf(geohashOfScore(score)), null),
  geopos: perMemberHandler((call, score) => positionReply(call, positionOfScore(score)), NULL_ARRAY),
  geosearch: found({ from: 'words', stores: 'never' }),
  geosearchstore: searchStoreHandler({ from: 'words', stores: 'always' }),
  georadius: radiusHandler('place'),
  georadius_ro: found({ from: 'place', stores: 'never' }),
  georadiusbymember: radiusHandler('member'),
  georadiusbymember_ro: found({ from: 'member', stores: 'never' }),
};
