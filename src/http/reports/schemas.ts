/** The queries and responses of `GET /v1/top` and `GET /v1/usage`, and their part of the OpenAPI document. */

import { z } from 'zod';
import { DATABASE_COUNT } from '../../ring/databases.ts';
import type { KeyJson } from '../api/key.ts';
import { type Json, jsonBody, type Problems } from '../api/openapi-parts.ts';
import { integerParameter } from '../api/schemas.ts';
import { REPORT_DEFAULTS, REPORT_LIMITS } from './limits.ts';

export interface ReportQuery {
  readonly prefix?: string | undefined;
  readonly prefixBase64?: string | undefined;
  readonly db?: number | undefined;
  readonly depth?: number | undefined;
  readonly separators?: string | undefined;
  readonly limit?: number | undefined;
  readonly seconds?: number | undefined;
}

/** What one node asks of another. */
export interface MemberQuery extends ReportQuery {
  /** The member that is meant, in case another node has taken its address. */
  readonly node: string;
  /** The partitions to read, as a bitmap in base64url. */
  readonly partitions?: string | undefined;
}

export interface PrefixJson {
  readonly db: number;
  readonly prefix?: string | undefined;
  readonly prefixBase64?: string | undefined;
}

/** Key accesses per second. Each margin is half of a 95 % confidence interval. */
export interface AccessRates {
  readonly reads: number;
  readonly readsMargin: number;
  readonly writes: number;
  readonly writesMargin: number;
}

export interface StoredAmounts {
  readonly keys: number;
  readonly keysMargin: number;
  readonly bytes: number;
  readonly bytesMargin: number;
}

export interface MissingMember {
  readonly node: string;
  readonly problem: string;
}

interface Report {
  /** True if the user may not read all keys. The report covers only those that it may read. */
  readonly isRestricted: boolean;
  /** The members that have contributed. */
  readonly nodes: readonly string[];
  readonly missing: readonly MissingMember[];
  /** The share of the accesses, or of the storage, that was examined: 1 if nothing was sampled. */
  readonly sampledShare: number;
}

export interface TopResponse extends Report {
  readonly seconds: number;
  readonly total: AccessRates;
  readonly keys: readonly (KeyJson & { readonly db: number } & AccessRates)[];
  readonly prefixes: readonly (PrefixJson & AccessRates)[];
}

export interface UsageResponse extends Report {
  readonly partitions: number;
  /** The partitions that no replica has counted. Their keys are in none of the figures. */
  readonly partitionsMissing: number;
  readonly total: StoredAmounts;
  readonly prefixes: readonly (PrefixJson & StoredAmounts)[];
  /** True if there are more prefixes than `limit`. */
  readonly hasMore: boolean;
}

const { depth, separators, limit, topSeconds, usageSeconds } = REPORT_DEFAULTS;

const queryFields = {
  prefix: z.string().max(REPORT_LIMITS.prefixLength).optional().meta({
    description: 'Cover only keys with this prefix, and group them by what follows it.',
  }),
  prefixBase64: z.string().max(REPORT_LIMITS.prefixLength).optional().meta({
    description: 'The prefix as base64, for bytes that are not UTF-8.',
  }),
  db: integerParameter(0, DATABASE_COUNT - 1, 'The database; defaults to all.').optional(),
  depth: integerParameter(
    1,
    REPORT_LIMITS.depth,
    `A listed prefix ends at this many separators after prefix; defaults to ${depth}.`,
  ).optional(),
  separators: z
    .string()
    .regex(REPORT_LIMITS.separators, 'expected 1 to 32 printable ASCII characters')
    .optional()
    .meta({ description: `The characters that end a prefix; defaults to "${separators}".` }),
  limit: integerParameter(
    1,
    REPORT_LIMITS.limit,
    `The length of each list; defaults to ${limit}.`,
  ).optional(),
  seconds: integerParameter(
    1,
    REPORT_LIMITS.seconds,
    `How long to sample; defaults to ${topSeconds} for top, and to at most ${usageSeconds} for usage.`,
  ).optional(),
};

export const REPORT_QUERY: z.ZodType<ReportQuery> = z.strictObject(queryFields);

export const MEMBER_QUERY: z.ZodType<MemberQuery> = z.strictObject({
  ...queryFields,
  node: z.string(),
  partitions: z.string().optional(),
});

const amount = z.number().min(0);
const margin = amount.meta({ description: 'Half of the 95 % confidence interval; 0 for an exact figure.' });
const rates = { reads: amount, readsMargin: margin, writes: amount, writesMargin: margin };
const amounts = { keys: amount, keysMargin: margin, bytes: amount, bytesMargin: margin };
const prefixFields = { db: z.int(), prefix: z.string().optional(), prefixBase64: z.string().optional() };
const keyFields = { db: z.int(), key: z.string().optional(), keyBase64: z.string().optional() };

const reportFields = {
  isRestricted: z.boolean().meta({ description: 'The report covers only the keys that the user may read.' }),
  nodes: z.array(z.string()).meta({ description: 'The members that have contributed.' }),
  missing: z.array(z.object({ node: z.string(), problem: z.string() })),
  sampledShare: amount.max(1).meta({ description: 'The share that was examined; 1 without sampling.' }),
};

export const TOP_RESPONSE: z.ZodType<TopResponse> = z.object({
  ...reportFields,
  seconds: z.int(),
  total: z.object(rates).meta({ description: 'Key accesses per second, except at missing members.' }),
  keys: z.array(z.object({ ...keyFields, ...rates })),
  prefixes: z.array(z.object({ ...prefixFields, ...rates })),
});

export const USAGE_RESPONSE: z.ZodType<UsageResponse> = z.object({
  ...reportFields,
  partitions: z.int(),
  partitionsMissing: z
    .int()
    .meta({ description: 'No replica has counted these, so their keys are left out.' }),
  total: z.object(amounts).meta({ description: 'Bytes are those of one replica, before compression.' }),
  prefixes: z.array(z.object({ ...prefixFields, ...amounts })),
  hasMore: z.boolean().meta({ description: 'There are more prefixes than limit.' }),
});

/** Returns the OpenAPI path items. @param parameters those of `REPORT_QUERY` */
export function reportPaths(problems: Problems, parameters: readonly Json[]): Json {
  const path = (operationId: string, summary: string, schema: string): Json => ({
    get: {
      operationId,
      summary,
      description:
        'The node samples at all members, with the login of the request, and names those that fail.',
      parameters,
      responses: {
        200: { description: 'The estimates, largest first.', content: jsonBody(schema) },
        ...problems('forbidden'),
      },
    },
  });
  return {
    '/v1/top': path('getTop', 'Find the most accessed keys and prefixes', 'Top'),
    '/v1/usage': path('getUsage', 'Estimate keys and bytes by prefix', 'Usage'),
  };
}
