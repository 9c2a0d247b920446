/**
 * A dispatcher without sockets: a fake server context whose ticks the test controls, and a client that passes commands
 * directly to the dispatcher.
 */

import { createHash } from 'node:crypto';
import { ByteWriter, byteString, utf8Bytes } from '../../src/base/bytes.ts';
import { Prng } from '../../src/base/prng.ts';
import { Dispatcher } from '../../src/commands/dispatcher.ts';
import type { ServerContext, ServerStats, Setting } from '../../src/commands/server/server-context.ts';
import { Session } from '../../src/commands/session/session.ts';
import type { NodeApi } from '../../src/node/api/api.ts';
import { encodeReply } from '../../src/resp/encoder.ts';
import { ReplyParser } from '../../src/resp/reply-parser.ts';
import type { RespValue } from '../../src/resp/value.ts';
import { FakeNode } from './fake-node.ts';
import { SCRIPTS } from './scripts.ts';

export class FakeServerContext implements ServerContext {
  readonly version = '0.1.0';
  readonly runId: string = '0123456789'.repeat(4);
  readonly random: Prng = new Prng(1);
  password: string | undefined;
  readonly open: Session[] = [];
  settings: readonly Setting[] = [];
  checks: (() => boolean)[] = [];
  resets = 0;

  isLoading = false;
  isDraining = false;

  sha256(bytes: Uint8Array): string {
    return createHash('sha256').update(bytes).digest('hex');
  }

  get passwordDigest(): string | undefined {
    return this.password === undefined ? undefined : this.sha256(utf8Bytes(this.password));
  }

  sessions(): Iterable<Session> {
    return this.open;
  }

  stats(): ServerStats {
    return {
      processId: 42,
      tcpPort: 6371,
      platform: 'linux x64',
      runtime: 'Node.js 24',
      executable: '/usr/bin/node',
      configFile: '',
      startedAt: 1_700_000_000_000,
      memoryResidentBytes: 50 * 1024 * 1024,
      memoryResidentPeakBytes: 60 * 1024 * 1024,
      memoryHeapUsedBytes: 1536 * 1024,
      memoryHeapTotalBytes: 4 * 1024 * 1024,
      memorySystemBytes: 8 * 1024 ** 3,
      cpuUserSeconds: 1.5,
      cpuSystemSeconds: 0.25,
      clientsMax: 10_000,
      connectionsReceived: 7,
      connectionsRejected: 1,
      inputBytes: 100,
      outputBytes: 200,
      storageEngine: 'memory',
      storageDurable: false,
      storageDurability: 'always',
    };
  }

  resetStats(): void {
    this.resets++;
  }

  poll(check: () => boolean): void {
    this.checks.push(check);
  }

  /** One tick of the server. */
  tick(): void {
    const checks = this.checks;
    this.checks = [];
    for (const check of checks) if (!check()) this.checks.push(check);
  }
}

/** The result of a command. `reply` is undefined while it is pending, and if the command sends no reply. */
export type Answer = { reply: RespValue | undefined; pending: boolean };

/** A connection without a socket. */
export class FakeClient {
  readonly session: Session;
  readonly closes: string[] = [];
  /** The push messages that it received, in the format of `showReply`. */
  readonly messages: string[] = [];
  readonly #dispatcher: Dispatcher;

  constructor(dispatcher: Dispatcher, serverContext: FakeServerContext) {
    this.#dispatcher = dispatcher;
    const id = serverContext.open.length + 1;
    const { closes, messages } = this;
    this.session = new Session(
      {
        id,
        address: `127.0.0.1:${50_000 + id}`,
        localAddress: '127.0.0.1:6371',
        createdAt: 1_700_000_000_000,
        authenticated: dispatcher.context.users.default.isOpen,
        account: dispatcher.context.users.default,
      },
      {
        close: (when) => closes.push(when),
        push: (message) => messages.push(byteString(message).replaceAll('\r\n', '|')),
        inputBytesQueued: 0,
        outputBytesQueued: 0,
        inputBytes: 0,
        outputBytes: 0,
        overfull: false,
        countRejected: () => {},
        afterReplies: (act) => act(),
      },
    );
    serverContext.open.push(this.session);
  }

  send(args: readonly (string | Uint8Array)[]): Answer {
    const answer: Answer = { reply: undefined, pending: true };
    const bytes = args.map((arg) => (typeof arg === 'string' ? utf8Bytes(arg) : arg));
    this.#dispatcher.execute(this.session, bytes, (reply) => {
      if (!answer.pending) throw new Error(`answered twice: ${args.join(' ')}`);
      answer.pending = false;
      answer.reply = reply;
    });
    return answer;
  }

  /** Sends a command whose arguments are separated by spaces, and returns the reply in the format of `showReply`. */
  ask(line: string): string {
    return this.askArgs(line.split(' '));
  }

  askArgs(args: readonly (string | Uint8Array)[]): string {
    const answer = this.send(args);
    return answer.pending ? 'pending' : showReply(answer.reply, this.session.protocol);
  }
}

/** Returns the encoded reply with `|` for each CRLF, as in `$5|hello|`, or `silence` if there is none. */
export function showReply(reply: RespValue | undefined, protocol: 2 | 3 = 2): string {
  return reply === undefined ? 'silence' : byteString(encoded(reply, protocol)).replaceAll('\r\n', '|');
}

export function encoded(reply: RespValue, protocol: 2 | 3): Uint8Array {
  const writer = new ByteWriter();
  encodeReply(writer, reply, protocol);
  return writer.take();
}

/** Returns a dispatcher for a node, its server context, and a first client. */
export function fakeServer(
  node: NodeApi,
  dispatcherClass: typeof Dispatcher = Dispatcher,
): { dispatcher: Dispatcher; serverContext: FakeServerContext; client: FakeClient } {
  const serverContext = new FakeServerContext();
  const dispatcher = new dispatcherClass(node, serverContext, SCRIPTS);
  return { dispatcher, serverContext, client: new FakeClient(dispatcher, serverContext) };
}

/** Runs a command that completes at once. Its reply is encoded and parsed, so that it can be compared with a real server's. */
export function parsedReply(client: FakeClient, args: readonly (string | Uint8Array)[]): RespValue {
  const { reply, pending } = client.send(args);
  if (pending) throw new Error(`no reply to ${args.join(' ').slice(0, 200)}`);
  const parser = new ReplyParser();
  parser.push(encoded(reply!, client.session.protocol));
  return parser.next()!;
}

export type Ask = (args: readonly (string | Uint8Array)[]) => RespValue | Promise<RespValue>;

/** Returns a client of a fake node that has this machine's clock. */
export function askFakeNode(): Ask {
  const node = new FakeNode(3, 1024 ** 3);
  const { client } = fakeServer(node);
  return (args) => {
    node.now = Date.now();
    return parsedReply(client, args);
  };
}
