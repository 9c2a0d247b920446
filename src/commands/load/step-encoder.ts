/** Turns the RDB pieces of one key into load steps (`step.ts`) of bounded size, and checks them against the limits. */

import type { ByteString } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import type { KeyPiece } from '../../rdb/items.ts';
import { RdbError, RdbReader } from '../../rdb/rdb.ts';
import { type Element, ValueDecoder } from '../../rdb/values.ts';
import { databasePrefix } from '../../ring/databases.ts';
import { isWorthChunking } from '../../rows/chunked-string.ts';
import { KIND_CHUNKED } from '../../rows/names.ts';
import { bytesOfEntry, PART_LIMITS } from '../../rows/parts.ts';
import { EXPIRE_AT_MAX, KIND_STRING } from '../../rows/row.ts';
import { bytesOfElement, encodeStep, STEP_ABORT, STEP_LAST } from './step.ts';

/** What a cluster can store, in bytes. */
export interface LoadLimits {
  /** A key and its string value. */
  readonly pairBytesMax: number;
  /** One element of a collection, with its overhead. */
  readonly elementBytesMax: number;
  /** A string in chunks. If omitted, none can be loaded. */
  readonly chunkedBytesMax?: number;
}

export interface EncodedStep {
  readonly bytes: Uint8Array;
  /** The number of elements. */
  readonly count: number;
  readonly isLast: boolean;
  /** True if the step can create or replace the key. A delayed attempt of any other step changes nothing. */
  readonly mayCreate: boolean;
}

/** A step blocks the key's leader for some milliseconds. A single element may exceed the byte limit. */
export const STEP_ELEMENTS_MAX = 1000;
const stepBytesMax = 256 * 1024;
/** The limit of `Collection.set`. */
const nameBytesMax = 65_000;
/** Limits the decompressed size of a piece. */
const decompressedBytesMax = 512 * 1024 * 1024;

/** The parts of a `KeyPiece` that differ among the pieces of a key. */
export type ValuePiece = Pick<KeyPiece, 'version' | 'payload' | 'isLast' | 'siblings'>;

export class StepEncoder {
  readonly #database: number;
  readonly #keyBytes: number;
  readonly #expireAt: number;
  readonly #flags: number;
  readonly #token: number;
  readonly #limits: LoadLimits;
  readonly #decoder = new ValueDecoder();
  #kind = 0;
  #index = 0;
  #earlierCount = 0;
  #earlierUntil = 0;
  /** The elements of the next step, by name. */
  #next: Map<ByteString, Element> | undefined = undefined;
  #nextBytes = 0;

  /** @param token see `StepHeader` */
  constructor(
    { database, key, expireAt }: Pick<KeyPiece, 'database' | 'key' | 'expireAt'>,
    flags: number,
    token: number,
    limits: LoadLimits,
  ) {
    this.#database = database;
    this.#keyBytes = databasePrefix(database).length + key.length;
    this.#expireAt = clamped(expireAt);
    this.#flags = flags;
    this.#token = token;
    this.#limits = limits;
  }

  /** Known after the first piece. */
  get isCollection(): boolean {
    return this.#kind !== KIND_STRING;
  }

