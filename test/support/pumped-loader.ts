/** The loader of restore and import on a pumped cluster, in simulated time and with faults between the two. */

import assert from 'node:assert/strict';
import { setImmediate } from 'node:timers/promises';
import { byteString, bytesOf } from '../../src/base/bytes.ts';
import type { KeyPiece } from '../../src/rdb/items.ts';
import { RdbWriter } from '../../src/rdb/rdb.ts';
import { ErrorReply, PackedReply, type RespValue, SimpleString } from '../../src/resp/value.ts';
import type { Cluster } from '../../src/transfer/cluster.ts';
import type { SkippedKey } from '../../src/transfer/load-limits.ts';
import { Loader, type LoaderOptions } from '../../src/transfer/loader.ts';
import { type Argument, ConnectionError } from '../../src/transfer/resp-connection.ts';
import type { LoadTarget } from '../../src/transfer/step-sender.ts';
import { type Answer, fakeServer } from './fake-server.ts';
import type { PumpedCluster, PumpedOptions } from './pumped-cluster.ts';
import { CommandCluster } from './pumped-commands.ts';
import { splitValue } from './rdb-pieces.ts';

/** The RDB types of collections that are a count followed by strings. */
export const RDB_LIST = 1;
export const RDB_SET = 2;
export const RDB_HASH = 4;

/** Returns an RDB type byte and value: a string, or the strings of a list, set or hash. */
export function rdbValue(content: string | readonly string[], type: number = RDB_LIST): Uint8Array {
  const writer = new RdbWriter(64);
  writer.u8(typeof content === 'string' ? 0 : type);
  if (typeof content !== 'string') writer.length(type === RDB_HASH ? content.length / 2 : content.length);
  for (const text of typeof content === 'string' ? [content] : content) writer.text(text);
  return writer.take();
}

/** Adds the footer that RESTORE requires. */
export function dumpOfValue(value: Uint8Array, version = 9): Uint8Array {
  const writer = new RdbWriter(value.length);
  writer.raw(value);
  return writer.finish(version);
}

export function piecesOf(key: string, value: Uint8Array, fields: Partial<KeyPiece> = {}): KeyPiece[] {
  const common = { type: 'key', database: 0, key, expireAt: 0, version: 12, ...fields } as const;
  return [...splitValue(common.version, value)].map((piece, index) => ({ ...common, ...piece, index }));
}

export function numbered(count: number, prefix = ''): string[] {
  return Array.from({ length: count }, (_, at) => prefix + at);
}

/**
 * What happens to a command of the loader. `delayed` breaks the connection and keeps the command for
 * `deliverDelayed`. `crash` kills the node after it has stored the writes and before its peers receive them.
 */
export type Fault = 'none' | 'reply-lost' | 'delayed' | 'crash';

export class PumpedLoad {
  readonly cluster: PumpedCluster;
  readonly skipped: SkippedKey[] = [];
  /** Chooses the fault of each DURE.LOAD STEPS, which are counted from 0. */
  fault: (command: number, node: string) => Fault = () => 'none';
  commands = 0;
  readonly #servers = new WeakMap<object, ReturnType<typeof fakeServer>>();
  /** Each is called once per round until it returns true. */
  #checks: (() => boolean)[] = [];
  readonly #delayed: (readonly [node: string, args: readonly Uint8Array[]])[] = [];

  constructor(options: PumpedOptions = {}) {
    this.cluster = new CommandCluster(options);
  }

  get wall(): number {
    return this.cluster.machine('n1').clock.wallMs;
  }

