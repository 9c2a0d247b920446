/** Long scripts on their thread: the same results as on the main thread, their limits, and what follows a kill. */

import assert from 'node:assert/strict';
import { after, describe, it } from 'node:test';
import { LuaScripts } from '../../../src/adapters/lua/scripts.ts';
import { ThreadScripts } from '../../../src/adapters/lua/thread-scripts.ts';
import { byteString, bytesOf } from '../../../src/base/bytes.ts';
import type { Steps } from '../../../src/base/steps.ts';
import { LOG_SILENT } from '../../../src/ports/log.ts';
import type { ScriptHost } from '../../../src/ports/scripts.ts';
import { decoded } from '../../../src/resp/long-reply.ts';
import {
  DoubleReply,
  EncodedReply,
  ErrorReply,
  MapReply,
  OK,
  type RespValue,
} from '../../../src/resp/value.ts';
import { show } from '../../support/redis-client.ts';

const memoryBytes = 32 * 1024 * 1024;
const replies: Record<string, RespValue> = {
  ok: OK,
  fail: new ErrorReply('ERR', 'no'),
  map: new MapReply([[bytesOf('a'), new DoubleReply(1.5)]]),
  none: null,
};
const host: ScriptHost<RespValue> = {
  call([name, ...rest]) {
    if (byteString(name!) === 'throw') throw new RangeError('from the host');
    return byteString(name!) === 'echo' ? rest : replies[byteString(name!)]!;
  },
  permits: ([name]) => ({ yes: true, no: false })[byteString(name!)],
};

async function finish<T>(steps: Steps<T>): Promise<T> {
  for (let step = steps.next(); ; step = steps.next()) {
    if (step.done) return step.value;
    const wait = step.value;
    if (wait !== undefined) await new Promise<void>((resume) => wait(resume));
  }
}

describe('a script on the thread', () => {
  const logged: unknown[] = [];
  const log = { write: (_level: string, _event: string, fields: unknown) => void logged.push(fields) };
  const longLimit = new ThreadScripts({ timeMs: 60_000, memoryBytes }, '7.2.4', log);
  const shortLimit = new ThreadScripts({ timeMs: 300, memoryBytes }, '7.2.4', LOG_SILENT);
  const inline = new LuaScripts({ timeMs: 60_000, memoryBytes }, '7.2.4', LOG_SILENT);
  const callOf = (source: string) =>
    [
      { sha: inline.sha1(bytesOf(source)), source: bytesOf(source) },
      ['k\xff'],
      [bytesOf('a')],
      7,
      host,
    ] as const;
  const run = async (source: string, scripts = longLimit): Promise<string> => {
    const reply = await finish(scripts.run(...callOf(source)));
    return show(reply instanceof EncodedReply ? await finish(decoded(reply)) : reply);
  };
  after(() => {
    longLimit.close();
    shortLimit.close();
  });

  for (const source of [
    "return {KEYS[1], ARGV[1], math.random(1000), redis.call('ok'), redis.call('none'), redis.call('map')}",
    "redis.setresp(3) return {redis.call('map'), true, {double = 2.5}}",
    "return {redis.pcall('fail').err, redis.acl_check_cmd('yes'), redis.acl_check_cmd('no')}",
    "return redis.acl_check_cmd('unknown')",
    "return redis.call('fail')",
    "error('\\255 boom')",
    'return +',
    "return redis.call('echo', '', string.rep('x', 65530), string.rep('y', 400000))",
  ])
    it(`answers as on the main thread: ${source.slice(0, 60)}`, async () =>
      assert.equal(await run(source), show(inline.run(...callOf(source)))));

  it("writes to the node's log", async () => {
    await run("redis.log(redis.LOG_WARNING, 'hello')");
    assert.deepEqual(logged, [{ message: 'hello' }]);
  });

  it('runs concurrent scripts, each with its own result', async () => {
    const sources = [1, 2, 3].map((n) => `for i = 1, 2000 do redis.call('ok') end return ${n}`);
    assert.deepEqual(await Promise.all(sources.map((source) => run(source))), ['1', '2', '3']);
  });

  it('ends with an exception of its host, which pcall cannot catch', async () => {
    await assert.rejects(run("pcall(redis.call, 'throw') return 1"), /from the host/);
    assert.equal(await run('return 2'), '2');
  });

  it('is killed at the memory limit', async () => {
    await assert.rejects(run("local t = {} for i = 1, 1e9 do t[i] = i .. 'x' end"), /not enough memory/);
    assert.equal(await run('return 2'), '2');
  });

  for (const source of [
    'while true do pcall(function() while true do end end) end',
    "while true do redis.call('ok') end",
    "return string.rep('a', 60):find(string.rep('a*', 60) .. 'b')",
  ])
    it(`is killed at the time limit: ${source}`, async () => {
      await assert.rejects(
        run(source, shortLimit),
        /longer than 300 ms \(limits.scriptTimeMs.*nothing was written$/,
      );
    });

  it('can be killed, and the next one still runs', async () => {
    assert.equal(longLimit.kill(), false);
    const [endless, next] = [run('while true do end'), run('return 2')];
    assert.equal(longLimit.kill(), true);
    await assert.rejects(endless, /SCRIPT KILL; nothing was written/);
    assert.equal(await next, '2');
  });
});
