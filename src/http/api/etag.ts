/**
 * Entity tags, which carry a read's causal context over HTTP, and the preconditions of conditional requests.
 *
 * An ETag is the context in base64url, in quotes. If the key has several live siblings, `.` and their count
 * follow, because a sibling can expire without changing the context. Writes compare only the context.
 *
 * | Header             | Precondition                                                              |
 * |--------------------|---------------------------------------------------------------------------|
 * | `If-Match: "tag"`  | the value that the read returned still exists; a list matches any of them |
 * | `If-Match: ctx`    | the same for a bare `Dure-Context`, which may come from a missing key     |
 * | `If-Match: *`      | the key exists                                                            |
 * | `If-None-Match: *` | the key does not exist                                                    |
 */

import { encodeBase64Url } from '../../base/base64.ts';
import type { Versions } from '../../node/api/api.ts';
import { CONTEXT_BYTES_MAX } from '../../rows/causal-context.ts';
import { notWritten } from './problem.ts';

/** The precondition of a write. */
export type Precondition =
  | { readonly kind: 'any' }
  | { readonly kind: 'absent' }
  | { readonly kind: 'present' }
  /**
   * The key must match one of `contexts`, which is empty if no tag can match. `alive` means that the read
   * returned a value, so the precondition fails if that value has since expired.
   */
  | { readonly kind: 'seen'; readonly contexts: readonly Uint8Array[]; readonly alive: boolean };

export const UNCONDITIONAL: Precondition = { kind: 'any' };

/** Decodes a context, or returns undefined if the text is malformed. */
function tryParseContext(text: string): Uint8Array | undefined {
  const bytes = /^[\w-]+$/.test(text) ? Buffer.from(text, 'base64url') : undefined;
  const isValid = bytes !== undefined && bytes.length <= CONTEXT_BYTES_MAX && encodeBase64Url(bytes) === text;
  return isValid ? new Uint8Array(bytes) : undefined;
}

/** Decodes a context. @throws Problem `invalid` if the text is malformed */
export function parseContext(text: string): Uint8Array {
  const context = tryParseContext(text);
  if (context !== undefined) return context;
  throw notWritten('invalid', 'the causal context was not issued by this cluster');
}

interface EntityTag {
  readonly isWeak: boolean;
  /** Includes the quotes. */
  readonly tag: string;
}

/** Parses a list of entity tags (RFC 9110, 8.8.3 and 5.6.1). Returns undefined if it is malformed. */
function parseEntityTags(list: string): readonly EntityTag[] | undefined {
  const tags: EntityTag[] = [];
  for (const [, weak, tag, unexpected] of list.matchAll(/(W\/)?("[^"]*")|([^\s,]+)/g)) {
    if (unexpected !== undefined) return undefined;
    tags.push({ isWeak: weak !== undefined, tag: tag! });
  }
  return tags.length > 0 ? tags : undefined;
}

/** Returns the ETag of a read result. */
export function etagOf({ versions, context }: Versions): string {
  return etagOfText(encodeBase64Url(context), versions.length);
}

/** Like `etagOf`, for a context that is already encoded. */
export function etagOfText(context: string, versionCount: number): string {
  return versionCount > 1 ? `"${context}.${versionCount}"` : `"${context}"`;
}

/** Parses `If-Match` as a list of ETags, ignoring their sibling counts, or as a bare context. */
function parseIfMatch(list: string): Precondition {
  if (/^[\w-]+$/.test(list.trim())) {
    return { kind: 'seen', contexts: [parseContext(list.trim())], alive: false };
  }
  const tags = parseEntityTags(list);
  if (tags === undefined) {
    const detail = 'expected If-Match: "…" with an ETag from a read, a comma-separated list of ETags, or *';
    throw notWritten('invalid', detail);
  }
  // Weak tags and tags from other servers are not errors; they just never match.
  const contexts = tags
    .filter(({ isWeak }) => !isWeak)
    .map(({ tag }) => tryParseContext(tag.slice(1, -1).replace(/\.\d+$/, '')))
    .filter((context) => context !== undefined);
  return { kind: 'seen', contexts, alive: true };
}

/** The headers that make a request conditional. */
export interface PreconditionHeaders {
  readonly ifMatch?: string | undefined;
  readonly ifNoneMatch?: string | undefined;
}

/**
 * Returns the precondition of a write. @throws Problem `invalid` if the headers are malformed or unsupported
 */
export function preconditionOf({ ifMatch, ifNoneMatch }: PreconditionHeaders): Precondition {
  if (ifMatch !== undefined && ifNoneMatch !== undefined) {
    throw notWritten('invalid', 'If-Match and If-None-Match are mutually exclusive');
  }
  if (ifNoneMatch !== undefined) {
    if (ifNoneMatch.trim() === '*') return { kind: 'absent' };
    throw notWritten('invalid', 'in a write, If-None-Match can only be *');
  }
  if (ifMatch === undefined) return UNCONDITIONAL;
  if (ifMatch.trim() === '*') return { kind: 'present' };
  return parseIfMatch(ifMatch);
}

/** Returns true if a read's `If-Match` is absent or matches `etag` by strong comparison. */
export function satisfiesIfMatch(etag: string, ifMatch: string | undefined): boolean {
  if (ifMatch === undefined || ifMatch.trim() === '*') return true;
  return parseEntityTags(ifMatch)?.some(({ tag, isWeak }) => tag === etag && !isWeak) ?? false;
}

/** Returns true if a read's `If-None-Match` matches `etag`, so that the response is 304. */
export function isNotModified(etag: string, ifNoneMatch: string | undefined): boolean {
  if (ifNoneMatch === undefined) return false;
  if (ifNoneMatch.trim() === '*') return true;
  return parseEntityTags(ifNoneMatch)?.some(({ tag }) => tag === etag) ?? false;
}
