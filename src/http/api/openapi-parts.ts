/** Building blocks of the OpenAPI document, for the files that each describe some of its paths. */

import { z } from 'zod';
import { PROBLEM_KINDS, PROBLEM_TYPE, type ProblemCode } from './problem.ts';

/** A JSON object in the document. */
export type Json = Readonly<Record<string, unknown>>;

export type Problems = typeof problems;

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

export function jsonRequest(name: string, required = true): Json {
  return { required, content: jsonBody(name) };
}

export function jsonResponse(description: string, name: string): Json {
  return { description, content: jsonBody(name) };
}

/** @param io with `input`, fields that have a default are optional */
export function schemaOf(schema: z.ZodType, io: 'input' | 'output' = 'output'): Json {
  const { $schema: _, ...json } = z.toJSONSchema(schema, { target: 'draft-2020-12', io });
  return json;
}

/** Converts a query schema into OpenAPI parameters. */
export function parametersOf(schema: z.ZodType): readonly Json[] {
  const properties = schemaOf(schema).properties as Readonly<Record<string, Json>>;
  return Object.entries(properties).map(([name, { description, example, ...rest }]) => ({
    name,
    in: 'query',
    required: false,
    ...(description === undefined ? {} : { description }),
    ...(example === undefined ? {} : { example }),
    schema: rest,
  }));
}

export function headerParameter(name: string, description: string): Json {
  return { name, in: 'header', required: false, description, schema: { type: 'string' } };
}

/** Errors that any route can return. */
const commonErrors: readonly ProblemCode[] = [
  'invalid',
  'unauthorized',
  'protected-mode',
  'origin-refused',
  'host-refused',
  'request-timeout',
  'headers-too-large',
  'overloaded',
  'internal',
];
/** Errors of routes that coordinate a request with other nodes. */
export const COORDINATOR_ERRORS: readonly ProblemCode[] = [
  'quorum-unreachable',
  'deadline-exceeded',
  'unavailable',
  'clock-offset',
  'storage-failed',
  'corrupt',
  'protocol',
  'unsupported',
];
/** Returns the responses for some error codes, and for the common ones. */
export function problems(...codes: readonly ProblemCode[]): Readonly<Record<string, Json>> {
  const byStatus = Map.groupBy([...codes, ...commonErrors], (code) => PROBLEM_KINDS[code].status);
  return Object.fromEntries(
    [...byStatus].map(([status, names]) => [
      String(status),
      {
        description: names.map((name) => `${name}: ${PROBLEM_KINDS[name].title}`).join('. '),
        content: { [PROBLEM_TYPE]: { schema: refTo('Problem') } },
      },
    ]),
  );
}

/** The error responses of a change on which the cluster must agree. */
export const CHANGE_PROBLEMS: Json = problems(
  ...COORDINATOR_ERRORS,
  'storage-full',
  'body-too-large',
  'unsupported-media-type',
);
