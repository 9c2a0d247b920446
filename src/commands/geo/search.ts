/**
 * Parses and executes GEOSEARCH, GEORADIUS and their variants. A search scans only the score ranges that
 * cover its area.
 */

import { byteString } from '../../base/bytes.ts';
import { STEP_ITEMS, type Steps, sortInSteps } from '../../base/steps.ts';
import { formatDouble, parseDouble } from '../../resp/number.ts';
import type { Collection } from '../../rows/collection.ts';
import { clampedIntegerOf, isWord, refuse, syntaxError } from '../arguments.ts';
import { ERROR_NOT_FLOAT, errorReply } from '../error-replies.ts';
import { countWhile, type ScoredMember, scoredBetween, scoreOf } from '../sorted-sets/score-order.ts';
import type { Call } from '../table/command.ts';
import {
  distanceBetween,
  distanceNorth,
  LATITUDE_MAX,
  LONGITUDE_MAX,
  type Position,
  positionOfScore,
  scoresAround,
} from './geohash.ts';
import { centroidOf, isInPolygon, scoresOfPolygon } from './polygon.ts';

const errorUnit = errorReply('ERR unsupported unit provided. please use M, KM, FT, MI');
const errorMember = errorReply('ERR could not decode requested zset member');
const errorRadius = errorReply('ERR need numeric radius');
const errorWidth = errorReply('ERR need numeric width');
const errorHeight = errorReply('ERR need numeric height');
const errorNegativeRadius = errorReply('ERR radius cannot be negative');
const errorNegativeBox = errorReply('ERR height or width cannot be negative');
const errorCount = errorReply('ERR COUNT must be > 0');
const errorAny = errorReply('ERR the ANY argument requires COUNT argument');
const errorVertexCount = errorReply('ERR invalid number of vertices');
const errorFewVertices = errorReply('ERR GEOSEARCH BYPOLYGON must have at least 3 vertices');
/** Every candidate is tested against every edge, so this bounds the time of a step. */
const verticesMax = 10_000;
const errorManyVertices = errorReply(`ERR a polygon may have at most ${verticesMax} vertices`);

const metres: ReadonlyMap<string, number> = new Map([
  ['M', 1],
  ['KM', 1000],
  ['FT', 0.3048],
  ['MI', 1609.34],
]);

/** The syntax variant of a search command. */
export interface SearchForm {
  /** How the centre is given: by positional arguments, or by the keywords of GEOSEARCH. */
  readonly from: 'place' | 'member' | 'words';
  /** `word`: STORE and STOREDIST name the destination. `always`: the first key is the destination. */
  readonly stores: 'never' | 'word' | 'always';
}

export interface GeoMatch extends ScoredMember {
  readonly position: Position;
  /** In the requested unit. */
  readonly distance: number;
}

export interface Search {
  readonly withDistance: boolean;
  readonly withHash: boolean;
  readonly withPosition: boolean;
  /** True if the distances are stored as scores. */
  readonly storesDistance: boolean;
  readonly run: () => Steps<readonly GeoMatch[]>;
}

/** Returns the distance to a position in metres, or undefined if it is outside the search area. */
type DistanceWithin = (center: Position, position: Position) => number | undefined;

/** Parses a unit, and returns its length in metres. */
export function unitOf(bytes: Uint8Array): number {
  return metres.get(byteString(bytes).toUpperCase()) ?? refuse(errorUnit);
}

export function positionOf(longitudeBytes: Uint8Array, latitudeBytes: Uint8Array): Position {
  const [longitude, latitude] = [longitudeBytes, latitudeBytes].map(
    (bytes) => parseDouble(byteString(bytes)) ?? refuse(ERROR_NOT_FLOAT),
  ) as [number, number];
  if (Math.abs(longitude) <= LONGITUDE_MAX && Math.abs(latitude) <= LATITUDE_MAX)
    return { longitude, latitude };
  const pair = [longitude, latitude].map((each) =>
    Number.isFinite(each) ? each.toFixed(6) : formatDouble(each),
  );
  return refuse(errorReply(`ERR invalid longitude,latitude pair ${pair.join(',')}`));
}

/** Parses the arguments of a search. */
class SearchParser {
  readonly #call: Call;
  readonly #set: Collection;
  readonly #form: SearchForm;
  #at: number;
  #center: Position | undefined;
  #from: 'member' | 'place' | undefined;
  #by: 'radius' | 'box' | 'polygon' | undefined;
  #distanceWithin: DistanceWithin = () => undefined;
  /** The half-width and half-height of the bounding box, in metres. */
  #extent: readonly [across: number, up: number] = [0, 0];
  #vertices: readonly Position[] | undefined;
  #unit = 1;
  #order = 0;
  #count = 0;
  /** The given options that take no value. */
  readonly #flags: Set<string> = new Set();
  #stores = false;

