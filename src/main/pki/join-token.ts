/**
 * What `dure node token` gives to a newcomer: whom to ask, by what to know them, and a secret that is good once. So nothing else
 * has to be copied. It goes where the addresses of members go (`join`), and stays there as nothing more than these.
 */

export interface JoinToken {
  readonly cluster: string;
  /** HTTP addresses of members, as `join` has them. */
  readonly members: readonly string[];
  /** `host:port` of the member that made the token, where other nodes reach it. */
  readonly signer: string;
  /** SHA-256 of the public key that this member shows, base64url. */
  readonly signerKey: string;
  /** Base64url. */
  readonly secret: string;
}

const mark = 'dure-join-';
const fields = ['cluster', 'signer', 'signerKey', 'secret'] as const;

export function writeToken(token: JoinToken): string {
  return mark + Buffer.from(JSON.stringify(token)).toString('base64url');
}

/** @returns undefined for a text that is no token; one that is cut off is none either */
export function readToken(text: string): JoinToken | undefined {
  if (!text.startsWith(mark)) return undefined;
  try {
    const token = JSON.parse(
      Buffer.from(text.slice(mark.length), 'base64url').toString(),
    ) as Partial<JoinToken>;
    const isWhole = fields.every((field) => typeof token[field] === 'string') && Array.isArray(token.members);
    return isWhole ? (token as JoinToken) : undefined;
  } catch {
    return undefined;
  }
}
