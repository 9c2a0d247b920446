/**
 * The RESP server under virtual time, with random limits, clients and replies (`test/property/connection.test.ts`).
 *
 * Commands complete at any time and in any order. They may block, wait for room as a large read does, or send messages.
 * Clients read promptly, slowly, only after writing, or never. A run throws if one of these properties fails:
 *
 * - **No deadlock.** Within its limits, the server does not keep waiting for a client that waits for it.
 * - **Termination.** A client that reads gets the reply of every executed command, in order, unless a limit closes it.
 * - **Documented limits.** A connection is closed only at a limit, and is closed there.
 * - **Bounded memory**, for each connection and in total. All of it is released in the end.
 */

import assert from 'node:assert/strict';
import type { Socket } from 'node:net';
import { byteString, bytesOf } from '../../src/base/bytes.ts';
import { Prng } from '../../src/base/prng.ts';
import type { Session } from '../../src/commands/session/session.ts';
import type { LogFields } from '../../src/ports/log.ts';
import { ReplyParser } from '../../src/resp/reply-parser.ts';
import { EncodedReply, PushReply } from '../../src/resp/value.ts';
import { SERVER_LIMITS_DEFAULT, type ServerLimits } from '../../src/server/limits.ts';
import type { Reply } from '../../src/server/reply-queue.ts';
import { RespServer } from '../../src/server/resp-server.ts';
import { ManualSocket } from './manual-socket.ts';

const KiB = 1024;
const MiB = 1024 * KiB;
const readBytesMax = 64 * KiB;
const valueBytesMax = 600 * KiB;
const stepMsMax = 20;
const sweepMs = 1000;
const runMsMax = 600_000;
const pattern = Buffer.from(Uint8Array.from({ length: valueBytesMax + 251 }, (_, at) => at % 251));

/** Replaces `performance.now` and `setTimeout`. */
export interface VirtualClock {
  readonly now: number;
  advance(ms: number): void;
}

type Reading = 'promptly' | 'slowly' | 'after-writing' | 'never';
type Behaviour = 'immediate' | 'late' | 'encoded' | 'silent' | 'blocking' | 'deferred' | 'message';

interface Command {
  readonly behaviour: Behaviour;
  readonly value: Uint8Array;
  readonly delayMs: number;
}

interface Running {
  readonly command: Command;
  readonly session: Session;
  readonly complete: (reply: Reply) => void;
  /** Infinite while it waits for `whenWritable`. */
  dueAt: number;
  hasRoom: boolean;
}

class Client {
  readonly socket: ManualSocket;
  readonly reading: Reading;
  readonly ending: 'none' | 'half-close' | 'quit';
  readonly commands: Command[] = [];
  readonly input: Buffer;
  /** The input that fits in the kernel's buffers. */
  readonly windowBytes: number;
  readonly parser = new ReplyParser();
  readonly running: Running[] = [];
  /** The replies of the executed commands. */
  readonly expected: Uint8Array[] = [];
  executed = 0;
  received = 0;
  messagesDue = 0;
  /** The input that the server has read. */
  deliveredBytes = 0;
  hasEnded = false;
  readAt = 0;
  /** When the server last had a reason not to read this client's input, or did read it. */
  excusedAt = 0;
  /** The event with which the server closed the connection. */
  closedFor: string | undefined;

