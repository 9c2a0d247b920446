/** The RESP server with the real commands, on a fake node. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Prng } from '../../../src/base/prng.ts';
import { Dispatcher } from '../../../src/commands/dispatcher.ts';
import { ARGUMENT_BYTES, COMMAND_BYTES } from '../../../src/node/api/request-cost.ts';
import { LOG_SILENT } from '../../../src/ports/log.ts';
import { SERVER_LIMITS_DEFAULT, type ServerLimits } from '../../../src/server/limits.ts';
import { ProcessContext } from '../../../src/server/process-context.ts';
import { RespServer } from '../../../src/server/resp-server.ts';
import { FakeNode, withoutLog } from '../../support/fake-node.ts';
import { command, RawClient } from '../../support/resp-server.ts';
import { SCRIPTS } from '../../support/scripts.ts';
import { delay, until } from '../../support/wait.ts';

const MiB = 1024 * 1024;

interface Setup {
  readonly node: FakeNode;
  readonly server: RespServer;
  connect(): Promise<RawClient>;
}

async function withServer(
  password: string | undefined,
  run: (setup: Setup) => Promise<void>,
  limits: Partial<ServerLimits> = {},
): Promise<void> {
  const node = new FakeNode();
  const context = new ProcessContext({
    version: '1.2.3',
    configFile: '',
    random: new Prng(7),
    ...(password === undefined ? {} : { password }),
    storage: {
      engine: 'memory',
      durable: false,
      durability: 'always',
    },
  });
  const server = new RespServer(
    {
      host: '127.0.0.1',
      port: 0,
      limits: { ...SERVER_LIMITS_DEFAULT, ...limits },
      passwordRequired: context.passwordDigest !== undefined,
    },
    new Dispatcher(node, context, SCRIPTS),
    LOG_SILENT,
    { wake: () => setImmediate(() => server.flush()) },
  );
  context.attach(server);
  const port = await server.listen();
  const clients: RawClient[] = [];
  try {
    await run({
      node,
      server,
      async connect() {
        const client = await RawClient.connect(port);
        clients.push(client);
        return client;
      },
    });
  } finally {
    for (const client of clients) client.socket.destroy();
    await server.close();
    context.close();
  }
}

test('above the limit on buffered bytes, data commands are refused with a retryable error', () =>
  withServer(
    undefined,
    async ({ connect, server }) => {
      const greedy = await connect();
      greedy.send(`*2\r\n$4\r\nECHO\r\n$${10 * MiB}\r\n${'x'.repeat(MiB + 50 * 1024)}`);
      await until(() => server.overfull, 'the limit is reached');
      const client = await connect();
      client.send(command('GET', 'a') + command('CLIENT', 'REPLY', 'SKIP') + command('GET', 'a'));
      client.send(command('PING'));
      await client.until(() => client.received.endsWith('+PONG\r\n'), 'the replies');
      assert.match(client.received, /^-TRYAGAIN [^\r]*try again later\r\n\+PONG\r\n$/);
      assert.equal(server.statistics.commandsRefused, 2);
      assert.ok(server.statistics.commandRefusedAt > 0);
      client.received = '';
      greedy.send('x'.repeat(MiB));
      await greedy.expectClosed();
      await until(() => !server.overfull, 'there is room again');
      client.send(command('GET', 'a'));
      await client.expect('$-1\r\n');
    },
    { bufferedBytesMax: MiB },
  ));

for (const [where, pendingCommandsMax] of [
  ['its pipeline', 1024],
  ['the input of a paused connection', 1],
] as const) {
  test(`a command's wait in ${where} counts towards its latency, and as a delay`, (t) =>
    withServer(
      undefined,
      async ({ node, server: { statistics }, connect }) => {
        let now = 10_000;
        t.mock.method(performance, 'now', () => now);
        t.mock.method(node, 'monotonic', () => now);
        node.holdsReplies = true;
        const client = await connect();
        /** Sends two commands, of which the first takes some time. Later input must not hide the wait of the second. */
        const isDelayedAfter = async (ms: number): Promise<boolean> => {
          statistics.reset();
          client.send(command('WATCH', 'n') + command('INCR', 'n'));
          await until(() => node.held.length === 1, 'the first command has started');
          now += ms;
          const { inputBytes } = statistics;
          client.send(command('PING'));
          await until(() => statistics.inputBytes > inputBytes, 'more input has arrived');
          for (const _ of ['WATCH', 'INCR']) {
            await until(() => node.held.length === 1, 'a command has started');
            node.release();
          }
          await until(() => statistics.latency.total === 3, 'the replies');
          assert.equal(statistics.latency.sum, 2 * ms * 1000);
          statistics.sampleSaturation(now, 0);
          return Number.isFinite(statistics.delayedSince);
        };
        assert.deepEqual([await isDelayedAfter(999), await isDelayedAfter(1000)], [false, true]);
      },
      { pendingCommandsMax },
    ));
}

