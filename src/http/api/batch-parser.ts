/**
 * Splits the body of a batch into its envelope, which is parsed as JSON and validated, and its values, which
 * remain text.
 *
 * A single `JSON.parse` would round large numbers and reorder integer keys, so a value written by a batch
 * would differ from the same value written by a PUT. It would also block the event loop for up to two seconds
 * on two megabytes of brackets or small numbers.
 *
 * ```
 * {"operations":[{"op":"put","key":"a","value":[1.50]}]}      the body
 * {"operations":[{"op":"put","key":"a","value":0}]}  [1.50]   the envelope, and value 0
 * ```
 */

import { ByteWriter, isTextAt, utf8Text } from '../../base/bytes.ts';
import { JsonScanner, locatedFault } from '../../json/scanner.ts';
import { BACKSLASH, COLON, COMMA, QUOTE } from '../../json/spans.ts';
import { JSON_DEPTH_MAX, TOO_DEEP } from '../../json/verbatim.ts';
import { notJson, parseJsonBody } from './media.ts';
import { notDone, type Problem } from './problem.ts';

/** Maximum nesting of the envelope: the top-level object, the array, and an operation. */
const depthMax = 3;
/** The envelope's JSON members are limited to this number for each permitted operation. */
const operationMembersMax = 32;

export interface BatchText {
  /** The parsed envelope, with each value replaced by its index in `values`. */
  readonly envelope: unknown;
  /** Views of the body, which are valid JSON. */
  readonly values: readonly Uint8Array[];
}

function invalidBody(reason: string): Problem {
  return notDone('invalid', reason);
}

/** Returns true if the JSON string is `"value"`, possibly written with escapes. */
function isValueName(name: Uint8Array): boolean {
  return isTextAt(name, 0, '"value"') || (name.includes(BACKSLASH) && JSON.parse(utf8Text(name)) === 'value');
}

/** Passes over the value after the current token, and returns its start. Returns undefined at a fault. */
function skipValue(scanner: JsonScanner): number | undefined {
  let start: number | undefined;
  do {
    if (!scanner.next()) return undefined;
    if (scanner.depth > depthMax + JSON_DEPTH_MAX) throw notJson(TOO_DEEP);
    start ??= scanner.start;
  } while (scanner.depth > depthMax);
  return start;
}

/**
 * Splits the body of a batch into its envelope and values.
 * @param body UTF-8
 * @param membersMax limit on the members of an array or object in the envelope
 * @throws Problem `invalid` if the body is not JSON, or the envelope exceeds the limits
 */
export function splitBatch(body: Uint8Array, membersMax: number): BatchText {
  const scanner = new JsonScanner(body);
  const values: Uint8Array[] = [];
  const envelope = new ByteWriter(256);
  /** The commas of the open array or object at each depth, and of the whole envelope. */
  const commas = new Array<number>(depthMax + 2).fill(0);
  let allCommas = 0;
  let [copied, nameStart, nameEnd] = [0, 0, 0];
  while (scanner.fault === undefined && scanner.next()) {
    const { start, end, depth } = scanner;
    if (depth > depthMax) throw invalidBody('the body is nested too deeply for a batch');
    commas[depth + 1] = 0;
    if (body[start] === QUOTE) [nameStart, nameEnd] = [start, end];
    else if (body[start] === COMMA) {
      if (++allCommas > operationMembersMax * membersMax)
        throw invalidBody('the body has too many members for a batch');
      if (++commas[depth]! >= membersMax)
        throw invalidBody(`a list or object of the body has more than ${membersMax} members`);
    } else if (
      body[start] === COLON &&
      depth === depthMax &&
      isValueName(body.subarray(nameStart, nameEnd))
    ) {
      envelope.raw(body.subarray(copied, end));
      envelope.rawText(String(values.length));
      values.push(body.subarray(skipValue(scanner), scanner.end));
      copied = scanner.end;
    }
  }
  if (scanner.fault !== undefined) throw notJson(locatedFault(body, scanner.end, scanner.fault));
  envelope.raw(body.subarray(copied));
  return { envelope: parseJsonBody(utf8Text(envelope.view())), values };
}
