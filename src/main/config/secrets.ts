/** Keeps passwords, tokens and keys out of messages, which end up in logs and bug reports. */

/** A login in an address, a join token, a PEM block, or a password setting that a syntax error has joined to another value. */
const secretPattern = /@|dure-join-|-----BEGIN|(pass(word)?|auth|secret|token)["']?[\s:=]/i;

export function mayHoldSecret(text: string): boolean {
  return secretPattern.test(text);
}

/** Returns the name at the start of a mistyped key or flag, without the value that may be attached to it. */
export function leadingName(text: string): string {
  const name = /^[\p{L}\p{N}_.-]*/u.exec(text)![0];
  return name === text ? text : `${name}…`;
}

/** Hides the user and the password of an address, even if they are not percent-encoded. */
export function withoutLogin(address: string): string {
  return address.replace(/^(\w+:\/\/)?.*@/s, '$1…@');
}

/** Hides the values in a usage error that quotes an unknown option or command. */
export function withoutValues(usageError: string): string {
  return usageError.replace(
    /(unknown (?:option|command) )'(.*)'/s,
    (_, start: string, word: string) => `${start}'${argumentName(word)}'`,
  );
}

/** Like `leadingName`. A short flag can be followed directly by its value, as in `-aPASSWORD`. */
export function argumentName(word: string): string {
  return /^-[^-]./s.test(word) ? `${word.slice(0, 2)}…` : leadingName(word);
}

export const PATH_NOT_PEM = 'the path of a file, not its content';

/** Returns true for a certificate or key in PEM, also in Base64 as a Kubernetes secret has it. */
export function holdsPem(text: string): boolean {
  return /-----BEGIN|^LS0tLS1CRUdJTi/.test(text);
}