  /**
   * Returns the steps that a piece completes. They are encoded lazily, and must be consumed before the next call.
   * @throws RdbError, or CodedError `pair-too-large`; also during iteration
   */
  steps({ version, payload, isLast, siblings = [] }: ValuePiece): Iterable<EncodedStep> {
    const { kind, elements } = this.#decoder.decode(
      version,
      new RdbReader(payload, decompressedBytesMax),
      isLast,
    );
    if (this.#kind !== 0 && this.#kind !== kind) throw new RdbError('pieces of different types');
    this.#kind = kind;
    if (kind !== KIND_STRING) return this.#collectionSteps(elements, isLast);
    if (!isLast) throw new RdbError('a string in several pieces');
    const versions: Element[] = [];
    for (const { value } of elements) versions.push({ name: '', value, expireAt: this.#expireAt });
    for (const { value, expireAt } of siblings)
      versions.push({ name: '', value, expireAt: clamped(expireAt) });
    const { pairBytesMax, chunkedBytesMax = 0 } = this.#limits;
    const whole = versions[0]!.value;
    const mayChunk =
      chunkedBytesMax > 0 && versions.length === 1 && isWorthChunking(whole.length, PART_LIMITS);
    if (mayChunk && this.#keyBytes + whole.length > pairBytesMax) {
      checkSize('the string is', whole.length, chunkedBytesMax);
      this.#kind = KIND_CHUNKED;
      return this.#rangeSteps(whole);
    }
    for (const { value } of versions)
      checkSize('the key and its value are', this.#keyBytes + value.length, pairBytesMax);
    return [this.#encode(versions, STEP_LAST)];
  }

  /** Returns the step that deletes what the steps so far have written. */
  abortStep(): EncodedStep {
    return { ...this.#encode([], STEP_ABORT), mayCreate: false };
  }

  *#rangeSteps(whole: Uint8Array): Generator<EncodedStep> {
    while (this.#earlierCount < whole.length) {
      const value = whole.subarray(this.#earlierCount, this.#earlierCount + stepBytesMax);
      const isLast = this.#earlierCount + value.length === whole.length;
      const step = this.#encode([{ name: '', value }], isLast ? STEP_LAST : 0);
      this.#index++;
      this.#earlierCount += value.length;
      this.#earlierUntil = EXPIRE_AT_MAX;
      yield step;
    }
  }

  *#collectionSteps(elements: Iterable<Element>, isLast: boolean): Generator<EncodedStep> {
    this.#next ??= new Map();
    const next = this.#next;
    for (const element of elements) {
      checkElementSizes(element, this.#limits);
      const bytes = bytesOfElement(element);
      const isFull = next.size === STEP_ELEMENTS_MAX || this.#nextBytes + bytes > stepBytesMax;
      if (isFull && next.size > 0) yield this.#takeNext(next, 0);
      if (next.has(element.name)) throw new RdbError('duplicate element');
      next.set(element.name, element);
      this.#nextBytes += bytes;
    }
    if (isLast && next.size === 0) throw new RdbError('empty');
    if (isLast) yield this.#takeNext(next, STEP_LAST);
    // The caller may reuse the memory of the piece.
    else for (const [name, held] of next) next.set(name, { ...held, value: new Uint8Array(held.value) });
  }

  #takeNext(next: Map<ByteString, Element>, flags: number): EncodedStep {
    const elements = [...next.values()];
    const step = this.#encode(elements, flags);
    next.clear();
    this.#nextBytes = 0;
    this.#index++;
    this.#earlierCount += elements.length;
    for (const { expireAt } of elements)
      this.#earlierUntil = Math.max(this.#earlierUntil, expireAt || EXPIRE_AT_MAX);
    return step;
  }

  #encode(elements: readonly Element[], flags: number): EncodedStep {
    const bytes = encodeStep({
      flags: this.#flags | flags,
      database: this.#database,
      kind: this.#kind,
      expireAt: this.#expireAt,
      token: this.#token,
      index: this.#index,
      earlierCount: this.#earlierCount,
      earlierUntil: this.#earlierUntil,
      elements,
    });
    return {
      bytes,
      count: elements.length,
      isLast: flags !== 0,
      mayCreate: this.#earlierUntil < EXPIRE_AT_MAX,
    };
  }
}

/** Fits an expiry time into 48 bits. A negative one is in the past. */
function clamped(expireAt: number): number {
  return expireAt < 0 ? 1 : Math.min(expireAt, EXPIRE_AT_MAX);
}

/** @throws CodedError `pair-too-large` if no collection can hold the element */
export function checkElementSizes({ name, value }: Element, { elementBytesMax }: LoadLimits): void {
  const bytes = bytesOfEntry({ name, value: { value, expireAt: 0 }, part: undefined });
  checkSize('a field or member is', name.length, nameBytesMax);
  checkSize('an element is', bytes, elementBytesMax);
}

function checkSize(subject: string, bytes: number, bytesMax: number): void {
  if (bytes > bytesMax)
    throw new CodedError('pair-too-large', 'fail', `${subject} ${bytes} bytes, and the limit is ${bytesMax}`);
}
