/** Building blocks of the OpenAPI document, for the files that each describe some of its paths. */

import type { ProblemCode } from './problem.ts';

/** A JSON object in the document. */
export type Json = Readonly<Record<string, unknown>>;

/** Returns the responses for some error codes. */
export type Problems = (...codes: readonly ProblemCode[]) => Json;

export function refTo(name: string): Json {
  return { $ref: `#/components/schemas/${name}` };
}

export function jsonBody(name: string): Json {
  return { 'application/json': { schema: refTo(name) } };
}

export function queryFlag(name: string, description: string): Json {
  const schema = { type: 'string', enum: ['true', 'false'] };
  return { name, in: 'query', required: false, description, schema };
}