  constructor(call: Call, set: Collection, form: SearchForm) {
    this.#call = call;
    this.#set = set;
    this.#form = form;
    this.#at = form.stores === 'always' ? 3 : 2;
  }

  read(): Search {
    const { from } = this.#form;
    if (from === 'place') {
      const [longitude, latitude, radius, unit] = this.#take(4) as [
        Uint8Array,
        Uint8Array,
        Uint8Array,
        Uint8Array,
      ];
      this.#center = positionOf(longitude, latitude);
      this.#radius(radius, unit);
    } else if (from === 'member') {
      const [member, radius, unit] = this.#take(3) as [Uint8Array, Uint8Array, Uint8Array];
      // As in Redis, these arguments are not validated for a missing key.
      if (this.#set.kind !== 0) {
        this.#center = this.#memberPosition(member);
        this.#radius(radius, unit);
      }
    }
    while (this.#at < this.#call.args.length) if (!this.#option() && !this.#area()) syntaxError();
    this.#check();
    return {
      withDistance: this.#flags.has('WITHDIST'),
      withHash: this.#flags.has('WITHHASH'),
      withPosition: this.#flags.has('WITHCOORD'),
      storesDistance: this.#flags.has('STOREDIST'),
      run: () => this.#run(),
    };
  }

  #take(count: number): readonly Uint8Array[] {
    this.#at += count;
    return this.#call.args.slice(this.#at - count, this.#at);
  }

  /** Consumes a keyword if it is next and at least `values` arguments follow it. */
  #accept(word: string, values = 0): boolean {
    const { args } = this.#call;
    if (this.#at + values >= args.length || !isWord(args[this.#at]!, word)) return false;
    this.#at++;
    return true;
  }

  #option(): boolean {
    for (const word of ['WITHDIST', 'WITHHASH', 'WITHCOORD', 'ANY']) {
      if (!this.#accept(word)) continue;
      this.#flags.add(word);
      return true;
    }
    if (this.#accept('ASC')) this.#order = 1;
    else if (this.#accept('DESC')) this.#order = -1;
    else if (this.#accept('COUNT', 1)) {
      this.#count = clampedIntegerOf(this.#take(1)[0]!);
      if (this.#count <= 0) refuse(errorCount);
    } else return this.#store();
    return true;
  }

  #store(): boolean {
    const { stores } = this.#form;
    const values = stores === 'word' ? 1 : 0;
    if (stores === 'never') return false;
    if (stores === 'word' && this.#accept('STORE', 1)) this.#flags.delete('STOREDIST');
    else if (this.#accept('STOREDIST', values)) this.#flags.add('STOREDIST');
    else return false;
    this.#take(values);
    this.#stores = true;
    return true;
  }

  /** Parses one FROM… or BY… clause of GEOSEARCH. */
  #area(): boolean {
    if (this.#form.from !== 'words' || this.#by === 'polygon') return false;
    if (this.#from !== 'place' && this.#accept('FROMMEMBER', 1)) {
      const [member] = this.#take(1);
      if (this.#set.kind !== 0) this.#center = this.#memberPosition(member!);
      this.#from = 'member';
    } else if (this.#from !== 'member' && this.#accept('FROMLONLAT', 2)) {
      const [longitude, latitude] = this.#take(2);
      this.#center = positionOf(longitude!, latitude!);
      this.#from = 'place';
    } else if (this.#by !== 'box' && this.#accept('BYRADIUS', 2)) {
      const [radius, unit] = this.#take(2);
      this.#radius(radius!, unit!);
    } else if (this.#by !== 'radius' && this.#accept('BYBOX', 3)) {
      const [width, height, unit] = this.#take(3);
      this.#box(width!, height!, unit!);
    } else if (this.#from === undefined && this.#by === undefined && this.#accept('BYPOLYGON', 2))
      this.#polygon();
    else return false;
    return true;
  }

  #memberPosition(member: Uint8Array): Position {
    return positionOfScore(scoreOf(this.#set, byteString(member)) ?? refuse(errorMember));
  }

  #radius(bytes: Uint8Array, unit: Uint8Array): void {
    const radius = parseDouble(byteString(bytes)) ?? refuse(errorRadius);
    if (radius < 0) refuse(errorNegativeRadius);
    this.#unit = unitOf(unit);
    const limit = radius * this.#unit;
    this.#by = 'radius';
    this.#extent = [limit, limit];
    this.#distanceWithin = (center, position) => {
      const distance = distanceBetween(center, position);
      return distance > limit ? undefined : distance;
    };
  }

  #box(widthBytes: Uint8Array, heightBytes: Uint8Array, unit: Uint8Array): void {
    const width = parseDouble(byteString(widthBytes)) ?? refuse(errorWidth);
    const height = parseDouble(byteString(heightBytes)) ?? refuse(errorHeight);
    if (width < 0 || height < 0) refuse(errorNegativeBox);
    this.#unit = unitOf(unit);
    const across = (width * this.#unit) / 2;
    const up = (height * this.#unit) / 2;
    this.#by = 'box';
    this.#extent = [across, up];
    this.#distanceWithin = (center, position) => {
      if (distanceNorth(position.latitude, center.latitude) > up) return undefined;
      const beside = { longitude: center.longitude, latitude: position.latitude };
      return distanceBetween(position, beside) > across ? undefined : distanceBetween(center, position);
    };
  }

  #polygon(): void {
    const count = clampedIntegerOf(this.#take(1)[0]!, errorVertexCount);
    if (count < 3 || count * 2 > this.#call.args.length - this.#at) refuse(errorFewVertices);
    if (count > verticesMax) refuse(errorManyVertices);
    const vertices = Array.from({ length: count }, () => {
      const [longitude, latitude] = this.#take(2);
      return positionOf(longitude!, latitude!);
    });
    this.#by = 'polygon';
    this.#vertices = vertices;
    this.#center = centroidOf(vertices);
    this.#distanceWithin = (center, position) =>
      isInPolygon(vertices, position) ? distanceBetween(center, position) : undefined;
  }

  #check(): void {
    const { from, stores } = this.#form;
    const hasWithOption = ['WITHDIST', 'WITHHASH', 'WITHCOORD'].some((word) => this.#flags.has(word));
    if (hasWithOption && (this.#stores || stores === 'always')) {
      const subject = stores === 'always' ? 'GEOSEARCHSTORE' : 'STORE option in GEORADIUS';
      refuse(errorReply(`ERR ${subject} is not compatible with WITHDIST, WITHHASH and WITHCOORD options`));
    }
    const name = this.#call.text(0);
    if (from === 'words' && this.#from === undefined && this.#by !== 'polygon') {
      refuse(errorReply(`ERR exactly one of FROMMEMBER or FROMLONLAT can be specified for ${name}`));
    }
    if (from === 'words' && this.#by === undefined) {
      refuse(errorReply(`ERR exactly one of BYRADIUS and BYBOX can be specified for ${name}`));
    }
    if (this.#flags.has('ANY') && this.#count === 0) refuse(errorAny);
  }

  *#run(): Steps<readonly GeoMatch[]> {
    const center = this.#center;
    if (center === undefined) return [];
    const limit = this.#count === 0 ? Infinity : this.#count;
    const isAny = this.#flags.has('ANY');
    let found: GeoMatch[] = [];
    let count = 0;
    for (const scored of this.#candidates(center)) {
      if (isAny && found.length >= limit) break;
      const one = this.#match(center, scored);
      if (one !== undefined) found.push(one);
      if (++count % STEP_ITEMS === 0) yield;
    }
    // COUNT without ANY or an order returns the nearest matches.
    const order = this.#order === 0 && limit < Infinity && !isAny ? 1 : this.#order;
    if (order !== 0) found = yield* sortInSteps(found, (a, b) => order * (a.distance - b.distance));
    return found.slice(0, limit);
  }

  *#candidates(center: Position): Generator<ScoredMember> {
    const set = this.#set;
    const below = (end: number): number => countWhile(set, (score) => score < end);
    const ranges =
      this.#vertices === undefined ? scoresAround(center, ...this.#extent) : scoresOfPolygon(this.#vertices);
    for (const [from, to] of ranges) {
      const end = to === undefined ? set.size : below(to);
      for (let at = below(from); at < end; at += set.stepItems)
        yield* scoredBetween(set, at, Math.min(at + set.stepItems, end));
    }
  }

  #match(center: Position, { member, score }: ScoredMember): GeoMatch | undefined {
    const position = positionOfScore(score);
    const distance = this.#distanceWithin(center, position);
    return distance === undefined ? undefined : { member, score, position, distance: distance / this.#unit };
  }
}

/**
 * Parses a search.
 * @throws CommandError
 */
export function searchOf(call: Call, set: Collection, form: SearchForm): Search {
  return new SearchParser(call, set, form).read();
}
