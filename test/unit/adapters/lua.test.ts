/** The Lua sandbox: the limits that kill a script, and the isolation of each script from the next. */

import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { LuaScripts } from '../../../src/adapters/lua/scripts.ts';
import { byteString, bytesOf } from '../../../src/base/bytes.ts';
import { LOG_SILENT, type Log } from '../../../src/ports/log.ts';
import type { ScriptHost } from '../../../src/ports/scripts.ts';
import type { RespValue } from '../../../src/resp/value.ts';
import { show } from '../../support/redis-client.ts';

const MiB = 1024 * 1024;
const echo: ScriptHost<RespValue> = { call: (args) => args[1] ?? null, permits: () => true };

function makeRun(timeMs: number, memoryBytes = 64 * MiB): (source: string, host?: typeof echo) => string {
  const engine = new LuaScripts({ timeMs, memoryBytes }, '7.2.4', LOG_SILENT);
  engine.prepare();
  return (text, host = echo) => {
    const source = bytesOf(text);
    return show(engine.run({ sha: engine.sha1(source), source }, ['key'], [], 7, host));
  };
}

describe('a script that exceeds a limit', () => {
  const run = makeRun(20);

  const endless = {
    'a loop': 'while true do end',
    'a loop that catches errors': 'while true do pcall(function() while true do end end) end',
    'a coroutine': 'coroutine.wrap(function() while true do end end)()',
    'an error handler': 'xpcall(error, function() while true do end end)',
    'a pattern that backtracks': 'return (("a"):rep(40)):find((".-"):rep(40) .. "b")',
    'a pattern that recurses': 'return (("a"):rep(40)):find(("a?"):rep(40) .. ("a"):rep(40) .. "b")',
    'calls of C functions':
      'local t = {} for i = 1, 1e5 do t[i] = i end while true do table.insert(t, 1, 0) end',
    'a large sort': 'local t = {} for i = 1, 1e7 do t[i] = -i end table.sort(t)',
    'deeply shared JSON': 'local t = {} for i = 1, 60 do t = {t, t} end return cjson.encode(t)',
    commands: 'while true do redis.call("GET", "a") end',
    'work outside of Lua': 'local text = ("x"):rep(5e6) while true do redis.sha1hex(text) end',
    copies: 'local text = ("x"):rep(5e5) local n = 0 while true do n = n + 1 local longer = text .. n end',
  };
  for (const [name, source] of Object.entries(endless)) {
    it(`is killed at the time limit: ${name}`, () => {
      const { user } = process.cpuUsage();
      assert.throws(() => run(source), /Script killed: it ran longer than 20 ms.*nothing was written/);
      const busyMs = (process.cpuUsage().user - user) / 1000;
      // Other threads of the process, which compile and collect garbage, count as well.
      assert.ok(busyMs < 250, `${busyMs} ms`);
      assert.equal(run('return 1'), '1');
    });
  }

  it('is killed when it runs out of memory, and fails on a stack overflow', () => {
    const small = makeRun(5000, 24 * MiB);
    const allocating = 'local t = {} while true do t[#t + 1] = ("x"):rep(100000) .. #t end';
    assert.throws(() => small(allocating), /Script killed: not enough memory.*nothing was written/);
    assert.equal(small('return #("x"):rep(1000)'), '1000');
    assert.match(small('local function f() return f() + 1 end f()'), /stack overflow/);
  });
});

it('slow commands count towards the time limit of a script', () => {
  const slow = {
    ...echo,
    call: (): null => {
      const { user } = process.cpuUsage();
      while (process.cpuUsage().user < user + 2000);
      calls++;
      return null;
    },
  };
  let calls = 0;
  assert.throws(
    () => makeRun(20)('while true do redis.call("GET", "a") end', slow),
    /it ran longer than 20 ms/,
  );
  assert.ok(calls < 100, `${calls} commands of 2 ms each`);
});

it('no function of the sandbox crashes the node, whatever its arguments', () => {
  const log: Log = { write: (level) => assert.match(level, /^(debug|info|warn)$/) };
  const engine = new LuaScripts({ timeMs: 1000, memoryBytes: 64 * MiB }, '7.2.4', log);
  const values =
    '0 -1 2.5 0/0 1/0 2^33 "" "abc" "%" "12" {} {1,2} {a=1} true type cjson.null cjson "a\\0b" nil'.split(
      ' ',
    );
  const call = (name: string): void => {
    const source = bytesOf(`
      local given = {n = ${values.length}, ${values.join(', ')}}
      local f = ${name}
      pcall(f)
      for a = 1, given.n do
        pcall(f, given[a])
        for b = 1, given.n do pcall(f, given[a], given[b]) pcall(f, given[a], given[b], given[a]) end
      end
      return 1`);
    try {
      engine.run({ sha: engine.sha1(source), source }, [], [], 1, echo);
    } catch (error) {
      assert.match(String(error), /Script killed/, name);
    }
  };
  const list = bytesOf(`
    local names = {}
    for name, value in pairs(_G) do
      if type(value) == "function" then names[#names + 1] = name end
      if type(value) == "table" and value ~= _G then
        for inner, f in pairs(value) do if type(f) == "function" then names[#names + 1] = name .. "." .. inner end end
      end
    end
    return names`);
  const names = engine.run({ sha: engine.sha1(list), source: list }, [], [], 1, echo);
  assert.ok(Array.isArray(names) && names.length > 90);
  for (const name of names) call(byteString(name));
});

