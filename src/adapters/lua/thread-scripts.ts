/**
 * Runs long scripts on a thread (`script-thread.ts`), one at a time. WebAssembly cannot pause, but a thread can wait:
 * the node executes each of the script's commands as a step, and serves other requests in between.
 *
 * The thread is started for the first long script, and ends when it has been idle for a while or its script is killed.
 */

import { extname } from 'node:path';
import { MessageChannel, Worker } from 'node:worker_threads';
import { type ByteString, bytesOf } from '../../base/bytes.ts';
import { CodedError } from '../../base/errors.ts';
import { isSteps, type Steps, type Wait } from '../../base/steps.ts';
import { LARGE_BYTES } from '../../node/api/large-values.ts';
import type { Log } from '../../ports/log.ts';
import {
  ERROR_SCRIPT_KILLED,
  type LongScripts,
  type Script,
  type ScriptHost,
  type ScriptLimits,
  ScriptTimeout,
} from '../../ports/scripts.ts';
import { EncodedReply, type RespValue } from '../../resp/value.ts';
import {
  createSharedMemory,
  decodeValue,
  encodeValue,
  ThreadChannel,
  type ThreadSetup,
  type ToNode,
  type ToThread,
} from './thread-channel.ts';

/** How long the node blocks for the script's next command, in milliseconds. An event-loop iteration for each is slower. */
const blockingWaitMs = 0.25;
const idleMsMax = 60_000;

/** The node's end of one thread. */
class ScriptThread {
  readonly channel: ThreadChannel<ToThread, ToNode>;
  isReady = false;
  /** Why the thread has ended. */
  failure: CodedError | undefined = undefined;
  readonly #worker: Worker;
  #resume: (() => void) | undefined = undefined;
  #waitedMs = 0;

  /** @throws if the process may not create threads */
  constructor(limits: ScriptLimits, version: string) {
    const { port1, port2 } = new MessageChannel();
    const memory = createSharedMemory();
    const workerData: ThreadSetup = { port: port2, memory, limits, version };
    // The extension is `.ts` in a checkout and `.js` in the package. `startThread` explains the options.
    const entry = new URL(`./script-thread${extname(import.meta.url)}`, import.meta.url);
    this.#worker = new Worker(entry, {
      workerData,
      transferList: [port2],
      execArgv: [],
      env: {},
      stdout: true,
      stderr: true,
    });
    this.channel = new ThreadChannel(port1, memory, 'node');
    this.#worker.on('error', (error) => this.end(threadError(error)));
    this.#worker.unref();
  }

  end(failure: CodedError): void {
    this.failure ??= failure;
    void this.#worker.terminate();
    this.#resume?.();
  }

  /** Returns the milliseconds that `receive` has waited for the thread since the last call. */
  takeWaitedMs(): number {
    const waitedMs = this.#waitedMs;
    this.#waitedMs = 0;
    return waitedMs;
  }

  /** Returns the next message, or undefined once it has waited for `timeoutMs`. @throws CodedError if the thread ends */
  *receive(timeoutMs: number): Steps<ToNode | undefined> {
    while (this.failure === undefined) {
      const startedAt = performance.now();
      const message = this.channel.receive(blockingWaitMs);
      this.#waitedMs += performance.now() - startedAt;
      if (message !== undefined || this.#waitedMs >= timeoutMs) return message;
      yield this.#waitFor(timeoutMs - this.#waitedMs);
    }
    throw this.failure;
  }

  #waitFor(timeoutMs: number): Wait {
    return (resume) => {
      const startedAt = performance.now();
      const finish = (): void => {
        if (this.#resume !== finish) return;
        this.#resume = undefined;
        this.#worker.unref();
        this.#waitedMs += performance.now() - startedAt;
        resume();
      };
      this.#resume = finish;
      // Waiting on shared memory does not keep the process alive.
      this.#worker.ref();
      if (this.failure !== undefined) finish();
      else void this.channel.arrival(timeoutMs).then(finish);
    };
  }
}

function replyOf(bytes: Uint8Array): RespValue {
  return bytes.length > LARGE_BYTES ? new EncodedReply([bytes]) : decodeValue(bytes);
}

function threadError(cause: unknown): CodedError {
  const message = `Script killed: the thread for long scripts failed (${cause}); nothing was written`;
  return new CodedError('invalid', 'fail', message);
}

export class ThreadScripts implements LongScripts<RespValue> {
  readonly #limits: ScriptLimits;
  readonly #version: string;
  readonly #log: Log;
  #thread: ScriptThread | undefined = undefined;
  /** The running script, followed by those that wait. Each has the function that resumes it. */
  readonly #queue: { resume?: () => void }[] = [];
  #idleTimer: NodeJS.Timeout | undefined = undefined;

