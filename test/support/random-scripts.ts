/** Seeded random Lua scripts for comparisons with Redis. Some of them raise errors. */

import type { Prng } from '../../src/base/prng.ts';

const variables = ['a', 'b', 'c'];

const numbers = [
  '0',
  '1',
  '-1',
  '2',
  '3.7',
  '-2.5',
  '255',
  '65536',
  '1e10',
  '2^31',
  '2^53',
  '-2^40',
  '1e300',
  '0.1',
];

const strings = [
  '""',
  '"0"',
  '"10"',
  '" 7 "',
  '"1.5"',
  '"0x10"',
  '"abc"',
  '"Hello World"',
  '"a\\0b\\255\\r\\n"',
  '"\\195\\188n"',
  '"a,b;c"',
  '("x"):rep(50)',
  '"%d+"',
  '"[1,{\\"a\\":null},\\"x\\"]"',
  '"{\\"k\\":[1.5,true]}"',
  '"\\147\\1\\161a\\194"',
];

/** `A`: any value, `N`: mostly a number, `S`: mostly a string, `T`: a table, `L`: a number. */
const forms = [
  'tostring(L)',
  'tonumber(A)',
  'type(A)',
  '(N + N)',
  '(N - N)',
  '(N * N)',
  '(N % 7)',
  '(S .. N)',
  '(N < N)',
  '(A == A)',
  '(S < S)',
  '(A and A)',
  '(A or A)',
  '(not A)',
  '#S',
  '#T',
  '-N',
  'math.floor(N)',
  'math.max(N, N)',
  'math.abs(N)',
  'math.fmod(N, 7)',
  '({pcall(string.rep, S, N % 9)})',
  'S:sub(N, N)',
  'S:upper()',
  'S:reverse()',
  'S:len()',
  '{S:byte(1, 4)}',
  '{S:find(S, 1, true)}',
  'S:match("(%w+)")',
  '{S:gsub("%w", "<%0>", 3)}',
  'string.format("%5.2f|%d|%s|%q", N, N, S, S)',
  'string.format("%g %x %5s", N, 255, S)',
  'table.concat(T, "-")',
  '(function() local t = T table.sort(t) return t end)()',
  '(function() local t = T table.insert(t, A) return t end)()',
  '(function() local n = 0 for k, v in pairs(T) do n = n + 1 end return n end)()',
  '{unpack(T)}',
  'cjson.encode(A)',
  'cjson.encode(T)',
  'cjson.decode(cjson.encode(T))',
  'cjson.decode(S)',
  'cmsgpack.pack(A)',
  'cmsgpack.pack(T, N)',
  'cmsgpack.unpack(cmsgpack.pack(T))',
  '{cmsgpack.unpack(S)}',
  '{cmsgpack.unpack_one(S, N)}',
  'struct.pack(">I2i4c2s", N, N, S, S)',
  'struct.pack("!4bhild", N, N, N, N, N)',
  '{struct.unpack("<bH", S)}',
  '{struct.unpack("s", S)}',
  'struct.size("!8bi4d")',
  'bit.band(N, N)',
  'bit.bxor(N, 255)',
  'bit.lshift(N, N)',
  'bit.tohex(N)',
  'redis.sha1hex(S)',
  'redis.error_reply(S)',
  'redis.status_reply(S)',
  '{pcall(cjson.decode, S)}',
  '{pcall(error, S, 1)}',
  '{xpcall(function() return A .. A end, function(e) return e end)}',
  'select("#", A, A)',
  'KEYS[N]',
  'ARGV[1]',
  '#ARGV',
  'missing',
];

const tables = [
  '{}',
  '{A}',
  '{N, N, N}',
  '{S, S}',
  '{A, A, A, A}',
  '{a = A}',
  '{x = N, y = S}',
  '{[2] = A}',
  '{[1.5] = A, [-3] = N}',
  '{A, nil, A}',
  '{{A}, {k = A}}',
];

export class RandomScripts {
  readonly #prng: Prng;
  readonly #command: () => readonly string[];

  /** @param command returns a command for the script to call */
  constructor(prng: Prng, command: () => readonly string[]) {
    this.#prng = prng;
    this.#command = command;
  }

  next(): string {
    const statements = ['local a, b, c = 1, "two", {3, "x"}'];
    for (let left = this.#prng.between(1, 5); left > 0; left--) statements.push(this.#statement(2));
    const result = this.#prng.pick(['A', 'A', '{a, b, c}', '{A, A}', 'redis.call(COMMAND)', 'N']);
    statements.push(`return ${this.#fill(result, 3)}`);
    return statements.join(this.#prng.chance(0.5) ? ' ' : '\n');
  }

  #statement(depth: number): string {
    const prng = this.#prng;
    const form = prng.pick([
      'V = A',
      'V = A',
      'V = redis.call(COMMAND)',
      'V = redis.call(COMMAND)',
      'V = redis.pcall(COMMAND)',
      'redis.pcall(COMMAND)',
      'redis.setresp(3)',
      'if A then STATEMENT else STATEMENT end',
      'for i = 1, 3 do STATEMENT end',
      'if N > 1e9 then error("boom", N % 3) end',
      'if N > 1e9 then return redis.error_reply("MY error") end',
    ]);
    const filled = form.replace(/STATEMENT/g, () => (depth > 0 ? this.#statement(depth - 1) : 'V = N'));
    return this.#fill(filled, 3);
  }

  /** Replaces each placeholder: `COMMAND`, or a single capital letter. */
  #fill(form: string, depth: number): string {
    return form.replace(/\b(?:COMMAND|[ALNSTV])\b(?!["%])/g, (what) => {
      if (what === 'COMMAND') return this.#command().map(quoted).join(', ');
      if (what === 'V') return this.#prng.pick(variables);
      return this.#value(what, depth);
    });
  }

  #value(what: string, depth: number): string {
    const prng = this.#prng;
    if (what === 'L') return `(${prng.pick(numbers)})`;
    if (what === 'T') return this.#fill(prng.pick(tables), depth - 1);
    if (depth <= 0 || prng.chance(0.35)) {
      if (what === 'N') return prng.chance(0.9) ? `(${prng.pick(numbers)})` : prng.pick(variables);
      if (what === 'S') return prng.chance(0.9) ? `(${prng.pick(strings)})` : prng.pick(variables);
      return prng.pick(['nil', 'true', 'false', 'cjson.null', ...variables, '(7)', '("s")']);
    }
    if (what !== 'A' && prng.chance(0.5)) return this.#value(what, 0);
    return `(${this.#fill(prng.pick(forms), depth - 1)})`;
  }
}

/** A string as Lua source, in ASCII. */
function quoted(text: string): string {
  const bytes = new TextEncoder().encode(text);
  const chars = Array.from(bytes, (byte) =>
    byte < 0x20 || byte > 0x7e || byte === 0x22 || byte === 0x5c
      ? `\\${String(byte).padStart(3, '0')}`
      : String.fromCharCode(byte),
  );
  return `"${chars.join('')}"`;
}
