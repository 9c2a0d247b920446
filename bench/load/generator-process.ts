/**
 * The load generator's process, which `load-generator.ts` starts. It is the same for every measured system.
 *
 * The loop is closed: each connection sends `pipeline` operations at once, waits for all their replies, and sends the next.
 * A latency runs from the write to the socket until the reply is read. An operation allocates nothing: requests are
 * patched in place (`requests.ts`), and replies are only checked (`replies.ts`).
 */

import { connect, type Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { promptAcknowledgements } from './acknowledgements.ts';
import { repliesOf, replyShapeOf, spansSlots, waitOf } from './commands.ts';
import type { LoadJob, LoadMessage, LoadResult, Operation, Target } from './job.ts';
import { Latencies } from './latency.ts';
import { EtcdReplies, HttpReplies, type ReplyReader, RespReplies } from './replies.ts';
import { frame, frameType, Random32, Requests, values } from './requests.ts';
import { routesOf } from './routes.ts';

const receiveBytes = 64 * 1024;
const drainMsMax = 30_000;

/** What all connections of a job share. */
class Run {
  readonly job: LoadJob;
  readonly histogram: Latencies = new Latencies();
  errors = 0;
  firstError: string | undefined;
  measuring = false;
  stopped = false;
  #keysUsed = 0;
  #open = 0;
  #idle: (() => void) | undefined;
  readonly fail: (error: Error) => void;

  constructor(job: LoadJob, fail: (error: Error) => void) {
    this.job = job;
    this.fail = fail;
  }

  /** Returns the number of operations that a connection may send now, or 0 if it has finished. */
  allow(): number {
    if (this.stopped) return 0;
    if (!this.job.isOnce) return this.job.pipeline;
    return Math.min(this.job.pipeline, this.job.keys - this.#keysUsed);
  }

  readonly keyOf = (random: number): number => {
    if (!this.job.isOnce) return random % this.job.keys;
    this.#keysUsed += 1;
    // The last operation over several keys may need more than are left.
    return (this.#keysUsed - 1) % this.job.keys;
  };

  record(tookUs: number, error: string | undefined): void {
    if (error !== undefined) {
      this.errors += 1;
      this.firstError ??= error;
    }
    // A failed operation does not count as throughput.
    else if (this.measuring) this.histogram.record(tookUs);
  }

  begun(): void {
    this.#open += 1;
  }

  ended(): void {
    this.#open -= 1;
    if (this.#open === 0) this.#idle?.();
  }

  /** Resolves when no connection has anything in flight. */
  idle(): Promise<void> {
    if (this.#open === 0) return Promise.resolve();
    return new Promise((resolve) => {
      this.#idle = resolve;
    });
  }
}

/** Where a connection goes, and how it chooses keys. */
interface Destination {
  readonly target: Target;
  readonly keyOf: (random: number) => number;
}

async function destinationsOf({ job, keyOf }: Run): Promise<Destination[]> {
  if (!job.isRouted) return job.targets.map((target) => ({ target, keyOf }));
  const routes = await routesOf(job);
  return routes.map(({ target, keys }) => ({ target, keyOf: (random) => keys[random % keys.length]! }));
}

/** What a connection needs for one operation of its job. */
interface Exchange {
  readonly requests: Requests;
  readonly replies: ReplyReader;
  readonly keyOf: Destination['keyOf'];
}

class Connection {
  readonly #run: Run;
  readonly #random: Random32;
  readonly #mix: readonly Exchange[];
  #exchange: Exchange;
  readonly #socket: Socket;
  readonly #etcd: EtcdReplies | undefined;
  #stream = 1;
  #sentAt = 0;
  #pending = 0;
  #blocked = false;

  constructor(
    run: Run,
    { target, keyOf }: Destination,
    values: readonly Buffer[],
    random: Random32,
    opened: () => void,
  ) {
    this.#run = run;
    this.#random = random;
    const onReply = (error: string | undefined) => this.#reply(error);
    this.#etcd =
      run.job.protocol === 'etcd'
        ? new EtcdReplies(
            onReply,
            (bytes) => this.#socket.write(bytes),
            () => this.#unblock(),
          )
        : undefined;
    const { mix = [run.job.operation] } = run.job;
    const exchanges = new Map<Operation, Exchange>();
    for (const operation of new Set(mix)) {
      const job = { ...run.job, operation };
      exchanges.set(operation, {
        requests: new Requests(job, values, random, `${target.host}:${target.port}`),
        replies:
          job.protocol === 'http'
            ? new HttpReplies(onReply)
            : (this.#etcd ?? new RespReplies(waitOf(job), onReply, repliesOf(operation), replyShapeOf(job))),
        keyOf: spansSlots(operation) ? run.keyOf : keyOf,
      });
    }
    this.#mix = mix.map((operation) => exchanges.get(operation)!);
    this.#exchange = this.#mix[0]!;
    this.#socket = connect({
      host: target.host,
      port: target.port,
      noDelay: true,
      onread: {
        buffer: Buffer.allocUnsafeSlow(receiveBytes),
        callback: (length, buffer) => {
          try {
            this.#exchange.replies.read(buffer as Buffer, length);
          } catch (error) {
            run.fail(error as Error);
          }
          return true;
        },
      },
    });
    this.#socket.on('error', (error) => run.fail(error));
    this.#socket.on('end', () => run.fail(new Error(`${target.host}:${target.port} closed a connection`)));
    this.#socket.on('connect', () => {
      if (this.#etcd !== undefined) this.#preface();
      opened();
    });
  }

  start(): void {
    this.#run.begun();
    this.#send();
  }

  close(): void {
    this.#socket.destroy();
  }

  #preface(): void {
    const window = Buffer.alloc(4);
    window.writeUInt32BE(0x7fff_0000);
    this.#socket.write(
      Buffer.concat([
        Buffer.from('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n'),
        frame(frameType.settings, 0, 0, Buffer.alloc(0)),
        frame(frameType.windowUpdate, 0, 0, window),
      ]),
    );
  }

  #send(): void {
    const count = this.#run.allow();
    if (count <= 0) {
      this.#run.ended();
      return;
    }
    if (this.#mix.length > 1) this.#exchange = this.#mix[this.#random.next() % this.#mix.length]!;
    const { requests, replies, keyOf } = this.#exchange;
    if (this.#etcd !== undefined) {
      const needed = count * requests.flowBytes;
      if (this.#etcd.windowBytes < needed) {
        this.#blocked = true;
        return;
      }
      this.#etcd.windowBytes -= needed;
    }
    const bytes = requests.next(count, keyOf, this.#stream);
    this.#stream += 2 * count;
    this.#pending = count;
    replies.pipeline = count;
    this.#sentAt = performance.now();
    this.#socket.write(bytes);
  }

  #unblock(): void {
    if (!this.#blocked) return;
    this.#blocked = false;
    this.#send();
  }

  #reply(error: string | undefined): void {
    this.#run.record((performance.now() - this.#sentAt) * 1000, error);
    this.#pending -= 1;
    if (this.#pending === 0) this.#send();
  }
}

async function open(run: Run, valuesShared: readonly Buffer[]): Promise<Connection[]> {
  const { connections, seed } = run.job;
  const destinations = await destinationsOf(run);
  const count = run.job.isOnce ? Math.min(connections, run.job.keys) : connections;
  return new Promise((resolve) => {
    let waiting = count;
    const all: Connection[] = [];
    const opened = () => {
      waiting -= 1;
      if (waiting === 0) resolve(all);
    };
    for (let index = 0; index < count; index += 1) {
      const destination = destinations[index % destinations.length]!;
      const random = new Random32(seed * 7919 + index * 104_729 + 1);
      all.push(new Connection(run, destination, valuesShared, random, opened));
    }
  });
}

async function measure(run: Run, connections: readonly Connection[]): Promise<LoadResult> {
  const { job, histogram } = run;
  for (const connection of connections) connection.start();
  if (!job.isOnce && job.warmUpMs > 0) await sleep(job.warmUpMs);
  const cpu = process.cpuUsage();
  const beganAt = performance.now();
  run.measuring = true;
  report({ kind: 'measuring' });
  if (!job.isOnce) await sleep(job.measureMs);
  else await run.idle();
  run.stopped = true;
  if (job.isDrained) {
    const timer = setTimeout(() => run.fail(new Error(`no reply within ${drainMsMax} ms`)), drainMsMax);
    await run.idle();
    clearTimeout(timer);
  }
  run.measuring = false;
  const elapsedMs = performance.now() - beganAt;
  const { user, system } = process.cpuUsage(cpu);
  report({ kind: 'measured' });
  return {
    operations: histogram.total,
    errors: run.errors,
    ...(run.firstError === undefined ? {} : { firstError: run.firstError }),
    elapsedMs,
    latency: histogram.latency(),
    generatorCpuMs: (user + system) / 1000,
  };
}

async function perform(job: LoadJob): Promise<LoadResult> {
  let fail: (error: Error) => void = () => {};
  const failed = new Promise<never>((_, reject) => {
    fail = reject;
  });
  const run = new Run(job, fail);
  using _ = waitOf(job) > 0 ? promptAcknowledgements(job) : undefined;
  const connections = await Promise.race([open(run, values(job.valueBytes, job.seed)), failed]);
  try {
    const result = await Promise.race([measure(run, connections), failed]);
    await Promise.race([run.idle(), failed, sleep(2000)]);
    return result;
  } finally {
    for (const connection of connections) connection.close();
  }
}

function report(message: LoadMessage): void {
  process.send?.(message);
}

process.on('message', (job: LoadJob) => {
  perform(job)
    .then((result) => report({ kind: 'done', result }))
    .catch((error: Error) => report({ kind: 'failed', message: error.message }));
});
process.on('disconnect', () => process.exit(0));