  /** @param uniformBytes the size of every reply, or undefined for any sizes */
  constructor(random: Prng, uniformBytes: number | undefined) {
    this.windowBytes = random.pick([16, 64, 256]) * KiB;
    this.socket = new ManualSocket(this.windowBytes, random.chance(0.3));
    this.reading = random.pick(['promptly', 'slowly', 'after-writing', 'after-writing', 'never']);
    this.ending = random.pick(['none', 'none', 'half-close', 'quit']);
    const all: Behaviour[] = ['immediate', 'late', 'encoded', 'silent', 'deferred'];
    if (uniformBytes === undefined) all.push('message');
    // The server closes a connection that blocks after its input has ended.
    if (this.ending !== 'half-close') all.push('blocking');
    const behaviours = [random.pick(all), ...all.filter(() => random.chance(0.3))];
    const delayMsMax = random.pick([0, 30, 500]);
    const requestBytesMax = random.pick([10, 4 * KiB, 100 * KiB]);
    const replyBytesMax = uniformBytes ?? random.pick([100, 8 * KiB, 100 * KiB, valueBytesMax]);
    const count = Math.min(400, Math.ceil((random.between(1, 6) * MiB) / (requestBytesMax + replyBytesMax)));
    const chunks: Uint8Array[] = [];
    const send = (name: string, bytes: number): void => {
      chunks.push(bytesOf(`*2\r\n$4\r\n${name}\r\n`), ...bulkOf(pattern.subarray(0, bytes)));
    };
    for (let at = 0; at < count; at++) {
      // A large reply among small ones defeats the server's estimate.
      const bytes = uniformBytes ?? random.below(random.chance(0.005) ? valueBytesMax : replyBytesMax);
      this.commands.push({
        behaviour: random.pick(behaviours),
        value: pattern.subarray(at % 251, (at % 251) + bytes),
        delayMs: random.between(0, delayMsMax),
      });
      send('WORK', random.below(requestBytesMax));
    }
    if (this.ending === 'quit') {
      this.commands.push({ behaviour: 'late', value: bytesOf('bye'), delayMs: delayMsMax });
      send('QUIT', 0);
      send('LOST', random.below(valueBytesMax));
    }
    this.input = Buffer.concat(chunks);
  }

  get isWriting(): boolean {
    return this.deliveredBytes + this.windowBytes < this.input.length && !this.socket.destroyed;
  }
}

export class ConnectionWorld {
  readonly #random: Prng;
  readonly #clock: VirtualClock;
  readonly #limits: ServerLimits;
  readonly #server: RespServer;
  /** By session id, less one. */
  readonly #clients: Client[] = [];
  /** When the node drains, if at all. */
  readonly #retireAt: number;
  /** The size of every reply, if the server can foresee it. */
  readonly #uniformBytes: number | undefined;
  #isAwake = false;

