/**
 * A load step: a whole key, or the next elements of a large collection, in the form that one transaction writes
 * (`transaction.ts`). The layout is part of the peer protocol and of DURE.LOAD.
 *
 * ```
 * flags u8, database u8, kind u8, expireAt u48, token u32, index u32, earlierCount u48, earlierUntil u48,
 * then for each element: name (u16 length), expireAt u48, value (u32 length)
 * ```
 *
 * The elements of a string are its siblings, newest first. A string above the limit for one value has the kind `KIND_CHUNKED`, and
 * one element without a name in each step: its next bytes, which begin at `earlierCount`. A JSON document is one step, whose
 * only element is its canonical text.
 */

import { ByteReader, ByteWriter, equalBytes } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import { Slab } from '../../base/slab.ts';
import { DocumentError, storedText } from '../../rdb/documents.ts';
import type { Element } from '../../rdb/values.ts';
import { DATABASE_COUNT } from '../../ring/databases.ts';
import { DOCUMENT_NAME } from '../../rows/document.ts';
import { scoreOfValue } from '../../rows/entry-index.ts';
import { positionOfIndex } from '../../rows/list-positions.ts';
import {
  KIND_CHUNKED,
  KIND_HASH,
  KIND_JSON,
  KIND_LIST,
  KIND_SET,
  KIND_SORTED_SET,
  KIND_STREAM,
} from '../../rows/names.ts';
import { KIND_STRING } from '../../rows/row.ts';
import { isRestoredRecord } from '../../rows/stream.ts';

/** The step may overwrite an existing key. */
export const STEP_REPLACE = 1;
export const STEP_LAST = 2;
/** An earlier attempt had an unknown outcome, so what it wrote may be on too few replicas. */
export const STEP_RETRY = 4;
/** The step has no elements, and deletes the key if the steps up to `index` left it unfinished. */
export const STEP_ABORT = 8;
/** For RESTORE: any existing key is a conflict, even an equal one or one that another load left unfinished. */
export const STEP_EXCLUSIVE = 16;
const flagsAll = 31;

/** The outcomes of a step. */
export const OUTCOME_WRITTEN = 0;
/** The key already has the step's elements. */
export const OUTCOME_EQUAL = 1;
/** The key exists with other contents, or another client changed it between two steps. Nothing was written. */
export const OUTCOME_CONFLICT = 2;
export const OUTCOME_EXPIRED = 3;

export interface StepHeader {
  readonly flags: number;
  readonly database: number;
  readonly kind: number;
  /** The expiry of the finished key, in Unix milliseconds; 0 for never. */
  readonly expireAt: number;
  /** Random, and the same for all steps of one load of a key. */
  readonly token: number;
  /** Counts the steps of a key from 0. */
  readonly index: number;
  /** The number of elements in the earlier steps, or of bytes of a chunked string. */
  readonly earlierCount: number;
  /** When the last of those elements expires, in Unix milliseconds; 0 if there are none. */
  readonly earlierUntil: number;
}

export interface Step extends StepHeader {
  readonly elements: readonly Element[];
}

const headerBytes = 29;
const elementHeaderBytes = 12;
const slab = new Slab();

export function bytesOfElement({ name, value }: Element): number {
  return elementHeaderBytes + name.length + value.length;
}

export function encodeStep(step: Step): Uint8Array {
  let bytes = headerBytes;
  for (const element of step.elements) bytes += bytesOfElement(element);
  const writer = new ByteWriter(bytes, slab);
  writer.u8(step.flags);
  writer.u8(step.database);
  writer.u8(step.kind);
  writer.u48(step.expireAt);
  writer.u32(step.token);
  writer.u32(step.index);
  writer.u48(step.earlierCount);
  writer.u48(step.earlierUntil);
  for (const { name, value, expireAt = 0 } of step.elements) {
    writer.text(name);
    writer.u48(expireAt);
    writer.blob(value);
  }
  return writer.bytes;
}

/** Sets `STEP_RETRY` in an encoded step. */
export function markRetry(step: Uint8Array): void {
  step[0] = step[0]! | STEP_RETRY;
}

/** Returns the database of an encoded step, which need not be valid. */
export function databaseOfStep(step: Uint8Array): number | undefined {
  return step[1];
}

/** Returns true if an encoded step replaces its key by a string, whatever the key holds. */
export function isOverwrite(step: Uint8Array): boolean {
  const [flags = 0, , kind] = step;
  return kind === KIND_STRING && (flags & (STEP_REPLACE | STEP_ABORT)) === STEP_REPLACE;
}

/** The values of the result are views of `bytes`. @throws CodedError `protocol` if the step is truncated */
export function decodeStep(bytes: Uint8Array): Step {
  const reader = new ByteReader(bytes);
  const elements: Element[] = [];
  const step = {
    flags: reader.u8(),
    database: reader.u8(),
    kind: reader.u8(),
    expireAt: reader.u48(),
    token: reader.u32(),
    index: reader.u32(),
    earlierCount: reader.u48(),
    earlierUntil: reader.u48(),
    elements,
  };
  while (reader.remaining > 0)
    elements.push({ name: reader.text(), expireAt: reader.u48(), value: reader.blob() });
  return step;
}

/** Decodes a step from a client. Returns undefined unless commands can read all that it would store. */
export function parseStep(bytes: Uint8Array): Step | undefined {
  try {
    const step = decodeStep(bytes);
    const { flags, database, kind, index, elements } = step;
    if (flags > flagsAll || database >= DATABASE_COUNT) return undefined;
    if ((flags & STEP_ABORT) !== 0) return elements.length === 0 ? step : undefined;
    const isWhole = index === 0 && (flags & STEP_LAST) !== 0;
    if (!isWhole && (kind === KIND_STRING || kind === KIND_JSON)) return undefined;
    return elements.length > 0 && elements.every((element, at) => isValid(step, element, at))
      ? step
      : undefined;
  } catch (error) {
    if (error instanceof CodedError || error instanceof DocumentError) return undefined;
    throw error;
  }
}

function isValid({ kind, index, earlierCount }: Step, element: Element, at: number): boolean {
  const { name, value, expireAt } = element;
  if (kind === KIND_STRING) return name === '';
  if (kind === KIND_HASH) return true;
  if (expireAt !== 0) return false;
  if (kind === KIND_CHUNKED)
    return name === '' && at === 0 && value.length > 0 && (index === 0) === (earlierCount === 0);
  if (kind === KIND_JSON) return name === DOCUMENT_NAME && at === 0 && equalBytes(value, storedText(value));
  if (kind === KIND_SET) return value.length === 0;
  if (kind === KIND_SORTED_SET) return value.length === 8 && !Number.isNaN(scoreOfValue({ value, expireAt }));
  if (kind === KIND_LIST) return name === positionOfIndex(earlierCount + at);
  return kind === KIND_STREAM && isRestoredRecord(element);
}
