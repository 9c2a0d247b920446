/**
 * Asks a member for its part of a report, over HTTP and with the caller's login, as the status page does. So each member applies
 * the user's permissions itself, and the peer protocol is not involved.
 */

import { formatAddress } from '../../base/address.ts';
import type { MemberView } from '../../node/api/api.ts';
import { Problem, type ProblemBody, problemOf } from '../api/problem.ts';
import type { CallTls } from '../client/call-tls.ts';
import { describeCallError, readBodyText } from '../client/http-call.ts';
import type { ReportEnvironment } from './environment.ts';
import { MEMBER_GRACE_MS, SAMPLINGS_MAX } from './limits.ts';
import type { MemberQuery, MissingMember } from './schemas.ts';

export const PROBLEM_DOWN = 'it is down or unreachable';

/** Returns a member's part, or why there is none. @param query `seconds` is the time that the member may take */
export type AskMember<Part> = (
  member: MemberView,
  query: Omit<MemberQuery, 'node'> & { readonly seconds: number },
) => Promise<Part | MissingMember>;

export interface Caller<Part> {
  /** This node, and how it makes its own part. */
  readonly self: string;
  readonly answer: (query: MemberQuery) => Promise<Part>;
  readonly path: string;
  readonly authorization: string | undefined;
  readonly tls: CallTls;
}

export function memberAsker<Part>(
  { self, answer, path, authorization, tls }: Caller<Part>,
  { httpCall }: ReportEnvironment,
): AskMember<Part> {
  return async ({ id, live, host, httpPort }, asked) => {
    const query = { ...asked, node: id };
    const missing = (problem: string): MissingMember => ({ node: id, problem });
    if (id === self) {
      return answer(query).catch((error: unknown) => {
        if (problemOf(error) === undefined) throw error;
        return missing((error as Error).message);
      });
    }
    if (!live) return missing(PROBLEM_DOWN);
    if (httpPort === 0) return missing('it has no HTTP port');
    const timeoutMs = asked.seconds * 1000 + MEMBER_GRACE_MS;
    const search = new URLSearchParams(Object.entries(query).map(([name, value]) => [name, String(value)]));
    try {
      const headers = authorization === undefined ? {} : { authorization };
      const call = { timeoutMs, headers, login: { tls }, isSecret: true };
      const response = await httpCall(formatAddress(host, httpPort), `${path}?${search}`, call);
      const body: unknown = JSON.parse(await readBodyText(response));
      if (response.status === 200) return body as Part;
      return missing((body as Partial<ProblemBody>).detail ?? `it answered HTTP ${response.status}`);
    } catch (error) {
      return missing(describeCallError(error, timeoutMs));
    }
  };
}

export function isMissing(part: object): part is MissingMember {
  return 'problem' in part;
}

/** @throws Problem `overloaded` if this node may not begin another sampling */
export function checkSamplings(inProgress: number): void {
  if (inProgress >= SAMPLINGS_MAX)
    throw new Problem('overloaded', `it already samples for ${SAMPLINGS_MAX} such reports; try again later`);
}