  constructor(seed: number, clock: VirtualClock) {
    const random = new Prng(seed);
    this.#random = random;
    this.#clock = clock;
    this.#limits = {
      ...SERVER_LIMITS_DEFAULT,
      pendingCommandsMax: random.pick([1, 16, 1024]),
      pendingBytesMax: random.pick([64 * KiB, 2 * MiB]),
      outputBytesPause: random.pick([64 * KiB, MiB]),
      outputBytesHard: random.pick([64 * KiB, MiB, 4 * MiB, 128 * MiB, 128 * MiB]),
      outputBytesSoft: random.pick([512 * KiB, 8 * MiB]),
      outputSoftMs: 5000,
      bufferedBytesMax: random.pick([2 * MiB, 256 * MiB, 256 * MiB]),
    };
    this.#retireAt = random.chance(0.15) ? clock.now + random.below(1000) : Number.POSITIVE_INFINITY;
    this.#uniformBytes = random.chance(0.3)
      ? Math.min(100 * KiB, this.#limits.outputBytesHard / 16)
      : undefined;
    this.#server = new RespServer(
      { host: '127.0.0.1', port: 0, limits: this.#limits, passwordRequired: false },
      {
        replyBytesMax: this.#uniformBytes ?? random.pick([0, MiB]),
        execute: (session, args, complete) => this.#execute(session, args, complete),
        reject: (_session, error, complete) => complete(error),
      },
      { write: (_level, event, fields = {}) => this.#onClosed(event, fields) },
      { wake: () => (this.#isAwake = true) },
    );
    for (let count = random.pick([1, 1, 2, 4]); count > 0; count--) {
      const client = new Client(random, this.#uniformBytes);
      client.readAt = client.excusedAt = clock.now;
      this.#clients.push(client);
      this.#server.adopt(client.socket as unknown as Socket);
    }
  }

  /** Returns how each client ended: its way of reading, and `finished` or the event that closed it. */
  run(): string[] {
    const clock = this.#clock;
    const startedAt = clock.now;
    let sweepAt = startedAt + sweepMs;
    try {
      while (!this.#clients.every((client) => this.#isFinished(client))) {
        assert.ok(clock.now - startedAt < runMsMax, 'a connection neither finishes nor is closed');
        clock.advance(this.#random.chance(0.5) ? 0 : this.#random.between(1, stepMsMax));
        if (clock.now >= sweepAt) {
          sweepAt += sweepMs;
          this.#server.sweep();
        }
        if (clock.now >= this.#retireAt) this.#server.retireConnections('now');
        this.#iterate();
      }
    } finally {
      for (const { socket } of this.#clients) socket.emit('close');
    }
    assert.equal(this.#server.bufferedBytes, 0);
    assert.equal(this.#server.scheduler.inFlight, 0);
    return this.#clients.map(({ reading, closedFor }) => `${reading}: ${closedFor ?? 'finished'}`);
  }

  /** One iteration of the event loop. */
  #iterate(): void {
    const random = this.#random;
    for (const client of this.#clients) {
      if (random.chance(0.8)) this.#deliverInput(client);
      if (random.chance(0.8)) this.#completeCommands(client);
      if (random.chance(0.8)) client.socket.poll();
      this.#readOutput(client);
    }
    if (this.#isAwake) {
      this.#isAwake = false;
      this.#server.flush();
    }
    assert.ok(this.#server.bufferedBytes <= 1.25 * this.#limits.bufferedBytesMax, 'the total is unbounded');
    for (const session of this.#server.sessions()) this.#check(this.#clients[session.id - 1]!, session);
  }

  // The clients.

  #deliverInput(client: Client): void {
    const { socket, input } = client;
    for (let reads = this.#random.between(1, 4); reads > 0; reads--) {
      if (!socket.isReading || socket.destroyed || client.hasEnded) return;
      const start = client.deliveredBytes;
      if (start === input.length) {
        client.hasEnded = client.ending === 'half-close';
        if (client.hasEnded) socket.emit('end');
        return;
      }
      const bytes = this.#random.chance(0.7) ? readBytesMax : this.#random.between(1, readBytesMax);
      client.deliveredBytes = Math.min(input.length, start + bytes);
      client.excusedAt = this.#clock.now;
      socket.emit('data', input.subarray(start, client.deliveredBytes));
    }
  }

  #readOutput(client: Client): void {
    const { reading, parser } = client;
    if (reading === 'never' || (reading === 'after-writing' && client.isWriting)) return;
    if (reading === 'slowly' && !this.#random.chance(0.3)) return;
    for (const chunk of client.socket.receive(reading === 'slowly' ? 32 * KiB : MiB)) {
      client.readAt = this.#clock.now;
      parser.push(chunk);
      for (let reply = parser.next(); reply !== undefined; reply = parser.next()) {
        if (reply instanceof PushReply) client.messagesDue--;
        else {
          const expected = client.expected[client.received++]!;
          assert.ok(Buffer.compare(reply as Uint8Array, expected) === 0, 'a reply is wrong or out of order');
        }
      }
    }
  }

  // The commands.

  #execute(session: Session, args: readonly Uint8Array[], complete: (reply: Reply) => void): void {
    assert.notEqual(byteString(args[0]!), 'LOST', 'a command ran after QUIT');
    const client = this.#clients[session.id - 1]!;
    const command = client.commands[client.executed++]!;
    const { behaviour, value, delayMs } = command;
    if (behaviour !== 'silent' && behaviour !== 'message') client.expected.push(value);
    if (behaviour === 'immediate') {
      complete(value);
      return;
    }
    if (behaviour === 'blocking') session.blocked = true;
    client.running.push({ command, session, complete, dueAt: this.#clock.now + delayMs, hasRoom: false });
    assert.ok(client.running.length <= this.#limits.pendingCommandsMax, 'too many commands are in flight');
  }

  #completeCommands(client: Client): void {
    for (const running of client.running.filter(({ dueAt }) => dueAt <= this.#clock.now)) {
      const { command, session, complete } = running;
      const { behaviour, value } = command;
      if (behaviour === 'deferred' && !running.hasRoom) {
        // As in `PipelineOrder`, only the oldest command waits for room.
        if (running !== client.running[0]) continue;
        running.dueAt = Number.POSITIVE_INFINITY;
        session.link.whenWritable!(() => {
          running.hasRoom = true;
          running.dueAt = this.#clock.now;
        });
        continue;
      }
      client.running.splice(client.running.indexOf(running), 1);
      if (behaviour === 'blocking') session.blocked = false;
      if (behaviour === 'message') {
        client.messagesDue++;
        session.link.push(Buffer.concat([bytesOf('>1\r\n'), ...bulkOf(value)]));
      }
      if (behaviour === 'silent' || behaviour === 'message') complete(undefined);
      else complete(behaviour === 'encoded' ? new EncodedReply([Buffer.concat(bulkOf(value))]) : value);
    }
  }

  // The properties.

  /** True if the limits allow the server to buffer more for a client that reads nothing. */
  #mayBuffer(outputBytes: number): boolean {
    return outputBytes < this.#limits.outputBytesHard / 2 && !this.#server.isUnderMemoryPressure;
  }

  #check(client: Client, { link }: Session): void {
    const { now } = this.#clock;
    const limits = this.#limits;
    assert.ok(link.inputBytesQueued <= 2 * readBytesMax + 101 * KiB, 'the input is unbounded');
    assert.ok(link.outputBytesQueued <= limits.outputBytesHard + 256 * KiB, 'the output is unbounded');

    // The scheduler may make a client wait for the commands of any other.
    const isBusy = this.#clients.some(({ running }) => running.some(({ dueAt }) => Number.isFinite(dueAt)));
    const isExcused = (isBusy && this.#takesCommands(client)) || client.readAt === now;
    const isAtLimit = this.#takesCommands(client) && !this.#mayBuffer(link.outputBytesQueued);
    if (!client.isWriting || isExcused || isAtLimit) client.excusedAt = now;
    // The stall timer's first interval may have seen progress.
    const waitMsMax = 2 * limits.outputStallMs + 10 * stepMsMax;
    if (client.reading !== 'slowly')
      assert.ok(
        now - client.excusedAt <= waitMsMax,
        'deadlock: the client and the server both wait to write',
      );
  }

  /** False once the server has only to discard the client's input. */
  #takesCommands(client: Client): boolean {
    const hasQuit = client.ending === 'quit' && client.executed === client.commands.length;
    return !hasQuit && this.#clock.now < this.#retireAt;
  }

  #onClosed(event: string, fields: LogFields): void {
    const client = this.#clients[Number(fields.client) - 1]!;
    const limits = this.#limits;
    const outputBytes = Number(fields.outputBytes);
    client.closedFor = event;
    client.running.length = 0;
    if (event === 'client-output-over-hard-limit') {
      assert.ok(outputBytes > limits.outputBytesHard);
      assert.ok(this.#uniformBytes === undefined, 'foreseeable replies exceeded the hard limit');
    } else if (event === 'client-evicted-for-memory') assert.ok(this.#server.overfull);
    else {
      assert.equal(event, 'client-output-over-soft-limit');
      assert.ok(client.reading === 'never' || client.reading === 'after-writing', 'a reader was closed');
      assert.ok(
        outputBytes > limits.outputBytesSoft || !this.#mayBuffer(outputBytes),
        'closed below the limits',
      );
    }
  }

  #isFinished(client: Client): boolean {
    const { socket } = client;
    if (client.closedFor !== undefined) return true;
    const isRetired = this.#clock.now >= this.#retireAt;
    // A blocked command of a drained node gets no reply.
    if (socket.isEnded && isRetired) client.running.length = 0;
    const isExecuted =
      client.running.length === 0 && (isRetired || client.executed === client.commands.length);
    if (!isExecuted || client.isWriting) return false;
    if (client.reading === 'never') {
      const session = [...this.#server.sessions()].find(({ id }) => this.#clients[id - 1] === client);
      return (session?.link.outputBytesQueued ?? 0) <= this.#limits.outputBytesSoft;
    }
    if (socket.isEnded && socket.isEmpty && isRetired) return true;
    const isAnswered = client.received === client.expected.length && client.messagesDue === 0;
    return isAnswered && (client.ending === 'none' || isRetired || socket.isEnded);
  }
}

function bulkOf(value: Uint8Array): Uint8Array[] {
  return [bytesOf(`$${value.length}\r\n`), value, bytesOf('\r\n')];
}
