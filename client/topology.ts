/**
 * The slot map from `CLUSTER SLOTS`: the replicas of each slot, the leader first.
 *
 * It is only a routing hint. Any node serves any key at the cost of an extra hop, so a stale map affects
 * latency but never correctness.
 */

import { formatAddress } from '../src/base/address.ts';
import { utf8ByteString, utf8Text } from '../src/base/bytes.ts';
import type { RespValue } from '../src/resp/value.ts';
import { SLOT_COUNT, slotOf } from '../src/ring/slots.ts';
import { DureError } from './errors.ts';

/** Sanity limit: a Dure node sends far fewer ranges. */
const rangesMax = SLOT_COUNT;

export class Topology {
  /** Sorted addresses (`host:port`) of the nodes that serve at least one slot. */
  readonly nodes: readonly string[];
  readonly #lists: readonly (readonly string[])[];
  /** Index into `#lists`, keyed by the list's joined addresses. */
  readonly #listIndexes: ReadonlyMap<string, number>;
  /** Index into `#lists` for each slot. */
  readonly #listOf: Uint16Array;

  constructor(ranges: readonly { from: number; to: number; nodes: readonly string[] }[]) {
    const lists: (readonly string[])[] = [[]];
    const listOf = new Uint16Array(SLOT_COUNT);
    const listIndexes = new Map([['', 0]]);
    for (const { from, to, nodes } of ranges) {
      const joined = nodes.join(' ');
      let list = listIndexes.get(joined);
      if (list === undefined) {
        list = lists.push(nodes) - 1;
        listIndexes.set(joined, list);
      }
      listOf.fill(list, from, to + 1);
    }
    this.#lists = lists;
    this.#listIndexes = listIndexes;
    this.#listOf = listOf;
    this.nodes = [...new Set(lists.flat())].sort();
  }

  /** Returns the replicas of a slot, the leader first, or none if the map omits the slot. */
  nodesOf(slot: number): readonly string[] {
    return this.#lists[this.#listOf[slot]!]!;
  }

  /** Returns true if both maps have the same replicas for every slot. */
  equals(other: Topology): boolean {
    const indexHere = new Int32Array(other.#lists.length);
    for (const [joined, index] of other.#listIndexes) indexHere[index] = this.#listIndexes.get(joined) ?? -1;
    return this.#listOf.every((index, slot) => index === indexHere[other.#listOf[slot]!]);
  }
}

export function textOf(value: RespValue | undefined): string {
  if (value instanceof Uint8Array) return utf8Text(value);
  return typeof value === 'string' ? value : '';
}

function malformed(): DureError {
  return new DureError('protocol', 'none', true, 'unexpected reply to CLUSTER SLOTS');
}

/**
 * Parses the reply to `CLUSTER SLOTS`.
 * @param queriedHost used for a node that reports an empty host
 * @throws DureError `protocol`
 */
export function readTopology(reply: RespValue, queriedHost: string): Topology {
  if (!Array.isArray(reply) || reply.length > rangesMax) throw malformed();
  const ranges = (reply as readonly RespValue[]).map((range) => {
    if (!Array.isArray(range) || range.length < 3) throw malformed();
    const [from, to, ...nodes] = range as readonly RespValue[];
    if (typeof from !== 'number' || typeof to !== 'number') throw malformed();
    if (!(from >= 0 && from <= to && to < SLOT_COUNT)) throw malformed();
    return { from, to, nodes: nodes.map((node) => addressOf(node, queriedHost)) };
  });
  return new Topology(ranges);
}

function addressOf(node: RespValue, queriedHost: string): string {
  if (!Array.isArray(node)) throw malformed();
  const [host, port] = node as readonly RespValue[];
  if (typeof port !== 'number' || !(port > 0 && port < 65_536)) throw malformed();
  const address = formatAddress(textOf(host) || queriedHost, port);
  if (splitAddress(address) === undefined) throw malformed();
  return address;
}

/** Parses `host:port` or `[v6]:port`. Returns undefined if it is malformed. */
export function splitAddress(address: string): { host: string; port: number } | undefined {
  const match = /^(?:\[([^\]]+)\]|([^:[\]]+)):(\d{1,5})$/.exec(address);
  const port = Number(match?.[3]);
  if (match === null || port < 1 || port > 65_535) return undefined;
  return { host: (match[1] ?? match[2])!, port };
}

/** Returns the hash slot of a key's UTF-8 encoding. */
export function slotOfText(key: string): number {
  return slotOf(utf8ByteString(key));
}