test('CLIENT REPLY OFF suppresses replies until ON, and SKIP those of one command', () =>
  withServer(undefined, async ({ connect }) => {
    const client = await connect();
    client.send(
      [
        command('SET', 'a', '1'),
        command('CLIENT', 'REPLY', 'OFF'),
        command('SET', 'a', '2'),
        command('GET', 'a'),
        command('NONSENSE'),
        command('CLIENT', 'REPLY', 'ON'),
        command('GET', 'a'),
        command('CLIENT', 'REPLY', 'SKIP'),
        command('SET', 'a', '3'),
        command('GET', 'a'),
      ].join(''),
    );
    await client.expect('+OK\r\n+OK\r\n$1\r\n2\r\n$1\r\n3\r\n');
    await delay(10);
    assert.equal(client.received, '');
  }));

test('CLIENT REPLY suppresses the right replies if commands complete out of order', () =>
  withServer(undefined, async ({ connect, node }) => {
    const client = await connect();
    node.holdsReplies = true;
    client.send(
      [
        command('GET', 'a'),
        command('CLIENT', 'REPLY', 'SKIP'),
        command('GET', 'b'),
        command('GET', 'c'),
        command('CLIENT', 'REPLY', 'OFF'),
        command('GET', 'd'),
        command('CLIENT', 'REPLY', 'ON'),
        command('ECHO', 'e'),
      ].join(''),
    );
    await until(() => node.held.length > 0, 'a request is held');
    while (!client.received.endsWith('e\r\n')) {
      if (node.held.length > 0) node.release(node.held.length - 1);
      else await delay(1);
    }
    await client.expect('$-1\r\n$-1\r\n+OK\r\n$1\r\ne\r\n');
  }));

test('HELLO behind a pending command changes the protocol only of later replies', () =>
  withServer(undefined, async ({ connect, node }) => {
    const client = await connect();
    node.holdsReplies = true;
    client.send(command('GET', 'a') + command('HELLO', '3') + command('GET', 'a'));
    await until(() => node.held.length === 1, 'the first GET is in flight');
    node.release();
    await until(() => node.held.length === 1, 'the second GET is in flight');
    node.release();
    await client.until(() => client.received.endsWith('_\r\n'), 'a RESP3 null');
    assert.match(client.received, /^\$-1\r\n%7\r\n\$6\r\nserver\r\n/);
  }));

test('a pipeline reads its own writes', () =>
  withServer(undefined, async ({ connect, node }) => {
    const client = await connect();
    // A log would keep the order of the requests itself.
    withoutLog(node).holdsReplies = true;
    client.send(command('SET', 'a', '1') + command('GET', 'a') + command('INCR', 'a') + command('GET', 'a'));
    await until(() => {
      while (node.held.length > 0) node.release(node.held.length - 1);
      return client.received.endsWith('$1\r\n2\r\n');
    }, 'the last read has seen both writes');
    await client.expect('+OK\r\n$1\r\n1\r\n:2\r\n$1\r\n2\r\n');
  }));

test('AUTH and HELLO AUTH authenticate a client, and RESET logs it out', () =>
  withServer('secret', async ({ connect }) => {
    const client = await connect();
    client.send(command('GET', 'a') + command('AUTH', 'wrong'));
    await client.expect(
      '-NOAUTH Authentication required.\r\n-WRONGPASS invalid username-password pair or user is disabled.\r\n',
    );
    client.send(command('AUTH', 'secret') + command('GET', 'a'));
    await client.expect('+OK\r\n$-1\r\n');
    client.send(command('RESET') + command('GET', 'a'));
    await client.expect('+RESET\r\n-NOAUTH Authentication required.\r\n');
    const other = await connect();
    other.send(command('HELLO', '3', 'AUTH', 'default', 'secret') + command('GET', 'a'));
    await other.until(() => other.received.endsWith('_\r\n'), 'a RESP3 null');
    assert.match(other.received, /^%7\r\n/);
  }));

