/**
 * From the bytes of a configuration to its values: the one place that knows how editors and shells save text.
 *
 * What a file marks is undone here (its encoding, its line ends). What can only be guessed at is not: it is told,
 * with the line.
 */

import { isUtf8 } from 'node:buffer';
import { type Alias, type Document, LineCounter, parseDocument, Scalar, visit } from 'yaml';

/** A problem of a text, or what somebody should look at; the line counts from 1. */
export interface TextNote {
  readonly line: number;
  readonly message: string;
}

export interface YamlText {
  /** Undefined if the text is not YAML; `problems` say why. */
  readonly document: Document | undefined;
  readonly problems: readonly TextNote[];
  readonly warnings: readonly TextNote[];
  readonly lineAt: (offset: number) => number;
}

/** Encodings by their first bytes, as YAML 1.2 tells them (5.2): a byte-order mark, or a first ASCII character. */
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
 * The text of a file, without a byte-order mark and with line feeds for line ends. Bytes that are none of UTF-8 become
 * U+FFFD. @throws Error for UTF-32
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

/** Without the line ends behind it: files, and variables made of them, have one that nobody typed. */
export function withoutLineEnd(text: string): string {
  return text.replace(/[\r\n]+$/, '');
}

/** Null or blank. Docker passes the quotes of `NAME=""` in an environment file on as the value. */
export function isEmptyValue(value: unknown): boolean {
  return value === null || (typeof value === 'string' && ['', '""', "''"].includes(value.trim()));
}

/** Why a text may not be YAML, where the parser only sees what follows from it. */
const causes: readonly (readonly [pattern: RegExp, message: string])[] = [
  [/^ *\t[ \t]*[^\s#]/m, 'the line is indented with a tab; YAML allows only spaces there'],
  [
    /^[ \u00a0-]*\u00a0|:\u00a0/m,
    'the line contains a no-break space (U+00A0), common in text copied from web pages; replace it with a space',
  ],
  [/^ *(?:```|~~~)/m, 'the line belongs to the page that this was copied from; delete it'],
];

const legacyWords =
  'the line is not UTF-8 (a code page of Windows?), and it cannot be known which letters are meant; save the file as UTF-8';

/** Reads YAML. @param bytes if the text came out of a file */
export function readYaml(text: string, bytes?: Uint8Array): YamlText {
  const counter = new LineCounter();
  const lineAt = (offset: number): number => counter.linePos(offset).line;
  const document = parseDocument(withLineFeeds(text), {
    lineCounter: counter,
    prettyErrors: false,
    merge: true,
  });
  const isForeign = bytes !== undefined && text.includes('\ufffd') && !isUtf8(bytes);
  if (document.errors.length > 0) {
    // JSON is YAML too, and may be indented with anything.
    const isJson = text.trimStart().startsWith('{');
    const found = causes.map(([pattern, message]) => ({
      offset: isJson ? -1 : text.search(pattern),
      message,
    }));
    if (isForeign) found.push({ offset: text.indexOf('\ufffd'), message: legacyWords });
    const known = found.filter(({ offset }) => offset >= 0);
    const errors = document.errors.map((error) => ({ offset: error.pos[0], message: error.message }));
    // Behind a cause that is known, the parser stumbles over every line.
    const notes = [...known, ...(known.length > 0 ? errors.slice(0, 1) : errors)];
    const problems = notes.map(({ offset, message }) => ({
      line: lineAt(offset),
      message: `not YAML: ${message}`,
    }));
    return { document: undefined, problems, warnings: [], lineAt };
  }
  const { problems, warnings } = mend(document, lineAt, isForeign);
  return { document, problems, warnings, lineAt };
}

/** Values that the parser reads otherwise than whoever typed them: mended where there is one meaning, else told. */
function mend(
  document: Document,
  lineAt: (offset: number) => number,
  isForeign: boolean,
): { problems: TextNote[]; warnings: TextNote[] } {
  const problems: TextNote[] = [];
  const warnings: TextNote[] = [];
  visit(document, {
    Alias: (_key, node) => (node.resolve(document) === undefined ? textOfAlias(node) : undefined),
    Scalar: (_key, node) => {
      const { value, range } = node;
      if (typeof value !== 'string') return;
      const line = lineAt(range?.[0] ?? 0);
      if (isForeign && value.includes('\ufffd')) problems.push({ line, message: legacyWords });
      if (node.type !== Scalar.PLAIN) return;
      // Blanks that YAML does not know, such as U+00A0.
      node.value = value.trim();
      if (/^[“”„‟«»‘’‚].*[“”„‟«»‘’]$/s.test(value)) {
        const message = `the quotes of ${value} are typographic, and so belong to the value; type " in their place`;
        warnings.push({ line, message });
      }
    },
  });
  return { problems, warnings };
}

/** `hosts: [*.example.com]`: to YAML a reference to something named before, and there is none. */
function textOfAlias({ source, range }: Alias): Scalar {
  const text = new Scalar(`*${source}`);
  if (range) text.range = range;
  return text;
}
