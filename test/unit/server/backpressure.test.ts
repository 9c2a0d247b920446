/** The node-wide concurrency limit over real sockets: which commands it delays, and which must not count against it. */

import assert from 'node:assert/strict';
import { describe, it, type TestContext } from 'node:test';
import type { Session } from '../../../src/commands/session/session.ts';
import { CONCURRENCY_INITIAL } from '../../../src/server/concurrency-limit.ts';
import { ServerStatistics } from '../../../src/server/statistics.ts';
import { command, startServer } from '../../support/resp-server.ts';
import { until } from '../../support/wait.ts';

/** No sweep releases a held command, however slow the machine is. */
async function start(test: TestContext) {
  const fixture = await startServer({ sweepIntervalMs: 3_600_000 });
  test.after(() => fixture.close());
  return fixture;
}

const holds = (count: number): string =>
  Array.from({ length: count }, (_, at) => command('HOLD', String(at))).join('');

describe('backpressure across connections', () => {
  it('holds back a flood, serves a quiet client meanwhile, and answers everything in order', async (test) => {
    const { connect, executor, server } = await start(test);
    const [flood, quiet] = [await connect(), await connect()];
    const count = 20_000;
    flood.send(holds(count));
    await until(() => executor.held.length === CONCURRENCY_INITIAL, 'the limit is reached');
    quiet.send(command('ECHO', 'quiet'));
    await quiet.expect('$5\r\nquiet\r\n');
    assert.equal(executor.held.length, CONCURRENCY_INITIAL);
    assert.ok(server.bufferedBytes < 200 * 1024, 'the rest stays in the socket');

    let released = 0;
    await until(() => {
      while (executor.held.length > 0) executor.release(String(released++));
      return released === count;
    }, 'all commands ran');
    await flood.expect(Array.from({ length: count }, (_, at) => `+${at}\r\n`).join(''));
    assert.equal(server.scheduler.inFlight, 0);
  });

  const departures = {
    blocks: (session) => {
      session.blocked = true;
    },
    closes: (session) => session.link.close('at-once'),
  } satisfies Record<string, (session: Session) => void>;
  for (const [event, depart] of Object.entries(departures)) {
    it(`does not count the commands of a connection that ${event}`, async (test) => {
      const { connect, executor } = await start(test);
      const [flood, other] = [await connect(), await connect()];
      flood.send(holds(CONCURRENCY_INITIAL));
      await until(() => executor.held.length === CONCURRENCY_INITIAL, 'the limit is reached');
      other.send(command('HOLD', 'reserve') + command('ECHO', 'x'));
      await until(() => executor.held.length > CONCURRENCY_INITIAL, 'the first command uses the reserve');
      assert.ok(!executor.names.includes('ECHO'));
      depart(executor.held[0]!.session);
      await until(() => executor.names.includes('ECHO'), 'the second command starts');
      for (const { words } of [...executor.held]) executor.release(words[1]!);
    });
  }

  it('admits more blocked clients than the limit', async (test) => {
    const { connect, executor, server } = await start(test);
    for (let at = 0; at <= CONCURRENCY_INITIAL; at++) (await connect()).send(command('BLOCK', String(at)));
    await until(() => executor.held.length > CONCURRENCY_INITIAL, 'all are blocked');
    assert.equal(server.scheduler.inFlight, 0);
  });

  it('ends a pipeline without replies that exceeds one iteration', async (test) => {
    const client = await (await start(test)).connect();
    client.send(command('SILENT').repeat(10_000) + command('ECHO', 'x'));
    await client.expect('$1\r\nx\r\n');
  });

  it('reports the time since which clients have mostly been waiting', () => {
    const statistics = new ServerStatistics();
    const since = [100, 900, 1900, 2000].map((saturatedMs, at) => {
      statistics.sampleSaturation(1000 * (at + 1), saturatedMs);
      return statistics.saturatedSince;
    });
    assert.deepEqual(since, [Infinity, 1000, 1000, Infinity]);
  });
});
