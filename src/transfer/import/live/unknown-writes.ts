/**
 * Keeps a write with an unknown outcome from taking effect after its key has been copied.
 *
 * The copy waits for longer than a request lasts by default. A transaction in the key's slot then makes the slot's
 * leader commit or discard any record that is in doubt. In case a stalled node executes the write later still, the
 * key is copied once more at the cut-over.
 */

import { setTimeout as sleep } from 'node:timers/promises';
import { bytesOf } from '../../../base/bytes.ts';
import { ErrorReply } from '../../../resp/value.ts';
import type { Cluster } from '../../cluster.ts';
import { TransferError } from '../../errors.ts';
import type { Argument } from '../../resp-connection.ts';
import { type DatabaseKey, idOf, keyOfId } from '../database-key.ts';
import type { PipelineSender } from './pipeline-sender.ts';
import { slotOfKey } from './replay-plan.ts';

/** Three times the default `limits.requestTimeoutMs`. */
export const UNKNOWN_WRITE_DELAY_MS = 3000;

const rememberedBytesMax = 8 * 2 ** 20;
const entryBytes = 100;
const retryMs = 250;
const retryForMs = 60_000;

export class UnknownWrites {
  readonly #cluster: Cluster;
  readonly #sender: PipelineSender;
  /** The ids of the keys to copy once more, oldest first. */
  readonly #remembered = new Set<string>();
  #rememberedBytes = 0;
  /** By key id, the time from which the write can be resolved. */
  readonly #unresolved = new Map<string, number>();

  constructor(cluster: Cluster, sender: PipelineSender) {
    this.#cluster = cluster;
    this.#sender = sender;
  }

  /** Returns the keys that no longer fit, which must get their second copy now. */
  add(key: DatabaseKey, now: number): DatabaseKey[] {
    const id = idOf(key);
    this.#unresolved.set(id, now + UNKNOWN_WRITE_DELAY_MS);
    if (this.#remembered.has(id)) return [];
    const dropped = this.#rememberedBytes > rememberedBytesMax ? this.take() : [];
    this.#remembered.add(id);
    this.#rememberedBytes += entryBytes + id.length;
    return dropped;
  }

  /** Returns and forgets the keys to copy once more. */
  take(): DatabaseKey[] {
    const keys = Array.from(this.#remembered, keyOfId);
    this.#remembered.clear();
    this.#rememberedBytes = 0;
    return keys;
  }

  /** Waits for the delay of all writes, and resolves them. */
  async resolveAll(): Promise<void> {
    if (this.#unresolved.size > 0) await sleep(UNKNOWN_WRITE_DELAY_MS);
    await this.resolve(Number.POSITIVE_INFINITY);
  }

  /** Resolves the writes whose delay has passed. @throws TransferError if the cluster stays unavailable */
  async resolve(now: number = performance.now()): Promise<void> {
    const deadline = performance.now() + retryForMs;
    for (;;) {
      const due = [...this.#unresolved].filter(([, dueAt]) => dueAt <= now).map(([id]) => keyOfId(id));
      const lanes = Map.groupBy(due, (key) => `${key.database} ${this.#cluster.nodeOfSlot(slotOfKey(key))}`);
      const problems = await Promise.all(Array.from(lanes.values(), (keys) => this.#transact(keys)));
      const problem = problems.find((each) => each !== undefined);
      if (problem === undefined) return;
      if (performance.now() > deadline) {
        throw new TransferError(
          `linearizable requests kept failing for ${retryForMs / 1000} s (${problem}), so the import is incomplete; check the cluster with "dure status", and import again`,
        );
      }
      await Promise.all([sleep(retryMs), this.#cluster.refresh()]);
    }
  }

  /** Runs a read-only transaction on each key, all of one node and database. Returns the last problem, if any. */
  async #transact(keys: readonly DatabaseKey[]): Promise<string | undefined> {
    const { database } = keys[0]!;
    const node = this.#cluster.nodeOfSlot(slotOfKey(keys[0]!));
    const commands = keys.flatMap(({ key }): Argument[][] => [['MULTI'], ['EXISTS', bytesOf(key)], ['EXEC']]);
    const replies = await this.#sender.send({ node, database, commands });
    if (typeof replies === 'string') return `node ${node} does not answer`;
    let problem: string | undefined;
    for (const [at, key] of keys.entries()) {
      const exec = replies[3 * at + 2];
      const reply = Array.isArray(exec) ? exec[0] : exec;
      // EXECABORT means that Dure rejects the key, so the write cannot have taken effect.
      if (reply instanceof ErrorReply && reply.code !== 'EXECABORT') problem = reply.text;
      else this.#unresolved.delete(idOf(key));
    }
    return problem;
  }
}
