/**
 * Turns the writes of one segment of the stream into one pipeline per connection, and the replies into dirty keys.
 *
 * No write is ever sent twice. One that cannot be replayed, fails, or depends on a key that is not current makes the
 * keys that it writes dirty. All writes to a key go to one connection, in order, so the failure of one is known
 * when those behind it are judged.
 *
 * A write to several slots *links* them for the segment. All writes to linked slots go to the wide leader, in the order
 * of the stream. They share transactions, because each would otherwise wait for the commit of the one before it.
 */

import { byteString } from '../../../base/bytes.ts';
import { ErrorReply, type RespValue } from '../../../resp/value.ts';
import { databaseSlot } from '../../../ring/databases.ts';
import { slotOf, WIDE_SLOT } from '../../../ring/slots.ts';
import type { Argument } from '../../resp-connection.ts';
import type { DatabaseKey } from '../database-key.ts';
import { type ExpiryProbes, outlivedSegment } from './expiry-probes.ts';
import type { KeyLedger } from './key-ledger.ts';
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
  /** Of its first key. */
  readonly slot: number;
  readonly probes: readonly Command[];
}

/** The writes of one transaction to one slot, or of consecutive transactions to linked slots. */
interface Block {
  readonly steps: Step[];
  bytes: number;
  isAtomic: boolean;
}

interface Lane {
  readonly node: string;
  readonly database: number;
  readonly blocks: Block[];
}

/** At either size, a block of linked slots takes no further transaction of the source. */
const linkedStepsMax = 100;
const linkedBytesMax = 256 * 1024;

export function slotOfKey({ database, key }: DatabaseKey): number {
  return database === 0 ? slotOf(key) : databaseSlot(database);
}

export class ReplayPlan {
  readonly #ledger: KeyLedger;
  readonly #expiry: ExpiryProbes;
  readonly #nodeOfSlot: (slot: number) => string;
  readonly #steps: Step[] = [];
  /** Slots of database 0. */
  readonly #linked = new Set<number>();
  readonly #lanes = new Map<string, Lane>();

  constructor(ledger: KeyLedger, expiry: ExpiryProbes, nodeOfSlot: (slot: number) => string) {
    this.#ledger = ledger;
    this.#expiry = expiry;
    this.#nodeOfSlot = nodeOfSlot;
    expiry.beginSegment();
  }

  /** Skips a write, queues it, or makes its keys dirty. */
  add(write: Write): void {
    const { keys, written, command, replay, removal } = write;
    const stateOf = (key: DatabaseKey) => this.#ledger.stateOf(key, command.offset);
    if (replay !== undefined && keys.every((key) => stateOf(key) === 'current')) {
      this.#queue(write);
      return;
    }
    const source = keys.slice(0, 1);
    const isRemoved = replay !== undefined && removal !== undefined && stateOf(source[0]!) === 'current';
    if (isRemoved) this.#queue({ ...write, keys: source, written: source, replay: removal });
    for (const key of isRemoved ? keys.slice(1) : written)
      if (stateOf(key) !== 'ahead') this.#ledger.markDirty(key);
  }

  /** Call it once, after the last `add`. */
  pipelines(): Pipeline[] {
    this.#formBlocks();
    return Array.from(this.#lanes.values(), ({ node, database, blocks }) => {
      const commands: Command[] = [];
      for (const { steps, isAtomic } of blocks) {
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
    for (const [index, { blocks }] of [...this.#lanes.values()].entries()) {
      const result = results[index]!;
      let at = 0;
      for (const { steps, isAtomic } of blocks) {
        const count = steps.reduce((sum, step) => sum + step.probes.length + 1, isAtomic ? 2 : 0);
        const replies = typeof result === 'string' ? [] : result.slice(at, at + count);
        at += count;
        const exec = isAtomic ? replies.at(-1) : replies;
        const outcomes: readonly RespValue[] = Array.isArray(exec) ? exec : [];
        const isUnknown =
          result === 'unknown' || replies.some(isUnknownReply) || outcomes.some(isUnknownReply);
        this.#settleBlock(steps, outcomes, elapsedMs);
        if (isUnknown) for (const { write } of steps) for (const key of write.written) unknown.push(key);
      }
    }
    return unknown;
  }

  #settleBlock(steps: readonly Step[], replies: readonly RespValue[], elapsedMs: number): void {
    const ledger = this.#ledger;
    let at = 0;
    for (const { write, probes } of steps) {
      const { keys, written, removal, command } = write;
      for (const [, name] of probes) {
        // A probe also stands for later writes to its key, so a key that is only read becomes dirty too.
        if (!outlivedSegment(replies[at++], elapsedMs))
          ledger.markDirty({ database: command.database, key: byteString(name as Uint8Array) });
      }
      const reply = replies[at++];
      const isApplied = reply !== undefined && !(reply instanceof ErrorReply);
      if (isApplied && !keys.some((key) => ledger.isDirty(key))) continue;
      for (const key of isApplied && removal !== undefined ? keys.slice(1) : written) ledger.markDirty(key);
    }
  }

  #queue(write: Write): void {
    const slots = write.keys.map(slotOfKey);
    const slot = slots[0]!;
    if (slots.some((other) => other !== slot)) for (const each of slots) this.#linked.add(each);
    this.#steps.push({ write, slot, probes: this.#expiry.probesOf(write) });
  }

  #formBlocks(): void {
    let transaction = -1;
    /** The blocks of `transaction`, by slot, or by negated database. */
    const open = new Map<number, Block>();
    let linked: Block | undefined;
    for (const step of this.#steps) {
      const { database, transaction: own } = step.write.command;
      if (own !== transaction) {
        transaction = own;
        open.clear();
        if (linked && (linked.steps.length >= linkedStepsMax || linked.bytes >= linkedBytesMax))
          linked = undefined;
      }
      let block: Block;
      if (database === 0 && this.#linked.has(step.slot)) {
        linked ??= this.#newBlock(0, WIDE_SLOT);
        block = linked;
        for (const arg of step.write.replay!) block.bytes += typeof arg === 'number' ? 0 : arg.length;
      } else {
        const place = database === 0 ? step.slot : -database;
        block = open.get(place) ?? this.#newBlock(database, step.slot);
        open.set(place, block);
      }
      block.steps.push(step);
      block.isAtomic ||= block.steps.length > 1 || (step.probes.length > 0 && this.#expiry.hasFieldExpiry);
    }
  }

  #newBlock(database: number, slot: number): Block {
    const block = { steps: [], bytes: 0, isAtomic: false };
    const node = this.#nodeOfSlot(slot);
    const name = `${database} ${node}`;
    if (!this.#lanes.has(name)) this.#lanes.set(name, { node, database, blocks: [] });
    this.#lanes.get(name)!.blocks.push(block);
    return block;
  }
}

function isUnknownReply(reply: RespValue): boolean {
  return reply instanceof ErrorReply && reply.code === 'UNKNOWN';
}