test('CLIENT LIST shows the connections, and CLIENT KILL closes one', () =>
  withServer(undefined, async ({ connect, server }) => {
    const [one, two] = [await connect(), await connect()];
    two.send(command('CLIENT', 'SETNAME', 'victim') + command('CLIENT', 'ID'));
    await two.expect('+OK\r\n:2\r\n');
    one.send(command('CLIENT', 'LIST'));
    await one.until(() => one.received.endsWith('\n\r\n'), 'the list');
    const lines = one.received.split('\n').filter((line) => line.startsWith('id='));
    assert.equal(lines.length, 2);
    assert.match(lines[0]!, /^id=1 addr=127\.0\.0\.1:\d+ laddr=127\.0\.0\.1:\d+ name= .*cmd=client\|list/);
    assert.match(lines[1]!, /^id=2 .*name=victim .*cmd=client\|id/);
    one.received = '';
    one.send(command('CLIENT', 'KILL', 'ID', '2'));
    await one.expect(':1\r\n');
    await two.expectClosed();
    await until(() => server.connectionCount === 1, 'the victim is gone');
    one.send(command('CLIENT', 'KILL', 'ID', '1', 'SKIPME', 'no') + command('ECHO', 'never'));
    await one.expect(':1\r\n');
    await one.expectClosed();
    assert.equal(one.received, '');
  }));

test('WAIT delays later commands until it completes', () =>
  withServer(undefined, async ({ connect, node }) => {
    const client = await connect();
    const progress = { acknowledgements: 1, settled: false };
    node.progress = () => progress;
    client.send(command('SET', 'a', '1') + command('WAIT', '2', '0') + command('ECHO', 'after'));
    await client.expect('+OK\r\n');
    await delay(30);
    assert.equal(client.received, '');
    progress.acknowledgements = 3;
    progress.settled = true;
    await client.expect(':2\r\n$5\r\nafter\r\n');
  }));

test('the replies to a transaction that arrives whole leave with that of EXEC, and no others wait', () =>
  withServer(undefined, async ({ connect, node }) => {
    const client = await connect();
    const queued = command('MULTI') + command('INCR', 'a') + command('INCR', 'a');
    const acknowledgements = '+OK\r\n+QUEUED\r\n+QUEUED\r\n';
    const exec = async (sent: string, early: string, late: string): Promise<void> => {
      client.send(sent + command('EXEC'));
      await until(() => node.held.length > 0, 'EXEC has started');
      await client.expect(early);
      await delay(30);
      assert.equal(client.received, '');
      node.held.shift()!();
      await client.expect(late);
    };
    node.holdsReplies = true;
    await exec(queued, '', `${acknowledgements}*2\r\n:1\r\n:2\r\n`);
    await exec(command('PING') + queued, `+PONG\r\n${acknowledgements}`, '*2\r\n:3\r\n:4\r\n');
    client.send(queued);
    await client.expect(acknowledgements);
    await exec('', '', '*2\r\n:5\r\n:6\r\n');
  }));

test('a reply that looks like that to MULTI is sent although EXEC has none', () =>
  withServer(undefined, async ({ connect }) => {
    const client = await connect();
    client.send(
      command('SET', 'a', '1') + command('CLIENT', 'REPLY', 'OFF') + command('MULTI') + command('EXEC'),
    );
    await client.expect('+OK\r\n');
  }));

test('a transaction that waits for more input retains no more than its arguments', () =>
  withServer(undefined, async ({ connect, server }) => {
    const client = await connect();
    client.send(`${command('MULTI')}${command('SET', 'a', '1')}${command('SET', 'b', '2')}*1\r\n`);
    await client.expect('+OK\r\n+QUEUED\r\n+QUEUED\r\n');
    const [session] = server.sessions();
    assert.ok(server.bufferedBytes > session!.heldBytes && session!.heldBytes > 0);
    for (const { args } of session!.queued!.list) assert.ok(args[0]!.buffer.byteLength <= 64);
  }));

test('a client that disconnects during WAIT leaves no session behind', () =>
  withServer(undefined, async ({ connect, node, server }) => {
    const client = await connect();
    node.progress = () => ({ acknowledgements: 1, settled: false });
    client.send(command('SET', 'a', '1') + command('WAIT', '2', '0'));
    await client.expect('+OK\r\n');
    client.socket.destroy();
    await until(() => server.connectionCount === 0, 'the connection is gone');
    assert.deepEqual([...server.sessions()], []);
  }));

test("INFO reports the server's statistics", () =>
  withServer(undefined, async ({ connect }) => {
    const client = await connect();
    client.send(command('INFO'));
    await client.until(
      () => client.received.endsWith('\r\n\r\n') || /db0.*\r\n$/.test(client.received),
      'INFO',
    );
    assert.match(client.received, /connected_clients:1\r\n/);
    assert.match(client.received, /total_connections_received:1\r\n/);
    assert.match(client.received, /maxclients:10000\r\n/);
    assert.match(client.received, new RegExp(`process_id:${process.pid}\r\n`));
  }));

