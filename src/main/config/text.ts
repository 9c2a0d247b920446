/**
 * Decodes and parses configuration text, allowing for the ways in which editors and shells save it.
 *
 * Unambiguous differences (encoding, line ends) are normalized. Anything that would need a guess is reported
 * with its line number.
 */

import { isUtf8 } from 'node:buffer';
import { type Alias, type Document, LineCounter, parseDocument, Scalar, visit, type YAMLError } from 'yaml';

/** A problem or a warning. Lines are numbered from 1. */
export interface Diagnostic {
  readonly line: number;
  readonly message: string;
}

export interface YamlText {
  /** Undefined if the text is not valid YAML; see `problems`. */
  readonly document: Document | undefined;
  readonly problems: readonly Diagnostic[];
  readonly warnings: readonly Diagnostic[];
  readonly lineAt: (offset: number) => number;
}

/** Encoding detection as in YAML 1.2, section 5.2: by a byte-order mark, or by a first ASCII character. */
const encodings: readonly (readonly [name: string, beginning: readonly (number | undefined)[]])[] = [
  ['utf-32', [0, 0, 0xfe, 0xff]],
  ['utf-32', [0, 0, 0]],
  ['utf-32', [0xff, 0xfe, 0, 0]],
  ['utf-32', [undefined, 0, 0, 0]],
  ['utf-16be', [0xfe, 0xff]],
  ['utf-16be', [0]],
  ['utf-16le', [0xff, 0xfe]],
  ['utf-16le', [undefined, 0]],
];

/**
 * Decodes a file, removing a byte-order mark and normalizing line ends to LF. Invalid UTF-8 becomes U+FFFD.
 *
 * @throws Error for UTF-32
 */
export function decodedText(bytes: Uint8Array): string {
  const isLike = (beginning: readonly (number | undefined)[]): boolean =>
    bytes.length >= beginning.length &&
    beginning.every((byte, i) => (byte === undefined ? bytes[i] !== 0 : bytes[i] === byte));
  const encoding = encodings.find(([, beginning]) => isLike(beginning))?.[0] ?? 'utf-8';
  if (encoding === 'utf-32') throw new Error('the file is in UTF-32: save it as UTF-8');
  return withLineFeeds(new TextDecoder(encoding).decode(bytes));
}

function withLineFeeds(text: string): string {
  return text.replace(/\r\n?/g, '\n');
}

/** Removes trailing line ends, which files and variables read from files often have by accident. */
export function withoutLineEnd(text: string): string {
  return text.replace(/[\r\n]+$/, '');
}

/**
 * Returns true for null or blank text, and for the literal quotes that Docker passes for `NAME=""` in an env
 * file.
 */
export function isEmptyValue(value: unknown): boolean {
  return value === null || (typeof value === 'string' && ['', '""', "''"].includes(value.trim()));
}

/** Common causes of YAML syntax errors, of which the parser reports only the symptoms. */
const causes: readonly (readonly [pattern: RegExp, message: string])[] = [
  [/^ *\t[ \t]*[^\s#]/m, 'the line is indented with a tab; YAML allows only spaces there'],
  [
    /^[ \u00a0-]*\u00a0|:\u00a0/m,
    'the line contains a no-break space (U+00A0), common in text copied from web pages; replace it with a space',
  ],
  [/^ *(?:```|~~~)/m, 'the line is a Markdown code fence, copied along with the settings; delete it'],
];

const notUtf8Message =
  'the line is not UTF-8 (a Windows code page?), so its characters cannot be decoded; save the file as UTF-8';

/** Replacements for the parser's messages that quote the text, which may be a password. */
const quotingErrors: Partial<Record<YAMLError['code'], string>> = {
  BAD_COLLECTION_TYPE: 'a tag does not fit its value',
  BAD_DIRECTIVE: 'the line begins with %, and is not a valid directive',
  BAD_DQ_ESCAPE: 'a backslash in double quotes begins an invalid escape sequence; use single quotes',
  BAD_SCALAR_START: 'the value begins with a reserved character; put it in quotes',
  TAG_RESOLVE_FAILED: 'the value begins with an invalid tag (!); put it in quotes',
  UNEXPECTED_TOKEN: 'unexpected text; check the indentation, and quote a value that has special characters',
};

function messageOf({ code, message }: YAMLError): string {
  return quotingErrors[code] ?? message;
}

/** Parses YAML. @param bytes the raw content, if the text came from a file */
export function readYaml(text: string, bytes?: Uint8Array): YamlText {
  const counter = new LineCounter();
  const lineAt = (offset: number): number => counter.linePos(offset).line;
  const document = parseDocument(withLineFeeds(text), {
    lineCounter: counter,
    prettyErrors: false,
    merge: true,
    // The library's own warnings quote the text.
    logLevel: 'error',
  });
  const isNotUtf8 = bytes !== undefined && text.includes('\ufffd') && !isUtf8(bytes);
  if (document.errors.length > 0) {
    // JSON is valid YAML, and may be indented with any whitespace.
    const isJson = text.trimStart().startsWith('{');
    const found = causes.map(([pattern, message]) => ({
      offset: isJson ? -1 : text.search(pattern),
      message,
    }));
    if (isNotUtf8) found.push({ offset: text.indexOf('\ufffd'), message: notUtf8Message });
    const known = found.filter(({ offset }) => offset >= 0);
    const errors = document.errors.map((error) => ({ offset: error.pos[0], message: messageOf(error) }));
    // After a known cause the parser fails on every line, so keep only its first error.
    const diagnostics = [...known, ...(known.length > 0 ? errors.slice(0, 1) : errors)];
    const problems = diagnostics.map(({ offset, message }) => ({
      line: lineAt(offset),
      message: `not YAML: ${message}`,
    }));
    return { document: undefined, problems, warnings: [], lineAt };
  }
  const { problems, warnings } = normalizeValues(document, lineAt, isNotUtf8);
  return { document, problems, warnings, lineAt };
}

/**
 * Finds values that YAML parses differently from what was intended. Corrects unambiguous ones and reports the
 * rest.
 */
function normalizeValues(
  document: Document,
  lineAt: (offset: number) => number,
  isNotUtf8: boolean,
): { problems: Diagnostic[]; warnings: Diagnostic[] } {
  const problems: Diagnostic[] = [];
  const warnings: Diagnostic[] = [];
  visit(document, {
    Alias: (_key, node) => (node.resolve(document) === undefined ? textOfAlias(node) : undefined),
    Scalar: (_key, node) => {
      const { value, range } = node;
      if (typeof value !== 'string') return;
      const line = lineAt(range?.[0] ?? 0);
      if (isNotUtf8 && value.includes('\ufffd')) problems.push({ line, message: notUtf8Message });
      if (node.type !== Scalar.PLAIN) return;
      // Trim whitespace that YAML does not recognize, such as U+00A0.
      node.value = value.trim();
      if (/^[“”„‟«»‘’‚].*[“”„‟«»‘’]$/s.test(value)) {
        const message = 'the quotes are typographic, so they are part of the value; replace them with "';
        warnings.push({ line, message });
      }
    },
  });
  return { problems, warnings };
}

/** Converts an unresolved alias to text: YAML parses `hosts: [*.example.com]` as a reference to an anchor. */
function textOfAlias({ source, range }: Alias): Scalar {
  const text = new Scalar(`*${source}`);
  if (range) text.range = range;
  return text;
}
