/** The lines of `dure status` that say which certificate authority (CA) each node uses. */

import type { AuthoritiesView, AuthorityView, NodeAuthorities } from '../../http/authorities.ts';
import { machineOf } from '../../ring/machines.ts';
import { namesOf } from './policy-view.ts';

interface Report {
  readonly id: string;
  readonly answer: { readonly authorities?: NodeAuthorities } | undefined;
}

/** The first six bytes, with their colons. */
const fingerprintLength = 17;
const othersShownMax = 3;

/** Returns a line for each audience and each set of nodes with the same CAs. An audience for which no node has TLS gets none. */
export function authorityTexts(nodes: readonly Report[]): string[] {
  const known = nodes.flatMap(({ id, answer }) => (answer?.authorities ? { id, ...answer.authorities } : []));
  return (['peers', 'clients'] as const).flatMap((audience) => {
    if (known.every((node) => node[audience] === undefined)) return [];
    return [...Map.groupBy(known, (node) => describe(node[audience]))].map(([text, alike]) => {
      const machines = [...new Set(alike.map(({ id }) => machineOf(id)))];
      return `CA for ${audience} on ${namesOf(machines)}: ${text}`;
    });
  });
}

function describe(authorities: AuthoritiesView | undefined): string {
  if (authorities === undefined) return 'none (plain text)';
  const { issuer, trusted } = authorities;
  const others = trusted.filter(({ fingerprint }) => fingerprint !== issuer.fingerprint).map(nameOf);
  return (
    nameOf(issuer) + (others.length === 0 ? '' : `; also trusts ${namesOf(others.sort(), othersShownMax)}`)
  );
}

function nameOf({ subject, fingerprint }: AuthorityView): string {
  return `"${subject}"${fingerprint === undefined ? '' : ` (${fingerprint.slice(0, fingerprintLength)})`}`;
}
