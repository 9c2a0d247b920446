/**
 * The RESP codec alone. One iteration is one command or one reply; commands come 16 to a chunk, as from a client that
 * pipelines. The rounds of all cases alternate, so that noise on the machine affects them alike.
 */

import { ByteWriter, bytesOf } from '../../src/base/bytes.ts';
import { encodeReply } from '../../src/resp/encoder.ts';
import { RequestParser } from '../../src/resp/parser.ts';
import { ReplyParser } from '../../src/resp/reply-parser.ts';
import { MapReply, OK, type RespValue } from '../../src/resp/value.ts';
import { readFlags, whole } from '../support/flags.ts';
import { table } from '../support/format.ts';
import { median } from '../support/statistics.ts';

const usage = `npm run bench -- codec [options]
  --only TEXT   only the cases whose names contain this
  --rounds 15   of 0.1 s for each case`;

const flags = readFlags(usage, {
  only: { type: 'string', default: '' },
  rounds: { type: 'string', default: '15' },
});

type Loop = (iterations: number) => void;

const pipeline = 16;
const key = 'key:000000000001';
const value = 'x'.repeat(1024);
const writerBytesMax = 64 * 1024;
const roundMs = 100;
const batchIterations = 4096;

function command(...words: string[]): string {
  return `*${words.length}\r\n${words.map((word) => `$${word.length}\r\n${word}\r\n`).join('')}`;
}

function parseRequests(text: string): Loop {
  const chunk = bytesOf(text.repeat(pipeline));
  const parser = new RequestParser();
  return (iterations) => {
    let words = 0;
    for (let i = 0; i < iterations; i += pipeline) {
      parser.push(chunk);
      for (let args = parser.next(); args !== undefined; args = parser.next()) words += args.length;
    }
    if (words === 0) throw new Error('nothing was parsed');
  };
}

/** Parses commands that each arrive in two chunks, as when large values fill the socket's buffer. */
function parseCutRequests(text: string): Loop {
  const bytes = bytesOf(text);
  const head = bytes.subarray(0, bytes.length >> 1);
  const tail = bytes.subarray(bytes.length >> 1);
  const parser = new RequestParser();
  return (iterations) => {
    for (let i = 0; i < iterations; i++) {
      parser.push(head);
      if (parser.next() !== undefined) throw new Error('half a command was taken for a whole one');
      parser.push(tail);
      if (parser.next() === undefined) throw new Error('nothing was parsed');
    }
  };
}

function parseReplies(text: string): Loop {
  const chunk = bytesOf(text.repeat(pipeline));
  const parser = new ReplyParser();
  return (iterations) => {
    let replies = 0;
    for (let i = 0; i < iterations; i += pipeline) {
      parser.push(chunk);
      while (parser.next() !== undefined) replies++;
    }
    if (replies === 0) throw new Error('nothing was parsed');
  };
}

function encode(reply: RespValue): Loop {
  const writer = new ByteWriter(writerBytesMax);
  return (iterations) => {
    for (let i = 0; i < iterations; i++) {
      if (writer.length > writerBytesMax / 2) writer.length = 0;
      encodeReply(writer, reply, 3);
    }
  };
}

const get = command('GET', key);
const set = command('SET', key, value);
const bulk = `$${value.length}\r\n${value}\r\n`;

const cases: Readonly<Record<string, Loop>> = {
  'parse GET, pipeline 16': parseRequests(get),
  'parse SET 1 KiB, pipeline 16': parseRequests(set),
  'parse SET 1 KiB, cut in two': parseCutRequests(set),
  'parse inline PING': parseRequests('PING\r\n'),
  'encode bulk 1 KiB': encode(bytesOf(value)),
  'encode bulk 16 B': encode(bytesOf(key)),
  'encode OK': encode(OK),
  'encode integer': encode(1234),
  'encode null': encode(null),
  'encode map of 8': encode(new MapReply(Array.from('abcdefgh', (c, i) => [c, i]))),
  'parse reply OK': parseReplies('+OK\r\n'),
  'parse reply bulk 1 KiB': parseReplies(bulk),
};

/** Runs one round. Returns the nanoseconds of an iteration. */
function measure(loop: Loop): number {
  const startedAt = performance.now();
  let iterations = 0;
  for (; performance.now() - startedAt < roundMs; iterations += batchIterations) loop(batchIterations);
  return ((performance.now() - startedAt) * 1e6) / iterations;
}

const chosen = Object.entries(cases).filter(([name]) => name.includes(flags.only));
const runRound = (): number[] => chosen.map(([, loop]) => measure(loop));
// The first rounds are the warm-up.
const rounds = Array.from({ length: 3 + whole(flags, 'rounds') }, runRound).slice(3);
const lines = chosen.map(([name], at) => {
  const ns = rounds.map((round) => round[at]!);
  return [name, median(ns).toFixed(1), Math.min(...ns).toFixed(1)];
});
console.log(table(['case', 'median, ns', 'fastest round, ns'], lines, 1));
