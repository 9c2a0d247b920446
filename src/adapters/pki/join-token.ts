/**
 * The join token that `dure node token` issues. It holds the members' addresses, the signer's key fingerprint
 * and a single-use secret, so nothing else has to be copied to a joining node. It is given in the `join`
 * setting, and after the join it serves only as a list of addresses.
 */

export interface JoinToken {
  readonly cluster: string;
  /** HTTP addresses of members, in the format of `join`. */
  readonly members: readonly string[];
  /** Peer address (`host:port`) of the member that issued the token. */
  readonly signer: string;
  /** SHA-256 of that member's public key, in base64url. */
  readonly signerKey: string;
  /** In base64url. */
  readonly secret: string;
}

const tokenPrefix = 'dure-join-';
const fields = ['cluster', 'signer', 'signerKey', 'secret'] as const;

export function writeToken(token: JoinToken): string {
  return tokenPrefix + Buffer.from(JSON.stringify(token)).toString('base64url');
}

/** Parses a token. Returns undefined if the text is not a token, or is truncated. */
export function readToken(text: string): JoinToken | undefined {
  if (!text.startsWith(tokenPrefix)) return undefined;
  try {
    const token = JSON.parse(
      Buffer.from(text.slice(tokenPrefix.length), 'base64url').toString(),
    ) as Partial<JoinToken>;
    const isComplete =
      fields.every((field) => typeof token[field] === 'string') && Array.isArray(token.members);
    return isComplete ? (token as JoinToken) : undefined;
  } catch {
    return undefined;
  }
}