  get #running(): string[] {
    return this.cluster.ids.filter((id) => this.cluster.machine(id).running);
  }

  /** The cluster as the transfer commands reach it. */
  get target(): LoadTarget & Pick<Cluster, 'nodes'> {
    return {
      user: 'default',
      nodes: this.cluster.ids,
      call: async (args) => this.server().client.send(args.map(bytesOfArgument)).reply!,
      connection: async (node) => ({ call: (args) => this.#call(node, args.map(bytesOfArgument)) }),
      nodeOfSlot: (slot) => this.cluster.table.preferenceList(slot).find((id) => this.#running.includes(id))!,
      refresh: async () => {},
    };
  }

  server(id: string = this.#running[0]!): ReturnType<typeof fakeServer> {
    const node = this.cluster.node(id);
    if (!this.#servers.has(node)) this.#servers.set(node, fakeServer(node));
    return this.#servers.get(node)!;
  }

  loader(replace = false, options: Partial<LoaderOptions> = {}): Loader {
    const now = (): number => this.cluster.machine('n1').clock.monotonicMs;
    const after = (delayMs: number, then: () => void): void => {
      const at = now() + delayMs;
      this.#checks.push(() => now() >= at && (then() ?? true));
    };
    return new Loader(this.target, {
      replace,
      onSkipped: (key) => this.skipped.push(key),
      clock: { now, after },
      ...options,
    });
  }

  #call(node: string, args: readonly Uint8Array[]): Promise<RespValue> {
    const { cluster } = this;
    if (!cluster.machine(node).running) return Promise.reject(new ConnectionError('refused', false));
    const fault = this.fault(this.commands++, node);
    const lost = new ConnectionError('the connection was closed', true);
    if (fault === 'delayed') {
      this.#delayed.push([node, args]);
      return Promise.reject(lost);
    }
    const server = this.server(node);
    const answer = server.client.send(args);
    if (fault === 'crash') this.#crashAfterWrite(node, answer);
    return new Promise((resolve, reject) =>
      this.#checks.push(() => {
        const isDead = !cluster.machine(node).running || server !== this.server(node);
        if (isDead || (!answer.pending && fault === 'reply-lost')) reject(lost);
        else if (!answer.pending) resolve(answer.reply!);
        return isDead || !answer.pending;
      }),
    );
  }

  #crashAfterWrite(node: string, answer: Answer): void {
    const { cluster } = this;
    const peers = this.#running.filter((id) => id !== node);
    const { entries } = cluster.machine(node).storage;
    const rowsBefore = entries.size;
    for (let round = 0; round < 10 && answer.pending; round++) {
      cluster.endIterations();
      if (entries.size > rowsBefore) break;
      for (const peer of peers) {
        for (const [from, to] of [
          [node, peer],
          [peer, node],
        ] as const) {
          if (cluster.waiting(from, to).length > 0 && entries.size === rowsBefore) cluster.deliver(from, to);
        }
      }
    }
    cluster.kill(node);
  }

  /** Runs the commands that were delayed, and forgets them. */
  deliverDelayed(): void {
    for (const [node, args] of this.#delayed.splice(0)) this.wait(this.server(node).client.send(args));
  }

  /** Lets the cluster, its servers and the loader's timers proceed. Time passes only if nothing else happens. */
  round(): void {
    this.cluster.pump();
    for (const id of this.#running) this.server(id).serverContext.tick();
    const checks = this.#checks.splice(0);
    const left = checks.filter((check) => !check());
    this.#checks.push(...left);
    if (left.length === checks.length) this.cluster.advance(100, 100);
  }

  async run<T>(work: Promise<T>): Promise<T> {
    let isSettled = false;
    const settled = work.finally(() => {
      isSettled = true;
    });
    settled.catch(() => {});
    for (let rounds = 0; ; rounds++) {
      await setImmediate();
      if (isSettled) return settled;
      assert.ok(rounds < 5000, 'the load ends');
      this.round();
    }
  }

  /** Adds pieces and flushes. */
  async load(pieces: readonly KeyPiece[], loader: Loader = this.loader()): Promise<Loader> {
    await this.run(loader.add(pieces).then(() => loader.flush()));
    return loader;
  }

  wait(answer: Answer): Plain {
    this.cluster.pump();
    for (let rounds = 0; answer.pending; rounds++) {
      assert.ok(rounds < 5000, 'the command is answered');
      this.round();
    }
    return plainOf(answer.reply);
  }

  /** Runs a command at the first running node. */
  ask(...args: readonly Argument[]): Plain {
    return this.wait(this.server().client.send(args.map(bytesOfArgument)));
  }
}

/** A reply with its strings and errors as text. */
export type Plain = null | number | string | Plain[];

function plainOf(reply: RespValue | undefined): Plain {
  if (reply instanceof ErrorReply || reply instanceof SimpleString) return reply.text;
  if (reply instanceof Uint8Array) return byteString(reply);
  if (reply instanceof PackedReply) return plainOf(reply.unpacked());
  if (Array.isArray(reply)) return reply.map(plainOf);
  if (reply === null || typeof reply === 'string') return reply;
  assert.ok(typeof reply === 'number' || typeof reply === 'bigint', 'a reply of a plain type');
  return Number(reply);
}

function bytesOfArgument(arg: Argument): Uint8Array {
  return typeof arg === 'object' ? arg.slice() : bytesOf(String(arg));
}
