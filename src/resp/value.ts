/**
 * Reply values: what a command answers, before it is known whether the client speaks RESP2 or RESP3.
 *
 * Plain JavaScript stands for itself where it can, so that a handler reads as what it answers:
 *
 * | value                 | RESP2               | RESP3                 |
 * |-----------------------|---------------------|-----------------------|
 * | `null`                | `$-1`               | `_`                   |
 * | number (integer)      | `:n`                | `:n`                  |
 * | bigint, 64 bits       | `:n`                | `:n`                  |
 * | bigint, longer        | bulk of its digits  | `(n`                  |
 * | boolean               | `:1` or `:0`        | `#t` or `#f`          |
 * | string                | bulk, in UTF-8      | bulk, in UTF-8        |
 * | `Uint8Array`          | bulk                | bulk                  |
 * | array                 | `*`                 | `*`                   |
 * | `SimpleString`        | `+text`             | `+text`               |
 * | `ErrorReply`          | `-CODE message`     | `-CODE message`       |
 * | `DoubleReply`         | bulk of its digits  | `,1.5`                |
 * | `MapReply`            | `*` of 2n, flat     | `%` of n              |
 * | `PackedMapReply`      | as `MapReply`       | as `MapReply`         |
 * | `SetReply`            | `*`                 | `~`                   |
 * | `PushReply`           | `*`                 | `>`                   |
 * | `VerbatimReply`       | bulk of its text    | `=` with its format   |
 * | `NULL_ARRAY`          | `*-1`               | `_`                   |
 * | `Replies`             | each by itself      | each by itself        |
 *
 * A string is text that Dure wrote (names, INFO). What a client stored is bytes and stays bytes: a
 * `ByteString` key goes out by way of `bytesOf`.
 */

import { type ByteString, byteString, bytesOf, utf8Bytes, utf8Text } from '../base/bytes.ts';

/** Anything a command can answer. See the table at the top of the file. */
export type RespValue =
  | null
  | number
  | bigint
  | boolean
  | string
  | Uint8Array
  | readonly RespValue[]
  | SimpleString
  | ErrorReply
  | DoubleReply
  | MapReply
  | PackedMapReply
  | SetReply
  | PushReply
  | VerbatimReply
  | NullArray
  | Replies;

/** A short status in one line, such as `OK`. Encoded once, when made: meant for constants. */
export class SimpleString {
  readonly kind = 'simple';
  readonly text: string;
  /** `+text` and CR LF. */
  readonly encoded: Uint8Array;

  /** @param text CR and LF become spaces. Bytes are sent as they are, valid UTF-8 or not: a script may return any. */
  constructor(text: string | Uint8Array) {
    const isText = typeof text === 'string';
    this.text = oneLine(isText ? text : utf8Text(text));
    this.encoded = isText ? utf8Bytes(`+${this.text}\r\n`) : bytesOf(`+${oneLine(byteString(text))}\r\n`);
  }
}

/** An error: a code in capitals that clients act on, and a message for a person. */
export class ErrorReply {
  readonly kind = 'error';
  readonly code: string;
  readonly message: string;
  /** Set by `ofLine`, where `text` may have lost bytes that are not UTF-8. */
  #line: ByteString | undefined = undefined;

  /**
   * @param code one word, such as `ERR` or `WRONGTYPE`.
   * @param message what happened; CR and LF become spaces. May be empty.
   */
  constructor(code: string, message: string) {
    this.code = oneLine(code);
    this.message = oneLine(message);
  }

  /** An error from the bytes of its line, which are sent as they are: a script may return any. */
  static ofLine(line: ByteString): ErrorReply {
    const text = utf8Text(bytesOf(line));
    const space = text.indexOf(' ');
    const error =
      space < 0 ? new ErrorReply(text, '') : new ErrorReply(text.slice(0, space), text.slice(space + 1));
    error.#line = oneLine(line);
    return error;
  }

  /** The bytes that are sent, without `-` and CR LF. */
  get line(): ByteString {
    return this.#line ?? byteString(utf8Bytes(this.text));
  }

  /** Code and message in one line. */
  get text(): string {
    return this.message === '' ? this.code : `${this.code} ${this.message}`;
  }
}

/** A floating point number. NaN and the infinities can be sent. */
export class DoubleReply {
  readonly kind = 'double';
  readonly value: number;

  constructor(value: number) {
    this.value = value;
  }
}

/** Pairs of key and value, in the order given. */
export class MapReply {
  readonly kind = 'map';
  readonly pairs: readonly (readonly [RespValue, RespValue])[];

  constructor(pairs: readonly (readonly [RespValue, RespValue])[]) {
    this.pairs = pairs;
  }
}

/** A map whose keys and values are bulks that lie in one piece of memory: it is sent without an object for each. */
export class PackedMapReply {
  readonly kind = 'packed-map';
  readonly bytes: Uint8Array;
  /** Where each key begins and ends in them, and then its value. */
  readonly spans: readonly number[];

  constructor(bytes: Uint8Array, spans: readonly number[]) {
    this.bytes = bytes;
    this.spans = spans;
  }

  /** For who is given it without a connection between. */
  unpacked(): MapReply {
    const { bytes, spans } = this;
    const bulkAt = (span: number): Uint8Array => bytes.subarray(spans[span], spans[span + 1]);
    return new MapReply(
      Array.from({ length: spans.length / 4 }, (_, at) => [bulkAt(4 * at), bulkAt(4 * at + 2)]),
    );
  }
}

/** Values without an order. That none is there twice is up to who makes it. */
export class SetReply {
  readonly kind = 'set';
  readonly items: readonly RespValue[];

  constructor(items: readonly RespValue[]) {
    this.items = items;
  }
}

/** A message out of turn (RESP3), such as an invalidation. The first item is its kind. */
export class PushReply {
  readonly kind = 'push';
  readonly items: readonly RespValue[];

  constructor(items: readonly RespValue[]) {
    this.items = items;
  }
}

/** Text to be shown to a person as it stands, with a format of three letters. */
export class VerbatimReply {
  readonly kind = 'verbatim';
  /** Three ASCII letters: `txt` or `mkd`. */
  readonly format: string;
  /** In UTF-8, as a bulk would be. */
  readonly bytes: Uint8Array;

  constructor(text: string | Uint8Array, format = 'txt') {
    this.format = format;
    this.bytes = typeof text === 'string' ? utf8Bytes(text) : text;
  }
}

/** Several replies to one command, as SUBSCRIBE gives one for each channel. */
export class Replies {
  readonly kind = 'replies';
  readonly items: readonly RespValue[];

  constructor(items: readonly RespValue[]) {
    this.items = items;
  }
}

/** The type of `NULL_ARRAY`: no array, where RESP2 tells that from no bulk (`*-1`). */
class NullArray {
  readonly kind = 'null-array';
}

export const NULL_ARRAY: NullArray = new NullArray();

export const OK: SimpleString = new SimpleString('OK');
export const PONG: SimpleString = new SimpleString('PONG');
export const RESET: SimpleString = new SimpleString('RESET');

/** Replies so common that their bytes are kept. */
export const NULL_RESP2: Uint8Array = bytesOf('$-1\r\n');
export const NULL_RESP3: Uint8Array = bytesOf('_\r\n');
export const NULL_ARRAY_RESP2: Uint8Array = bytesOf('*-1\r\n');

function oneLine(text: string): string {
  return text.replace(/[\r\n]/g, ' ');
}