test('pushes to a queue follow the data written before them', () =>
  withServer(
    undefined,
    async ({ connect, node }) => {
      const client = await connect();
      const jobs = ['1', '2', '3', '4'];
      client.send(
        jobs.map((id) => command('HSET', `job${id}`, 'f', 'v') + command('RPUSH', 'queue', id)).join(''),
      );
      await client.expect(jobs.map((id) => `:1\r\n:${id}\r\n`).join(''));
      assert.equal(node.log[0], 'exec job1');
      assert.equal(node.log.at(-1), 'exec queue');
    },
    { pendingBytesMax: 64 * MiB },
  ));

test('pipelined updates of one leaderless key are batched, in order', () =>
  withServer(
    undefined,
    async ({ connect, node }) => {
      withoutLog(node);
      const client = await connect();
      client.send(
        [
          command('APPEND', 'text', 'a'),
          command('GET', 'other'),
          command('INCR', 'count'),
          command('APPEND', 'text', 'b'),
          command('GETDEL', 'text'),
          command('INCR', 'count'),
        ].join(''),
      );
      await client.expect(':1\r\n$-1\r\n:1\r\n:2\r\n$2\r\nab\r\n:2\r\n');
      assert.deepEqual(node.log, ['read other', 'exec text', 'exec count']);
    },
    { pendingBytesMax: 64 * MiB },
  ));

const incr = command('INCR', 'a');
const smallRequests = { requestBytesMax: 200 * (COMMAND_BYTES + 2 * ARGUMENT_BYTES) };

test('a transaction beyond the memory of a request gets one error, is freed, and writes nothing', () =>
  withServer(
    undefined,
    async ({ connect, server }) => {
      const client = await connect();
      client.send(command('MULTI') + incr.repeat(1000));
      await client.until(() => client.received.split('\r\n').length === 1002, 'the replies');
      assert.match(
        client.received,
        /^\+OK\r\n(\+QUEUED\r\n){200}-ERR the transaction has too many[^\r]*\r\n\+Q/,
      );
      await until(() => server.bufferedBytes === 0, 'the commands are freed');
      client.received = '';
      client.send(command('EXEC') + command('MULTI') + incr.repeat(200) + command('EXEC'));
      await client.until(() => client.received.endsWith(':200\r\n'), 'the second transaction');
      assert.match(client.received, /^-EXECABORT [^*]*\*200\r\n:1\r\n/);
    },
    smallRequests,
  ));

test('a command with too many arguments aborts its transaction, and watched keys count towards it', () =>
  withServer(
    undefined,
    async ({ connect }) => {
      const client = await connect();
      const keys = (count: number): string[] => Array.from({ length: count }, (_, at) => `{a}${at}`);
      client.send(command('MULTI') + incr + command('SADD', 's', ...keys(1000)) + command('EXEC'));
      client.send(command('WATCH', ...keys(150)) + command('WATCH', ...keys(300)) + command('GET', 'a'));
      await client.until(() => client.received.endsWith('$-1\r\n'), 'the replies');
      assert.match(
        client.received,
        /-ERR a command may have at most.*\r\n-EXECABORT.*\r\n\+OK\r\n-ERR .*not watched/,
      );
    },
    smallRequests,
  ));

test('long transactions of several connections run one at a time', () =>
  withServer(
    undefined,
    async ({ connect, node, server }) => {
      const clients = [await connect(), await connect()];
      node.holdsReplies = true;
      for (const client of clients) client.send(command('MULTI') + incr.repeat(100) + command('EXEC'));
      await until(() => server.statistics.commands === 2 * 102, 'both are read');
      for (const _ of clients) {
        await until(() => node.held.length > 0, 'a transaction runs');
        assert.equal(node.held.length, 1);
        node.release();
      }
      await until(() => clients.some(({ received }) => received.endsWith(':200\r\n')), 'both have run');
    },
    smallRequests,
  ));

test('blocked commands with many keys leave room in the buffers for other clients', () =>
  withServer(
    undefined,
    async ({ connect, server }) => {
      const blpop = command('BLPOP', ...Array.from({ length: 2000 }, (_, at) => `{a}${at}`), '0');
      (await connect()).send(blpop);
      await until(() => server.isUnderMemoryPressure, 'the first is blocked');
      const client = await connect();
      client.send(blpop + command('GET', 'a'));
      await client.until(() => client.received.endsWith('$-1\r\n'), 'the replies');
      assert.match(client.received, /^-TRYAGAIN /);
    },
    { bufferedBytesMax: MiB },
  ));