  /** @param version the Redis version reported to scripts */
  constructor(limits: ScriptLimits, version: string, log: Log) {
    this.#limits = limits;
    this.#version = version;
    this.#log = log;
  }

  *run(
    { sha, source }: Script,
    keys: readonly (Uint8Array | ByteString)[],
    args: readonly Uint8Array[],
    seed: number,
    host: ScriptHost<RespValue>,
    name?: string,
  ): Steps<RespValue> {
    const turn: { resume?: () => void } = {};
    this.#queue.push(turn);
    clearTimeout(this.#idleTimer);
    try {
      while (this.#queue[0] !== turn) {
        yield (resume) => {
          if (this.#queue[0] === turn) resume();
          else turn.resume = resume;
        };
      }
      const thread = yield* this.#readyThread();
      const bytes = encodeValue([
        source,
        keys.map((key) => (typeof key === 'string' ? bytesOf(key) : key)),
        args,
      ]);
      thread.channel.send({ kind: 'run', sha, name, seed, bytes });
      return yield* this.#serve(thread, host);
    } finally {
      const wasRunning = this.#queue[0] === turn;
      this.#queue.splice(this.#queue.indexOf(turn), 1);
      if (wasRunning) this.#queue[0]?.resume?.();
      if (this.#queue.length === 0) this.#idleTimer = setTimeout(() => this.close(), idleMsMax).unref();
    }
  }

  *#readyThread(): Steps<ScriptThread> {
    try {
      if (this.#thread === undefined || this.#thread.failure !== undefined)
        this.#thread = new ScriptThread(this.#limits, this.#version);
    } catch (error) {
      throw threadError(error);
    }
    const thread = this.#thread;
    thread.takeWaitedMs();
    if (!thread.isReady && (yield* thread.receive(idleMsMax)) === undefined)
      thread.end(threadError('it did not start'));
    thread.isReady = true;
    thread.takeWaitedMs();
    return thread;
  }

  /** Executes the script's commands until it ends. Time counts while the script or one of its commands runs. */
  *#serve(thread: ScriptThread, host: ScriptHost<RespValue>): Steps<RespValue> {
    const { timeMs } = this.#limits;
    const budget = { leftMs: timeMs };
    let state: 'running' | 'asking' | 'ended' = 'running';
    try {
      for (;;) {
        const message = yield* thread.receive(budget.leftMs);
        budget.leftMs -= thread.takeWaitedMs();
        if (message === undefined) throw new ScriptTimeout(timeMs);
        state = message.kind === 'result' || message.kind === 'failure' ? 'ended' : 'asking';
        if (message.kind === 'result') return replyOf(message.bytes);
        if (message.kind === 'failure') throw new CodedError('invalid', 'fail', message.message);
        const bytes = yield* timed(this.#answer(message, host), budget);
        if (bytes === undefined) throw new ScriptTimeout(timeMs);
        thread.channel.send({ kind: 'reply', bytes });
        state = 'running';
        yield;
      }
    } finally {
      // A thread that waits for an answer can be reused.
      if (state === 'asking') thread.channel.send({ kind: 'abort' });
      else if (state === 'running') thread.end(ERROR_SCRIPT_KILLED);
    }
  }

  *#answer(message: ToNode, host: ScriptHost<RespValue>): Steps<Uint8Array> {
    if (message.kind === 'log') this.#log.write(message.level, message.event, message.fields);
    if (!('bytes' in message)) return encodeValue(null);
    const args = decodeValue(message.bytes) as Uint8Array[];
    if (message.kind === 'permits') return encodeValue(host.permits(args) ?? null);
    const reply = host.call(args);
    return encodeValue(isSteps(reply) ? yield* reply : reply);
  }

  kill(): boolean {
    if (this.#queue.length === 0 || this.#thread === undefined) return false;
    this.#thread.end(ERROR_SCRIPT_KILLED);
    return true;
  }

  close(): void {
    clearTimeout(this.#idleTimer);
    this.#thread?.end(ERROR_SCRIPT_KILLED);
    this.#thread = undefined;
  }
}

/** Runs steps, and deducts their time but not the pauses from a budget. Returns undefined once that is used up. */
function* timed<T>(steps: Steps<T>, budget: { leftMs: number }): Steps<T | undefined> {
  while (budget.leftMs > 0) {
    const startedAt = performance.now();
    const step = steps.next();
    budget.leftMs -= performance.now() - startedAt;
    if (step.done === true) return step.value;
    yield step.value;
  }
  return undefined;
}
