/**
 * Parses the `{"operations":[…]}` bodies of batches and transactions. Values are kept verbatim
 * (`batch-parser.ts`).
 */

import type { FastifyRequest } from 'fastify';
import type { z } from 'zod';
import { BYTES_EMPTY } from '../../base/bytes.ts';
import { splitBatch } from './batch-parser.ts';
import { bytesOfBase64, bytesOfText } from './key.ts';
import { compactJson, isJson, utf8BodyOf, WHITESPACE_BYTES_MAX } from './media.ts';
import { notDone, notWritten } from './problem.ts';
import { BATCH_OPERATIONS_MAX, type OperationValue, validate } from './schemas.ts';
import type { UserNode } from './user-node.ts';

const bodyBytesMin = 2 * 1024 * 1024;

/** Returns the body limit, which fits one maximum-size key and value in base64, or many small ones. */
export function operationsBytesMax(pairBytesMax: number): number {
  return Math.max(bodyBytesMin, 2 * pairBytesMax + 64 * 1024);
}

/** Parsed operations. An operation's `value` field holds an index into `values`. */
export interface ParsedOperations<T> {
  readonly operations: readonly T[];
  /** The values in stored form; undefined for one that is too large to parse. */
  readonly values: readonly (Uint8Array | undefined)[];
}

/**
 * @param what `batch` or `transaction`, for error messages
 * @throws Problem `invalid`, `unsupported-media-type`
 */
export function parseOperations<T>(
  node: UserNode,
  { headers, body }: FastifyRequest,
  schema: z.ZodType<{ readonly operations: readonly T[] }>,
  noun: string,
): ParsedOperations<T> {
  if (!isJson(headers['content-type'])) {
    const detail = `a ${noun} needs Content-Type: application/json`;
    throw notDone('unsupported-media-type', detail);
  }
  const bytes = utf8BodyOf((body as Uint8Array | undefined) ?? BYTES_EMPTY);
  const { envelope, values } = splitBatch(bytes, BATCH_OPERATIONS_MAX);
  const { operations } = validate(schema, envelope, 'body');
  const valueBytesMax = node.info.pairBytesMax + WHITESPACE_BYTES_MAX;
  // A copy does not keep the whole body in memory.
  const storedForm = (value: Uint8Array): Uint8Array => new Uint8Array(compactJson(value));
  return {
    operations,
    values: values.map((value) => (value.length > valueBytesMax ? undefined : storedForm(value))),
  };
}

/**
 * Returns an operation's value as bytes.
 * @throws Problem `invalid` unless exactly one of `value`, `text` and `base64` is set; `pair-too-large`
 */
export function bytesOfOperation(
  node: UserNode,
  { value, text, base64 }: OperationValue,
  values: ParsedOperations<unknown>['values'],
): Uint8Array {
  if ([value, text, base64].filter((each) => each !== undefined).length !== 1) {
    throw notWritten('invalid', 'expected one of value (JSON), text and base64');
  }
  if (text !== undefined) return bytesOfText(text, 'text');
  if (base64 === undefined) {
    const json = values[value as number];
    if (json !== undefined) return json;
    const detail = `the value is larger than the limit of ${node.info.pairBytesMax} bytes for key and value together`;
    throw notWritten('pair-too-large', detail);
  }
  const bytes = bytesOfBase64(base64);
  if (bytes === undefined) throw notWritten('invalid', 'base64 is not base64');
  return bytes;
}
