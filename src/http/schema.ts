/** Helpers for the JSON Schemas of HTTP responses. Fastify serializes only the fields that a schema lists. */

export const STRING = { type: 'string' } as const;
export const INTEGER = { type: 'integer' } as const;
export const NUMBER = { type: 'number' } as const;
export const BOOLEAN = { type: 'boolean' } as const;

/** Returns the schema of an object with required `properties` and `optional` ones. */
export function objectSchema(
  properties: Readonly<Record<string, unknown>>,
  optional: Readonly<Record<string, unknown>> = {},
): object {
  return {
    type: 'object',
    required: Object.keys(properties),
    additionalProperties: false,
    properties: { ...properties, ...optional },
  };
}

export function listSchema(items: unknown): object {
  return { type: 'array', items };
}

/** Returns the schema of a string enum. */
export function enumSchema(...values: readonly string[]): object {
  return { type: 'string', enum: values };
}
