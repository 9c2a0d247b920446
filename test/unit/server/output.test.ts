import assert from 'node:assert/strict';
import { connect, createServer, type Socket } from 'node:net';
import { test } from 'node:test';
import { ByteWriter } from '../../../src/base/bytes.ts';
import { Prng } from '../../../src/base/prng.ts';
import { Output, SharedChunks } from '../../../src/server/output.ts';
import { until } from '../../support/wait.ts';

async function withPair(run: (serverSide: Socket, clientSide: Socket) => Promise<void>): Promise<void> {
  const server = createServer();
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  const address = server.address();
  assert.ok(typeof address === 'object' && address !== null);
  const accepted = new Promise<Socket>((resolve) => server.once('connection', resolve));
  const clientSide = connect(address.port, '127.0.0.1');
  const serverSide = await accepted;
  try {
    await run(serverSide, clientSide);
  } finally {
    serverSide.destroy();
    clientSide.destroy();
    server.close();
  }
}

test('bytes arrive in order and unchanged, whatever the sizes and however slow the reader', () =>
  withPair(async (serverSide, clientSide) => {
    const random = new Prng(99);
    const output = new Output(serverSide);
    serverSide.on('drain', () => output.pump());
    const writer = new ByteWriter(1024);
    let sent = 0;
    let received = 0;
    let wrong = 0;
    clientSide.on('data', (chunk) => {
      for (const byte of chunk) if (byte !== (received++ * 7) % 251) wrong++;
    });
    clientSide.pause();
    const sizes = [1, 100, 5000, 70_000, 300_000, 1_000_000];
    let queuedPeak = 0;
    for (let i = 0; i < 300; i++) {
      const size = 1 + (random.u32() % sizes[random.u32() % (i < 200 ? sizes.length : 3)]!);
      writer.reserve(size);
      for (let j = 0; j < size; j++) writer.bytes[writer.length++] = (sent++ * 7) % 251;
      output.send(writer);
      assert.equal(writer.length, 0, 'the writer is empty again');
      queuedPeak = Math.max(queuedPeak, output.queuedBytes);
      if (i % 50 === 49) {
        clientSide.resume();
        await new Promise((resolve) => setTimeout(resolve, 2));
        clientSide.pause();
      }
    }
    assert.ok(queuedPeak > 5_000_000, 'the reader was slow');
    clientSide.resume();
    await until(() => received === sent, 'all bytes arrived');
    assert.equal(wrong, 0);
    output.refresh();
    assert.equal(output.queuedBytes, 0);
    assert.ok(output.handedOver);
  }));

test('many small replies to a client that does not read cost their bytes, not a buffer each', () =>
  withPair(async (serverSide, clientSide) => {
    clientSide.pause();
    const output = new Output(serverSide);
    const writer = new ByteWriter(16 * 1024);
    writer.bytes.fill(0);
    while (output.queuedBytes === 0) {
      writer.length = writer.bytes.length;
      output.send(writer);
    }
    const before = process.memoryUsage();
    for (let i = 0; i < 100_000; i++) {
      writer.u8(1);
      writer.u48(i);
      output.send(writer);
    }
    const after = process.memoryUsage();
    assert.ok(output.queuedBytes >= 700_000);
    const grown = after.heapUsed + after.external - before.heapUsed - before.external;
    assert.ok(grown < 30_000_000, `${grown} bytes for 700,000`);
  }));

test('a chunk that several queues hold counts once, until the last has sent or dropped it', () => {
  const shared = new SharedChunks();
  const queues = Array.from({ length: 3 }, () => {
    // It is full after each write.
    const socket = {
      writableLength: 0,
      writableNeedDrain: false,
      write: () => (socket.writableNeedDrain = true),
    };
    return { socket, output: new Output(socket as unknown as Socket, shared) };
  });
  const counted = (): number =>
    queues.reduce((sum, { output }) => sum + output.queuedBytes, -shared.surplusBytes);
  const finish = ({ socket, output }: (typeof queues)[number]): void => {
    while (!output.handedOver) {
      socket.writableNeedDrain = false;
      output.pump();
    }
  };
  const chunk = new Uint8Array(1_000_000);
  for (const { output } of queues) output.sendChunks([chunk, new Uint8Array(10)]);
  assert.equal(counted(), 1_000_030);
  queues[0]!.output.clear();
  finish(queues[1]!);
  assert.equal(counted(), 1_000_010);
  finish(queues[2]!);
  assert.deepEqual([counted(), shared.has(chunk)], [0, false]);
});