describe('scripts of one node', () => {
  // Time is not under test here, so the limit is one that a busy machine does not reach.
  const run = makeRun(60_000);

  it('see only the allowed globals', () => {
    const names = 'local names = {} for name in pairs(_G) do names[#names + 1] = name end table.sort(names) ';
    assert.equal(
      run(`${names} return table.concat(names, " ")`),
      '"ARGV KEYS _G _VERSION assert bit cjson cmsgpack collectgarbage coroutine error gcinfo getmetatable ipairs load ' +
        'loadstring math next os pairs pcall rawequal rawget rawset redis select server setmetatable string struct table tonumber ' +
        'tostring type unpack xpcall"',
    );
  });

  it('leave no state for the next script', () => {
    const attempts = [
      'x = 1',
      '_G.x = 1',
      'rawset(_G, "x", 1)',
      'redis.call = nil',
      'string.rep = nil',
      'table.insert(redis, 1)',
      'setmetatable(_G, {})',
      'getmetatable("").__index = nil',
      'getmetatable("").__index.rep = nil',
      'for _, t in pairs(_G) do if type(t) == "table" then t.x = 1 end end',
    ];
    for (const attempt of attempts) assert.match(run(attempt), /Attempt to modify a readonly table/, attempt);
    assert.equal(run('cjson.encode_max_depth(1) KEYS.x = 1 return 1'), '1');
    assert.equal(
      run('return {cjson.encode({{1}}), tostring(KEYS.x), ("x"):rep(2), #redis}'),
      '["[[1]]", "nil", "xx", 0]',
    );
  });

  it('keep empty arrays with cjson.decode_array_with_array_mt, which lasts for one script', () => {
    const again = `cjson.encode(cjson.decode('[[],{},[1]]'))`;
    assert.equal(run(`cjson.decode_array_with_array_mt(true) return ${again}`), '"[[],{},[1]]"');
    assert.equal(run(`return ${again}`), '"[{},{},[1]]"');
    // Redis 8.8 encodes only the sequence of a marked table.
    const marked = (table: string, mark: string): string =>
      run(`return cjson.encode(setmetatable(${table}, {__is_cjson_array = ${mark}}))`);
    assert.deepEqual([marked('{1, a = 2}', 'true'), marked('{}', 'false')], ['"[1]"', '"{}"']);
  });

  it('have their garbage collected, whatever an earlier script set or allocated', () => {
    const garbage = 'for i = 1, 1000 do local text = ("x"):rep(1e5) .. i end return 1';
    assert.equal(run('collectgarbage("stop") return 1'), '1');
    assert.equal(run(garbage), '1');
    assert.equal(run('collectgarbage("setpause", 10000) return 1'), '1');
    const retaining = 'local texts = {} for i = 1, 300 do texts[i] = ("x"):rep(1e5) .. i end return 1';
    for (let i = 0; i < 4; i++) assert.equal(run(retaining), '1');
  });

  it('get the same random numbers for the same seed', () => {
    const randomScript = 'return {math.random(1000), math.random(1000), tostring(math.random())}';
    assert.equal(run(randomScript), run(randomScript));
  });

  it('are aborted by an exception of the host despite pcall, and the next script runs', () => {
    const missing = new Error('no row');
    const host = {
      ...echo,
      call: (): never => {
        throw missing;
      },
    };
    assert.throws(
      () => run('pcall(redis.call, "GET", "a") return 1', host),
      (error) => error === missing,
    );
    assert.equal(run('return redis.call("GET", "a")'), '"a"');
  });

  it('handle 64-bit integers', () => {
    assert.equal(
      run('return string.format("%d %5d %x %-15d| %+.3d", 1798078370487, -5, -1, 2^40, 2^33)'),
      '"1798078370487    -5 ffffffffffffffff 1099511627776  | +8589934592"',
    );
    assert.equal(run('return string.format("%.0f", tonumber("A00000000F", 16))'), '"687194767375"');
    assert.equal(run('return {("abc"):byte(2, 2^40)}'), '[98, 99]');
  });
});

describe('the decoders, which read their input in place', () => {
  it('go on when the memory grows under them', () => {
    const scripts = [
      `local t = cjson.decode('[' .. ('{"a":"b\\\\n"},'):rep(3e5) .. '"last"]') return {#t, t[3e5].a, t[#t]}`,
      `local t = cmsgpack.unpack('\\221\\0\\4\\147\\225' .. ('\\129\\161a\\162b\\n'):rep(3e5) .. '\\164last')
        return {#t, t[3e5].a, t[#t]}`,
    ];
    const expected = makeRun(5000)('return {300001, "b\\n", "last"}');
    for (const script of scripts) assert.equal(makeRun(20_000, 256 * MiB)(script), expected);
  });

  it('round each JSON number as `tonumber` does', () => {
    const script = `for i = 1, 20000 do
      local text = string.format('%.' .. i % 18 .. 'f', (math.random() - 0.5) * 10 ^ (i % 19))
      if cjson.decode(text) ~= tonumber(text) then return text end
    end return 1`;
    assert.equal(makeRun(20_000)(script), '1');
  });
});
