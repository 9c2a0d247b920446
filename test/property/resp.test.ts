/** Properties of the RESP codec, for values and split points that fast-check generates. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { ByteWriter, bytesOf } from '../../src/base/bytes.ts';
import { runToEnd } from '../../src/base/steps.ts';
import { encodeReply } from '../../src/resp/encoder.ts';
import { ChunkWriter, decoded, encodedBulk, flattened, inProtocol } from '../../src/resp/long-reply.ts';
import { parseInteger, parseInteger64 } from '../../src/resp/number.ts';
import { RequestParser } from '../../src/resp/parser.ts';
import { ReplyParser } from '../../src/resp/reply-parser.ts';
import {
  DoubleReply,
  type EncodedReply,
  ErrorReply,
  MapReply,
  NULL_ARRAY,
  PushReply,
  type RespValue,
  SetReply,
  SimpleString,
  VerbatimReply,
} from '../../src/resp/value.ts';

const bytes = fc.uint8Array({ maxLength: 300 });
const splitPoints = fc.array(fc.nat(), { maxLength: 12 });

/** Splits `whole` at the offsets `at`, taken modulo its length. */
function split(whole: Uint8Array, at: readonly number[]): Uint8Array[] {
  const offsets = [0, ...at.map((offset) => offset % (whole.length + 1)), whole.length].sort((a, b) => a - b);
  return offsets.slice(1).map((end, i) => whole.subarray(offsets[i], end));
}

function joined(write: (writer: ByteWriter) => void): Uint8Array {
  const writer = new ByteWriter();
  write(writer);
  return writer.take();
}

test('an encoded command parses to the same command, wherever its bytes are split', async () => {
  const commands = fc.array(fc.array(bytes, { minLength: 1, maxLength: 6 }), { maxLength: 5 });
  await fc.assert(
    fc.property(commands, splitPoints, (sent, at) => {
      const whole = joined((writer) => {
        for (const words of sent) encodeReply(writer, words, 2);
      });
      const parser = new RequestParser();
      const got: Uint8Array[][] = [];
      for (const chunk of split(whole, at)) {
        parser.push(chunk);
        for (let words = parser.next(); words !== undefined; words = parser.next()) got.push(words);
      }
      assert.deepEqual(got, sent);
      assert.equal(parser.bufferedBytes, 0);
    }),
  );
});

const line = fc.string({ maxLength: 30 });
const { reply } = fc.letrec<{ reply: RespValue; items: RespValue[] }>((tie) => ({
  items: fc.array(tie('reply'), { maxLength: 4 }),
  reply: fc.oneof(
    { maxDepth: 4 },
    fc.constantFrom<RespValue>(null, true, false),
    fc.maxSafeInteger(),
    fc.bigInt().filter((value) => BigInt.asIntN(53, value) !== value),
    bytes,
    line.map((text) => new SimpleString(text)),
    fc.tuple(fc.stringMatching(/^[A-Z]{1,8}$/), line).map(([code, text]) => new ErrorReply(code, text)),
    fc.double().map((value) => new DoubleReply(value)),
    bytes.map((text) => new VerbatimReply(text)),
    tie('items'),
    tie('items').map((items) => new SetReply(items as RespValue[])),
    tie('items').map((items) => new PushReply(items as RespValue[])),
    fc
      .array(fc.tuple(tie('reply'), tie('reply')), { maxLength: 3 })
      .map((pairs) => new MapReply(pairs as [RespValue, RespValue][])),
  ),
}));

test('a RESP3 reply parses to the same reply, wherever its bytes are split', async () => {
  await fc.assert(
    fc.property(reply, reply, splitPoints, (first, second, at) => {
      const whole = joined((writer) => {
        encodeReply(writer, first, 3);
        encodeReply(writer, second, 3);
      });
      const parser = new ReplyParser();
      const got: RespValue[] = [];
      for (const chunk of split(whole, at)) {
        parser.push(chunk);
        for (let value = parser.next(); value !== undefined; value = parser.next()) got.push(value);
      }
      assert.deepEqual(got, [first, second]);
    }),
    { numRuns: 500 },
  );
});

test('every reply encodes as exactly one well-formed RESP2 reply', async () => {
  await fc.assert(
    fc.property(reply, (value) => {
      const parser = new ReplyParser();
      parser.push(joined((writer) => encodeReply(writer, value, 2)));
      assert.notEqual(parser.next(), undefined);
      assert.equal(parser.next(), undefined);
      assert.equal(parser.bufferedBytes, 0);
    }),
  );
});

test('an integer is accepted if and only if it is in canonical form and fits 64 bits', async () => {
  const text = fc.oneof(
    fc.bigInt({ min: -(2n ** 64n), max: 2n ** 64n }).map(String),
    fc.stringMatching(/^[-+ 0]{0,2}[0-9]{0,20}$/),
    fc.string({ maxLength: 4 }).filter((value) => /^[\x00-\xff]*$/.test(value)),
  );
  await fc.assert(
    fc.property(text, (value) => {
      const canonical = /^-?[0-9]+$/.test(value) && String(BigInt(value)) === value;
      const fits = canonical && BigInt.asIntN(64, BigInt(value)) === BigInt(value);
      assert.equal(parseInteger64(bytesOf(value)), fits ? BigInt(value) : undefined);
      const exact = parseInteger(bytesOf(value));
      if (fits) assert.equal(typeof exact, Number.isSafeInteger(Number(value)) ? 'number' : 'bigint');
    }),
    { numRuns: 2000 },
  );
});

test('a reply that was encoded in chunks reaches a client as the same bytes, and a handler as the same value', async () => {
  const encoded = (value: RespValue): EncodedReply => {
    const writer = new ChunkWriter();
    writer.value(value);
    return writer.end();
  };
  const item = fc.oneof(reply, fc.constant<RespValue>([NULL_ARRAY, null]));
  await fc.assert(
    fc.property(item, item, reply, (first, second, third) => {
      const plain = [first, [second, new MapReply([[third, third]])]];
      const long = flattened([
        encoded(first),
        [second, new MapReply([[third, encoded(third)]])],
      ]) as EncodedReply;
      assert.deepEqual(runToEnd(decoded(long)), plain);
      for (const protocol of [2, 3] as const) {
        assert.deepEqual(
          joined((writer) => encodeReply(writer, runToEnd(inProtocol(long, protocol)), protocol)),
          joined((writer) => encodeReply(writer, plain, protocol)),
        );
      }
    }),
  );
});

test('a bulk string is encoded in steps of 64 KiB, and neither protocol copies it again', () => {
  for (const length of [0, 65_535, 65_536, 65_537, 1_000_000]) {
    // Line ends in the string must not be mistaken for those of the protocol.
    const bytes = Uint8Array.from({ length }, (_, at) => '\r\n~1'.charCodeAt(at % 4));
    assert.equal([...encodedBulk(bytes)].length, Math.ceil(length / 65_536));
    const long = runToEnd(encodedBulk(bytes));
    assert.deepEqual(runToEnd(decoded(long)), bytes);
    for (const protocol of [2, 3] as const)
      assert.equal(runToEnd(inProtocol(long, protocol)).chunks[0], long.chunks[0]);
  }
});
