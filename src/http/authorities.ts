/** The part of `GET /status` that names a node's certificate authorities (CAs). A TLS handshake reveals as much, so it needs no login. */

import { listSchema, objectSchema, STRING } from './schema.ts';

/** See `AuthorityName` in `src/adapters/net/certificate-chain.ts`. */
export interface AuthorityView {
  readonly subject: string;
  readonly fingerprint?: string;
}

/** See `Authorities` there. */
export interface AuthoritiesView {
  readonly issuer: AuthorityView;
  readonly trusted: readonly AuthorityView[];
}

/** A field is absent if the node has no certificate for that audience. */
export interface NodeAuthorities {
  readonly peers?: AuthoritiesView | undefined;
  readonly clients?: AuthoritiesView | undefined;
}

const authority = objectSchema({ subject: STRING }, { fingerprint: STRING });
const authorities = objectSchema({ issuer: authority, trusted: listSchema(authority) });

export const AUTHORITIES_SCHEMA: object = objectSchema({}, { peers: authorities, clients: authorities });
