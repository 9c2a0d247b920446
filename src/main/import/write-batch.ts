/**
 * Turns writes of the stream into one pipeline per connection, and the replies into dirty keys.
 *
 * No write is ever sent twice. One that cannot be replayed, fails, or depends on a key that is not current makes the
 * keys that it writes dirty. All writes to a key go to one connection, in order, so the failure of one is known
 * when those behind it are judged.
 */

import { ErrorReply, type RespValue } from '../../resp/value.ts';
import { databaseSlot } from '../../ring/databases.ts';
import { slotOf } from '../../ring/slots.ts';
import type { Argument } from '../transfer/resp-connection.ts';
import { type ExpiryProbes, outlivedBatch } from './expiry-probes.ts';
import type { DatabaseKey, KeyLedger } from './key-ledger.ts';
import type { Write } from './stream-writes.ts';

type Command = readonly Argument[];

/** The commands for one node and database. */
export interface Pipeline {
  readonly node: string;
  readonly database: number;
  readonly commands: readonly Command[];
}

/** The replies to a pipeline, or whether it may have been executed although there are none. */
export type PipelineResult = readonly RespValue[] | 'not-sent' | 'unknown';

interface Step {
  readonly write: Write;
  readonly probes: readonly Command[];
}

/** The writes of one transaction to one slot. */
interface Unit {
  readonly steps: Step[];
  isAtomic: boolean;
}

interface Lane {
  readonly node: string;
  readonly database: number;
  readonly units: Unit[];
}

export function slotOfKey({ database, key }: DatabaseKey): number {
  return database === 0 ? slotOf(key) : databaseSlot(database);
}

export class WriteBatch {
  readonly #ledger: KeyLedger;
  readonly #expiry: ExpiryProbes;
  readonly #nodeOfSlot: (slot: number) => string;
  readonly #lanes = new Map<string, Lane>();
  #transaction = -1;
  /** The units of `#transaction`, by slot, or by negated database. */
  readonly #units = new Map<number, Unit>();

  /** @param nodeOfSlot must not change its answers while writes are added */
  constructor(ledger: KeyLedger, expiry: ExpiryProbes, nodeOfSlot: (slot: number) => string) {
    this.#ledger = ledger;
    this.#expiry = expiry;
    this.#nodeOfSlot = nodeOfSlot;
    expiry.beginBatch();
  }

  /** Skips a write, queues it, or makes its keys dirty. */
  add(write: Write): void {
    const { keys, written, command } = write;
    const ledger = this.#ledger;
    if (
      write.replay !== undefined &&
      keys.every((key) => ledger.stateOf(key, command.offset) === 'current')
    ) {
      const probes = this.#expiry.probesOf(write);
      const unit = this.#unitOf(keys[0]!, command.transaction);
      unit.steps.push({ write, probes });
      unit.isAtomic ||= unit.steps.length > 1 || (probes.length > 0 && this.#expiry.hasFieldExpiry);
    } else {
      for (const key of written) if (ledger.stateOf(key, command.offset) !== 'ahead') ledger.markDirty(key);
    }
  }

  pipelines(): Pipeline[] {
    return Array.from(this.#lanes.values(), ({ node, database, units }) => {
      const commands: Command[] = [];
      for (const { steps, isAtomic } of units) {
        if (isAtomic) commands.push(['MULTI']);
        for (const { write, probes } of steps) commands.push(...probes, write.replay!);
        if (isAtomic) commands.push(['EXEC']);
      }
      return { node, database, commands };
    });
  }

  /**
   * Makes the keys of failed and doubtful writes dirty.
   * @param results in the order of `pipelines`
   * @param elapsedMs the time from before the first pipeline was sent until the last result
   * @returns the keys of writes with an unknown outcome, which may still take effect
   */
  settle(results: readonly PipelineResult[], elapsedMs: number): DatabaseKey[] {
    const unknown: DatabaseKey[] = [];
    for (const [index, { units }] of [...this.#lanes.values()].entries()) {
      const result = results[index]!;
      let at = 0;
      for (const { steps, isAtomic } of units) {
        const count = steps.reduce((sum, step) => sum + step.probes.length + 1, isAtomic ? 2 : 0);
        const replies = typeof result === 'string' ? [] : result.slice(at, at + count);
        at += count;
        const exec = isAtomic ? replies.at(-1) : replies;
        const outcomes: readonly RespValue[] = Array.isArray(exec) ? exec : [];
        const isUnknown =
          result === 'unknown' || replies.some(isUnknownReply) || outcomes.some(isUnknownReply);
        this.#settleUnit(steps, outcomes, elapsedMs);
        if (isUnknown) for (const { write } of steps) for (const key of write.written) unknown.push(key);
      }
    }
    return unknown;
  }

  #settleUnit(steps: readonly Step[], replies: readonly RespValue[], elapsedMs: number): void {
    const ledger = this.#ledger;
    let at = 0;
    for (const { write, probes } of steps) {
      const isLive = probes.every((_, index) => outlivedBatch(replies[at + index], elapsedMs));
      const reply = replies[at + probes.length];
      at += probes.length + 1;
      const isApplied = reply !== undefined && !(reply instanceof ErrorReply);
      if (isLive && isApplied && !write.keys.some((key) => ledger.isDirty(key))) continue;
      // A probe also stands for later writes to its key, so a key that is only read becomes dirty too.
      for (const key of isLive ? write.written : write.keys) ledger.markDirty(key);
    }
  }

  #unitOf(key: DatabaseKey, transaction: number): Unit {
    const { database } = key;
    if (transaction !== this.#transaction) this.#units.clear();
    this.#transaction = transaction;
    const slot = slotOfKey(key);
    const group = database === 0 ? slot : -database;
    const known = this.#units.get(group);
    if (known !== undefined) return known;
    const unit = { steps: [], isAtomic: false };
    this.#units.set(group, unit);
    const node = this.#nodeOfSlot(slot);
    const name = `${database} ${node}`;
    if (!this.#lanes.has(name)) this.#lanes.set(name, { node, database, units: [] });
    this.#lanes.get(name)!.units.push(unit);
    return unit;
  }
}

function isUnknownReply(reply: RespValue): boolean {
  return reply instanceof ErrorReply && reply.code === 'UNKNOWN';
}
